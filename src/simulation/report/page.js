"use strict";
const data = JSON.parse(document.getElementById("data").textContent);
const byId = (id) => document.getElementById(id);
const svgSpace = document.querySelector("svg").namespaceURI;
const whole = { from: 0, to: data.end };
const view = { from: 0, to: data.end, messages: false, node: null };
const messagesDrawn = 3000, linesShown = 500, left = 110, right = 12, curveHeight = 70, letterWidth = 6.5;
const states = ["alive", "suspect", "dead", "left", "unknown"];
/* Height of the quorum strip under each lane. */
const quorumHeight = data.quorums.some((steps) => steps.length > 1) ? 7 : 0;
/* In a small cluster, each lane has a row per observer, below a strip that shows whether the node is running. */
const showsObservers = data.observers.length > 1, rowHeight = 14, activityHeight = 6, laneGap = 8;

/* Number the rows. Faults that share a row are drawn side by side. */
const rows = [...new Set(data.faults.map((fault) => fault.row))];
for (const fault of data.faults) fault.row = rows.indexOf(fault.row);

/* When the next fault in the same row starts, which limits the space for each fault's label. */
const nextInRow = new Map(), begun = [];
for (const fault of [...data.faults].sort((one, other) => other.from - one.from)) {
  nextInRow.set(fault, begun[fault.row] ?? Infinity);
  begun[fault.row] = fault.from;
}

function make(parent, tag, attributes = {}, text = null) {
  const element = parent.namespaceURI === svgSpace || tag === "svg"
    ? document.createElementNS(svgSpace, tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  if (text !== null) element.textContent = text;
  parent.append(element);
  return element;
}

const seconds = (micros) => `${(micros / 1e6).toFixed(micros % 1e6 ? 3 : 0)} s`;
const nameOf = (node) => data.nodes[node];

/* Binary-searches the sorted `steps` for the one in effect at time `at`. */
function valueAt(steps, at) {
  let low = 0, high = steps.length;
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if (steps[middle][0] <= at) low = middle; else high = middle;
  }
  return steps[low];
}

function header() {
  const verdict = byId("verdict");
  verdict.textContent = data.failure ? "FAIL" : "PASS";
  verdict.className = data.failure ? "fail" : "pass";
  byId("title").textContent = data.title;
  byId("about").textContent = data.about;
  byId("about").hidden = !data.about;
  if (data.failure) {
    const where = data.failure.node === null ? "" : ` at ${nameOf(data.failure.node)}`;
    byId("broken").textContent =
      `${data.failure.rule}, after ${seconds(data.failure.at)}${where}: ${data.failure.message}`;
    byId("broken").hidden = false;
    byId("failure").hidden = false;
    byId("transcript").open = true;
  }
  const facts = byId("facts");
  const fact = (term, text, tag = null) => {
    make(facts, "dt", {}, term);
    const value = make(facts, "dd", {}, tag ? null : text);
    if (tag) make(value, tag, {}, text);
    return value;
  };
  const impacts = data.impacts.length ? make(fact("Timeline", null), "ol", { id: "impacts" }) : null;
  for (const { start, cause, effect } of data.impacts) {
    const item = make(impacts, "li");
    make(item, "span", { class: "start" }, start);
    make(item, "b", {}, cause);
    make(item, "span", { class: "effect" }, effect);
  }
  /* A failure aborts the run, leaving the remaining expectations undecided. */
  const expected = data.expectations.length ? make(fact("Expected", null), "ul", { id: "expected" }) : null;
  for (const { text, failed } of data.expectations) {
    const result = failed ? "failed" : data.failure ? "open" : "met";
    make(expected, "li", { class: result }, failed ? `${text} (failed)` : text);
  }
  if (data.views.length) fact("Views", data.views.join("\n"));
  fact("Seed", data.seed);
  if (data.replay) fact("Replay", data.replay, "code");
  fact("Trace hash", data.trace_hash, "code");
  fact("Nodes", data.nodes.length + (data.tls ? ` (${data.tls})` : ""));
  const recovery = data.end - data.length >= 1e6 ? `, plus ${seconds(data.end - data.length)} to check that the cluster recovers and stays stable` : "";
  fact("Duration", seconds(data.length) + recovery);
}

