//! The image names its volume in `QUORATE_DATA_DIR`, and every dialect keeps its data there.

use std::fs;
use std::path::Path;

use e2e::{Signal, Walkthrough};

const PORTS: &[u16] = &[8080, 11000, 12000];
const RAFTSTARTER: &str = "HTTP_ADDR=127.0.0.1 HTTP_PORT=11000 RAFT_ADDR=127.0.0.1 RAFT_PORT=12000 \
                           RAFT_ADVERTISE_ADDR=127.0.0.1 quorate --dialect raftstarter";

/// Runs a node until it is ready. Its working directory is writable, as that of the image is for root.
fn run(walkthrough: &Walkthrough, line: &str) {
    let mut node = walkthrough.start("node", &format!("QUORATE_DATA_DIR=volume {line}"));
    walkthrough.curl_until("curl 127.0.0.1:8080/readyz", 200, "ok");
    node.signal(Signal::TERM);
    assert!(node.wait().success(), "{line}");
}

fn has_data(dir: &Path) -> bool {
    dir.join("identity").exists()
}

#[test]
fn a_relative_directory_is_on_the_volume_unless_it_exists() {
    for (name, flags) in [
        ("default.etcd", "etcd --listen-client-urls http://127.0.0.1:8080 --listen-peer-urls http://127.0.0.1:12000"),
        ("node0", "hraftd --api-addr 127.0.0.1:8080 -haddr 127.0.0.1:11000 -raddr 127.0.0.1:12000 node0"),
        ("raftexample-1", "raftexample --api-addr 127.0.0.1:8080 --port 11000 --cluster http://127.0.0.1:12000"),
    ] {
        let walkthrough = Walkthrough::new("dialect-volume", &[], PORTS);
        let outside = walkthrough.directory().path().join(name);
        let on_volume = walkthrough.directory().path().join("volume").join(name);
        run(&walkthrough, &format!("quorate --dialect {flags}"));
        assert!(has_data(&on_volume) && !outside.exists(), "{flags}");

        fs::rename(&on_volume, &outside).expect("the directory is writable");
        run(&walkthrough, &format!("quorate --dialect {flags}"));
        assert!(!on_volume.exists(), "{flags}");
    }
}

#[test]
fn raftstarter_uses_the_volume_unless_it_has_data_in_its_default_directory() {
    let walkthrough = Walkthrough::new("raftstarter-volume", &[], PORTS);
    let volume = walkthrough.directory().path().join("volume");
    let default = tempfile::Builder::new().prefix("node").tempdir_in("/tmp").expect("/tmp is writable");
    let name = default.path().file_name().expect("it has a name").display();
    let line = format!("NODE_ID={name} {RAFTSTARTER} --api-addr 127.0.0.1:8080");
    fs::remove_dir(default.path()).expect("it is empty");
    run(&walkthrough, &line);
    assert!(has_data(&volume) && !default.path().exists());

    fs::remove_dir_all(&volume).expect("the directory is writable");
    run(&walkthrough, &format!("STATE_DIR={} {line}", default.path().display()));
    run(&walkthrough, &line);
    assert!(has_data(default.path()) && !volume.exists());
}
