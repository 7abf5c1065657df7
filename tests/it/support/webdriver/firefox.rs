//! Firefox, whose driver can run scripts in the browser's own user interface.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::session::Session;
use super::{Engine, Viewport};

pub(super) struct Firefox;

impl Engine for Firefox {
    fn start(&self) -> Option<Session> {
        let prefs = json!({
            // Disable name resolution so that the browser can only reach this machine.
            "network.dns.disabled": true,
            // Ordinary scroll bars would take up part of the viewport.
            "ui.useOverlayScrollbars": 1,
        });
        let args = ["--headless", "--width=1400", "--height=1400"];
        let capabilities = json!({ "moz:firefoxOptions": { "args": args, "prefs": prefs } });
        let options = ["--allow-system-access", "--websocket-port=0"];
        Session::start("geckodriver", &options, &capabilities)
    }

    /// Installs the script as a temporary extension.
    fn run_on_load(&self, session: &Session, script: &str) {
        let extension = TempDir::new_in(session.directory()).unwrap().keep();
        let manifest = json!({
            "manifest_version": 2,
            "name": "test script",
            "version": "1",
            "content_scripts": [{
                "matches": ["<all_urls>"],
                "js": ["script.js"],
                "run_at": "document_start",
                "world": "MAIN",
            }],
        });
        fs::write(extension.join("manifest.json"), manifest.to_string()).unwrap();
        fs::write(extension.join("script.js"), script).unwrap();
        let body = json!({ "path": extension, "temporary": true });
        session.command("moz/addon/install", &body);
    }

    /// Resizes the tab's content, since a window can't be as narrow as a phone.
    fn emulate(&self, session: &Session, scheme: &str, Viewport { width, height }: Viewport) {
        let is_light = u8::from(scheme == "light");
        run_in_browser(
            session,
            &format!(
                "Services.prefs.setIntPref('layout.css.prefers-color-scheme.content-override', {is_light});
                gBrowser.selectedBrowser.style.cssText =
                    'min-width: {width}px; max-width: {width}px; min-height: {height}px; max-height: {height}px'"
            ),
        );
    }

    fn console_errors(&self, session: &Session) -> Vec<String> {
        // The console also holds messages from Firefox's own modules.
        let messages = run_in_browser(
            session,
            "const messages = Services.console.getMessageArray();
            Services.console.reset();
            return messages
                .filter((it) => it instanceof Ci.nsIScriptError && /^(http|file):/.test(it.sourceName))
                .map((it) => it.errorMessage)",
        );
        serde_json::from_value(messages).unwrap()
    }
}

fn run_in_browser(session: &Session, script: &str) -> Value {
    session.command("moz/context", &json!({ "context": "chrome" }));
    let result = session.run(script);
    session.command("moz/context", &json!({ "context": "content" }));
    result
}
