// Draws a matrix of how members see each other, and runs the test behind `phalanx doctor`.

const MANY = 16;
const DOCTOR_TIMEOUT = 35_000;
// Results turn grey at this age, since a link between two other members can break without this node noticing.
const RESULT_AGE_MAX = 60_000;
const SEEN = { alive: ["sees", "●", ""], suspect: ["hears", "?", " as suspect"], dead: ["holds-dead", "✕", " as dead"], left: ["saw-leave", "–", " as left"] };

// The last test: null, `{ isRunning }`, `{ at, error }` or `{ at, pairs, members, problems, lastEvent, current, change }`.
// `current` lists the pairs whose results still stand, and `change` says what has happened since.
let pairTest = null;

const isLive = ({ state }) => state === "alive" || state === "suspect";
const pairKey = (from, to) => JSON.stringify([from, to]);
// Maps each live member to its generation.
const livesOf = (members) => new Map(members.filter(isLive).map(({ id, generation }) => [id, generation]));

async function testPairs({ lastEvent }) {
  const pairs = await getJson("doctor", DOCTOR_TIMEOUT);
  const [{ members }, { problems }, { last }] = await Promise.all(["topology", "problems", eventsAfter(lastEvent)].map((path) => getJson(path)));
  return { at: nodeClock.at, pairs, members, problems, lastEvent: last, current: pairs, change: "" };
}

// Withdraws a result once either member has changed, a pass once a problem appears, and a failure once a problem
// clears. Results never return, since a member may die and come back with the same generation.
function withdrawOutdatedResults({ topology, diagnosis, events }) {
  if (!pairTest?.pairs) return;
  const changed = changedMembers(topology, events);
  const [appeared, cleared] = [problemsOnlyIn(diagnosis, pairTest), problemsOnlyIn(pairTest, diagnosis)];
  pairTest.current = pairTest.current.filter(({ from, to, ok }) => {
    const concerns = ({ member }) => member === null || member === from || member === to;
    // A problem that merely gives way to another hasn't cleared.
    const isOutdated = ok ? appeared.some(concerns) : cleared.some(concerns) && !appeared.some(concerns);
    return !changed.has(from) && !changed.has(to) && !isOutdated;
  });
  if (changed.size) pairTest.change = "Members have changed since then.";
  else if (appeared.length || cleared.length) pairTest.change ||= "Problems have appeared or cleared since then.";
}

// Returns the members that have joined, restarted, died or left since the test.
function changedMembers(topology, events) {
  const [before, after] = [pairTest.members, topology.members].map(livesOf);
  const changed = [...before.keys(), ...after.keys()].filter((id) => before.get(id) !== after.get(id));
  // Polls can miss a death, especially in a hidden tab.
  const deaths = events.filter(({ id, kind }) => kind === "MemberDied" && isAfter(id, pairTest.lastEvent));
  return new Set([...changed, ...deaths.map(({ member }) => member)]);
}

// Compares two lists of problems member by member. A problem concerns every pair, which `member: null` stands for, if
// it names no member or the node can't see beyond it.
function problemsOnlyIn(one, other) {
  const split = ({ problems }) => new Map(problems.flatMap(({ code, members }) =>
    (members.length && code !== "CutOff" ? members : [null]).map((member) => [`${code} ${member}`, { member }])));
  const known = split(other);
  return [...split(one)].filter(([key]) => !known.has(key)).map(([, problem]) => problem);
}

function describeFailure({ from, to, tested, refused, code, meaning, detail }) {
  const what = refused ? `${from} refused a connection from ${to}` : tested ? `${from} to ${to}` : `${from} did not run the test`;
  // The detail may only repeat who refused whom.
  const extra = detail && detail !== what ? ` (${withLocalTimes(detail)})` : "";
  return `${what}: ${code}: ${meaning}${extra}`;
}

// Returns each tested pair's verdict, as `{ from, to, failure }`. The matrix and the count both use these, so they agree.
function verdicts(results) {
  const tested = results.filter(({ tested }) => tested);
  const found = new Map(tested.map((pair) => {
    const failure = pair.ok ? null : [...(pair.refused ? ["refuses", "⊘"] : ["fails", "!"]), describeFailure(pair)];
    return [pairKey(pair.from, pair.to), { from: pair.from, to: pair.to, failure }];
  }));
  // A member that is refused still trusts its peer, so its own result doesn't show that it can't connect.
  for (const pair of tested.filter(({ refused }) => refused)) {
    found.set(pairKey(pair.to, pair.from), { from: pair.to, to: pair.from, failure: ["fails", "!", describeFailure(pair)] });
  }
  return found;
}

