"use strict";
const data = JSON.parse(document.getElementById("data").textContent);
const byId = (id) => document.getElementById(id);
const svgSpace = document.querySelector("svg").namespaceURI;
/* Everything that the reader can change. It is mirrored in the URL fragment. */
const view = {};
const messagesDrawn = 3000, linesShown = 500, reactionsShown = 15, impactsShown = 8, spanMin = 10_000, right = 12, curveHeight = 70, letterWidth = 7;
const states = ["alive", "suspect", "dead", "left", "unknown"];
/* Where brief states share a pixel, the worst one is painted last. */
const paintOrder = ["alive", "unknown", "down", "left", "suspect", "dead"];
/* Nothing is drawn smaller than `sliver` pixels, or `finalSliver` at the very end of the run. The pointer picks up brief
   events within `reach` pixels, which must cover the whole of either mark. */
const sliver = 2, finalSliver = 6, reach = finalSliver + 1;
/* Faults spread over this many rows to make room for their labels. Beyond that, only bars that would collide open a row. */
const labelledRows = 8, faultHeight = 16, labelLettersMax = 70;
/* Each lane starts with a strip that shows whether the node is running. In a small cluster, a row per observer follows. */
const showsObservers = data.observers.length > 1, rowHeight = 14, activityHeight = 6, laneGap = 8;
/* Each kind of status that nodes report about themselves gets a strip under every lane. */
const statuses = Object.entries(data.statuses), statusHeight = showsObservers ? rowHeight : 7;
/* The failure's label takes a row above the axis. */
const axisTop = data.failure ? 22 : 0;

const entries = data.entries.map(([at, kind, parts, fault]) =>
  [at, kind, `${(at / 1e6).toFixed(6).padStart(12)} ${parts.map((part) => data.phrases[part]).join("")}`, data.faults[fault]]);

const faultsInOrder = data.faults.toSorted((one, other) => one.from - other.from);

function make(parent, tag, attributes = {}, text = null) {
  const element = parent.namespaceURI === svgSpace || tag === "svg"
    ? document.createElementNS(svgSpace, tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  if (text !== null) element.textContent = text;
  parent.append(element);
  return element;
}

const seconds = (micros, digits = 3) => `${Number((micros / 1e6).toFixed(digits))} s`;
const nameOf = (node) => data.nodes[node];
const describeStatus = (kind, value) => `${kind}: ${value.replaceAll("_", " ")}`;
const lettersIn = (pixels) => Math.floor(pixels / letterWidth);
/* Truncates in the middle, since names often differ only in their suffix. */
const short = (text, length) =>
  (text.length > length ? `${text.slice(0, (length - 1) >> 1)}…${text.slice(-(length >> 1))}` : text);

const hits = (fault, node) => !fault.nodes.length || fault.nodes.includes(node);
const emptyPaths = () => Object.fromEntries(paintOrder.map((state) => [state, ""]));

const valueAt = (steps, at) => steps[indexAt(steps, at)];

/* Binary-searches the sorted `steps` for the one in effect at time `at`. */
function indexAt(steps, at) {
  let low = 0, high = steps.length;
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if (steps[middle][0] <= at) low = middle; else high = middle;
  }
  return low;
}

function header() {
  const verdict = byId("verdict");
  verdict.textContent = data.failure ? "FAIL" : "PASS";
  verdict.className = data.failure ? "fail" : "pass";
  byId("title").textContent = `${data.title}, seed ${data.seed}`;
  byId("index").hidden = !data.has_index;
  byId("about").textContent = data.about;
  byId("about").hidden = !data.about;
  if (data.failure) {
    const where = data.failure.node === null ? "" : ` at ${nameOf(data.failure.node)}`;
    byId("broken").textContent =
      `${data.failure.rule}, after ${seconds(data.failure.at)}${where}: ${data.failure.message}`;
    byId("broken").hidden = false;
    byId("failure").hidden = false;
  }
  const facts = byId("facts");
  const fact = (term, text, tag = null) => {
    make(facts, "dt", {}, term);
    const value = make(facts, "dd", {}, tag ? null : text);
    if (tag) make(value, tag, {}, text);
    return value;
  };
  if (data.impacts.length) {
    const timeline = fact("Timeline", null), rest = data.impacts.slice(impactsShown);
    listImpacts(timeline, data.impacts.slice(0, impactsShown));
    if (rest.length) {
      const more = make(timeline, "details", { id: "more-impacts" });
      make(more, "summary", {}, `${rest.length} more`);
      listImpacts(more, rest);
    }
  }
  /* A failure aborts the run, leaving the remaining expectations undecided. */
  const expected = data.expectations.length ? make(fact("Expected", null), "ul", { id: "expected" }) : null;
  for (const { text, failed } of data.expectations) {
    const result = failed ? "failed" : data.failure ? "open" : "met";
    make(expected, "li", { class: result }, failed ? `${text} (failed)` : text);
  }
  if (expected?.querySelector(".open")) {
    make(expected.parentNode, "small", {}, "A dash marks what had not failed yet when the run stopped.");
  }
  if (data.views.length) fact("Views", data.views.join("\n"));
  if (data.replay) fact("Replay", data.replay, "code");
  fact("Trace hash", data.trace_hash, "code");
  fact("Nodes", data.nodes.length + (data.tls ? ` (${data.tls})` : ""));
  fact("Duration", duration());
}

