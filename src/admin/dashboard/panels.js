// The member, certificate and refusal panels.

const HISTORY_MAX = 60;
const RANK = { dead: 0, suspect: 1, alive: 2, left: 3 };

// Recent round-trip times per member, collected since the page was opened or either end restarted.
let history = new Map();
function recordRoundTrips({ members, links, observer }) {
  const generations = new Map(members.map(({ id, generation }) => [id, generation]));
  history = new Map(links.map(({ member, probes }) => {
    const ends = `${generations.get(observer)} ${generations.get(member)}`;
    const kept = history.get(member)?.ends === ends ? history.get(member) : { answered: 0, trips: [] };
    // A lost probe leaves the previous round trip in place.
    const answered = probes ? probes.probes - probes.lost : 0;
    const isNew = probes?.round_trip_micros != null && answered !== kept.answered;
    return [member, { ends, answered, trips: isNew ? [...kept.trips, probes.round_trip_micros].slice(-HISTORY_MAX) : kept.trips }];
  }));
}

function spark(trips) {
  if (trips.length < 3) return null;
  const top = Math.max(...trips);
  const points = trips.map((trip, index) => `${((100 * index) / (trips.length - 1)).toFixed(1)} ${(19 - (18 * trip) / top).toFixed(1)}`);
  return svg("svg", { class: "spark", viewBox: "0 0 100 20", preserveAspectRatio: "none", role: "img", "aria-label": `the last ${trips.length} round trips, ${roundTrip(Math.min(...trips))} to ${roundTrip(top)}` }, svg("path", { d: `M${points.join("L")}` }));
}

function drawMembers(view) {
  const { topology } = view;
  recordRoundTrips(topology);
  const links = new Map(topology.links.map((link) => [link.member, link]));
  const certificates = new Map(allCertificates(view).map((certificate) => [certificate.member, certificate]));
  const members = [...topology.members].sort((a, b) => RANK[a.state] - RANK[b.state] || byName(a.id, b.id));
  const accusers = new Map(topology.suspicions.map(({ member, by }) => [member, by]));
  // A node that is cut off can take minutes to notice that each member is unreachable.
  const isCutOff = view.diagnosis.problems.some(({ code }) => code === "CutOff");
  draw("members", [members, isCutOff, topology.links, topology.suspicions, [...certificates]], () => {
    const titles = ["Member", "State", "Round trip", "Probes lost", "Certificate", "Connection", "Address"].filter((title) => title !== "Certificate" || certificates.size);
    const head = el("thead", { role: "rowgroup" }, el("tr", { role: "row" }, ...titles.map((title) => el("th", { scope: "col", role: "columnheader" }, title))));
    const rows = members.map((member) => {
      const isStale = isCutOff && !member.self;
      return el("tr", { role: "row", class: isStale && "stale", "data-member": member.id }, ...cells(member, links.get(member.id), certificates, accusers.get(member.id), isStale));
    });
    return [head, el("tbody", { role: "rowgroup" }, ...rows)];
  });
}

function cells(member, link, certificates, accusers, isStale) {
  const cell = (label, kind, ...children) => el("td", { role: "cell", "data-key": label, "data-label": label, class: children.length ? kind : "none" }, ...(children.length ? children : ["–"]));
  const { probes, connections = [] } = link ?? {};
  const lost = probes?.probes ? probes.lost / probes.probes : 0;
  const certificate = certificates.get(member.id);
  const tls = connections.find(({ tls }) => tls)?.tls;
  const trip = probes?.round_trip_micros == null ? [] : [el("b", {}, roundTrip(probes.round_trip_micros)), spark(history.get(member.id)?.trips ?? [])];
  const cause = accusers?.length ? `suspected by ${list(accusers)}` : member.death?.text;
  const found = [
    cell("Member", null, el("b", {}, member.id), " ", el("small", {}, member.self ? `${member.role}, this node` : member.role)),
    cell("State", null, el("span", { class: "state" }, sign(member.state), el("b", {}, member.state), el("small", {}, lasting(member.since), isStale ? " (may be out of date)" : null)), cause ? el("small", { class: "cause" }, cause) : null),
    cell("Round trip", null, ...trip),
    cell("Probes lost", lost > 0.2 ? "bad" : lost > 0.02 ? "poor" : null, ...(probes?.probes ? [el("b", {}, percent(probes.lost, probes.probes)), " ", el("small", {}, `${probes.lost} of ${probes.probes}`)] : [])),
    cell("Connection", null, ...(connections.length ? [el("small", { title: tls?.cipher_suite }, tls ? `TLS 1.3, ${tls.key_exchange}` : "plaintext")] : [])),
    cell("Address", null, el("span", { class: "address" }, member.address), member.udp_unreachable ? el("small", {}, " no UDP") : null),
  ];
  if (certificates.size) found.splice(4, 0, cell("Certificate", { act: "bad", watch: "poor", stale: "stale" }[certificate?.level], ...(certificate ? [el("b", {}, certificate.label ?? certificate.left)] : [])));
  return found;
}

