// The headline and problem list at the top of the page.

const RECENT = 10 * 60_000;
// A dead member is usually just restarting, so wait this long before suggesting `phalanx forget`.
const LONG_DEAD = 10 * 60_000;
// These refusals are routine while nodes start and stop, or if some were built without messaging.
const ORDINARY = ["Busy", "ConnectionClosed", "JoinFirst", "Leaving", "MessagingDisabled", "NotPending"];

// Renewal is overdue after the renew-by time. It becomes urgent three quarters of the way from that time to expiry.
function urgency({ not_after, renew_by }) {
  const left = new Date(not_after) - Date.now();
  const margin = new Date(not_after) - new Date(renew_by);
  return left < margin / 4 ? "act" : left < margin ? "watch" : "calm";
}

function timeLeft({ not_after, days_left }) {
  const minutes = Math.max(0, Math.floor((new Date(not_after) - Date.now()) / 60_000));
  return days_left ? plural(days_left, "day") : minutes >= 60 ? plural(Math.floor(minutes / 60), "hour") : plural(minutes, "minute");
}

// Returns the certificates sorted by expiry, or an empty list if TLS is disabled.
function allCertificates({ certificates }) {
  return [...(certificates?.members ?? [])].sort((a, b) => a.not_after.localeCompare(b.not_after) || byName(a.member, b.member))
    .map((certificate) => ({ ...certificate, level: urgency(certificate), left: timeLeft(certificate) }));
}

// Counts expected brokers that are absent from the view. Dead brokers are reported separately.
function missingBrokers({ cluster_size, members }) {
  return Math.max(0, cluster_size - members.filter(({ role, state }) => role === "broker" && state !== "left").length);
}

// Returns [level, text, hint] for each problem, most severe first.
function problems(view) {
  const { ready, topology, refusals, untrusted } = view;
  const found = [];
  // A node that has never seen a peer isn't partitioned. The missing-brokers check below covers that case.
  if (topology.quorum?.status === "minority" && topology.cluster.origin) found.push(["act", "The rest of the cluster may be running without this node.", "Check its network. It will rejoin automatically."]);
  if (!ready) found.push(["act", "This node has not joined its cluster.", "See the refusals below, or run phalanx doctor on the node's host to test each step."]);
  for (const { id, state, since, udp_unreachable } of topology.members) {
    const advice = Date.now() - new Date(since) < LONG_DEAD ? "Check its process and network. It will rejoin automatically." : `If it is gone for good, run: phalanx forget ${id}`;
    if (state === "dead") found.push(["act", `Member ${id} has been dead since ${clock(since)}.`, advice]);
    if (udp_unreachable) found.push(["watch", `Member ${id} responds over TCP but not over UDP.`, "Check for a firewall between the two nodes."]);
  }
  const missing = missingBrokers(topology);
  if (missing > 0) found.push(["act", `${missing} of ${topology.cluster_size} brokers ${missing === 1 ? "is" : "are"} missing.`, "Start them, or check their contact points. If you have scaled down, lower clusterSize."]);
  for (const { member, by } of topology.suspicions) found.push(["watch", `Member ${member} is suspected by ${by.length > 1 ? "members" : "member"} ${list(by)}.`, "It missed a probe and will be declared dead unless it refutes the suspicion in time."]);
  for (const { id, address, code } of untrusted) found.push(["watch", `Other nodes see member ${id} at ${address}, but this node does not trust it: ${code}.`, ""]);
  for (const { member, level, left } of allCertificates(view)) {
    if (level !== "calm") found.push([level, `The certificate for member ${member} expires in ${left}.`, "Replace the certificate file. The node will reload it automatically."]);
  }
  for (const { code, meaning, last_at, last_peer } of refusals) {
    if (!ORDINARY.includes(code) && Date.now() - new Date(last_at) < RECENT) found.push(["watch", `A connection with ${last_peer} was refused at ${clock(last_at)}: ${meaning}.`, code]);
  }
  return found.sort(([a], [b]) => a.localeCompare(b));
}

function headline(ready, alive, known, all, { status, responding, voters } = {}) {
  if (status === "minority") return `This node has no majority: ${responding} of ${voters} voters responding`;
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
    : [el("li", {}, "No problems detected.")]);
}