function listImpacts(parent, impacts) {
  const list = make(parent, "ol", { class: "impacts" });
  for (const { start, cause, effect } of impacts) {
    const item = make(list, "li");
    make(item, "span", { class: "start" }, start);
    make(item, "b", {}, cause);
    make(item, "span", { class: "effect" }, effect);
  }
}

function duration() {
  const extra = data.end - data.length;
  if (data.failure && extra < 0) return `${seconds(data.end)} of the planned ${seconds(data.length)}; the failure stopped the run`;
  if (extra < 1000) return seconds(data.length);
  return `${seconds(data.length)}, plus ${seconds(extra)} to check that the cluster recovers and stays stable`;
}

function legend() {
  const words = [["alive", "alive"], ["suspect", "suspect"], ["dead", "dead"], ["left", "left"],
    ["unknown", "unknown"], ["down", "not running"], ["paused", "paused"], ["bar", "fault"]];
  for (const [kind, nodes] of statuses) {
    const values = new Set(nodes.flat().map(([, value]) => value).filter((value) => value && value !== "unknown"));
    for (const value of [...values].sort()) words.push([value, describeStatus(kind, value)]);
  }
  for (const [name, text] of words) {
    const item = make(byId("legend"), "li");
    make(item, "i", { class: name });
    item.append(text);
  }
  byId("guide").textContent = "Each lane shows how the other nodes see this node" +
    (showsObservers ? ", one row per observer, which is grey while that observer isn't running." : ". Mixed colours mean they disagree.") +
    (statuses.length ? ` Below that is its own view of its ${statuses.map(([kind]) => kind).join(" and ")}.` : "");
  if (data.merge_window) {
    byId("merged").hidden = false;
    byId("merged").textContent = `To limit this page's size, the lanes and the curve merge changes up to ${seconds(data.merge_window)} ` +
      "apart and show the worst state among them.";
  }
}

/* Computes the chart geometry for the current window size. One unit is always one CSS pixel. */
function layout() {
  const width = byId("chart").clientWidth;
  const count = data.nodes.length;
  /* The margin holds a node's name and, in small clusters, the labels of its rows. */
  const longest = Math.max(...data.nodes.map((name) => name.length));
  const letters = showsObservers ? Math.max(2 * longest + 3, ...statuses.map(([kind]) => kind.length - 1)) : longest;
  const left = Math.min(.4 * width, Math.max(width < 600 ? 64 : 110, 20 + letterWidth * letters));
  const nameLetters = showsObservers ? Math.floor((lettersIn(left - 16) - 3) / 2) : lettersIn(left - 12);
  const body = activityHeight + (showsObservers ? rowHeight * (count - 1) : count <= 12 ? 24 : 12);
  const lane = body + statusHeight * statuses.length + (showsObservers ? laneGap : 2);
  const span = view.to - view.from;
  const x = (at) => left + (width - left - right) * (at - view.from) / span;
  const at = (pixel) => view.from + span * (pixel - left) / (width - left - right);
  const faultRows = packFaults(x, width);
  const curve = axisTop + 36 + faultHeight * faultRows.length;
  const lanes = curve + curveHeight + 16;
  const top = (node) => lanes + lane * data.lane_order.indexOf(node);
  const label = (node) => short(nameOf(node), Math.max(3, nameLetters));
  return { width, left, body, lane, faultRows, curve, lanes, top, x, at, label, bottom: lanes + lane * count };
}

