//! Drives the page as a user does. Every step waits for its element to appear.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use e2e::{Browser, DEADLINE, eventually};
use serde_json::{Value, json};

// WebDriver key codes.
pub const TAB: &str = "\u{e004}";
pub const ENTER: &str = "\u{e007}";
pub const CONTROL: &str = "\u{e009}";
pub const RIGHT: &str = "\u{e014}";
pub const DOWN: &str = "\u{e015}";

pub const WIDE: (u32, u32) = (1180, 800);
pub const NARROW: (u32, u32) = (375, 720);

/// Elements are selected by an id, optionally followed by more of a CSS selector.
pub struct UiPage(pub Browser);

impl UiPage {
    pub fn go(&self, address: &str) {
        self.0.run(&format!("location.hash = {}", json!(address)));
    }

    /// The visible text of an element, or the value of an input.
    pub fn text(&self, id: &str) -> Result<String, String> {
        let script = format!(
            "const found = document.querySelector({});
             return found?.checkVisibility() \
                 ? (found.matches('input, textarea, select') ? found.value : found.innerText) : null",
            json!(format!("#{id}"))
        );
        let text = self.0.run(&script);
        text.as_str().map(str::to_owned).ok_or_else(|| format!("no #{id} in: {}", self.0.text("view")))
    }

    pub fn shows(&self, id: &str, wanted: &str) {
        self.wait_text(id, &format!("shows {wanted:?}"), |text| text.contains(wanted));
    }

    pub fn lacks(&self, id: &str, unwanted: &str) {
        self.wait_text(id, &format!("lacks {unwanted:?}"), |text| !text.contains(unwanted));
    }

    pub fn wait_text(&self, id: &str, what: &str, holds: impl Fn(&str) -> bool) {
        eventually(&format!("#{id} {what}"), DEADLINE, || {
            let text = self.text(id)?;
            if holds(&text) { Ok(()) } else { Err(format!("{text:?}; console: {:?}", self.errors())) }
        });
    }

    pub fn click(&self, id: &str) {
        self.shows(id, "");
        self.0.click(id);
    }

    pub fn fill(&self, id: &str, text: &str) {
        self.shows(id, "");
        self.0.type_into(id, text);
    }

    pub fn assert_fits(&self, what: &str) {
        let beyond = self.0.run("const all = document.documentElement; return all.scrollWidth - all.clientWidth");
        assert_eq!(beyond, 0, "{what} is wider than the screen");
    }

    /// Presses Tab until the focus is on the element.
    pub fn tab_to(&self, id: &str) {
        let is_there = || self.0.run(&format!("return document.activeElement.id === '{id}'")) == true;
        let is_reached = (0..20).any(|_| {
            self.0.press(TAB);
            is_there()
        });
        assert!(is_reached, "Tab does not reach #{id}");
    }

    /// Evaluates an expression in which `module` is one of the page's modules.
    pub fn evaluate(&self, module: &str, expression: &str) -> Value {
        self.0.run(&format!("return import('/ui/{module}.js').then(module => {expression})"))
    }

    pub fn resize(&self, (width, height): (u32, u32)) {
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.0.devtools("Emulation.setDeviceMetricsOverride", &metrics);
        self.0.devtools("Emulation.setScrollbarsHidden", &json!({ "hidden": true }));
    }

    /// Sets the system's color scheme: `light` or `dark`.
    pub fn prefer(&self, scheme: &str) {
        let features = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.0.devtools("Emulation.setEmulatedMedia", &features);
    }

    /// Console errors, except the failed requests that the page expects: a missing key, a conflict, a node that is
    /// down.
    pub fn errors(&self) -> Vec<String> {
        let expected = [
            "status of 404",
            "status of 412",
            "status of 503",
            "net::ERR_CONNECTION_",
            "net::ERR_EMPTY_",
            "net::ERR_INCOMPLETE_",
        ];
        let is_expected = |line: &String| !line.contains("/ui/") && expected.iter().any(|text| line.contains(text));
        self.0.severe_log_lines().into_iter().filter(|line| !is_expected(line)).collect()
    }

    /// With `QUORATE_BLESS=1`, writes a screenshot for the book.
    pub fn screenshot(&self, name: &str) {
        if is_blessing() {
            let taken = self.0.devtools("Page.captureScreenshot", &json!({}));
            let png = BASE64_STANDARD.decode(taken["data"].as_str().expect("a picture")).expect("base64");
            let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/src/images/ui-{name}.png"));
            std::fs::write(file, png).expect("the book can be written");
        }
    }
}

pub fn is_blessing() -> bool {
    std::env::var_os("QUORATE_BLESS").is_some()
}
