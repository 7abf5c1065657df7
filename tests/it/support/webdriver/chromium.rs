//! Chromium, whose driver forwards commands in the DevTools protocol.

use serde_json::{Value, json};

use super::session::Session;
use super::{Engine, Viewport};
use crate::support::browser::HeadlessBrowser;

pub(super) struct Chromium;

impl Engine for Chromium {
    fn start(&self) -> Option<Session> {
        HeadlessBrowser::find()?;
        // Disable name resolution so that the browser can only reach this machine.
        let options = [
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--no-first-run",
            "--hide-scrollbars",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        ];
        let capabilities = json!({
            "goog:chromeOptions": { "args": options },
            "goog:loggingPrefs": { "browser": "ALL" },
        });
        Session::start("chromedriver", &[], &capabilities)
    }

    fn run_on_load(&self, session: &Session, script: &str) {
        let params = json!({ "source": script });
        devtools(session, "Page.addScriptToEvaluateOnNewDocument", &params);
    }

    fn emulate(&self, session: &Session, scheme: &str, Viewport { width, height }: Viewport) {
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        devtools(session, "Emulation.setEmulatedMedia", &media);
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600 });
        devtools(session, "Emulation.setDeviceMetricsOverride", &size);
    }

    fn console_errors(&self, session: &Session) -> Vec<String> {
        let log = session.command("se/log", &json!({ "type": "browser" }));
        let message = |entry: &Value| entry["message"].as_str().unwrap().to_owned();
        log.as_array().unwrap().iter().map(message).collect()
    }
}

fn devtools(session: &Session, command: &str, params: &Value) {
    let body = json!({ "cmd": command, "params": params });
    session.command("goog/cdp/execute", &body);
}
