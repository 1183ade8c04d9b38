//! The page on a cluster that requires authentication.

use e2e::{Cluster, output, quorate};

use super::page::{ENTER, UiPage};

/// Enables authentication while the page is open.
pub fn page_follows_user_permissions(page: &UiPage, cluster: &Cluster) {
    let root = |line: &str| {
        let mut command = quorate();
        command.args(line.split(' ')).env("QUORATE_API", format!("127.0.0.1:{}", cluster.nodes[0].api_port));
        command
            .env("QUORATE_USER", "root")
            .env("QUORATE_PASSWORD", "top secret")
            .current_dir(cluster.directory().path());
        let run = output(command);
        assert!(run.status.success(), "{line}: {}", String::from_utf8_lossy(&run.stderr));
    };
    let log_in = |name: &str, password: &str| {
        page.fill("login-name", name);
        page.fill("login-password", &format!("{password}{ENTER}"));
    };
    std::fs::write(cluster.directory().path().join("password"), "wonderland").expect("the directory is writable");
    page.go("keys");
    root("auth enable");
    for line in
        ["role add shop", "role grant shop readwrite shop/ --prefix", "role grant shop read motd", "put shop/mode open"]
    {
        root(line);
    }
    root("user add alice --role shop --new-password-file password");

    log_in("alice", "wrong");
    page.shows("view", "The name or the password is wrong");
    assert_eq!(page.text("login-password"), Ok(String::new()));
    page.screenshot("login");
    log_in("alice", "wonderland");
    page.shows("who", "alice");
    page.shows("own-keys", "motd");
    page.click("tree [data-id='key shop/mode']");
    page.shows("value", "open");
    page.fill("value", "sale");
    page.click("save");
    page.shows("result", "Saved");
    page.shows("tree [title='shop/mode']", "mode");
    page.screenshot("user");
    page.fill("search", &format!("o{ENTER}"));
    page.shows("search-state", "Done: 1 found in 1 key");
    page.fill("prefix", "config/");
    page.fill("search", &format!("o{ENTER}"));
    page.shows("found", "You lack permission for this");
    page.go("users");
    page.shows("roles", "keys that begin with shop/");
    page.lacks("users", "root");
    page.go("graphs");
    page.shows("charts [data-id=Memory] .legend :nth-child(3)", "MiB");
    assert_eq!(page.0.run("return document.cookie + localStorage.getItem('quorate-token /')"), "null");
    page.go("keys/config/checkout");
    page.shows("detail", "You lack permission for this");

    page.go("watch");
    page.click("own-keys button");
    page.shows("watch-state", "Watching");
    root("put shop/mode closed");
    page.shows("changes", "closed");
    root("user logout alice");
    page.shows("view", "Your session has ended");
    log_in("alice", "wonderland");
    page.shows("watch-state", "Watching");
    root("user revoke alice shop");
    page.shows("watch-state", "lack permission to read");
    page.go("cluster");
    page.shows("view", "A user with the role root can download one");

    page.click("logout");
    page.shows("view", "This cluster requires authentication");
    log_in("root", "top secret");
    page.shows("who", "root");
    root("user grant alice shop");
    root("role add monitoring");
    root("role grant monitoring read services/ --prefix");
    root("user add prometheus --role monitoring --no-password");
    page.go("users");
    page.shows("users [data-id=prometheus]", "client certificate only");
    page.shows("roles [data-id=shop]", "alice");
    page.screenshot("users");
    page.fill("filter", "ALI");
    page.lacks("roles", "monitoring");

    page.go("history/shop/mode");
    page.shows("history .change:nth-child(1)", "by root from 127.0.0.1");
    page.shows("history .change:nth-child(2)", "by alice from 127.0.0.1");
    page.shows("tree [title='teams/'] .count", "1");
    page.screenshot("history");
    page.go("watch");
    page.click("start");
    page.shows("watch-state", "Watching");
    root("put shop/mode open");
    page.shows("changes td:last-child", "root");
    // The session survives a reload.
    page.0.open(&format!("http://127.0.0.1:{}/ui?as-root#cluster", cluster.nodes[0].api_port));
    page.shows("who", "root");
}
