// Entry point: polls the node and redraws the page. It holds no event stream, because a browser shares just six
// connections to a server among all its tabs.

const POLL = 2_000;
const CERTIFICATES = 60_000;

// `events` is newest first, and `lastEvent` is the id that the next poll continues from.
const view = { diagnosis: null, topology: null, refusals: [], certificates: null, events: [], lastEvent: "" };
let [lastResponse, locked, next] = [null, false, null];
let certificatesAt = -Infinity;
let [isPolling, needsPoll] = [false, false];

const ownRecord = (topology) => topology?.members.find(({ self }) => self);

function drawAll() {
  byId("panels").hidden = false;
  for (const part of [drawSummary, drawCluster, drawMembers, drawPairs, drawRefusals, drawCertificates, drawTimeline, renewAges]) part(view);
  drawLink(null);
}

function drawLink(problem) {
  const isLost = problem !== null;
  document.body.classList.toggle("lost", isLost);
  byId("link").className = locked ? "" : isLost ? "lost" : "live";
  const since = lastResponse ? ` since ${clock(lastResponse)}; showing the last known state` : "";
  setText("link", locked ? "locked" : isLost ? `no response${since} (${problem})` : `as seen by node ${view.topology.observer}`);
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
    keepPlace(drawAll);
    // Not awaited, so that a large download never delays news of a failure.
    refreshMetadata(view.topology);
  } catch (error) {
    if (error.needsToken) return lock();
    if (isAskingForToken()) return lock(`Could not check the token (${describeError(error)}). Try again.`);
    keepPlace(() => drawLink(describeError(error)));
  } finally {
    isPolling = false;
  }
  schedulePoll(needsPoll ? 0 : POLL);
}

async function refresh() {
  const paths = ["topology", "refusals", "problems", eventsAfter(view.lastEvent)];
  const [topology, refusals, diagnosis, recent] = await Promise.all(paths.map((path) => getJson(path)));
  const now = performance.now();
  const [own, previous] = [topology, view.topology].map(ownRecord);
  const isBack = document.body.classList.contains("lost") || own.generation !== previous?.generation;
  // A node's own renewal raises no event, but does give it a new incarnation.
  const hasChanged = own.incarnation !== previous?.incarnation || JSON.stringify(diagnosis) !== JSON.stringify(view.diagnosis);
  const hasMemberEvent = recent.events.some(({ kind }) => kind.startsWith("Member"));
  if (isBack || hasChanged || hasMemberEvent || now - certificatesAt > CERTIFICATES) {
    view.certificates = await getJsonOrNull("certificates");
    certificatesAt = now;
  }
  if (isBack && pairTest?.error) pairTest = null;
  Object.assign(view, { topology, refusals, diagnosis, events: addEvents(view.events, recent), lastEvent: recent.last });
  withdrawOutdatedResults(view);
  lastResponse = nodeClock.at;
}

function schedulePoll(delay) {
  clearTimeout(next);
  if (locked) return;
  // A hidden tab doesn't poll, so a verdict in its title would go stale.
  if (document.hidden) document.title = "Phalanx";
  else next = setTimeout(poll, delay);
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
  clearStatuses();
  byId("panels").hidden = true;
  drawn.clear();
  drawLink("");
  askForToken(problem);
}

byId("unlock").addEventListener("submit", (event) => {
  event.preventDefault();
  // The form stays visible while a token is being checked.
  if (!locked || !readToken()) return;
  setText("verdict", "Connecting …");
  locked = false;
  poll();
});

byId("filter").addEventListener("input", () => drawTimeline(view));

byId("check-pairs").addEventListener("click", async () => {
  if (pairTest?.isRunning) return;
  pairTest = { isRunning: true };
  if (view.topology) keepPlace(() => drawPairs(view));
  try {
    pairTest = await testPairs(view);
  } catch (error) {
    if (error.needsToken) lock();
    pairTest = { at: nodeNow(), error: describeError(error) };
  }
  if (view.topology) keepPlace(() => drawPairs(view));
  schedulePoll(0);
});

document.addEventListener("visibilitychange", () => schedulePoll(0));
loadToken();
poll();