/* Turns the faults in view into bars. Repetitions of a fault share a bar if there is no room between them. */
function faultBars(x) {
  const bars = [], latest = new Map();
  for (const fault of faultsInOrder) {
    const { text, from, to } = fault;
    if ((to ?? data.end) < view.from || from > view.to) continue;
    const start = x(Math.max(from, view.from)), end = Math.max(start + sliver, x(Math.min(to ?? data.end, view.to)));
    const key = `${text} ${fault.nodes}`, previous = latest.get(key);
    if (previous && previous.end > start && (previous.to ?? Infinity) <= from) {
      Object.assign(previous, { to, end, times: previous.times + 1 });
    } else {
      const label = text.length > labelLettersMax ? `${text.slice(0, text.lastIndexOf(" ", labelLettersMax))} …` : text;
      bars.push({ ...fault, label, start, end, times: 1 });
      latest.set(key, bars.at(-1));
    }
  }
  return bars;
}

/* Arranges the bars in rows, so that none covers another. */
function packFaults(x, width) {
  const rows = [];
  for (const bar of faultBars(x)) {
    /* A label moves left if it would run off the chart. */
    const labelWidth = letterWidth * bar.label.length;
    const labelStart = Math.max(4, Math.min(bar.start + 4, width - right - labelWidth));
    const roomy = rows.find((row) => row.at(-1).reserved + 4 <= Math.min(bar.start, labelStart));
    const crowded = roomy || rows.length < labelledRows ? undefined : rows.findLast((row) => row.at(-1).end + 1 <= bar.start);
    const row = roomy ?? crowded ?? rows[rows.push([]) - 1];
    bar.labelStart = crowded ? bar.start + 4 : labelStart;
    bar.labelEnd = width - right;
    bar.reserved = Math.max(bar.end, bar.labelStart + labelWidth);
    if (crowded) row.at(-1).labelEnd = bar.start - 4;
    row.push(bar);
  }
  return rows;
}

function draw() {
  const chart = byId("chart");
  const geometry = layout();
  const focused = document.activeElement.dataset.node;
  chart.replaceChildren();
  byId("pointer").textContent = "";
  const svg = make(chart, "svg", { width: geometry.width, height: geometry.bottom + 6, role: "group",
    "aria-label": "Faults, convergence and node states over time" });
  drawAxis(svg, geometry);
  drawCurve(svg, geometry);
  /* Faults are drawn first so that their bands don't tint the lanes. */
  geometry.faultRows.forEach((bars, row) => bars.forEach((bar) => drawFault(svg, geometry, bar, row)));
  data.lane_order.forEach((node) => drawLane(svg, geometry, node));
  drawMessages(svg, geometry);
  drawFailure(svg, geometry);
  listen(svg, geometry);
  svg.querySelector(`[data-node="${focused}"]`)?.focus({ preventScroll: true });
  byId("window").textContent = `${seconds(view.from)} – ${seconds(view.to)}`;
  byId("messages").checked = view.messages;
  byId("filter").value = view.search;
  byId("transcript").open = view.transcript;
  list();
}

function drawAxis(svg, geometry) {
  const labelWidth = letterWidth * (seconds(Math.round(view.to / 1e6) * 1e6).length + 5);
  const ticks = Math.min(10, (geometry.width - geometry.left) / labelWidth);
  const rough = (view.to - view.from) / ticks, power = 10 ** Math.floor(Math.log10(rough));
  const tick = [1, 2, 5, 10].map((times) => times * power).find((size) => size >= rough);
  for (let at = Math.ceil(view.from / tick) * tick; at <= view.to; at += tick) {
    const x = geometry.x(at), text = seconds(at);
    make(svg, "line", { class: "axis", x1: x, x2: x, y1: axisTop + 16, y2: geometry.bottom });
    if (x + letterWidth * text.length < geometry.width - right) make(svg, "text", { class: "dim", x: x + 3, y: axisTop + 12 }, text);
  }
}

function drawFault(svg, geometry, bar, row) {
  const x = bar.start, width = bar.end - x, y = axisTop + 20 + faultHeight * row;
  const times = bar.times > 1 ? `, ${bar.times} times` : "";
  const rect = make(svg, "rect", { class: "bar", x, y, width, height: 13, rx: 2 });
  make(rect, "title", {}, `${bar.text}${times}, ${seconds(bar.from)} to ${bar.to === null ? "the end" : seconds(bar.to)}`);
  const letters = lettersIn(bar.labelEnd - bar.labelStart + 1);
  if (letters >= Math.min(bar.label.length, 20)) make(svg, "text", { class: "label", x: bar.labelStart, y: y + 11 }, short(bar.label, letters));
  const touched = bar.nodes.length ? bar.nodes : [...data.nodes.keys()];
  for (const node of data.nodes.length > 200 ? [] : touched) {
    make(svg, "rect", { class: "band", x, y: geometry.top(node), width, height: geometry.lane });
  }
}