// Returns a function that describes how one member sees another as [class, sign, text]. Bad news takes precedence.
function pairStates({ suspicions }, results, isOld) {
  const accused = new Map(suspicions.map(({ member, by }) => [member, new Set(by)]));
  const tested = verdicts(results);
  const dated = ([kind, mark, words]) => (isOld ? [`${kind} old`, mark, `${words} (tested over a minute ago)`] : [kind, mark, words]);
  return (from, to) => {
    const pair = tested.get(pairKey(from.id, to.id));
    const isAccused = accused.get(to.id)?.has(from.id);
    if (pair?.failure && !(isOld && isAccused)) return dated(pair.failure);
    if (isAccused) return ["suspects", "?", `${from.id} suspects ${to.id}`];
    if (from.self && !(pair && !isOld && to.state === "alive")) {
      const [kind, mark, as] = SEEN[to.state];
      return [kind, mark, `${from.id} sees ${to.id}${as}`];
    }
    return pair ? dated(["verifies", "✓", `${from.id} reaches and trusts ${to.id}`]) : ["unknown", "", `${from.id} to ${to.id}: not tested`];
  };
}

function drawPairs({ topology }) {
  const members = [...topology.members].sort((a, b) => byName(a.id, b.id));
  const known = members.map(({ id, state, self }) => ({ id, state, self }));
  const results = pairTest?.current ?? [];
  const isOld = results.length > 0 && nodeNow() - pairTest.at > RESULT_AGE_MAX;
  byId("matrix").classList.toggle("many", members.length > MANY);
  draw("matrix", [known, topology.suspicions, results, isOld], () => matrix(members, pairStates(topology, results, isOld)));
  // A disabled button would lose the focus.
  byId("check-pairs").setAttribute("aria-disabled", pairTest?.isRunning ?? false);
  setText("check-result", describeTest());
  drawFailedPairs(pairTest?.pairs ?? [], isOld ? [] : results);
}

function describeTest() {
  if (!pairTest) return "";
  if (pairTest.isRunning) return "Testing …";
  const at = clock(pairTest.at);
  if (pairTest.error) return `The test could not run at ${at} (${pairTest.error}).`;
  return `${describeResults(pairTest, at)} ${pairTest.change}`.trim();
}

// Describes the test as it ran, regardless of what has happened since.
function describeResults({ members, pairs }, at) {
  const live = livesOf(members);
  const tested = [...verdicts(pairs).values()];
  if (!tested.length) return `No pairs were tested at ${at}${live.size < 2 ? ", since this node knew no other live members" : ""}.`;
  const untested = live.size * (live.size - 1) - tested.filter(({ from, to }) => live.has(from) && live.has(to)).length;
  const caveat = untested ? ` ${plural(untested, "other pair was", "other pairs were")} not tested.` : "";
  return `${countResults(members, tested)} at ${at}.${caveat}`;
}

function countResults(members, tested) {
  const failed = tested.filter(({ failure }) => failure).length;
  if (failed) return `${failed} of ${plural(tested.length, "pair")} failed`;
  const troubled = new Set(members.filter(({ state }) => state === "suspect" || state === "dead").map(({ id }) => id));
  if (!troubled.size) return `All ${plural(tested.length, "pair")} passed`;
  const rest = tested.filter(({ from, to }) => !troubled.has(from) && !troubled.has(to)).length;
  const among = rest ? `Among the rest, ${rest} of ${plural(rest, "pair")} passed` : "No pair failed";
  return `${plural(troubled.size, "member was", "members were")} not alive. ${among}`;
}

// Lists each failure's reason. A member that didn't run the test gives the same reason for all its pairs.
function drawFailedPairs(results, current) {
  const reasons = (pairs) => new Set(pairs.filter(({ ok }) => !ok).map(describeFailure));
  const [lines, standing] = [[...reasons(results)].sort(byName), reasons(current)];
  if (!lines.length && document.activeElement === byId("failed-pairs")) byId("check-pairs").focus();
  byId("failed-pairs").hidden = !lines.length;
  draw("failed-pairs", [lines, [...standing]], () => lines.map((line) => el("li", { class: !standing.has(line) && "stale", "data-key": line }, line)));
}

function matrix(members, pairState) {
  const cell = (from, to) => {
    if (from.id === to.id) return el("td", { class: "itself", "data-key": to.id });
    const [kind, mark, words] = pairState(from, to);
    return el("td", { class: kind, "data-key": to.id, title: words, "aria-label": words }, mark);
  };
  const head = el("tr", {}, el("td", { class: "itself" }), ...members.map(({ id }) => el("th", { scope: "col", "data-key": id, title: id }, short(id, 14))));
  const rows = members.map((from) =>
    el("tr", { "data-key": from.id }, el("th", { scope: "row", title: from.id }, short(from.id, 18)), ...members.map((to) => cell(from, to))));
  return el("table", {}, el("thead", {}, head), el("tbody", {}, ...rows));
}
