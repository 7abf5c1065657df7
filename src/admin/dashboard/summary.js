// The first lines of the page: the state of the cluster, and its problems.

const RECENT = 10 * 60_000;
// Most dead members are restarting, so the page suggests removing one only after this time.
const LONG_DEAD = 10 * 60_000;
// Healthy nodes cause these refusals when they start and stop.
const ORDINARY = ["Busy", "ConnectionClosed", "JoinFirst", "Leaving", "NotPending"];

// A certificate is overdue after its renew-by time, and urgent in the last quarter of the rest.
function urgency({ not_after, renew_by }) {
  const left = new Date(not_after) - Date.now();
  const margin = new Date(not_after) - new Date(renew_by);
  return left < margin / 4 ? "act" : left < margin ? "watch" : "calm";
}

function timeLeft({ not_after, days_left }) {
  const minutes = Math.max(0, Math.floor((new Date(not_after) - Date.now()) / 60_000));
  return days_left ? plural(days_left, "day") : minutes >= 60 ? plural(Math.floor(minutes / 60), "hour") : plural(minutes, "minute");
}

// Returns all certificates, sorted by the time when they expire. Without TLS, there are none.
function allCertificates({ certificates }) {
  return [...(certificates?.members ?? [])].sort((a, b) => a.not_after.localeCompare(b.not_after) || byName(a.member, b.member))
    .map((certificate) => ({ ...certificate, level: urgency(certificate), left: timeLeft(certificate) }));
}

// Returns the number of expected brokers that are not in the view. Dead ones are in it.
function missingBrokers({ cluster_size, members }) {
  return Math.max(0, cluster_size - members.filter(({ role, state }) => role === "broker" && state !== "left").length);
}

// Returns [level, text, hint] for each problem, with the worst first.
function problems(view) {
  const { ready, topology, refusals, untrusted } = view;
  const found = [];
  // A node that has met no other has lost nothing. The line about missing brokers is for it.
  if (topology.quorum?.status === "minority" && topology.cluster.origin) found.push(["act", "The other nodes may go on without this one.", "Check its network. The nodes join again by themselves."]);
  if (!ready) found.push(["act", "This node has not joined its cluster.", "The refusals below have the reason. On the machine of the node, phalanx doctor tests each step."]);
  for (const { id, state, since, udp_unreachable } of topology.members) {
    const advice = Date.now() - new Date(since) < LONG_DEAD ? "Check its process and its network. It joins again by itself." : `If it will not return, remove it: phalanx forget ${id}`;
    if (state === "dead") found.push(["act", `Member ${id} has been dead since ${clock(since)}.`, advice]);
    if (udp_unreachable) found.push(["watch", `Member ${id} responds over TCP but not over UDP.`, "Check for a firewall between the two nodes."]);
  }
  const missing = missingBrokers(topology);
  if (missing > 0) found.push(["act", `${missing} of ${topology.cluster_size} brokers ${missing === 1 ? "is" : "are"} missing.`, "Start them, or check their contact points. If the cluster has fewer brokers now, lower clusterSize."]);
  for (const { member, by } of topology.suspicions) found.push(["watch", `Member ${member} is suspected by ${by.length > 1 ? "members" : "member"} ${list(by)}.`, "It did not answer a probe. If it does not refute this in time, it is declared dead."]);
  for (const { id, address, code } of untrusted) found.push(["watch", `Other nodes see member ${id} at ${address}, but this node does not trust it: ${code}.`, ""]);
  for (const { member, level, left } of allCertificates(view)) {
    if (level !== "calm") found.push([level, `The certificate of member ${member} ends in ${left}.`, "Replace its file. The node loads the new one by itself."]);
  }
  for (const { code, meaning, last_at, last_peer } of refusals) {
    if (!ORDINARY.includes(code) && Date.now() - new Date(last_at) < RECENT) found.push(["watch", `A connection with ${last_peer} was refused at ${clock(last_at)}: ${meaning}.`, code]);
  }
  return found.sort(([a], [b]) => a.localeCompare(b));
}

function headline(ready, alive, known, all, { status, responding, voters } = {}) {
  if (status === "minority") return `This node has no majority: ${responding} of ${voters} voters respond`;
  if (!ready) return "This node has not joined yet";
  if (alive === 1 && known === 1) return "This node is alone in its cluster";
  if (alive < all) return `${alive} of ${all} members are alive`;
  return `All ${all} members are alive`;
}

function drawSummary(view) {
  const counted = view.topology.members.filter(({ state }) => state !== "left");
  const alive = counted.filter(({ state }) => state === "alive").length;
  const all = counted.length + missingBrokers(view.topology);
  const found = problems(view);
  document.body.dataset.level = found.length ? found[0][0] : "calm";
  document.title = `${found.length ? "(!) " : ""}${alive} of ${all} alive – Phalanx`;
  setText("verdict", headline(view.ready, alive, counted.length, all, view.topology.quorum));
  draw("attention", found, () => found.length
    ? found.map(([level, words, hint]) => el("li", { class: level }, `${words} `, el("small", {}, hint)))
    : [el("li", {}, "There are no problems.")]);
}
