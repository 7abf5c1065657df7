//! Drives a real browser so that tests can read text, press keys and take screenshots.
//!
//! This uses the W3C WebDriver protocol, and leaves the few things that it can't do to an
//! [`Engine`]. Tests run in Chromium, or in Firefox if `PHALANX_BROWSER` is set to `firefox`.

mod chromium;
mod firefox;
mod session;

use std::env;
use std::path::Path;
use std::time::Duration;

use base64ct::{Base64, Encoding};
use serde_json::{Value, json};

use super::wait_until;
use session::Session;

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
    pub(crate) const LAPTOP: Self = Self {
        width: 1280,
        height: 600,
    };
    pub(crate) const PHONE: Self = Self {
        width: 390,
        height: 844,
    };
}

/// The operations that differ between browsers. [`BrowserPage`] documents them.
trait Engine {
    fn start(&self) -> Option<Session>;
    fn run_on_load(&self, session: &Session, script: &str);
    fn emulate(&self, session: &Session, scheme: &str, viewport: Viewport);
    fn console_errors(&self, session: &Session) -> Vec<String>;
}

/// A browser window. Dropping it closes the browser.
pub(crate) struct BrowserPage {
    session: Session,
    engine: &'static dyn Engine,
}

impl BrowserPage {
    /// Opens a blank window, or reports a skip and returns `None` if the browser or its driver
    /// isn't installed.
    pub(crate) fn open() -> Option<Self> {
        let engine: &dyn Engine = match env::var("PHALANX_BROWSER").as_deref() {
            Ok("chromium") | Err(_) => &chromium::Chromium,
            Ok("firefox") => &firefox::Firefox,
            Ok(other) => panic!("PHALANX_BROWSER must be chromium or firefox, got {other}"),
        };
        let session = engine.start()?;
        Some(Self { session, engine })
    }

    pub(crate) fn navigate(&self, url: &str) {
        self.session.command("url", &json!({ "url": url }));
    }

    /// Opens a blank tab and switches to it. Returns its handle.
    pub(crate) fn open_tab(&self) -> String {
        let tab = self
            .session
            .command("window/new", &json!({ "type": "tab" }));
        let handle = tab["handle"].as_str().unwrap();
        self.switch_to(handle);
        handle.to_owned()
    }

    pub(crate) fn switch_to(&self, tab: &str) {
        self.session.command("window", &json!({ "handle": tab }));
    }

    /// Presses the browser's Back button.
    pub(crate) fn go_back(&self) {
        self.session.command("back", &json!({}));
    }

    pub(crate) fn reload(&self) {
        self.session.command("refresh", &json!({}));
    }

    /// Returns the URL in the address bar.
    pub(crate) fn address(&self) -> String {
        self.session.get("url").as_str().unwrap().to_owned()
    }

    /// Runs a script in every page loaded over HTTP from now on, before the page's own scripts.
    pub(crate) fn run_on_load(&self, script: &str) {
        self.engine.run_on_load(&self.session, script);
    }

    /// Runs a script and returns its result.
    ///
    /// Firefox gives the script its own global object, so assign to the page's globals through
    /// `window`.
    pub(crate) fn run(&self, script: &str) -> Value {
        self.session.run(script)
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
        self.session
            .command("actions", &json!({ "actions": [keyboard] }));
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
        self.session
            .command("actions", &json!({ "actions": [keyboard] }));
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
        self.session
            .command("actions", &json!({ "actions": [pointer] }));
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
                let measured = self.run(include_str!("../contrast.js"));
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
        let active = self.session.get("element/active");
        let element = active.as_object().unwrap().values().next().unwrap();
        let property = |what| {
            let response = self
                .session
                .get(&format!("element/{}/{what}", element.as_str().unwrap()));
            response.as_str().unwrap().to_owned()
        };
        (property("computedrole"), property("computedlabel"))
    }

    /// Sets the viewport and the colour scheme, which is `light` or `dark`.
    pub(crate) fn emulate(&self, scheme: &str, viewport: Viewport) {
        self.engine.emulate(&self.session, scheme, viewport);
        // Give the page two frames to adapt.
        self.run("return new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))");
    }

    /// Returns a PNG screenshot.
    pub(crate) fn screenshot(&self) -> Vec<u8> {
        Base64::decode_vec(self.session.get("screenshot").as_str().unwrap()).unwrap()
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
        self.engine.console_errors(&self.session)
    }
}
