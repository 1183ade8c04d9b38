//! The page at `/ui` in a headless Chromium, on three real nodes. `QUORATE_BLESS=1` retakes the book's screenshots.

mod api_client;
mod keys;
mod login;
mod page;

use std::time::{Duration, Instant};

use e2e::{Browser, Cluster, DEADLINE, eventually, output, quorate};
use serde_json::json;

use api_client::ApiClient;
use page::{NARROW, UiPage, WIDE, is_blessing};

#[test]
fn the_page_works_in_chromium() {
    let Some(browser) = Browser::start() else { return };
    let page = UiPage(browser);
    let mut cluster = Cluster::new("ui", 3);
    // A browser can load a small machine enough to cause elections.
    cluster.flags = ["--election-timeout-min-ms=1000", "--election-timeout-max-ms=1500"].map(String::from).into();
    (0..3).for_each(|index| cluster.start(index));
    cluster.wait_leader();
    let api = ApiClient(cluster.nodes[1].api_port);
    let root = format!("http://127.0.0.1:{}", cluster.nodes[0].api_port);
    assert!(cluster.nodes[0].process().log().contains(&format!("{root}/ui")));
    page.resize(WIDE);
    page.0.open(&root);
    page.shows("members", "leader");

    keys::a_put_appears(&page, &api);
    keys::edit_conflict_is_detected(&page, &api);
    keys::history_shows_diffs_and_writers(&page);
    every_view_fits_a_narrow_screen(&page);
    keys::binary_values_round_trip(&page, &api);
    keys::markup_is_escaped(&page, &api);
    keys::large_folder_is_paginated(&page, &api);
    keys::keyboard_navigation_works(&page, &api);
    keys::lease_revocation_deletes_the_key(&page, &api);
    keys::a_watch_resumes_and_is_bounded(&page, &api);
    the_activity_is_shown(&page);
    the_graphs_follow_the_metrics(&page, &ApiClient(cluster.nodes[0].api_port));
    page.go("cluster");
    page.shows("last-backup", "No backup is known");
    a_backup_can_be_restored(&page, &cluster, "downloads");
    nodes_die_and_return(&page, &mut cluster);
    assert_eq!(page.errors(), [""; 0]);
    login::page_follows_user_permissions(&page, &cluster);
    a_backup_can_be_restored(&page, &cluster, "downloads-of-root");
    let is_auth_error = |line: &String| line.contains("status of 401") || line.contains("status of 403");
    assert_eq!(page.errors().into_iter().filter(|line| !is_auth_error(line)).collect::<Vec<_>>(), [""; 0]);
}

fn every_view_fits_a_narrow_screen(page: &UiPage) {
    page.resize(NARROW);
    for (address, id, text) in [
        ("history/config/checkout", "history", "version 5"),
        ("keys/config/checkout", "value", "replicas"),
        ("watch", "changes", "No changes"),
        ("leases", "leases", "no leases"),
        ("graphs", "charts", "Memory"),
        ("activity", "usage", "config/"),
        ("cluster", "members", "n3"),
    ] {
        page.go(address);
        page.shows(id, text);
        let beyond = page.0.run("const all = document.documentElement; return all.scrollWidth - all.clientWidth");
        assert_eq!(beyond, 0, "{address} is wider than the screen");
    }
    page.screenshot("narrow");
    page.resize(WIDE);
}

fn the_activity_is_shown(page: &UiPage) {
    page.go("activity");
    page.shows("clients", "127.0.0.1");
    page.shows("slow", "Requests that took longer than");
    page.click("usage [href='#activity/services/']");
    page.shows("usage", "services/web/");
}

fn the_graphs_follow_the_metrics(page: &UiPage, api: &ApiClient) {
    let is_dark = || page.0.run("return getComputedStyle(document.body).backgroundColor") == "rgb(17, 20, 24)";
    page.prefer("dark");
    assert!(is_dark());
    // A reload discards the older data points.
    page.0.open(&format!("http://127.0.0.1:{}/ui?again#graphs", api.0));
    eventually("the graph has the writes", DEADLINE, || {
        api.put("counter", "1");
        let rate = page.text("charts .legend strong")?;
        let time = page.text("charts [data-id='Write latency'] strong")?;
        let has_both = rate.parse::<f64>().is_ok_and(|rate| rate > 0.0) && time.ends_with('s');
        if has_both { Ok(()) } else { Err(format!("{rate}, {time}")) }
    });
    assert_eq!(page.0.run("return scrollY"), 0);
    page.shows("charts [data-id=Memory] .legend", "MiB");
    // A screenshot needs longer graphs.
    let started = Instant::now();
    while is_blessing() && started.elapsed() < Duration::from_secs(55) {
        api.put("counter", "1");
        api.value("counter");
    }
    page.screenshot("graphs");
    page.click("theme");
    assert!(!is_dark());
    page.prefer("light");

    let scrape = |low: u32, all: u32| {
        let buckets = [("0.001", low), ("0.003", all), ("+Inf", all)];
        json!(buckets.map(|(bound, count)| format!("quorate_x_bucket{{le=\"{bound}\"}} {count}\n")).concat())
    };
    let interval =
        format!("new module.Interval(module.parse({}, 0), module.parse({}, 1))", scrape(7, 7), scrape(17, 27));
    assert_eq!(page.evaluate("metrics", &format!("{interval}.quantile(0.75, ['quorate_x'])")), 2);
}

fn a_backup_can_be_restored(page: &UiPage, cluster: &Cluster, folder: &str) {
    let folder = cluster.directory().path().join(folder);
    page.0.devtools("Browser.setDownloadBehavior", &json!({ "behavior": "allow", "downloadPath": folder }));
    page.click("backup");
    let file = eventually("the backup is downloaded", DEADLINE, || {
        let mut files =
            std::fs::read_dir(&folder).map_err(|error| error.to_string())?.flatten().map(|file| file.path());
        files.find(|file| file.extension().is_some_and(|end| end == "backup")).ok_or_else(String::new)
    });
    let mut restore = quorate();
    restore.arg("restore").arg(file).arg("--data-dir").arg(folder.join("restored"));
    let restored = output(restore);
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    page.shows("last-backup", "The last one was made");
}

fn nodes_die_and_return(page: &UiPage, cluster: &mut Cluster) {
    page.shows("verdict h1", "Healthy");
    page.screenshot("healthy");

    cluster.nodes[2].kill();
    page.shows("verdict h1", "At risk");
    page.shows("verdict", "n3");
    page.shows("verdict", "Next step");
    page.shows("members tbody tr:last-child", "unreachable");
    page.shows("members tbody tr:first-child", "Not safe");
    page.screenshot("one-down");

    cluster.nodes[1].kill();
    page.shows("verdict h1", "Down");
    page.go("keys/config/checkout");
    page.shows("view", "There is no quorum");
    page.shows("value", "replicas");

    cluster.nodes[0].kill();
    page.shows("gone", "n1 does not respond");
    page.shows("gone", "try n2 or n3");
    page.shows("state", "No response");

    (0..3).for_each(|index| cluster.start(index));
    page.shows("state", "Healthy");
    assert_eq!(page.0.text("gone"), "");
    cluster.put(1, "returned", "true");
    page.shows("tree", "returned");
}