function legend() {
  const words = [["alive", "alive"], ["suspect", "suspect"], ["dead", "dead"], ["left", "left"],
    ["unknown", "unknown"], ["down", "not running"], ["paused", "paused"], ["bar", "fault"]];
  if (quorumHeight) words.push(["majority", "quorum: majority"], ["minority", "quorum: minority"]);
  for (const [name, text] of words) {
    const item = make(byId("legend"), "li");
    make(item, "i", { class: name });
    item.append(text);
  }
}

/* Computes the chart geometry for the current window size. */
function layout() {
  const width = Math.max(480, byId("chart").clientWidth);
  const count = data.nodes.length;
  const stacked = count <= 12 ? 32 : 20;
  const lane = (showsObservers ? activityHeight + rowHeight * (count - 1) + laneGap : stacked) + quorumHeight;
  const bars = 22 + 16 * (rows.length);
  const curve = bars + 14;
  const lanes = curve + curveHeight + 34;
  const span = Math.max(1, view.to - view.from);
  const x = (at) => left + (width - left - right) * (at - view.from) / span;
  const at = (pixel) => view.from + span * (pixel - left) / (width - left - right);
  const top = (node) => lanes + lane * data.lane_order.indexOf(node);
  return { width, lane, curve, lanes, top, x, at, bottom: lanes + lane * data.nodes.length };
}

function draw() {
  const chart = byId("chart");
  const geometry = layout();
  chart.replaceChildren();
  const svg = make(chart, "svg", { height: geometry.bottom + 6, role: "img",
    "aria-label": "Faults, convergence and node states over time" });
  drawAxis(svg, geometry);
  drawCurve(svg, geometry);
  make(svg, "text", { class: "dim", x: 4, y: geometry.lanes - 8 },
    "Each lane shows how the other nodes see this node" +
    (showsObservers ? ", one row per observer." : ". Mixed colours mean they disagree."));
  /* Faults are drawn first so that their bands don't tint the lanes. */
  data.faults.forEach((fault) => drawFault(svg, geometry, fault));
  data.lane_order.forEach((node) => drawLane(svg, geometry, node));
  drawFailure(svg, geometry);
  drawMessages(svg, geometry);
  listen(svg, geometry);
  byId("window").textContent = `${seconds(Math.round(view.from))} – ${seconds(Math.round(view.to))}`;
  list();
}

function drawAxis(svg, geometry) {
  const span = view.to - view.from;
  const rough = span / 10, power = 10 ** Math.floor(Math.log10(rough));
  const tick = [1, 2, 5, 10].map((times) => times * power).find((size) => size >= rough);
  for (let at = Math.ceil(view.from / tick) * tick; at <= view.to; at += tick) {
    make(svg, "line", { class: "axis", x1: geometry.x(at), x2: geometry.x(at), y1: 16, y2: geometry.bottom });
    if (geometry.x(at) < geometry.width - 60) {
      make(svg, "text", { class: "dim", x: geometry.x(at) + 3, y: 12 }, seconds(Math.round(at)));
    }
  }
}

function drawFault(svg, geometry, fault) {
  const to = fault.to ?? data.end;
  if (to < view.from || fault.from > view.to) return;
  const from = Math.max(left, geometry.x(fault.from));
  const width = Math.max(2, Math.min(geometry.width - right, geometry.x(to)) - from);
  const y = 20 + 16 * fault.row;
  const bar = make(svg, "rect", { class: "bar", x: from, y, width, height: 13, rx: 2 });
  make(bar, "title", {}, `${fault.text}, ${seconds(fault.from)} to ${fault.to === null ? "the end" : seconds(to)}`);
  if (from + 4 + letterWidth * fault.text.length < geometry.x(nextInRow.get(fault))) make(svg, "text", { x: from + 4, y: y + 11 }, fault.text);
  const touched = fault.nodes.length ? fault.nodes : [...data.nodes.keys()];
  for (const node of data.nodes.length > 200 ? [] : touched) {
    make(svg, "rect", { class: "band", x: from, y: geometry.top(node), width, height: geometry.lane });
  }
}

