//! The page at `/ui` in a headless Chromium, on three real nodes. `QUORATE_BLESS=1` retakes the book's screenshots.

mod api_client;
mod keys;
mod login;
mod page;
mod search;
mod values;

use std::time::{Duration, Instant};

use e2e::{Browser, Cluster, DEADLINE, eventually, output, pause, quorate};
use serde_json::{Value, json};

use api_client::ApiClient;
use page::{NARROW, UiPage, WIDE, is_blessing};

#[test]
#[ignore = "needs Chromium: .ci/run browser installs it"]
fn the_page_works_in_chromium() {
    let Some(browser) = Browser::start() else { return };
    let page = UiPage(browser);
    let mut cluster = Cluster::new("ui", 3);
    // A browser can load a small machine enough to cause elections.
    cluster.flags = ["--election-timeout-min-ms=1000", "--election-timeout-max-ms=1500"].map(String::from).into();
    for index in 0..3 {
        cluster.start(index);
    }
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
    values::kubernetes_objects_are_decoded(&page, &api);
    values::unusual_objects_do_not_break_the_page(&page, &api);
    search::folders_have_bounded_counts(&page, &api);
    search::search_finds_names_and_values(&page, &api);
    the_graphs_show_the_past_of_all_nodes(&page, &cluster);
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

#[test]
#[ignore = "needs Chromium: .ci/run browser installs it"]
fn the_page_shows_the_archive_in_chromium() {
    let Some(browser) = Browser::start() else { return };
    let page = UiPage(browser);
    let mut cluster = Cluster::new("ui-archive", 1);
    let url = format!("file://{}", cluster.directory().path().join("archive").display());
    cluster.flags = vec![format!("--backup-to={url}"), "--backup-unencrypted".to_owned()];
    cluster.start(0);
    cluster.wait_leader();
    page.resize(NARROW);
    page.0.open(&format!("http://127.0.0.1:{}", cluster.nodes[0].api_port));
    for text in [url.as_str(), "not encrypted", "at revision"] {
        page.shows("archive", text);
    }
    page.shows("last-backup", "besides the archive");
    page.assert_fits("the archive");
    assert_eq!(page.errors(), [""; 0]);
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
        ("users", "auth-state", "Authentication is disabled"),
        ("cluster", "members", "n3"),
    ] {
        page.go(address);
        page.shows(id, text);
        page.assert_fits(address);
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

fn the_graphs_show_the_past_of_all_nodes(page: &UiPage, cluster: &Cluster) {
    let is_dark = || page.0.run("return getComputedStyle(document.body).backgroundColor") == "rgb(17, 20, 24)";
    let apis = Vec::from_iter(cluster.nodes.iter().map(|node| ApiClient(node.api_port)));
    let load = || {
        for (weight, api) in apis.iter().enumerate() {
            for _ in 0..=weight {
                api.put("counter", "1");
            }
            api.value("counter");
        }
    };
    page.prefer("dark");
    assert!(is_dark());
    // A screenshot needs longer graphs.
    let started = Instant::now();
    while is_blessing() && started.elapsed() < Duration::from_secs(75) {
        load();
        pause(Duration::from_millis(50));
    }
    // After a reload, the page has only what the nodes have kept.
    page.0.open(&format!("http://127.0.0.1:{}/ui?again#graphs", apis[0].0));
    page.shows("charts [data-id=Memory] .legend :nth-child(3)", "MiB");
    let lines = "return [...document.querySelectorAll('[data-id=Memory] path')].map(line => line.getAttribute('d'))";
    let has_past = |line: &Value| line.as_str().is_some_and(|points| points.contains('L'));
    assert_eq!(page.0.run(lines).as_array().map(|lines| lines.iter().filter(|it| has_past(it)).count()), Some(3));
    eventually("the graph has the writes through each node", DEADLINE, || {
        load();
        let legend = page.text("charts [data-id='Write latency'] .legend")?;
        if legend.matches('s').count() == 3 { Ok(()) } else { Err(legend) }
    });
    assert_eq!(page.0.run("return scrollY"), 0);
    page.screenshot("graphs");
    page.click("theme");
    assert!(!is_dark());
    page.prefer("light");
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
    page.shows("members tbody tr:first-child td:last-child", "Not safe No quorum is left");
    page.screenshot("one-down");
    page.go("graphs");
    page.shows("missing", "No new samples from n3");
    page.go("cluster");

    cluster.nodes[1].kill();
    page.shows("verdict h1", "Down");
    page.go("keys/config/checkout");
    page.shows("view", "There is no quorum");
    page.shows("value", "replicas");

    cluster.nodes[0].kill();
    page.shows("gone", "n1 does not respond");
    page.shows("gone", "try n2 or n3");
    page.shows("state", "No response");

    for index in 0..3 {
        cluster.start(index);
    }
    page.shows("state", "Healthy");
    assert_eq!(page.0.text("gone"), "");
    cluster.put(1, "returned", "true");
    page.shows("tree", "returned");
}
