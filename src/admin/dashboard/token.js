// The token form. A token is only stored once the node has accepted it, so a bad one can't survive a reload.

const TOKEN_KEY = "phalanx.token";
const TOKEN_SYNTAX = /^[\w.~+/=-]+$/;

// Runs `action` on the tab's storage. If the browser blocks that, the token lasts until the next reload.
function withStorage(action) {
  try {
    return action(sessionStorage);
  } catch {
    return null;
  }
}

function loadToken() {
  const stored = withStorage((storage) => storage.getItem(TOKEN_KEY));
  token = stored && TOKEN_SYNTAX.test(stored) ? stored : null;
}

const isAskingForToken = () => !byId("unlock").hidden;

// Says why the node asks for a token, unless none was sent.
function describeRejection() {
  if (!token) return "";
  return isAskingForToken() ? "Invalid token." : "The node no longer accepts the saved token.";
}

function askForToken(problem) {
  token = null;
  withStorage((storage) => storage.removeItem(TOKEN_KEY));
  setText("unlock-error", problem);
  byId("unlock").hidden = false;
  byId("token").focus();
}

// Takes the token from the form, or says what is wrong with it and returns false.
function readToken() {
  const typed = byId("token").value.trim();
  byId("token").value = "";
  if (!TOKEN_SYNTAX.test(typed)) {
    askForToken(typed ? "Invalid token. It can only contain A to Z, a to z, digits and - . _ ~ + / =" : "Enter the token first.");
    return false;
  }
  token = typed;
  setText("unlock-error", "");
  return true;
}

function acceptToken() {
  withStorage((storage) => storage.setItem(TOKEN_KEY, token));
  byId("unlock").hidden = true;
  byId("main").focus({ preventScroll: true });
}
