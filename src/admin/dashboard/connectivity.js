// Draws a matrix of how members see each other, and runs the test behind `phalanx doctor`.

const MANY = 16;
const DOCTOR_TIMEOUT = 35_000;
const SEEN = { alive: ["sees", "●", ""], suspect: ["hears", "?", " as suspect"], dead: ["holds-dead", "✕", " as dead"], left: ["saw-leave", "–", " as left"] };

// The last test: null, `{ isRunning }`, `{ at, error }` or `{ at, pairs, lives }`.
let pairTest = null;

const isLive = ({ state }) => state === "alive" || state === "suspect";
const pairKey = (from, to) => JSON.stringify([from, to]);
// Maps each member to a value that changes when it restarts, dies, leaves or comes back.
const livesOf = (members) => new Map(members.map((member) => [member.id, isLive(member) && member.generation]));

async function testPairs() {
  const pairs = await getJson("doctor", DOCTOR_TIMEOUT);
  const { members } = await getJson("topology");
  return { at: nodeClock.at, pairs, lives: livesOf(members) };
}

// Returns the results that still hold, which excludes any member that has come or gone since the test.
function currentResults({ members }) {
  const lives = livesOf(members);
  const isUnchanged = (id) => lives.get(id) === pairTest.lives.get(id);
  return (pairTest?.pairs ?? []).filter(({ from, to }) => isUnchanged(from) && isUnchanged(to));
}

const reason = ({ code, detail }) => (detail ? `${code}: ${detail}` : code);

// Returns a function that describes how one member sees another as [class, sign, text]. Bad news takes precedence.
function pairStates({ suspicions }, results) {
  const accused = new Map(suspicions.map(({ member, by }) => [member, new Set(by)]));
  const tested = new Map(results.filter(({ tested }) => tested).map((pair) => [pairKey(pair.from, pair.to), pair]));
  return (from, to) => {
    const pair = tested.get(pairKey(from.id, to.id));
    if (pair && !pair.ok) return ["refuses", "!", `${from.id} to ${to.id}: ${reason(pair)}`];
    if (accused.get(to.id)?.has(from.id)) return ["suspects", "?", `${from.id} suspects ${to.id}`];
    if (from.self && !(pair && to.state === "alive")) {
      const [kind, mark, as] = SEEN[to.state];
      return [kind, mark, `${from.id} sees ${to.id}${as}`];
    }
    return pair ? ["verifies", "✓", `${from.id} reaches and trusts ${to.id}`] : ["unknown", "", `${from.id} to ${to.id}: not tested`];
  };
}

function drawPairs({ topology }) {
  const members = [...topology.members].sort((a, b) => byName(a.id, b.id));
  const known = members.map(({ id, state, self }) => ({ id, state, self }));
  const results = currentResults(topology);
  byId("matrix").classList.toggle("many", members.length > MANY);
  draw("matrix", [known, topology.suspicions, results], () => matrix(members, pairStates(topology, results)));
  // A disabled button would lose the focus.
  byId("check-pairs").setAttribute("aria-disabled", pairTest?.isRunning ?? false);
  setText("check-result", describeTest(members, results));
  drawFailedPairs(results);
}

function describeTest(members, results) {
  if (!pairTest) return "";
  if (pairTest.isRunning) return "Testing …";
  const at = clock(pairTest.at);
  if (pairTest.error) return `The test could not run at ${at} (${pairTest.error}).`;
  const live = new Set(members.filter(isLive).map(({ id }) => id));
  if (live.size < 2) return "There are no pairs to test, since this node knows no other live members.";
  const tested = results.filter(({ tested }) => tested);
  const untested = live.size * (live.size - 1) - tested.filter(({ from, to }) => live.has(from) && live.has(to)).length;
  if (!tested.length) return `None of the current pairs was tested at ${at}.`;
  const caveat = untested ? ` ${plural(untested, "other pair was", "other pairs were")} not tested.` : "";
  return `${countResults(members, tested)} at ${at}.${caveat}`;
}

function countResults(members, tested) {
  const failed = tested.filter(({ ok }) => !ok).length;
  if (failed) return `${failed} of ${plural(tested.length, "pair")} failed`;
  const troubled = new Set(members.filter(({ state }) => state === "suspect" || state === "dead").map(({ id }) => id));
  if (!troubled.size) return `All ${plural(tested.length, "pair")} passed`;
  const rest = tested.filter(({ from, to }) => !troubled.has(from) && !troubled.has(to)).length;
  const among = rest ? `Among the rest, ${rest} of ${plural(rest, "pair")} passed` : "No pair failed";
  return `${plural(troubled.size, "member is", "members are")} not alive. ${among}`;
}

// Lists each failure's reason. A member that didn't run the test gives the same reason for all its pairs.
function drawFailedPairs(results) {
  const describe = (pair) => (pair.tested ? `${pair.from} to ${pair.to}: ${reason(pair)}` : `${pair.from} did not run the test: ${reason(pair)}`);
  const lines = [...new Set(results.filter(({ ok }) => !ok).map(describe))].sort(byName);
  if (!lines.length && document.activeElement === byId("failed-pairs")) byId("check-pairs").focus();
  byId("failed-pairs").hidden = !lines.length;
  draw("failed-pairs", lines, () => lines.map((line) => el("li", {}, line)));
}

function matrix(members, pairState) {
  const cell = (from, to) => {
    if (from.id === to.id) return el("td", { class: "itself" });
    const [kind, mark, words] = pairState(from, to);
    return el("td", { class: kind, title: words, "aria-label": words }, mark);
  };
  const head = el("tr", {}, el("td", { class: "itself" }), ...members.map(({ id }) => el("th", { scope: "col", title: id }, short(id, 14))));
  const rows = members.map((from) =>
    el("tr", {}, el("th", { scope: "row", title: from.id }, short(from.id, 18)), ...members.map((to) => cell(from, to))));
  return el("table", {}, el("thead", {}, head), el("tbody", {}, ...rows));
}
