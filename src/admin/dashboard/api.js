// HTTP client for the management API.

const TOKEN = "phalanx.token";
const RESPONSE_TIMEOUT = 8_000;
// The server sends a heartbeat every 15 s.
const IDLE_TIMEOUT = 40_000;

class HttpError extends Error {
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

async function request(path, signal) {
  const token = sessionStorage.getItem(TOKEN);
  const headers = token ? { Authorization: `Bearer ${token}` } : {};
  const response = await fetch(path, { headers, signal, cache: "no-store", credentials: "omit" });
  if (response.ok) return response;
  const text = await response.json().then((view) => view.error, () => response.statusText);
  throw new HttpError(response.status, text);
}

async function getJson(path, timeout = RESPONSE_TIMEOUT) {
  return (await request(path, AbortSignal.timeout(timeout))).json();
}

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
