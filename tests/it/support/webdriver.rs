//! Drives a real browser so that tests can read text, press keys and take screenshots.
//!
//! This uses the W3C WebDriver protocol, falling back to Chromium's own commands where WebDriver
//! has no equivalent.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::time::Duration;

use base64ct::{Base64, Encoding};
use phalanx_test_support::{isolated_command, require, skip};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::browser::HeadlessBrowser;
use super::{ChildProcess, free_ports, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

/// WebDriver's codes for keys that aren't characters.
pub(crate) const TAB: &str = "\u{E004}";
pub(crate) const ENTER: &str = "\u{E007}";
pub(crate) const CONTROL: &str = "\u{E009}";
pub(crate) const ARROW_LEFT: &str = "\u{E012}";

/// A window size in CSS pixels.
#[derive(Clone, Copy)]
pub(crate) struct Viewport {
    width: u32,
    height: u32,
}

impl Viewport {
    pub(crate) const DESKTOP: Self = Self {
        width: 1280,
        height: 1240,
    };
    pub(crate) const PHONE: Self = Self {
        width: 390,
        height: 844,
    };
}

/// A browser window. Dropping it closes the browser.
pub(crate) struct BrowserPage {
    port: u16,
    session: String,
    _driver: ChildProcess,
    _directory: TempDir,
}

impl BrowserPage {
    /// Opens a blank window, or reports a skip and returns `None` if the browser or its driver
    /// isn't installed.
    pub(crate) fn open() -> Option<Self> {
        HeadlessBrowser::find()?;
        if !require("chromedriver") {
            return None;
        }
        let directory = TempDir::new().unwrap();
        let port = *free_ports(1).start();
        let mut driver = isolated_command("chromedriver");
        driver.arg(format!("--port={port}"));
        let mut page = Self {
            port,
            session: String::new(),
            _driver: ChildProcess::spawn("chromedriver", &mut driver, directory.path()),
            _directory: directory,
        };
        wait_until("the driver is ready", TIMEOUT, || {
            driver_request(port, "GET", "/status", None)
        });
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
        let wanted = json!({ "capabilities": { "alwaysMatch": {
            "goog:chromeOptions": { "args": options },
            "goog:loggingPrefs": { "browser": "ALL" },
        }}});
        let opened = driver_request(port, "POST", "/session", Some(&wanted))
            .inspect_err(|error| skip(&format!("the program chromedriver to work ({error})")))
            .ok()?;
        page.session = opened["sessionId"].as_str().unwrap().to_owned();
        Some(page)
    }

    pub(crate) fn navigate(&self, url: &str) {
        self.command("url", &json!({ "url": url }));
    }

    /// Presses the browser's Back button.
    pub(crate) fn go_back(&self) {
        self.command("back", &json!({}));
    }

    pub(crate) fn reload(&self) {
        self.command("refresh", &json!({}));
    }

    /// Returns the URL in the address bar.
    pub(crate) fn address(&self) -> String {
        self.get("url").as_str().unwrap().to_owned()
    }

    /// Runs a script in every page loaded from now on, before the page's own scripts.
    pub(crate) fn run_on_load(&self, script: &str) {
        let params = json!({ "source": script });
        self.chromium("Page.addScriptToEvaluateOnNewDocument", &params);
    }

    /// Runs a script and returns its result.
    pub(crate) fn run(&self, script: &str) -> Value {
        self.command("execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Returns the text of the first element matching `selector`, or an empty string if nothing
    /// matches.
    pub(crate) fn text(&self, selector: &str) -> String {
        let selector = json!(selector);
        let found = self.run(&format!(
            "return document.querySelector({selector})?.innerText ?? ''"
        ));
        found.as_str().unwrap().to_owned()
    }

    /// Waits until the element's text contains `words`.
    pub(crate) fn wait_for(&self, selector: &str, words: &str) {
        let what = format!("{selector} contains {words:?}");
        wait_until(&what, TIMEOUT, || {
            let text = self.text(selector);
            let is_found = !text.is_empty() && text.contains(words);
            is_found.then_some(()).ok_or(text)
        });
    }

    /// Sends key presses to the focused element.
    pub(crate) fn press(&self, keys: &str) {
        let keys = keys.chars().flat_map(|key| {
            ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key.to_string() }))
        });
        let keyboard =
            json!({ "type": "key", "id": "keyboard", "actions": keys.collect::<Vec<_>>() });
        self.command("actions", &json!({ "actions": [keyboard] }));
    }

    /// Presses `key` while holding `modifier`.
    pub(crate) fn press_with(&self, modifier: &str, key: &str) {
        let keys = [
            ("keyDown", modifier),
            ("keyDown", key),
            ("keyUp", key),
            ("keyUp", modifier),
        ];
        let keys = keys.map(|(kind, key)| json!({ "type": kind, "value": key }));
        let keyboard = json!({ "type": "key", "id": "keyboard", "actions": keys });
        self.command("actions", &json!({ "actions": [keyboard] }));
    }

    /// Presses Tab until an element matching `selector` has the focus.
    pub(crate) fn tab_to(&self, selector: &str) {
        let is_reached = (0..50).any(|_| {
            self.press(TAB);
            self.has_focus(selector)
        });
        assert!(is_reached, "the keyboard should reach {selector}");
    }

    pub(crate) fn has_focus(&self, selector: &str) -> bool {
        let selector = json!(selector);
        self.run(&format!(
            "return document.activeElement.matches({selector})"
        )) == true
    }

    /// Presses a `mouse` or `touch` pointer at one `[x, y]` in the viewport and releases it at
    /// another.
    pub(crate) fn drag(&self, pointer: &str, from: [i64; 2], to: [i64; 2]) {
        let move_to = |[x, y]: [i64; 2]| json!({ "type": "pointerMove", "x": x, "y": y });
        let button = |kind| json!({ "type": kind, "button": 0 });
        let mut steps = vec![move_to(from), button("pointerDown")];
        steps.extend((from != to).then(|| move_to(to)));
        steps.push(button("pointerUp"));
        let pointer = json!({
            "type": "pointer",
            "id": pointer,
            "parameters": { "pointerType": pointer },
            "actions": steps,
        });
        self.command("actions", &json!({ "actions": [pointer] }));
    }

    /// Scrolls an element into view and returns its centre.
    pub(crate) fn locate(&self, selector: &str) -> [i64; 2] {
        let selector = json!(selector);
        let centre = self.run(&format!(
            "const element = document.querySelector({selector});
            element.scrollIntoView({{ block: 'center' }});
            const {{ x, y, width, height }} = element.getBoundingClientRect();
            return [x + width / 2, y + height / 2].map(Math.round)"
        ));
        serde_json::from_value(centre).unwrap()
    }

    /// Asserts that all text meets WCAG AA's contrast and that the page fits the window, in both
    /// themes and at both sizes. Leaves the page in the light theme at desktop size.
    #[track_caller]
    pub(crate) fn assert_readable(&self) {
        for viewport in [Viewport::PHONE, Viewport::DESKTOP] {
            for scheme in ["dark", "light"] {
                self.emulate(scheme, viewport);
                let place = format!("in the {scheme} theme at {} px", viewport.width);
                let measured = self.run(include_str!("contrast.js"));
                let mut texts: Vec<(f64, String)> = serde_json::from_value(measured).unwrap();
                assert!(!texts.is_empty(), "the page should contain text");
                texts.retain(|(contrast, _)| *contrast < 4.5);
                assert!(texts.is_empty(), "too little contrast {place}: {texts:?}");
                let width = self.run("return document.documentElement.scrollWidth");
                assert_eq!(width, viewport.width, "the page should fit {place}");
            }
        }
    }

    /// Returns the focused element's role and name, as a screen reader would announce them.
    pub(crate) fn focused(&self) -> (String, String) {
        let active = self.get("element/active");
        let element = active.as_object().unwrap().values().next().unwrap();
        let property = |what| {
            let response = self.get(&format!("element/{}/{what}", element.as_str().unwrap()));
            response.as_str().unwrap().to_owned()
        };
        (property("computedrole"), property("computedlabel"))
    }

    /// Sets the viewport and the colour scheme, which is `light` or `dark`.
    pub(crate) fn emulate(&self, scheme: &str, viewport: Viewport) {
        let Viewport { width, height } = viewport;
        let feature = json!({ "name": "prefers-color-scheme", "value": scheme });
        self.chromium(
            "Emulation.setEmulatedMedia",
            &json!({ "features": [feature] }),
        );
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600 });
        self.chromium("Emulation.setDeviceMetricsOverride", &size);
        // Give the page two frames to adapt.
        self.run("return new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))");
    }

    /// Returns a PNG screenshot.
    pub(crate) fn screenshot(&self) -> Vec<u8> {
        let capture = self.chromium("Page.captureScreenshot", &json!({ "format": "png" }));
        Base64::decode_vec(capture["data"].as_str().unwrap()).unwrap()
    }

    /// Opens a simulation report and returns a screenshot that ends below its chart.
    pub(crate) fn screenshot_report(&self, file: &Path) -> Vec<u8> {
        self.emulate("light", Viewport::DESKTOP);
        self.navigate(&format!("file://{}", file.display()));
        let bottom = self.run("return Math.ceil(chart.getBoundingClientRect().bottom) + 8");
        let height = serde_json::from_value(bottom).unwrap();
        self.emulate(
            "light",
            Viewport {
                height,
                ..Viewport::DESKTOP
            },
        );
        self.screenshot()
    }

    /// Returns the errors and warnings that the browser has logged since the last call.
    pub(crate) fn console_errors(&self) -> Vec<String> {
        self.command("se/log", &json!({ "type": "browser" }))
            .as_array()
            .unwrap()
            .iter()
            .map(|entry| entry["message"].as_str().unwrap().to_owned())
            .collect()
    }

    fn chromium(&self, command: &str, params: &Value) -> Value {
        self.command(
            "goog/cdp/execute",
            &json!({ "cmd": command, "params": params }),
        )
    }

    fn command(&self, name: &str, body: &Value) -> Value {
        let path = format!("/session/{}/{name}", self.session);
        driver_request(self.port, "POST", &path, Some(body)).unwrap()
    }

    fn get(&self, name: &str) -> Value {
        let path = format!("/session/{}/{name}", self.session);
        driver_request(self.port, "GET", &path, None).unwrap()
    }
}