function drawCurve(svg, geometry) {
  const y = (share) => geometry.curve + curveHeight * (1 - share);
  make(svg, "text", { class: "dim", x: 4, y: geometry.curve + curveHeight / 2 }, "correct views");
  for (const share of [0, 1]) {
    make(svg, "line", { class: "axis", x1: left, x2: geometry.width - right, y1: y(share), y2: y(share) });
    make(svg, "text", { class: "dim", x: left - 4, y: y(share) + 4, "text-anchor": "end" }, `${100 * share} %`);
  }
  let path = `M${left},${y(valueAt(data.curve, view.from)[1])}`;
  for (const [at, share] of data.curve) {
    if (at > view.from && at <= view.to) path += `H${geometry.x(at)}V${y(share)}`;
  }
  make(svg, "path", { class: "curve", d: `${path}H${geometry.width - right}` });
}

function drawLane(svg, geometry, node) {
  const top = geometry.top(node), gap = showsObservers ? laneGap : 3;
  const height = geometry.lane - quorumHeight - gap;
  const name = make(svg, "text", { class: view.node === node ? "name chosen" : "name", x: 4,
    y: top + (showsObservers ? activityHeight + 11 : 14), tabindex: 0, role: "button" }, nameOf(node));
  const choose = () => { view.node = view.node === node ? null : node; byId("transcript").open = true; draw(); };
  name.addEventListener("click", choose);
  name.addEventListener("keydown", (event) => { if (event.key === "Enter") choose(); });
  if (showsObservers) drawObserverRows(svg, geometry, node, top);
  else drawStackedStates(svg, geometry, node, top, height);
  eachSpan(data.quorums[node], (from, to, [, status]) => {
    if (!status) return;
    make(svg, "rect", { class: status, x: geometry.x(from), y: top + height + 1,
      width: geometry.x(to) - geometry.x(from), height: quorumHeight - 2 });
  });
}

function drawObserverRows(svg, geometry, node, top) {
  const paths = Object.fromEntries(states.map((state) => [state, ""]));
  let y = top + activityHeight;
  data.observers[node].forEach((steps, observer) => {
    if (observer === node) return;
    make(svg, "text", { class: "dim observer", x: left - 6, y: y + 11, "text-anchor": "end" }, `by ${nameOf(observer)}`);
    eachSpan(steps, (from, to, [, state]) => {
      paths[state] += `M${geometry.x(from)},${y}H${geometry.x(to)}v${rowHeight - 1}H${geometry.x(from)}z`;
    });
    y += rowHeight;
  });
  for (const state of states) if (paths[state]) make(svg, "path", { class: state, d: paths[state] });
  eachSpan(data.activities[node], (from, to, [, activity]) => {
    if (activity === "up") return;
    make(svg, "rect", { class: activity, x: geometry.x(from), y: top,
      width: Math.max(1, geometry.x(to) - geometry.x(from)), height: activityHeight - 1 });
  });
}

/* Divides a lane's height by how many observers see the node in each state. */
function drawStackedStates(svg, geometry, node, top, height) {
  const paths = Object.fromEntries(states.map((state) => [state, ""]));
  eachSpan(data.lanes[node], (from, to, step) => {
    const known = step[1].reduce((sum, count) => sum + count, 0);
    const observers = Math.max(known, observersAt(from, node));
    const counts = [...step[1], observers - known];
    let y = top;
    counts.forEach((count, state) => {
      if (!count) return;
      const part = height * count / observers;
      paths[states[state]] += `M${geometry.x(from)},${y}H${geometry.x(to)}v${part}H${geometry.x(from)}z`;
      y += part;
    });
  });
  for (const state of states) if (paths[state]) make(svg, "path", { class: state, d: paths[state] });
  eachSpan(data.activities[node], (from, to, step) => {
    if (step[1] === "up") return;
    make(svg, "rect", { class: step[1], x: geometry.x(from), y: top,
      width: Math.max(1, geometry.x(to) - geometry.x(from)), height: height / 4 });
  });
}

