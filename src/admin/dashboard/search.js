// The event filter. An event matches if its line contains the query, or if every word of the query describes it.

/* global clock, isRefusal, withLocalTimes */
/* exported search */

// Words that only introduce a member id.
const MEMBER_NOUNS = ["member", "node", "broker", "gateway"];

/**
 * Splits text into lowercase words, without the punctuation around them.
 * @param {string} text
 */
const wordsOf = (text) => text.toLowerCase().split(/[\s,]+/).map((word) => word.replace(/^["'(]+|["'):;.!?]+$/g, "")).filter(Boolean);

/**
 * @param {EventView[]} events
 * @param {string[]} words The query, which must not be empty.
 * @param {{ observer: string, members: { id: string }[] }} topology
 */
function search(events, words, { observer, members }) {
  /** @param {EventView} event */
  const idsOf = (event) => [event.member ?? (isRefusal(event) ? null : observer), event.by, ...(event.members ?? [])].flatMap((id) => wordsOf(id ?? ""));
  const ids = new Set([...members.flatMap(({ id }) => wordsOf(id)), ...events.flatMap(idsOf)]);
  /**
   * Ids and numbers must match in full, so that `2` finds neither member 12 nor 127.0.0.1.
   * @param {string} word
   */
  const isExact = (word) => ids.has(word) || /^\d+$/.test(word);

  const boundary = (word = "") => (isExact(word) ? " " : "");
  const phrase = boundary(words[0]) + words.join(" ") + boundary(words.at(-1));
  /** @param {EventView} event */
  const hasPhrase = ({ at, text, correlation }) => ` ${wordsOf(`${clock(at)} ${withLocalTimes(text)} ${correlation ?? ""}`).join(" ")} `.includes(phrase);

  const terms = words.filter((word, index) => !(MEMBER_NOUNS.includes(word) && isExact(words[index + 1])));
  /** @type {(event: EventView, term: string) => boolean} */
  const hasTerm = (event, term) => {
    const { at, text, kind, address, code, cause, death_cause, correlation, keys } = event;
    if (isExact(term)) return [...idsOf(event), correlation, address?.split(":").at(-1)].includes(term);
    const fields = [text, kind, code, cause, death_cause, correlation, keys, /[.:]/.test(term) ? [address, clock(at), withLocalTimes(text)] : null];
    return fields.flat().join(" ").toLowerCase().includes(term);
  };
  // On its own, `2` means the member rather than the number in "2 of 3 voters".
  return events.filter((event) => terms.every((term) => hasTerm(event, term)) || (words.length > 1 && hasPhrase(event)));
}