impl Drop for BrowserPage {
    /// The driver won't close the browser unless asked to.
    fn drop(&mut self) {
        let path = format!("/session/{}", self.session);
        if let Err(error) = driver_request(self.port, "DELETE", &path, None) {
            eprintln!("the browser may live on: {error}");
        }
    }
}

/// Sends a request to the driver and returns the response's `value`.
fn driver_request(
    port: u16,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, String> {
    let text = |error: std::io::Error| error.to_string();
    let body = body.map(Value::to_string).unwrap_or_default();
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).map_err(text)?;
    stream.set_read_timeout(Some(TIMEOUT)).map_err(text)?;
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .map_err(text)?;
    let mut reader = BufReader::new(stream);
    let mut status = String::new();
    let mut length = 0;
    reader.read_line(&mut status).map_err(text)?;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).map_err(text)?;
        match line.trim_end().split_once(':') {
            Some((name, value)) if name.eq_ignore_ascii_case("content-length") => {
                length = value.trim().parse().map_err(|_| line.clone())?;
            }
            Some(_) => {}
            None => break,
        }
    }
    let mut response = vec![0; length];
    reader.read_exact(&mut response).map_err(text)?;
    let mut response: Value =
        serde_json::from_slice(&response).map_err(|error| error.to_string())?;
    if status.contains(" 200 ") {
        Ok(response["value"].take())
    } else {
        Err(response.to_string())
    }
}
