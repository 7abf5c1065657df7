// HTTP client for the management API.

const RESPONSE_TIMEOUT = 8_000;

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