function drawCurve(svg, geometry) {
  const y = (share) => geometry.curve + curveHeight * (1 - share);
  const { left } = geometry;
  make(svg, "text", { class: "dim", x: 4, y: y(.5) - 3 }, "correct");
  make(svg, "text", { class: "dim", x: 4, y: y(.5) + 12 }, "views");
  for (const share of [0, 1]) {
    make(svg, "line", { class: "axis", x1: left, x2: geometry.width - right, y1: y(share), y2: y(share) });
    make(svg, "text", { class: "dim", x: left - 4, y: y(share) + 4, "text-anchor": "end" }, `${100 * share} %`);
  }
  /* The curve has a gap while no node is running. */
  let path = "", isDrawing = false;
  const stepTo = (x, perMille) => {
    if (isDrawing) path += `H${x}`;
    if (perMille !== null) path += `${isDrawing ? "V" : `M${x},`}${y(perMille / 1000)}`;
    isDrawing = perMille !== null;
  };
  stepTo(left, valueAt(data.curve, view.from)[1]);
  for (const [at, perMille] of data.curve) if (at > view.from && at <= view.to) stepTo(geometry.x(at), perMille);
  stepTo(geometry.x(view.to), null);
  make(svg, "path", { class: "curve", d: path });
}

function drawLane(svg, geometry, node) {
  const top = geometry.top(node);
  const name = make(svg, "text", { class: data.failure?.node === node ? "name failing" : "name", x: 4,
    y: top + activityHeight + 11, "data-node": node, "aria-label": nameOf(node),
    "aria-pressed": view.node === node, tabindex: 0, role: "button" }, geometry.label(node));
  name.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    choose(node);
  });
  if (showsObservers) drawObserverRows(svg, geometry, node, top + activityHeight);
  else drawStackedStates(svg, geometry, node, top + activityHeight);
  eachSpan(geometry, data.activities[node], (x, width, [, activity]) => {
    if (activity !== "up") make(svg, "rect", { class: activity, x, y: top, width, height: activityHeight - 1 });
  });
  statuses.forEach(([kind, nodes], row) => {
    drawStatus(svg, geometry, node, kind, nodes[node], top + geometry.body + statusHeight * row + 1);
  });
}

function drawRowLabel(svg, geometry, kind, y, text) {
  make(svg, "text", { class: `dim ${kind}`, x: geometry.left - 6, y: y + 11, "text-anchor": "end" }, text);
}

function drawObserverRows(svg, geometry, node, top) {
  const paths = emptyPaths();
  let y = top;
  data.observers[node].forEach((steps, observer) => {
    if (observer === node) return;
    drawRowLabel(svg, geometry, "observer", y, `by ${geometry.label(observer)}`);
    const paint = (state, x, width) => { paths[state] += `M${x},${y}h${width}v${rowHeight - 1}H${x}z`; };
    eachSpan(geometry, steps, (x, width, [, state]) => paint(state ?? "unknown", x, width));
    eachSpan(geometry, data.activities[observer], (x, width, [, activity]) => { if (activity === "down") paint(activity, x, width); });
    y += rowHeight;
  });
  for (const state of paintOrder) if (paths[state]) make(svg, "path", { class: state, d: paths[state] });
}

/* Divides a lane's height by how many observers see the node in each state. */
function drawStackedStates(svg, geometry, node, top) {
  const paths = emptyPaths(), height = geometry.body - activityHeight;
  eachSpan(geometry, data.lanes[node], (x, width, [, seen]) => {
    const observers = seen.reduce((sum, count) => sum + count, 0);
    let y = top;
    seen.forEach((count, state) => {
      if (!count) return;
      const part = height * count / observers, drawn = Math.max(sliver, part);
      paths[states[state]] += `M${x},${Math.min(y, top + height - drawn)}h${width}v${drawn}H${x}z`;
      y += part;
    });
  });
  for (const state of paintOrder) if (paths[state]) make(svg, "path", { class: state, d: paths[state] });
}

