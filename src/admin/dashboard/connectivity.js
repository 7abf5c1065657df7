// Draws a matrix of how members see each other.

const MANY = 16;

// Returns a function that describes how one member sees another as [class, sign, text], or null if unknown.
function pairStates({ topology, peerChecks }) {
  const accused = new Map(topology.suspicions.map(({ member, by }) => [member, new Set(by)]));
  const verified = new Map((peerChecks?.pairs ?? []).map((pair) => [JSON.stringify([pair.from, pair.to]), pair]));
  const seen = { alive: ["sees", "●", ""], suspect: ["hears", "?", " as suspect"], dead: ["holds-dead", "✕", " as dead"], left: ["saw-leave", "–", " as left"] };
  return (from, to) => {
    if (accused.get(to.id)?.has(from.id)) return ["suspects", "?", `${from.id} suspects ${to.id}`];
    if (from.self) {
      const [kind, mark, as] = seen[to.state];
      return [kind, mark, `${from.id} sees ${to.id}${as}`];
    }
    // The test result is stale if either member has since died or left.
    if (![from, to].every(({ state }) => state === "alive" || state === "suspect")) return null;
    const pair = verified.get(JSON.stringify([from.id, to.id]));
    if (!pair?.tested) return null;
    if (pair.ok) return ["verifies", "✓", `${from.id} reaches and trusts ${to.id}`];
    return ["refuses", "!", `${from.id} to ${to.id}: ${pair.code}${pair.detail ? `: ${pair.detail}` : ""}`];
  };
}

function drawPairs(view) {
  const { topology, peerChecks } = view;
  const members = [...topology.members].sort((a, b) => byName(a.id, b.id));
  const known = members.map(({ id, state, self }) => ({ id, state, self }));
  const value = [known, topology.suspicions, peerChecks];
  byId("matrix").classList.toggle("many", members.length > MANY);
  draw("matrix", value, () => matrix(members, pairStates(view)));
}

// Summarises the last test, counting only members that are still alive so that the totals match the matrix.
function drawCheckResult({ topology, peerChecks }) {
  if (!peerChecks) return;
  const ids = (...states) => topology.members.filter(({ state }) => states.includes(state)).map(({ id }) => id);
  const [alive, troubled] = [new Set(ids("alive")), ids("suspect", "dead")];
  const pairs = peerChecks.pairs.filter(({ from, to, tested }) => tested && alive.has(from) && alive.has(to));
  const failed = pairs.filter(({ ok }) => !ok).length;
  const of = plural(pairs.length, "pair");
  const result = troubled.length
    ? `${plural(troubled.length, "member is", "members are")} not alive. Among the rest, ${pairs.length - failed} of ${of} passed`
    : failed ? `${failed} of ${of} failed` : `All ${of} passed`;
  const untested = alive.size * (alive.size - 1) - pairs.length;
  const caveat = untested > 0 ? ` ${plural(untested, "other pair was", "other pairs were")} not tested.` : "";
  setText("check-result", `${result} at ${clock(peerChecks.at)}.${caveat}`);
}

function matrix(members, pairState) {
  const cell = (from, to) => {
    if (from.id === to.id) return el("td", { class: "itself" });
    const [kind, mark, words] = pairState(from, to) ?? ["unknown", "", `${from.id} to ${to.id}: not tested`];
    return el("td", { class: kind, title: words, "aria-label": words }, mark);
  };
  const head = el("tr", {}, el("td", { class: "itself" }), ...members.map(({ id }) => el("th", { scope: "col", title: id }, short(id, 14))));
  const rows = members.map((from) =>
    el("tr", {}, el("th", { scope: "row", title: from.id }, short(from.id, 18)), ...members.map((to) => cell(from, to))));
  return el("table", {}, el("thead", {}, head), el("tbody", {}, ...rows));
}
