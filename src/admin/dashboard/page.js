// Entry point: polls the node, follows its event stream and redraws the page.

const POLL = 2_000;
const POLL_AFTER_EVENT = 500;
const CERTIFICATES = 60_000;
const DOCTOR = 35_000;

const view = { diagnosis: null, topology: null, refusals: [], certificates: null, peerChecks: null };
// Newest first, or null until they have been fetched.
let events = null;
let [lastResponse, locked, running] = [null, false, false];
let [next, streaming] = [null, true];
let [certificatesAt, memberEventAt] = [0, 0];
let [isPolling, needsPoll] = [false, false];

function drawAll() {
  if (!view.topology) return;
  byId("panels").hidden = false;
  for (const part of [drawSummary, drawMembers, drawPairs, drawCheckResult, drawRefusals, drawCertificates]) part(view);
  const { name, origin, formed } = view.topology.cluster;
  setText("cluster", origin ? `${name}, formed ${formed.replace("T", " ")} (origin id ${origin})` : `${name}, not formed yet (no other members seen)`);
}

function drawLink(problem) {
  const isLost = problem !== null;
  document.body.classList.toggle("lost", isLost);
  byId("link").className = locked ? "" : isLost ? "lost" : "live";
  const since = lastResponse ? ` since ${clock(lastResponse)}; showing the last known state` : "";
  setText("link", locked ? "locked" : isLost ? `no response${since} (${problem})` : `as seen by node ${view.topology.observer}${streaming ? "" : "; events are delayed"}`);
  if (isLost && !locked) drawNoResponse();
}

// Polls never overlap, or a slow response could overwrite a newer view with stale data.
async function poll() {
  clearTimeout(next);
  needsPoll = isPolling;
  if (isPolling) return;
  isPolling = true;
  try {
    const [topology, refusals, diagnosis] = await Promise.all(["topology", "refusals", "problems"].map((path) => getJson(path)));
    const now = Date.now();
    const hasChanged = JSON.stringify(diagnosis) !== JSON.stringify(view.diagnosis);
    if (hasChanged || now - certificatesAt > CERTIFICATES || memberEventAt >= certificatesAt) {
      view.certificates = await getJsonOrNull("certificates");
      certificatesAt = now;
    }
    Object.assign(view, { topology, refusals, diagnosis });
    lastResponse = Date.now();
    drawAll();
    drawLink(null);
    // Not awaited, so that a large download never delays news of a failure.
    refreshMetadata(topology);
  } catch (error) {
    if (error.needsToken) return lock();
    drawLink(error.name === "TimeoutError" ? "timed out" : error.message);
  } finally {
    isPolling = false;
    // Redrawing for each event would be too slow in a busy cluster.
    drawTimeline(events);
  }
  schedulePoll(needsPoll ? POLL_AFTER_EVENT : POLL);
}

function schedulePoll(delay) {
  clearTimeout(next);
  if (locked) return;
  // A hidden tab doesn't poll, so a verdict in its title would go stale.
  if (document.hidden) document.title = "Phalanx";
  else next = setTimeout(poll, delay);
}

function handleMessage({ event, data }) {
  if (event === "event") {
    events = keepNewest([data, ...events]);
    if (data.kind.startsWith("Member")) memberEventAt = Date.now();
  }
  if (event === "lagged") {
    const text = data.count ? `missed ${plural(data.count, "event")}` : "the node restarted";
    events = [{ id: `lagged-${Date.now()}`, at: new Date().toISOString(), kind: "Lagged", text }, ...events];
  }
  // Only the first event sets the timer, or a steady stream of them would postpone the poll indefinitely.
  if (!needsPoll) schedulePoll(POLL_AFTER_EVENT);
  needsPoll = true;
  return data.id ?? null;
}

async function streamEvents() {
  let last = null;
  while (!locked) {
    try {
      if (last === null) {
        const recent = await getJson("events/recent");
        events = recent.events.reverse();
        last = recent.last;
        drawTimeline(events);
      }
      streaming = true;
      for await (const message of messages(last)) last = handleMessage(message) ?? last;
    } catch (error) {
      if (error.needsToken) lock();
    }
    streaming = false;
    await new Promise((resolve) => setTimeout(resolve, POLL));
  }
}

function lock() {
  if (locked) return;
  locked = true;
  clearTimeout(next);
  document.body.dataset.level = "wait";
  document.title = "Locked – Phalanx";
  setText("verdict", "Token required");
  setText("unlock-error", sessionStorage.getItem(TOKEN) ? "Invalid token." : "");
  sessionStorage.removeItem(TOKEN);
  byId("attention").replaceChildren();
  setText("cluster", "");
  byId("panels").hidden = true;
  byId("unlock").hidden = false;
  drawn.clear();
  drawLink("");
  byId("token").focus();
}

async function start() {
  locked = false;
  byId("unlock").hidden = true;
  await poll();
  if (locked || running) return;
  running = true;
  await streamEvents();
  running = false;
}

byId("unlock").addEventListener("submit", (event) => {
  event.preventDefault();
  sessionStorage.setItem(TOKEN, byId("token").value.trim());
  byId("token").value = "";
  setText("verdict", "Connecting …");
  start();
});

byId("filter").addEventListener("input", () => drawTimeline(events));

byId("check-pairs").addEventListener("click", async ({ target }) => {
  target.disabled = true;
  view.peerChecks = null;
  setText("check-result", "Testing …");
  try {
    view.peerChecks = { pairs: await getJson("doctor", DOCTOR), at: Date.now() };
    drawAll();
  } catch (error) {
    if (error.needsToken) lock();
    setText("check-result", capital(error.message));
  }
  target.disabled = false;
});

document.addEventListener("visibilitychange", () => schedulePoll(0));
setInterval(renewAges, 5_000);
start();
