//! A headless Chromium, driven by chromedriver over the WebDriver protocol (W3C), in plain HTTP.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use crate::http::Client;
use crate::skip::skip;

/// The timeout of a WebDriver request.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A browser with one window. Closed on drop.
#[derive(Debug)]
pub struct Browser {
    driver: Child,
    port: u16,
    session: String,
}

fn is_installed(command: &str) -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).any(|folder| folder.join(command).is_file())
}

impl Browser {
    /// Starts a browser. If Chromium or its driver is not installed, calls [`skip`] and returns `None`.
    pub fn start() -> Option<Self> {
        if !is_installed("chromium") || !is_installed("chromedriver") {
            skip("chromium and chromedriver (Debian: chromium, chromium-driver) are not installed");
            return None;
        }
        let mut command = Command::new("chromedriver");
        let mut driver = command.arg("--port=0").stdout(Stdio::piped()).spawn().expect("chromedriver starts");
        let stdout = BufReader::new(driver.stdout.take().expect("it is piped"));
        let port = stdout
            .lines()
            .map_while(Result::ok)
            .find_map(|line| line.split_once("started successfully on port ")?.1.trim_end_matches('.').parse().ok());
        let mut browser = Self { driver, port: port.expect("chromedriver prints its port"), session: String::new() };
        let args =
            ["--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--window-size=1500,1300"];
        let wanted = json!({ "goog:chromeOptions": { "args": args }, "goog:loggingPrefs": { "browser": "ALL" } });
        let created = browser.request("POST", "/session", &json!({ "capabilities": { "alwaysMatch": wanted } }));
        browser.session = created["sessionId"].as_str().expect("a session has an id").to_owned();
        browser.post("timeouts", &json!({ "script": 60_000, "pageLoad": 60_000 }));
        Some(browser)
    }

    /// Loads a page and waits until it is loaded.
    pub fn open(&self, url: &str) {
        self.post("url", &json!({ "url": url }));
    }

    /// The value of a script's `return`.
    pub fn run(&self, script: &str) -> Value {
        self.post("execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Waits until the script calls `arguments[0]`.
    pub fn run_async(&self, script: &str) {
        // Arrow functions share the `arguments` of the enclosing function.
        self.post("execute/async", &json!({ "script": script, "args": [] }));
    }

    /// Clicks an element, which must be visible. Here and below, `id` may be followed by more of a CSS selector.
    pub fn click(&self, id: &str) {
        let element = self.element(id);
        self.post(&format!("element/{element}/click"), &json!({}));
    }

    /// Replaces the text of an input.
    pub fn type_into(&self, id: &str, text: &str) {
        let element = self.element(id);
        self.post(&format!("element/{element}/clear"), &json!({}));
        self.post(&format!("element/{element}/value"), &json!({ "text": text }));
    }

    /// Presses and releases a key, outside of any input.
    pub fn key(&self, key: &str) {
        self.run("document.activeElement.blur()");
        self.press(key);
    }

    /// Sends key presses to the focused element. WebDriver's Shift, Control and Alt are held until the end.
    pub fn press(&self, keys: &str) {
        let is_held = |key: &char| ('\u{e008}'..='\u{e00a}').contains(key);
        let stroke = |kind: &str, key: char| json!({ "type": kind, "value": key });
        let mut strokes = Vec::new();
        for key in keys.chars() {
            strokes.push(stroke("keyDown", key));
            strokes.extend((!is_held(&key)).then(|| stroke("keyUp", key)));
        }
        strokes.extend(keys.chars().filter(is_held).map(|key| stroke("keyUp", key)));
        self.post("actions", &json!({ "actions": [{ "type": "key", "id": "keys", "actions": strokes }] }));
    }

    /// Sends a command of Chromium's DevTools protocol, and returns its result.
    pub fn devtools(&self, command: &str, parameters: &Value) -> Value {
        self.post("goog/cdp/execute", &json!({ "cmd": command, "params": parameters }))
    }

    /// The `textContent` of an element.
    pub fn text(&self, id: &str) -> String {
        let text = self.run(&format!("return document.getElementById('{id}').textContent"));
        text.as_str().unwrap_or_else(|| panic!("{id} has text")).to_owned()
    }

    /// The console errors since the last call.
    pub fn severe_log_lines(&self) -> Vec<String> {
        let lines = self.post("se/log", &json!({ "type": "browser" }));
        let lines = lines.as_array().cloned().unwrap_or_default();
        lines.iter().filter(|line| line["level"] == "SEVERE").map(|line| line["message"].to_string()).collect()
    }

    fn element(&self, id: &str) -> String {
        let found = self.post("element", &json!({ "using": "css selector", "value": format!("#{id}") }));
        let reference = found.as_object().and_then(|object| object.values().next());
        reference.and_then(Value::as_str).unwrap_or_else(|| panic!("there is {id}")).to_owned()
    }

    fn post(&self, what: &str, body: &Value) -> Value {
        self.request("POST", &format!("/session/{}/{what}", self.session), body)
    }

    fn request(&self, method: &str, path: &str, body: &Value) -> Value {
        let response = Client::new(self.port, TIMEOUT).send(method, path, Some(body.to_string().as_bytes()));
        let value = response.expect("chromedriver responds").json()["value"].take();
        assert!(value.get("error").is_none(), "{method} {path} {body}: {value}");
        value
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if !self.session.is_empty() {
            let _ = Client::new(self.port, TIMEOUT).send("DELETE", &format!("/session/{}", self.session), None);
        }
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}
