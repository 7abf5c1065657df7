// HTTP client for the management API.

const RESPONSE_TIMEOUT = 8_000;
// The server sends a heartbeat every 15 s.
const IDLE_TIMEOUT = 40_000;

// The token to send, or null.
let token = null;
// The node's clock at its last response, and the browser's monotonic clock at the same moment. The
// browser's own date may be wrong, so it never decides an age.
const nodeClock = { at: Date.now(), receivedAt: performance.now() };

class HttpError extends Error {
  constructor({ status, headers }, text) {
    super(text);
    this.status = status;
    // The status isn't enough to go by, since a proxy may have its own login.
    this.needsToken = headers.get("WWW-Authenticate") === "Bearer";
  }
}

// Says why a request failed, without the browser's jargon.
function describeError(error) {
  if (error instanceof HttpError) return error.message;
  return { TimeoutError: "timed out", SyntaxError: "invalid response" }[error.name] ?? "connection failed";
}

async function request(path, signal) {
  const headers = token ? { Authorization: `Bearer ${token}` } : {};
  // `fetch` rejects URLs that contain a password, as the page's own URL might.
  const url = new URL(path, location.origin + location.pathname);
  const response = await fetch(url, { headers, signal, cache: "no-store", redirect: "manual" });
  if (response.ok) return response;
  // The node never redirects, and describes its own errors in the `error` field.
  const needsLogin = response.status === 401 || response.type === "opaqueredirect";
  const fallback = needsLogin ? "a proxy requires a login; reload the page" : `HTTP ${response.status}`;
  const view = await response.json().catch(() => null);
  throw new HttpError(response, view?.error ?? fallback);
}

async function getJson(path, timeout = RESPONSE_TIMEOUT) {
  const response = await request(path, AbortSignal.timeout(timeout));
  const body = await response.json();
  Object.assign(nodeClock, { at: Date.parse(response.headers.get("Date")) || Date.now(), receivedAt: performance.now() });
  return body;
}

// Estimates the node's current time.
const nodeNow = () => nodeClock.at + performance.now() - nodeClock.receivedAt;

// Like `getJson`, but returns null on a 404.
async function getJsonOrNull(path) {
  try {
    return await getJson(path);
  } catch (error) {
    if (error.status === 404) return null;
    throw error;
  }
}

// Yields the events that follow the id `after`, until the stream closes or times out.
async function* messages(after) {
  const silence = new AbortController();
  const renew = (timer) => (clearTimeout(timer), setTimeout(() => silence.abort(), IDLE_TIMEOUT));
  let timer = renew();
  try {
    const { body } = await request(`events?after=${encodeURIComponent(after)}`, silence.signal);
    const reader = body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      timer = renew(timer);
      const parts = (text + value).split("\n\n");
      text = parts.pop();
      for (const part of parts) {
        const lines = part.split("\n").map((line) => line.match(/^(\w+): ?(.*)$/)).filter(Boolean);
        const { event, data } = Object.fromEntries(lines.map(([, name, rest]) => [name, rest]));
        if (data) yield { event, data: JSON.parse(data) };
      }
    }
  } finally {
    clearTimeout(timer);
    silence.abort();
  }
}