/* Counts the running nodes other than `node`. */
function observersAt(at, node) {
  return data.activities.reduce((sum, steps, other) =>
    sum + (other !== node && valueAt(steps, at)[1] !== "down" ? 1 : 0), 0);
}

/* Calls `take` for each step, clipped to the visible range. */
function eachSpan(steps, take) {
  for (let index = 0; index < steps.length; index += 1) {
    const from = Math.max(view.from, steps[index][0]);
    const to = Math.min(view.to, index + 1 < steps.length ? steps[index + 1][0] : data.end);
    if (from < to) take(from, to, steps[index]);
  }
}

function drawFailure(svg, geometry) {
  if (!data.failure || data.failure.at < view.from || data.failure.at > view.to) return;
  const x = geometry.x(data.failure.at);
  const line = make(svg, "line", { class: "broken", id: "broken-line", x1: x, x2: x, y1: 16, y2: geometry.bottom });
  make(line, "title", {}, byId("broken").textContent);
}

function drawMessages(svg, geometry) {
  const count = byId("message-count");
  byId("messages").disabled = !data.messages.length;
  if (!data.messages.length) { count.textContent = "No messages were recorded."; return; }
  if (!view.messages) { count.textContent = ""; return; }
  const inView = data.messages.filter(([at]) => at >= view.from && at <= view.to)
    .filter(([, from, to]) => view.node === null || from === view.node || to === view.node);
  const missing = data.messages_total - data.messages.length;
  const earlier = missing ? ` (the report omits the first ${missing} messages)` : "";
  if (inView.length > messagesDrawn) {
    count.textContent = `${inView.length} messages in view${earlier}. Zoom in to fewer than ${messagesDrawn} to draw them.`;
    return;
  }
  count.textContent = `${inView.length} messages in view${earlier}`;
  const y = (node) => geometry.top(node) + .4 * geometry.lane;
  for (const [at, from, to, kind, length, arrives] of inView) {
    const isLost = arrives === null, end = isLost ? at + (view.to - view.from) / 100 : arrives;
    const line = make(svg, "line", { class: isLost ? "message lost" : "message", x1: geometry.x(at), y1: y(from),
      x2: geometry.x(end), y2: isLost ? (y(from) + y(to)) / 2 : y(to) });
    make(line, "title", {}, `${kind}, ${length} bytes, ${nameOf(from)} to ${nameOf(to)}` +
      `, sent at ${seconds(at)}${isLost ? ", did not arrive" : `, arrived at ${seconds(arrives)}`}`);
  }
}

/* Drag to zoom in, or hover to show details. */
function listen(svg, geometry) {
  let start = null, selection = null;
  const pointerX = (event) => {
    const box = svg.getBoundingClientRect();
    return Math.min(geometry.width - right, Math.max(left, (event.clientX - box.left) * geometry.width / box.width));
  };
  svg.setAttribute("viewBox", `0 0 ${geometry.width} ${geometry.bottom + 6}`);
  svg.addEventListener("pointerdown", (event) => {
    if (event.target.classList.contains("name")) return;
    start = pointerX(event);
    selection = make(svg, "rect", { class: "selection", x: start, y: 16, width: 0, height: geometry.bottom - 16 });
  });
  svg.addEventListener("pointermove", (event) => {
    const now = pointerX(event);
    if (selection) {
      selection.setAttribute("x", Math.min(start, now));
      selection.setAttribute("width", Math.abs(now - start));
    }
    const box = svg.getBoundingClientRect();
    const row = (event.clientY - box.top) * (geometry.bottom + 6) / box.height - geometry.lanes;
    point(geometry.at(now), data.lane_order[Math.floor(row / geometry.lane)]);
  });
  svg.addEventListener("pointerup", (event) => {
    if (start === null) return;
    const now = pointerX(event);
    if (Math.abs(now - start) > 4) show(geometry.at(Math.min(start, now)), geometry.at(Math.max(start, now)));
    else selection.remove();
    start = selection = null;
  });
  svg.addEventListener("dblclick", () => show(whole.from, whole.to));
}

