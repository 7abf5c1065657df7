// DOM and formatting helpers. Ids, addresses and details come from peers, so always insert them as text, never as markup.

const SVG = "http://www.w3.org/2000/svg";
const byId = (id) => document.getElementById(id);

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) element.setAttribute(name, value);
  }
  element.append(...children.filter((child) => child !== null && child !== undefined));
  return element;
}

const el = (name, attributes = {}, ...children) => fill(document.createElement(name), attributes, children);
const svg = (name, attributes = {}, ...children) => fill(document.createElementNS(SVG, name), attributes, children);

const setText = (id, text) => patch(byId(id), [text]);

const byName = new Intl.Collator("en", { numeric: true }).compare;
const plural = (count, one, many = `${one}s`) => `${count} ${count === 1 ? one : many}`;
const list = (names) => new Intl.ListFormat("en").format(names);
const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);
// Truncates in the middle, since ids often differ only in their suffix.
const short = (text, length) => (text.length > length ? `${text.slice(0, length / 2 - 1)}…${text.slice(-length / 2)}` : text);

const SIGN = { alive: "", suspect: "?", dead: "✕", left: "–" };
const sign = (state) => el("i", { class: state, "aria-hidden": "true" }, SIGN[state] ?? "");

const today = () => new Date(nodeNow()).toDateString();

// Formats a local time, adding the date unless it is today.
function clock(at) {
  const time = new Date(at);
  const day = time.toDateString() === today() ? "" : `${time.toLocaleDateString("en-CA")} `;
  return day + time.toLocaleTimeString("en-GB");
}

// Converts the UTC times in one of the node's messages to local ones, unless they are part of a longer word,
// such as a member id.
const withLocalTimes = (text) =>
  text.replace(/(?<![^\s(])\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\dZ(?![\w-])/g, (at) => clock(at.replace(" ", "T")));

const moment = (at) => el("time", { datetime: at, title: at }, clock(at));
const age = (at) => el("time", { datetime: at, title: at, "data-age": "" }, `${elapsed(at)} ago`);
const lasting = (since) => el("time", { datetime: since, title: since, "data-lasting": "" }, `for ${elapsed(since)}`);

// Ages are measured up to the node's last response, so they stop while it isn't responding.
function elapsed(at) {
  const secs = Math.max(0, Math.floor((nodeClock.at - new Date(at)) / 1000));
  if (secs < 60) return `${secs < 10 ? secs : 10 * Math.floor(secs / 10)} s`;
  if (secs < 7200) return `${Math.floor(secs / 60)} min`;
  return secs < 172_800 ? `${Math.floor(secs / 3600)} h` : `${Math.floor(secs / 86_400)} days`;
}

function renewAges() {
  for (const element of document.querySelectorAll("time[data-age]")) patch(element, [`${elapsed(element.dateTime)} ago`]);
  for (const element of document.querySelectorAll("time[data-lasting]")) patch(element, [`for ${elapsed(element.dateTime)}`]);
}

function roundTrip(micros) {
  if (micros < 1000) return `${micros} µs`;
  return micros < 100_000 ? `${(micros / 1000).toFixed(1)} ms` : `${Math.round(micros / 1000)} ms`;
}

function percent(part, whole) {
  const share = (100 * part) / whole;
  if (share > 0 && share < 1) return "< 1 %";
  return share > 99 && share < 100 ? "> 99 %" : `${Math.round(share)} %`;
}
