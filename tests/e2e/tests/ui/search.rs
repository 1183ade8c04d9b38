//! Counts on folders, and the search.

use super::api_client::ApiClient;
use super::page::{ENTER, UiPage};

pub fn folders_have_bounded_counts(page: &UiPage, api: &ApiClient) {
    let has_count = |folder: &str, count: &str| {
        let row = format!("tree [title='{folder}']");
        page.shows(&row, folder);
        // Only the folders on the screen are counted.
        page.0.run(&format!("document.querySelector({:?}).scrollIntoView({{block: 'nearest'}})", format!("#{row}")));
        page.wait_text(&format!("{row} .count"), &format!("is {count}"), |text| text == count);
    };
    page.go("keys");
    has_count("many/", "120");
    api.put("many/nested/key", "1");
    has_count("many/", "121");
    for batch in 0..101 {
        api.put_many(&format!("bulk/{batch:03}/"), 0..100);
    }
    has_count("bulk/", "10,000+");
}

pub fn search_finds_names_and_values(page: &UiPage, api: &ApiClient) {
    api.put("teams/cart", r#"{"owner": "Zoë", "note": "see (checkout)"}"#);
    page.go("keys/config/checkout");
    page.fill("search", &format!("CHECKOUT{ENTER}"));
    page.shows("search-state", "Done: 1 found in 10,");
    page.click("search-values");
    page.shows("search-state", "Done: 2 found");
    page.shows("found", "see (checkout)");
    page.screenshot("search");
    // The text is not a pattern, and binary values are searched too.
    for (text, key) in [("Zoë", "teams/cart"), ("see (", "teams/cart"), ("nginx:1.28", "/registry/pods/shop/web-0")] {
        page.fill("search", &format!("{text}{ENTER}"));
        page.shows("search-state", "Done: 1 found");
        page.shows("found .match", key);
    }
    page.click("found .match");
    page.shows("object", "web-0");

    page.click("search-values");
    page.fill("search", &format!("bulk/{ENTER}"));
    page.shows("search-state", "in 1,000 keys");
    page.click("search-continue");
    page.shows("search-state", "Paused");
    page.shows("search-state", "in 2,000 keys");

    // One script starts and stops the search, so that it cannot finish in between.
    page.fill("search", "nowhere");
    page.0.run("for (const id of ['find', 'search-stop']) document.getElementById(id).click()");
    page.shows("search-state", "Paused: 0 found in 0 keys");
    page.click("search-continue");
    page.shows("search-state", "Done: 0 found in 10,");
    page.click("search-close");
    page.shows("tree", "bulk/");
}
