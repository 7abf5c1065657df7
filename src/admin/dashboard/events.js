// The event panel.

const EVENTS_KEPT = 1_024;
const REFUSALS_KEPT = 256;
const LEVEL = {
  MemberDied: "act", Stopped: "act", CertificateExpired: "act", QuorumLost: "act", ReachabilityLost: "act",
  Paused: "watch", ReloadFailed: "watch", MembersUnlisted: "watch", TlsModeMismatch: "watch",
  MemberSuspected: "watch", UdpUnreachable: "watch", AddressTaken: "watch", ClustersMerged: "watch", Refused: "watch", JoinRefused: "watch", Alone: "watch", Restarted: "watch",
  MemberJoined: "good", MemberRefuted: "good", UdpReachable: "good", Ready: "good", QuorumGained: "good", ReachabilityGained: "good",
};

const isRefusal = ({ kind }) => kind === "Refused" || kind === "JoinRefused";

// An event id consists of the node's generation, which is its start time, and a sequence number.
const generationOf = (id) => parseInt(id);
const sequenceOf = (id) => parseInt(id.split("-")[1]);
const isAfter = (id, other) => generationOf(id) === generationOf(other) && sequenceOf(id) > sequenceOf(other);
const eventsAfter = (id) => `events/recent?after=${encodeURIComponent(id)}`;

// Adds a poll's events to those already known. Events from before a restart are kept, since the node no longer has them.
function addEvents(known, { events, last }) {
  const generation = generationOf(last);
  const hasRestarted = known.length && generationOf(known[0].id) !== generation;
  const restart = { id: `${generation}-restart`, at: new Date(generation).toISOString(), kind: "Restarted", text: "the node restarted" };
  return keepNewest([...events.toReversed(), ...(hasRestarted ? [restart] : []), ...known]);
}

// Trims the event list. Refusals are capped separately because unauthenticated peers can trigger them. A group
// keeps its first refusal, which is the one that its line shows.
function keepNewest(events) {
  const others = events.filter((event) => !isRefusal(event)).slice(0, EVENTS_KEPT);
  const refusals = new Set(events.filter(isRefusal).slice(0, REFUSALS_KEPT));
  const firsts = groupRefusals(events).filter((group) => refusals.has(group.at(-1))).map(([first]) => first);
  const kept = new Set([...others, ...refusals, ...firsts]);
  return events.filter((event) => kept.has(event));
}

// Groups consecutive refusals with the same code, so that unauthenticated peers can't flood the timeline. Each group
// lists its oldest event first and takes that event's place, so a repeat moves nothing.
function groupRefusals(events) {
  const groups = [];
  const open = new Map();
  for (const event of events.toReversed()) {
    const key = isRefusal(event) ? [event.kind, event.code, event.by_us, event.member].join() : null;
    if (key === null) open.clear();
    const group = open.get(key) ?? [];
    if (!group.length) groups.push(group);
    group.push(event);
    if (key !== null) open.set(key, group);
  }
  return groups.reverse();
}

// A search lists each match separately, so that none loses its time.
function drawTimeline({ events, topology }) {
  if (!topology) return;
  const words = wordsOf(byId("filter").value.replace(REPEATS, ""));
  draw("timeline", [words, events[0]?.id], () => {
    const groups = words.length ? search(events, words, topology).map((event) => [event]) : groupRefusals(events);
    return groups.length ? groups.map(timelineEntry) : el("li", {}, words.length ? "No matching events." : "No events yet.");
  });
  setText("timeline-range", describeRange(events));
}

// Says how far back the list is complete.
function describeRange(events) {
  if (!events.length) return "";
  const [refusals, others] = [events.filter(isRefusal), events.filter((event) => !isRefusal(event))];
  const since = (others[EVENTS_KEPT - 1] ?? events.at(-1)).at;
  const refusalsSince = refusals[REFUSALS_KEPT - 1]?.at;
  return `This list goes back to ${clock(since)}${refusalsSince > since ? `, or to ${clock(refusalsSince)} for refusals` : ""}.`;
}

// The end of a group's line, which may have changed by the time it is pasted into the filter.
const REPEATS = /\band \d+ more\b.*/i;

function timelineEntry(group) {
  const [{ id, at, kind, text, correlation }] = group;
  return el("li", { class: LEVEL[kind] ?? "", "data-key": id, "data-kind": kind }, moment(at), " ",
    el("span", {}, withLocalTimes(text), correlation ? el("small", {}, ` (${correlation})`) : null,
      group.length > 1 ? el("small", {}, ` and ${group.length - 1} more until `, moment(group.at(-1).at)) : null));
}