function drawStatus(svg, geometry, node, kind, steps, y) {
  if (steps.every(([, value]) => !value)) return;
  if (showsObservers) drawRowLabel(svg, geometry, "status", y - 1, kind);
  const strip = (name, x, width) => make(svg, "rect", { class: name, x, y, width, height: statusHeight - 2 });
  eachSpan(geometry, steps, (x, width, [, value]) => { if (value) strip(value, x, width); });
  /* A paused node can't report anything, so its last status doesn't carry on. */
  eachSpan(geometry, data.activities[node], (x, width, [, activity]) => { if (activity === "paused") strip(activity, x, width); });
}

/* Calls `take` with the position and width of each visible step, including those that took no time. A step that began
   just as the run stopped may be what failed it, so it reaches out from under the failure's line. */
function eachSpan(geometry, steps, take) {
  steps.forEach((step, index) => {
    const [start] = step, end = steps[index + 1]?.[0] ?? data.end;
    const from = Math.max(view.from, start), to = Math.min(view.to, end);
    if (from > to || (from === to && start < end)) return;
    const width = Math.max(start === data.end ? finalSliver : sliver, geometry.x(to) - geometry.x(from));
    take(geometry.x(to) - width, width, step);
  });
}

/* Marks the failure, or points towards it if it is out of view. */
function drawFailure(svg, geometry) {
  if (!data.failure) return;
  const { at } = data.failure;
  const x = geometry.x(Math.min(view.to, Math.max(view.from, at)));
  const text = `${at < view.from ? "← " : ""}failed at ${seconds(at)}${at > view.to ? " →" : ""}`;
  const width = letterWidth * text.length + 12, start = Math.max(0, x + 1 - width);
  make(svg, "rect", { class: "flag", x: start, y: 0, width, height: axisTop - 4, rx: 2 });
  make(svg, "text", { class: "flag", id: "broken-label", x: start + width / 2, y: 13, "text-anchor": "middle" }, text);
  if (at < view.from || at > view.to) return;
  const line = make(svg, "line", { class: "broken", id: "broken-line", x1: x, x2: x, y1: axisTop - 4, y2: geometry.bottom });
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
  const earlier = missing ? ` (the report omits ${missing} messages sent before ${seconds(data.messages[0][0])})` : "";
  if (inView.length > messagesDrawn) {
    count.textContent = `${inView.length} messages in view${earlier}. Zoom in to fewer than ${messagesDrawn} to draw them.`;
    return;
  }
  count.textContent = `${inView.length} messages in view${earlier}`;
  const y = (node) => geometry.top(node) + .4 * geometry.lane;
  for (const [at, from, to, kind, length, arrives] of inView) {
    /* An undelivered message is a stub that ends halfway. No line extends beyond the visible range. */
    const isStub = typeof arrives === "string", end = isStub ? at + (view.to - view.from) / 100 : arrives;
    const progress = (isStub ? .5 : 1) * (end > view.to ? (view.to - at) / (end - at) : 1);
    const line = make(svg, "line", { class: isStub ? "message lost" : "message", x1: geometry.x(at), y1: y(from),
      x2: geometry.x(Math.min(end, view.to)), y2: y(from) + progress * (y(to) - y(from)) });
    make(line, "title", {}, `${kind}, ${length} bytes, ${nameOf(from)} to ${nameOf(to)}, sent at ${seconds(at, 6)}, ${fate(arrives)}`);
  }
}

function fate(arrives) {
  if (arrives === "lost") return "lost";
  if (arrives === "held") return "held up on a blocked path";
  return arrives > data.end ? "still in flight when the run stopped" : `arrived at ${seconds(arrives, 6)}`;
}

