//! The tree, the editor, the history, the watch and the leases.

use e2e::{DEADLINE, eventually};
use serde_json::json;

use super::api_client::ApiClient;
use super::page::{CONTROL, DOWN, ENTER, RIGHT, UiPage};

const KEY: &str = "config/checkout";

/// JavaScript's numbers cannot hold this id.
fn document(replicas: u32, timeout: &str) -> String {
    format!("{{\n  \"id\": 9007199254740993,\n  \"replicas\": {replicas},\n  \"timeout\": \"{timeout}\"\n}}")
}

fn open(page: &UiPage, key: &str) {
    page.click(&format!("tree [title='{key}']"));
}

pub fn a_put_appears(page: &UiPage, api: &ApiClient) {
    page.go("keys");
    page.shows("tree", "There are no keys yet");
    for key in ["config/search", "config/flags/dark-mode", "services/api/10.0.0.7", "services/web/10.0.0.9"] {
        api.put(key, "true");
    }
    api.put(KEY, &document(2, "5s"));
    open(page, "config/");
    open(page, KEY);
    page.shows("value", &document(2, "5s"));
    api.put(KEY, &document(3, "5s"));
    page.shows("value", &document(3, "5s"));

    page.click("tab-history");
    page.shows("history", "The history begins");
    page.click("tab-keys");
}

pub fn edit_conflict_is_detected(page: &UiPage, api: &ApiClient) {
    page.fill("value", &document(4, "5s"));
    page.click("save");
    page.shows("result", "Saved as revision");
    assert_eq!(api.value(KEY), Some(document(4, "5s").into()));

    page.fill("value", &document(5, "5s"));
    api.put(KEY, &document(4, "30s"));
    page.shows("conflict", "Another client has changed this key");
    page.shows("conflict .diff", "-   \"timeout\": \"30s\"");
    page.screenshot("conflict");
    page.click("save");
    page.shows("result", "Nothing was written: the key has changed");
    assert_eq!(api.value(KEY), Some(document(4, "30s").into()));

    // Unsaved input survives a visit to another key.
    open(page, "config/search");
    page.shows("value", "true");
    open(page, KEY);
    page.click("keep-mine");
    page.shows("result", "Saved as revision");
    assert_eq!(api.value(KEY), Some(document(5, "5s").into()));
}

pub fn history_shows_diffs_and_writers(page: &UiPage) {
    page.click("tab-history");
    page.shows("history .change:first-child", "version 5");
    page.shows("history .change:first-child", "by 127.0.0.1");
    page.shows("history .change:first-child ins", "\"replicas\": 5");
    page.shows("history .change:first-child del", "\"replicas\": 4");
    page.shows("history", "9007199254740993");
}