// The cards stay in the node's order, which is by code, or refusals that alternate would keep swapping places.
function drawRefusals({ refusals }) {
  const cards = refusals.map((refusal) => ({ ...refusal, correlation: selectedCorrelation(refusal.code) ?? refusal.last_correlation }));
  draw("refusals", cards, () => [
    ...cards.map(({ code, meaning, remedy, count, last_peer, last_at, correlation }) => el("article", { "data-key": code, "data-code": code },
      el("span", { class: "count" }, plural(count, "time")),
      el("h3", {}, ...sentence(meaning)),
      el("p", {}, ...sentence(remedy)),
      el("p", {}, el("small", {}, `${code}, most recently with `, el("span", { class: "address" }, last_peer), ", ", age(last_at),
        ...(correlation ? [". Search this node's log for ", el("span", { class: "correlation" }, correlation)] : []))))),
    ...(cards.length ? [] : [el("p", { class: "none" }, "No refusals since this node started.")]),
  ]);
}

// Returns a card's correlation id if the reader has selected it, so that it doesn't change before it is copied.
function selectedCorrelation(code) {
  const shown = byId("refusals").querySelector(`[data-code="${CSS.escape(code)}"] .correlation`);
  return shown && getSelection().containsNode(shown, true) ? shown.textContent : null;
}

function timeLeft({ not_after }) {
  const minutes = Math.floor((new Date(not_after) - nodeClock.at) / 60_000);
  if (minutes < 1) return "under a minute";
  return minutes >= 1440 ? plural(Math.floor(minutes / 1440), "day") : minutes >= 60 ? plural(Math.floor(minutes / 60), "hour") : plural(minutes, "minute");
}

// The problems that concern this node's certificate or a listed member's, with any label to show instead of the time left.
const OWN_CERTIFICATE = { CertificateRevoked: "revoked", CertificateExpired: "expired" };
const MEMBER_CERTIFICATE = { MemberCertificateExpired: "expired", CertificateExpiring: null, RenewalOverdue: null };

// Returns the certificates sorted by expiry, or an empty list if TLS is disabled.
function allCertificates({ certificates, diagnosis, topology }) {
  const sorted = [...(certificates?.members ?? [])].sort((a, b) => a.not_after.localeCompare(b.not_after) || byName(a.member, b.member));
  return sorted.map((certificate) => {
    const { member, stale } = certificate;
    if (stale) return { ...certificate, level: "stale", label: "unknown" };
    const concerns = ({ code, members }) => (code in OWN_CERTIFICATE ? member === topology.observer : code in MEMBER_CERTIFICATE && members.includes(member));
    const { code, severity } = diagnosis.problems.find(concerns) ?? {};
    return { ...certificate, level: SEVERITY[severity] ?? "calm", label: OWN_CERTIFICATE[code] ?? MEMBER_CERTIFICATE[code], left: timeLeft(certificate) };
  });
}

function drawCertificates(view) {
  const all = allCertificates(view);
  const longest = Math.max(1, ...all.map(({ days_left }) => days_left));
  draw("certificates", all, () => all.length
    ? el("ul", {}, ...all.map(({ member, subject, issuer, hosts, not_after, days_left, level, label, left }) => {
        const bar = el("span");
        bar.style.width = `${(100 * days_left) / longest}%`;
        return el("li", { class: level, "data-member": member },
          el("span", { class: "days" }, label ?? `${left} left`), el("b", {}, member),
          el("span", { class: "bar", "aria-hidden": "true" }, bar),
          level === "stale" ? el("small", {}, "This node can't learn of renewals at the moment. The last certificate it saw was:") : null,
          el("small", {}, `${subject}, valid until ${clock(not_after)}`),
          el("small", {}, hosts.length ? `signed by ${issuer}, for ${hosts.join(", ")}` : `signed by ${issuer}`));
      }))
    : el("p", { class: "none" }, "TLS is disabled, so there are no certificates. Unless a join token is set, anyone who can reach the cluster's ports can join."));
}