/* Drag to zoom in, hover or tap to show details, and click in the margin to choose a node. */
function listen(svg, geometry) {
  let start = null, selection = null;
  const offsetX = (event) => event.clientX - svg.getBoundingClientRect().left;
  const pointerX = (event) => Math.min(geometry.width - right, Math.max(geometry.left, offsetX(event)));
  const nodeUnder = (event) =>
    data.lane_order[Math.floor((event.clientY - svg.getBoundingClientRect().top - geometry.lanes) / geometry.lane)];
  const endDrag = () => { selection?.remove(); start = selection = null; };
  svg.addEventListener("pointerdown", (event) => {
    point(geometry, pointerX(event), nodeUnder(event));
    if (event.button !== 0 || offsetX(event) < geometry.left) return;
    endDrag();
    /* Keep receiving events when the drag leaves the chart. */
    svg.setPointerCapture(event.pointerId);
    start = pointerX(event);
    selection = make(svg, "rect", { class: "selection", x: start, y: axisTop + 16, width: 0, height: geometry.bottom - axisTop - 16 });
  });
  svg.addEventListener("pointermove", (event) => {
    const now = pointerX(event);
    selection?.setAttribute("x", Math.min(start, now));
    selection?.setAttribute("width", Math.abs(now - start));
    point(geometry, now, nodeUnder(event));
  });
  svg.addEventListener("pointerup", (event) => {
    const from = start, now = pointerX(event);
    endDrag();
    if (from !== null && Math.abs(now - from) > 8) show(geometry.at(from), geometry.at(now));
  });
  svg.addEventListener("pointercancel", endDrag);
  svg.addEventListener("click", (event) => {
    /* The second half of a double click would undo the first. */
    if (event.detail < 2 && offsetX(event) < geometry.left && nodeUnder(event) !== undefined) choose(nodeUnder(event));
  });
  svg.addEventListener("dblclick", (event) => { if (offsetX(event) >= geometry.left) showAll(); });
}

function choose(node) {
  go({ node: view.node === node ? null : node, transcript: true });
}

/* Returns a lane's state at `at`, unless a worse one came and went between `from` and `to`. */
function worstStep(steps, at, from, to) {
  const compare = ([, one], [, other]) =>
    ["dead", "suspect", "left"].map((state) => states.indexOf(state)).map((index) => one[index] - other[index]).find(Boolean) ?? 0;
  const nearby = steps.slice(indexAt(steps, from - 1), indexAt(steps, to) + 2);
  const brief = nearby.filter(([start], index) => start >= from && (nearby[index + 1]?.[0] ?? data.end) <= to);
  return brief.reduce((worst, step) => (compare(step, worst) > 0 ? step : worst), [at, valueAt(steps, at)[1]]);
}

/* Describes the moment at the pixel `x`. One pixel can span seconds, so this snaps to a nearby failure or brief death. */
function point(geometry, x, node) {
  const [from, to] = [Math.max(view.from, geometry.at(x - reach)), Math.min(view.to, geometry.at(x + reach))].map(Math.round);
  const isAtFailure = data.failure !== null && from <= data.failure.at && data.failure.at <= to;
  /* Round first, so that the text is true of the very time that it names. */
  const unit = view.to - view.from > 1e6 ? 1000 : 1;
  const near = isAtFailure ? data.failure.at : Math.min(to, Math.max(from, Math.round(geometry.at(x) / unit) * unit));
  const [at, seen] = node === undefined ? [near] : worstStep(data.lanes[node], near, ...(isAtFailure ? [near, near] : [from, to]));
  const [, perMille] = valueAt(data.curve, at);
  const share = perMille === null ? "no node is running" : `${perMille / 10} % of views are correct`;
  const lines = [`${seconds(at, 6)}: ${share}${seen ? `; ${describeNode(node, at, seen)}` : ""}`];
  const isNamed = (fault) => {
    const end = fault.to ?? Infinity;
    return (fault.from <= at && at < end) || (from <= fault.from && end <= to);
  };
  const faults = new Set(faultsInOrder.filter(isNamed).map((fault) => fault.text));
  if (faults.size) lines.push(`${faults.size > 1 ? "Faults" : "Fault"}: ${[...faults].join(" · ")}`);
  if (isAtFailure) lines.push(`Failed: ${data.failure.message.split("\n")[0]}`);
  byId("pointer").textContent = lines.join("\n");
}

function describeNode(node, at, [alive, suspect, dead, gone, unknown]) {
  const activity = { up: "running", down: "not running", paused: "paused" }[valueAt(data.activities[node], at)[1]];
  let text = `${nameOf(node)} is ${activity}, seen as alive by ${alive}, suspect by ${suspect}, dead by ${dead} and left by ${gone}`;
  if (unknown) text += `, and unknown to ${unknown}`;
  for (const [kind, nodes] of activity === "running" ? statuses : []) {
    const [, value] = valueAt(nodes[node], at);
    if (value) text += `; ${describeStatus(kind, value)}`;
  }
  return text;
}