pub fn binary_values_round_trip(page: &UiPage, api: &ApiClient) {
    for (key, title, bytes, format, added) in [
        ("bytes/%FF%00", "\\xff", &b"\xff\x00\r\n"[..], "hex", (" 21", "!")),
        ("bytes/a%2F..%2Fb", "a/../b", "\u{feff}é + \n".as_bytes(), "text", ("!", "!")),
        ("bytes/crlf", "crlf", b"{\r\n}", "hex", ("21", "!")),
    ] {
        api.put_bytes(key, bytes);
        page.go(&format!("keys/{key}"));
        page.shows("detail h2", title);
        page.shows("facts", "Version 1");
        if format == "hex" {
            page.shows("dump", "000000");
            page.click("view-edit");
        }
        page.shows("format", format);
        page.click("value");
        page.0.press(added.0);
        page.click("save");
        page.shows("result", "Saved");
        assert_eq!(api.value(key), Some([bytes, added.1.as_bytes()].concat()), "{key}");
    }
    page.shows("tree", "\\xff\\x00");

    let odd = r#"{"a":1.10,"a":-0,"b":[1e400,"}\",:",{}],"value":[]}"#;
    let indented = page.evaluate("value", &format!("module.indented({})", json!(odd)));
    assert_eq!(indented.as_str().expect("text").split_whitespace().collect::<String>(), odd);
    let response = json!(format!(r#"{{"key":"value","value":{odd},"prev":{{"value":null}}}}"#));
    let parsed = page.evaluate("value", &format!("module.parseResponse({response})"));
    assert_eq!(parsed, json!({ "key": "value", "value": odd, "prev": { "value": "null" } }));
    let all = "Array.from({length: 256}, (_, code) => String.fromCharCode(code)).join('') + '\\\\x41\\xc3\\xa9'";
    let survives = "key => module.typed(module.label(key)) === key && module.decode(module.inPath(key)) === key";
    assert_eq!(page.evaluate("key", &format!("({survives})({all})")), true);
}

pub fn markup_is_escaped(page: &UiPage, api: &ApiClient) {
    let markup = "<img id=planted src=x onerror=alert(1)>";
    let key = "%3Cimg%20id%3Dplanted%20src%3Dx%20onerror%3Dalert(1)%3E%E2%80%AE";
    api.put(key, &json!(markup).to_string());
    page.go(&format!("history/{key}"));
    // The right-to-left override is escaped.
    page.shows("tree", &format!("{markup}\\xe2\\x80\\xae"));
    page.shows("detail h2", markup);
    page.shows("history", markup);
    assert_eq!(page.0.run("return document.getElementById('planted')"), json!(null));

    page.click("tab-keys");
    page.click("delete");
    page.click("confirm");
    page.shows("facts", "There is no such key");
    page.lacks("tree", markup);
    assert_eq!(api.value(key), None);
}

pub fn large_folder_is_paginated(page: &UiPage, api: &ApiClient) {
    api.put_many("many/", 0..120);
    open(page, "many/");
    page.shows("tree", "099");
    page.lacks("tree", "100");
    page.click("tree .more");
    page.shows("tree", "119");
    open(page, "many/");
}

pub fn keyboard_navigation_works(page: &UiPage, api: &ApiClient) {
    page.0.key("1");
    page.shows("verdict", "");
    page.0.press("2");
    page.shows("tree", "services/");
    page.0.press("/serv");
    page.lacks("tree", "config/");
    page.0.press(&[ENTER, RIGHT].concat());
    page.shows("tree", "api/");
    page.0.press(&[DOWN, RIGHT].concat());
    page.shows("tree", "10.0.0.7");
    page.0.press(&[DOWN, ENTER].concat());
    page.shows("value", "true");
    page.tab_to("value");
    page.0.press(&[CONTROL, "a"].concat());
    page.0.press(&["false", CONTROL, ENTER].concat());
    page.shows("result", "Saved");
    assert_eq!(api.value("services/api/10.0.0.7"), Some("false".into()));
}

pub fn lease_revocation_deletes_the_key(page: &UiPage, api: &ApiClient) {
    page.click("new-key");
    page.fill("name", "sessions/ada");
    page.fill("ttl", "600");
    page.fill("value", "{oops");
    page.click("save");
    page.shows("result", "Nothing was written");
    page.fill("value", "1");
    page.click("save");
    page.shows("facts", "lease");
    // An update keeps the lease.
    page.fill("value", "2");
    page.click("save");
    page.shows("result", "Saved");

    page.click("facts a");
    page.shows("lease", "sessions/ada");
    page.shows("leases", "10 min");
    page.click("leases .renew");
    page.shows("view", "is renewed");
    page.click("leases .danger");
    page.click("confirm");
    page.shows("leases", "There are no leases");
    assert_eq!(api.value("sessions/ada"), None);
}

pub fn a_watch_resumes_and_is_bounded(page: &UiPage, api: &ApiClient) {
    page.go("watch");
    page.shows("watch-state", "Not started");
    page.fill("prefix", "jobs/");
    page.click("start");
    page.shows("watch-state", "Watching");
    api.put("other", "0");
    api.put("jobs/first", "9007199254740993");
    page.shows("changes", "9007199254740993");
    page.lacks("changes", "other");

    page.click("pause");
    api.put("jobs/meanwhile", "2");
    page.click("pause");
    page.shows("changes", "jobs/meanwhile");
    assert_eq!(rows(page), 2);

    page.click("pause");
    for _ in 0..8 {
        api.put_many("jobs/", 0..100);
    }
    page.click("pause");
    page.shows("watch-state", "Too many changes");
    page.shows("changes", "are not shown");
    eventually("the oldest rows are dropped", DEADLINE, || (rows(page) == 200).then_some(()).ok_or_else(String::new));
}

fn rows(page: &UiPage) -> u64 {
    page.0.run("return document.querySelectorAll('#changes tbody tr').length").as_u64().expect("a number")
}
