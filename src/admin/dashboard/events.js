// The event panel and its filter.

const EVENTS_KEPT = 1_024;
const REFUSALS_KEPT = 256;
const LEVEL = {
  MemberDied: "act", Stopped: "act", CertificateExpired: "act", QuorumLost: "act", ReachabilityLost: "act",
  Paused: "watch", ReloadFailed: "watch",
  MemberSuspected: "watch", UdpUnreachable: "watch", AddressTaken: "watch", ClustersMerged: "watch", Refused: "watch", JoinRefused: "watch", Alone: "watch", Restarted: "watch",
  MemberJoined: "good", MemberRefuted: "good", UdpReachable: "good", Ready: "good", QuorumGained: "good", ReachabilityGained: "good",
};

const isRefusal = ({ kind }) => kind === "Refused" || kind === "JoinRefused";

// Trims the event list. Refusals are capped separately because unauthenticated peers can trigger them.
function keepNewest(events) {
  let refusals = 0;
  return events.filter((event) => !isRefusal(event) || ++refusals <= REFUSALS_KEPT).slice(0, EVENTS_KEPT + REFUSALS_KEPT);
}

// Returns the events that match every word. A member id or a number must match an id or port exactly, so that `2`
// finds neither member 12 nor 127.0.0.1. Any other word may appear anywhere, but only matches an address if it
// contains a dot or colon.
function search(events, words, { observer, members }) {
  const idsOf = (event) => [event.member ?? (isRefusal(event) ? null : observer), event.by].map((id) => id?.toLowerCase());
  const ids = new Set([...members.map(({ id }) => id.toLowerCase()), ...events.flatMap(idsOf)]);
  const matches = (event, word) => {
    const { text, kind, address, code, cause, death_cause, correlation, keys } = event;
    if (ids.has(word) || /^\d+$/.test(word)) return [...idsOf(event), correlation, address?.split(":").at(-1)].includes(word);
    const fields = [text, kind, code, cause, death_cause, correlation, keys, /[.:]/.test(word) ? address : null];
    return fields.flat().join(" ").toLowerCase().includes(word);
  };
  return events.filter((event) => words.every((word) => matches(event, word)));
}

// Groups consecutive refusals with the same code, so that unauthenticated peers can't flood the timeline.
function groupRefusals(events) {
  const groups = [];
  const open = new Map();
  for (const event of events) {
    const key = isRefusal(event) ? [event.kind, event.code, event.by_us, event.member].join() : null;
    if (key === null) open.clear();
    const group = open.get(key) ?? [];
    if (!group.length) groups.push(group);
    group.push(event);
    if (key !== null) open.set(key, group);
  }
  return groups;
}

// `events` is newest first. A search lists each match separately, so that none loses its time.
function drawTimeline(events, { topology }) {
  if (!events || !topology) return;
  const words = byId("filter").value.toLowerCase().match(/\S+/g);
  const groups = words ? search(events, words, topology).map((event) => [event]) : groupRefusals(events);
  draw("timeline", [words, groups.map((group) => [group[0].id, group.length])], () => groups.length
    ? groups.map(timelineEntry)
    : el("li", {}, words ? "No matching events." : "No events yet."));
}

function timelineEntry(group) {
  const [{ at, kind, text, correlation }, first] = [group[0], group.at(-1)];
  return el("li", { class: LEVEL[kind] ?? "", "data-key": first.id, "data-kind": kind }, moment(at),
    el("span", {}, withLocalTimes(text), correlation ? el("small", {}, ` (${correlation})`) : null,
      group.length > 1 ? el("small", {}, ` latest of ${group.length} since `, moment(first.at)) : null));
}