function list() {
  const word = view.search.trim().toLowerCase();
  const name = view.node === null ? null : nameOf(view.node);
  const isAbout = (line, fault) => name === null || (fault ? hits(fault, view.node) : line.split(/[^\w.-]+/).includes(name));
  const lines = entries.filter(([at, , line, fault]) => at >= view.from && at <= view.to &&
    (!word || line.toLowerCase().includes(word)) && isAbout(line, fault));
  const items = foldLines(lines);
  byId("entries").replaceChildren();
  for (const item of items) byId("entries").append(item);
  const count = () => {
    const shown = byId("entries").querySelectorAll("li:not(.folded)").length;
    byId("shown").textContent = `Showing ${shown} of ${lines.length} lines${name === null ? "" : ` about ${name}`} in this range`;
  };
  /* Any click may have unfolded some lines. */
  byId("entries").onclick = count;
  count();
  byId("omitted").hidden = !data.omitted || view.from > data.omitted.until;
}

/* Returns the list items for `lines`. Faults are always shown, while the stretches between them share `linesShown`. */
function foldLines(lines) {
  const stretches = [[]], faults = [];
  for (const line of lines) {
    if (line[1] === "fault" || line[1] === "violation") {
      faults.push(line);
      stretches.push([]);
    } else {
      stretches.at(-1).push(line);
    }
  }
  /* Keep the lines that led up to the failure. Otherwise, keep the first reactions to each fault. */
  const showsLast = data.failure && data.failure.at >= view.from && data.failure.at <= view.to;
  const isCrowded = !showsLast && faults.length && lines.length > linesShown;
  const shareMax = isCrowded ? Math.min(reactionsShown, Math.floor(linesShown / stretches.length)) : linesShown;
  let room = linesShown;
  const shares = new Map(stretches.toReversed().map((stretch) => {
    const share = Math.min(stretch.length, shareMax, room);
    room -= share;
    return [stretch, share];
  }));
  return stretches.flatMap((stretch, index) =>
    [...foldStretch(stretch, shares.get(stretch), showsLast), ...faults.slice(index, index + 1).map(lineItem)]);
}

/* Returns items for the first or last `count` lines, and one that stands for the rest. */
function foldStretch(lines, count, showsLast) {
  if (lines.length <= count + 1) return lines.map(lineItem);
  const split = showsLast ? lines.length - count : count;
  const [head, tail] = [lines.slice(0, split), lines.slice(split)];
  return showsLast ? [foldedItem(head, true), ...tail.map(lineItem)] : [...head.map(lineItem), foldedItem(tail, false)];
}

function lineItem([, kind, line]) {
  return make(new DocumentFragment(), "li", { class: kind }, line);
}

function foldedItem(lines, showsLast) {
  const item = make(new DocumentFragment(), "li", { class: "folded" },
    `${lines.length} lines from ${seconds(lines[0][0])} to ${seconds(lines.at(-1)[0])} are hidden. `);
  const label = lines.length <= linesShown + 1 ? "Show them" : `Show the ${showsLast ? "last" : "first"} ${linesShown}`;
  make(item, "button", { type: "button" }, label).addEventListener("click", () => {
    const items = foldStretch(lines, linesShown, showsLast);
    item.replaceWith(...items);
    /* The button is gone, so the keyboard continues from what replaced it. */
    items[0].tabIndex = -1;
    items[0].focus({ preventScroll: true });
  });
  return item;
}

function describeOmission() {
  if (!data.omitted) return;
  const note = byId("omitted"), { count, until } = data.omitted;
  note.append(`To limit its size, this page omits ${count} view changes and log lines from 0 s to ${seconds(until)}, but no faults.`);
  if (!data.transcript_file) return;
  note.append(" Every line is in ");
  make(note, "a", { href: encodeURIComponent(data.transcript_file) }, data.transcript_file);
  note.append(", next to this page.");
}

/* Returns the range between two times, clamped to the run. */
function range(one, other) {
  const [first, last] = [Math.min(one, other), Math.max(one, other)].map(Math.round);
  const span = Math.min(data.end, Math.max(spanMin, last - first));
  const from = Math.max(0, Math.min(first, data.end - span));
  return { from, to: from + span };
}

function show(one, other) { go(range(one, other)); }

function showAll() { show(0, data.end); }

function zoom(factor) {
  const middle = (view.from + view.to) / 2, half = (view.to - view.from) / 2 * factor;
  show(middle - half, middle + half);
}

function move(share) {
  const by = (view.to - view.from) * share;
  show(view.from + by, view.to + by);
}

function aroundFailure() { return range(data.failure.at - 5e6, data.end); }

