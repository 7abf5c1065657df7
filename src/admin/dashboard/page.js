// Entry point: polls the node, follows its event stream and redraws the page.

const POLL = 2_000;
const POLL_AFTER_EVENT = 500;
const CERTIFICATES = 60_000;

const view = { diagnosis: null, topology: null, refusals: [], certificates: null };
// Newest first, or null until they have been fetched.
let events = null;
let [lastResponse, locked, running] = [null, false, false];
let [next, streaming] = [null, true];
let [certificatesAt, memberEventAt] = [-Infinity, -Infinity];
let [isPolling, needsPoll] = [false, false];

const ownRecord = (topology) => topology?.members.find(({ self }) => self);

function drawAll() {
  byId("panels").hidden = false;
  for (const part of [drawSummary, drawCluster, drawMembers, drawPairs, drawRefusals, drawCertificates, renewAges]) part(view);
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
    await refresh();
    if (locked) return;
    if (isAskingForToken()) acceptToken();
    drawAll();
    drawLink(null);
    // Not awaited, so that a large download never delays news of a failure.
    refreshMetadata(view.topology);
  } catch (error) {
    if (error.needsToken) return lock();
    if (isAskingForToken()) return lock(`Could not check the token (${describeError(error)}). Try again.`);
    drawLink(describeError(error));
  } finally {
    isPolling = false;
    // Redrawing for each event would be too slow in a busy cluster.
    drawTimeline(events, view);
  }
  schedulePoll(needsPoll ? POLL_AFTER_EVENT : POLL);
}

async function refresh() {
  const [topology, refusals, diagnosis] = await Promise.all(["topology", "refusals", "problems"].map((path) => getJson(path)));
  const now = performance.now();
  const [own, previous] = [topology, view.topology].map(ownRecord);
  const isBack = document.body.classList.contains("lost") || own.generation !== previous?.generation;
  // A node's own renewal raises no event, but does give it a new incarnation.
  const hasChanged = own.incarnation !== previous?.incarnation || JSON.stringify(diagnosis) !== JSON.stringify(view.diagnosis);
  if (isBack || hasChanged || now - certificatesAt > CERTIFICATES || memberEventAt >= certificatesAt) {
    view.certificates = await getJsonOrNull("certificates");
    certificatesAt = now;
  }
  if (isBack && pairTest?.error) pairTest = null;
  markChangedMembers(topology);
  Object.assign(view, { topology, refusals, diagnosis });
  lastResponse = nodeClock.at;
}

function schedulePoll(delay) {
  clearTimeout(next);
  if (locked) return;
  // A hidden tab doesn't poll, so a verdict in its title would go stale.
  if (document.hidden) document.title = "Phalanx";
  else next = setTimeout(poll, delay);
}

// Only the first event sets the timer, or a steady stream of them would postpone the poll indefinitely.
function pollSoon() {
  if (!needsPoll) schedulePoll(POLL_AFTER_EVENT);
  needsPoll = true;
}

// Replaces the events with the node's own list, and returns the id to stream from. If the node has restarted, the
// earlier events are kept, since it no longer has them.
async function loadEvents() {
  const recent = await getJson("events/recent");
  // An id starts with the node's generation, which is its start time.
  const generation = parseInt(recent.last);
  const restart = { id: `${generation}-restart`, at: new Date(generation).toISOString(), kind: "Restarted", text: "the node restarted" };
  const earlier = (events ?? []).filter(({ id }) => parseInt(id) !== generation);
  events = keepNewest([...recent.events.reverse(), ...(earlier.length ? [restart] : []), ...earlier]);
  drawTimeline(events, view);
  return recent.last;
}

async function streamEvents() {
  let last = null;
  while (!locked) {
    try {
      last ??= await loadEvents();
      streaming = true;
      for await (const { event, data } of messages(last)) {
        pollSoon();
        if (event !== "event") {
          // The stream has skipped events, because the node restarted or we fell behind.
          last = null;
          break;
        }
        last = data.id;
        events = keepNewest([data, ...events]);
        if (data.kind.startsWith("Member")) memberEventAt = performance.now();
        // Polls can miss a death, especially in a hidden tab.
        if (data.kind === "MemberDied") markChanged(data.member);
      }
    } catch (error) {
      // While a token is being checked, this may be the answer to the previous one.
      if (error.needsToken && !isAskingForToken()) lock();
    }
    streaming = false;
    await new Promise((resolve) => setTimeout(resolve, POLL));
  }
}

function lock(problem = describeRejection()) {
  if (locked) return;
  locked = true;
  clearTimeout(next);
  document.body.dataset.level = "wait";
  document.title = "Locked – Phalanx";
  setText("verdict", "Token required");
  byId("attention").replaceChildren();
  setText("cluster", "");
  setText("reachability", "");
  byId("panels").hidden = true;
  drawn.clear();
  drawLink("");
  askForToken(problem);
}

async function start() {
  locked = false;
  await poll();
  if (locked || running) return;
  running = true;
  await streamEvents();
  running = false;
}

byId("unlock").addEventListener("submit", (event) => {
  event.preventDefault();
  // The form stays visible while a token is being checked.
  if (!locked || !readToken()) return;
  setText("verdict", "Connecting …");
  start();
});

byId("filter").addEventListener("input", () => drawTimeline(events, view));

byId("check-pairs").addEventListener("click", async () => {
  if (pairTest?.isRunning) return;
  pairTest = { isRunning: true };
  if (view.topology) drawPairs(view);
  try {
    pairTest = await testPairs();
  } catch (error) {
    if (error.needsToken) lock();
    pairTest = { at: nodeNow(), error: describeError(error) };
  }
  if (view.topology) drawPairs(view);
  schedulePoll(0);
});

document.addEventListener("visibilitychange", () => schedulePoll(0));
loadToken();
start();