function point(at, node) {
  let text = `${seconds(Math.round(at))}: ${(100 * valueAt(data.curve, at)[1]).toFixed(1)} % of views are correct`;
  if (node !== undefined) {
    const [, [alive, suspect, dead, gone]] = valueAt(data.lanes[node], at);
    const activity = { up: "running", down: "not running", paused: "paused" }[valueAt(data.activities[node], at)[1]];
    text += `; ${nameOf(node)} is ${activity}, seen as alive by ${alive}, suspect by ${suspect}, dead by ${dead} and left by ${gone}`;
    const [, quorum] = valueAt(data.quorums[node], at);
    if (quorum) text += `; quorum: ${quorum}`;
  }
  byId("pointer").textContent = text;
}

function list() {
  const word = byId("filter").value.trim().toLowerCase();
  const name = view.node === null ? null : nameOf(view.node);
  const isAbout = (line) => name === null || line.split(/[^\w.-]+/).includes(name);
  const lines = data.entries.filter(([at, , line]) => at >= view.from && at <= view.to &&
    (!word || line.toLowerCase().includes(word)) && isAbout(line));
  const shown = lines.slice(0, linesShown);
  const more = data.entries_total - data.entries.length;
  byId("shown").textContent = `Showing ${shown.length} of ${lines.length} lines in this range` +
    (more > 0 ? ` (the report omits the first ${more} view changes and log lines)` : "");
  byId("entries").replaceChildren();
  for (const [, kind, line] of shown) make(byId("entries"), "li", { class: kind }, line);
}

/* Zooms to a time range, clamped to the run. */
function show(from, to) {
  const span = Math.min(whole.to, Math.max(1000, to - from));
  view.from = Math.max(0, Math.min(from, whole.to - span));
  view.to = view.from + span;
  draw();
}

function zoom(factor) {
  const middle = (view.from + view.to) / 2, half = (view.to - view.from) / 2 * factor;
  show(middle - half, middle + half);
}

function move(share) {
  const by = (view.to - view.from) * share;
  show(view.from + by, view.to + by);
}

function aroundFailure() { show(data.failure.at - 5e6, data.failure.at + 1e6); }

const actions = {
  all: () => show(whole.from, whole.to), failure: aroundFailure,
  closer: () => zoom(.5), farther: () => zoom(2), earlier: () => move(-.5), later: () => move(.5),
};
for (const [id, action] of Object.entries(actions)) byId(id).addEventListener("click", action);
const keys = { "+": "closer", "-": "farther", ArrowLeft: "earlier", ArrowRight: "later", 0: "all" };
document.addEventListener("keydown", (event) => {
  if (event.target.tagName !== "INPUT" && keys[event.key]) actions[keys[event.key]]();
});
byId("messages").addEventListener("change", (event) => { view.messages = event.target.checked; draw(); });
byId("filter").addEventListener("input", list);
window.addEventListener("resize", draw);

/* The URL fragment can select a time range and turn on messages, as in #from=1.5&to=2&messages. */
function applyUrlHash() {
  const wanted = new URLSearchParams(location.hash.slice(1));
  view.messages = byId("messages").checked = wanted.has("messages");
  if (wanted.has("from") || wanted.has("to")) {
    show(1e6 * (wanted.get("from") ?? 0), wanted.has("to") ? 1e6 * wanted.get("to") : data.end);
  } else draw();
}
window.addEventListener("hashchange", applyUrlHash);

header();
legend();
if (data.shown_until !== null) show(0, data.shown_until);
else if (data.failure) aroundFailure();
else draw();
if (location.hash) applyUrlHash();
document.documentElement.dataset.drawn = "yes";