const actions = {
  all: showAll, failure: () => go(aroundFailure()),
  closer: () => zoom(.5), farther: () => zoom(2), earlier: () => move(-.5), later: () => move(.5),
};
for (const [id, action] of Object.entries(actions)) byId(id).addEventListener("click", action);
const keys = { "+": "closer", "-": "farther", ArrowLeft: "earlier", ArrowRight: "later", 0: "all" };
/* Browsers ignore a flood of history changes, so a held key is only recorded when it is released. */
let isKeyRepeating = false;
document.addEventListener("keydown", (event) => {
  /* With a modifier, these keys zoom the page or go through the browser's history. */
  if (event.ctrlKey || event.metaKey || event.altKey || event.target === byId("filter")) return;
  isKeyRepeating = event.repeat;
  if (keys[event.key]) actions[keys[event.key]]();
  isKeyRepeating = false;
});
document.addEventListener("keyup", (event) => { if (keys[event.key]) recordView(); });
/* The keyboard's counterpart to hovering describes a lane at the end of the visible range. */
byId("chart").addEventListener("focusin", ({ target }) => {
  const geometry = layout();
  if (target.dataset.node) point(geometry, geometry.x(view.to), Number(target.dataset.node));
});
byId("messages").addEventListener("change", ({ target }) => go({ messages: target.checked }));
/* Searching and folding the transcript are too minor to get history entries of their own. */
byId("filter").addEventListener("input", ({ target }) => {
  view.search = target.value;
  list();
  history.replaceState(null, "", address());
});
byId("transcript").addEventListener("toggle", ({ target }) => {
  view.transcript = target.open;
  history.replaceState(null, "", address());
});
/* Phones change the window's height while scrolling, and a scroll bar changes only the chart's width. */
new ResizeObserver(() => {
  if (byId("chart").clientWidth !== Number(byId("chart").firstChild.getAttribute("width"))) requestAnimationFrame(draw);
}).observe(byId("chart"));

const opening = data.shown_until !== null ? range(0, data.shown_until) : data.failure ? aroundFailure() : range(0, data.end);
const opensTranscript = data.failure !== null;

/* Changes the view, and lets the browser's Back button undo the change. */
function go(changes) {
  Object.assign(view, changes);
  draw();
  if (!isKeyRepeating) recordView();
}

function recordView() {
  if (address() !== location.href) history.pushState(null, "", address());
}

/* Returns the URL of the current view, as in #from=1.5&to=2&messages&node=n3. Defaults are left out. */
function address() {
  const url = new URL(location.href);
  url.hash = [
    (view.from !== opening.from || view.to !== opening.to) && `from=${view.from / 1e6}&to=${view.to / 1e6}`,
    view.messages && "messages",
    view.node !== null && `node=${encodeURIComponent(nameOf(view.node))}`,
    view.search && new URLSearchParams({ search: view.search }),
    view.transcript !== opensTranscript && `transcript=${view.transcript ? "open" : "closed"}`,
  ].filter(Boolean).join("&");
  return url.href;
}

/* Parses seconds (`90`) or a duration with units (`1m30s`) into microseconds. Returns null if invalid. */
function parseTime(text) {
  const units = { us: 1, ms: 1e3, s: 1e6, "": 1e6, m: 60e6, h: 3600e6, d: 86_400e6 };
  const parts = [...(text ?? "").matchAll(/(\d*\.?\d+) *(us|ms|s|m|h|d|$) */g)];
  if (!parts.length || parts.map(([part]) => part).join("") !== text) return null;
  return Math.min(data.end, parts.reduce((sum, [, number, unit]) => sum + number * units[unit], 0));
}

/* Shows the view that the URL asks for, then corrects the URL if any of it was invalid or out of range. */
function followAddress() {
  const wanted = new URLSearchParams(location.hash.slice(1));
  const [from, to] = ["from", "to"].map((name) => parseTime(wanted.get(name)));
  const node = data.nodes.indexOf(wanted.get("node"));
  Object.assign(view, from === null && to === null ? opening : range(from ?? 0, to ?? data.end), {
    messages: wanted.has("messages"),
    node: node < 0 ? null : node,
    search: wanted.get("search") ?? "",
    transcript: wanted.has("transcript") ? wanted.get("transcript") === "open" : opensTranscript,
  });
  draw();
  history.replaceState(null, "", address());
}
window.addEventListener("hashchange", followAddress);

header();
legend();
describeOmission();
followAddress();
document.documentElement.dataset.drawn = "yes";
