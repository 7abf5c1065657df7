// The headline and problem list at the top of the page. Both come from the node's own diagnosis.

const SEVERITY = { critical: "act", warning: "watch" };

// Formats a sentence, showing any commands in backticks as code.
const sentence = (text) => `${capital(withLocalTimes(text))}.`.split("`").map((part, index) => (index % 2 ? el("code", {}, part) : part));

function drawSummary({ diagnosis: { summary, alive, expected, problems } }) {
  document.body.dataset.level = problems.length ? SEVERITY[problems[0].severity] : "calm";
  document.title = `${problems.length ? "(!) " : ""}${alive < expected ? `${alive} of ${expected}` : alive} alive – Phalanx`;
  setText("verdict", capital(summary));
  draw("attention", problems, () => problems.length
    ? problems.map(({ code, severity, text, remedy }) =>
        el("li", { class: SEVERITY[severity], "data-key": code, "data-code": code, title: `${code} (${severity})` }, ...sentence(text), " ", el("small", {}, ...sentence(remedy))))
    : [el("li", {}, "No problems detected.")]);
}

const REACHABILITY = {
  connected: "connected",
  cut_off: "cut off, since most voters or expected members are silent",
  unknown: "unknown, since this node is waiting for members to answer after a start or a pause",
};

function describeQuorum(quorum) {
  if (!quorum) return "Quorum: not tracked, since this node isn't a voter in its own configuration";
  const { status, responding, voters } = quorum;
  if (status === "unknown") return `Quorum unknown: still probing ${voters} voters`;
  return `Quorum: in the ${status}: ${responding} of ${voters} voters responding`;
}

function drawCluster({ topology: { cluster: { name, origin, formed }, tls, reachability, quorum } }) {
  const formation = origin ? `formed ${clock(formed)} (origin id ${origin})` : "not formed yet (no other members seen)";
  setText("cluster", `${name}, ${formation}, TLS ${tls ? "enabled" : "disabled"}`);
  setText("reachability", `Reachability: ${REACHABILITY[reachability]}`);
  byId("reachability").className = reachability;
  setText("quorum", describeQuorum(quorum));
  byId("quorum").className = quorum?.status ?? "";
}

function clearStatuses() {
  setText("reachability", "");
  setText("quorum", "");
}

function drawNoResponse() {
  document.body.dataset.level = SEVERITY.critical;
  document.title = "(!) No response – Phalanx";
  setText("verdict", "The node is not responding");
  clearStatuses();
  draw("attention", null, () => []);
}
