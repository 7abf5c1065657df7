// Draws how members see each other, as a graph and as a matrix.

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
    if (!pair) return null;
    if (pair.ok) return ["verifies", "✓", `${from.id} reaches and trusts ${to.id}`];
    return ["refuses", "!", `${from.id} cannot reach ${to.id}: ${pair.code}${pair.detail ? `: ${pair.detail}` : ""}`];
  };
}

function drawPairs(view) {
  const { topology, peerChecks } = view;
  const members = [...topology.members].sort((a, b) => byName(a.id, b.id));
  const known = members.map(({ id, state, self }) => ({ id, state, self }));
  const value = [known, topology.suspicions, peerChecks];
  draw("graph", value, () => graph(members, pairStates(view)));
  byId("matrix").classList.toggle("many", members.length > MANY);
  draw("matrix", value, () => matrix(members, pairStates(view)));
}

// Summarises the last test, counting only members that are still alive so that the totals match the matrix.
function drawCheckResult({ topology, peerChecks }) {
  if (!peerChecks) return;
  const ids = (...states) => topology.members.filter(({ state }) => states.includes(state)).map(({ id }) => id);
  const [alive, troubled] = [new Set(ids("alive")), ids("suspect", "dead")];
  const pairs = peerChecks.pairs.filter(({ from, to }) => alive.has(from) && alive.has(to));
  const failed = pairs.filter(({ ok }) => !ok).length;
  const of = plural(pairs.length, "pair");
  const result = troubled.length
    ? `${plural(troubled.length, "member is", "members are")} not alive. Among the rest, ${pairs.length - failed} of ${of} passed`
    : failed ? `${failed} of ${of} failed` : `All ${of} passed`;
  setText("check-result", `${result} at ${clock(peerChecks.at)}.`);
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

function graph(members, pairState) {
  const many = members.length > MANY;
  const [radius, dot] = [130, many ? 6 : 11];
  const positions = new Map(members.map((member, index) => {
    const angle = (2 * Math.PI * index) / members.length - Math.PI / 2;
    return [member, { x: radius * Math.cos(angle), y: radius * Math.sin(angle), angle }];
  }));
  const edges = members.flatMap((from) => members.filter((to) => to !== from).map((to) => [from, to, pairState(from, to)]));
  // Draw problems last so that they appear on top.
  const order = ["saw-leave", "verifies", "sees", "hears", "holds-dead", "refuses", "suspects"];
  const shown = edges.filter(([, , found]) => found && found[0] !== "saw-leave").sort((a, b) => order.indexOf(a[2][0]) - order.indexOf(b[2][0]));
  const lines = shown.map(([from, to, [kind, , words]]) => edge(positions.get(from), positions.get(to), kind, words, dot));
  const dots = members.map((member) => node(member, positions.get(member), dot, many));
  const trouble = edges.filter(([, , found]) => found && !["sees", "verifies", "saw-leave"].includes(found[0])).map(([, , found]) => found[2]);
  const label = trouble.length ? `${trouble.join("; ")}.` : `${members.find(({ self }) => self)?.id} sees all ${members.length} members.`;
  const arrow = svg("marker", { id: "arrow", viewBox: "0 0 8 8", refX: 7, refY: 4, markerWidth: 7, markerHeight: 7, orient: "auto", markerUnits: "userSpaceOnUse" }, svg("path", { d: "M0 0 8 4 0 8z" }));
  const heights = [...positions.values()].map(({ y }) => y);
  const [top, bottom] = [Math.min(...heights) - (many ? 75 : 40), Math.max(...heights) + (many ? 75 : 40)];
  return svg("svg", { viewBox: `-230 ${top} 460 ${bottom - top}`, role: "img", "aria-label": label, class: many ? "many" : null }, svg("defs", {}, arrow), ...lines, ...dots);
}

// Connects two dots. Suspicion arrows are curved so that mutual suspicions don't overlap.
function edge(from, to, kind, words, dot) {
  const [dx, dy] = [to.x - from.x, to.y - from.y];
  const length = Math.hypot(dx, dy) || 1;
  const [ux, uy] = [dx / length, dy / length];
  const [x1, y1, x2, y2] = [from.x + ux * dot, from.y + uy * dot, to.x - ux * (dot + 3), to.y - uy * (dot + 3)];
  const bend = kind === "suspects" ? 18 : 0;
  const [cx, cy] = [(x1 + x2) / 2 - uy * bend, (y1 + y2) / 2 + ux * bend];
  const d = `M${x1.toFixed(1)} ${y1.toFixed(1)}Q${cx.toFixed(1)} ${cy.toFixed(1)} ${x2.toFixed(1)} ${y2.toFixed(1)}`;
  return svg("path", { class: kind, d, "marker-end": kind === "suspects" ? "url(#arrow)" : null }, svg("title", {}, words));
}

function node({ id, state, self }, { x, y, angle }, dot, many) {
  const onLeft = Math.cos(angle) < -0.01;
  const isUpright = !many && Math.abs(Math.cos(angle)) < 0.3;
  const turn = many ? (angle * 180) / Math.PI + (onLeft ? 180 : 0) : 0;
  const away = dot + (isUpright ? 14 : 7);
  const [tx, ty] = [x + away * Math.cos(angle), y + away * Math.sin(angle)];
  const anchor = isUpright ? "middle" : onLeft ? "end" : "start";
  const label = svg("text", { x: tx, y: ty, "text-anchor": anchor, "dominant-baseline": "central", transform: many ? `rotate(${turn} ${tx} ${ty})` : null }, short(id, many ? 10 : 14));
  return svg("g", {},
    svg("circle", { cx: x, cy: y, r: dot, class: self ? `${state} self` : state }, svg("title", {}, `${id}: ${state}`)),
    svg("text", { x, y, class: "sign", "dominant-baseline": "central" }, SIGN[state] ?? ""),
    label);
}
