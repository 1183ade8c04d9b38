//! Endpoints and settings that cannot work.

use std::time::Duration;

use quorate_store::{Error, NodeConfig, Store};
use tempfile::TempDir;

use super::tls::Certificates;
use crate::conformance::assert_rejected;
use crate::{free_addresses, within};

#[tokio::test]
async fn invalid_settings_are_rejected_before_any_connection() {
    let [address] = free_addresses(74);
    let dir = TempDir::new().expect("a directory");
    let files = Certificates::new("localhost");
    let secure = || files.connect(&format!("https://{address}"));
    for (connect, part) in [
        (Store::connect(Vec::<String>::new()), "there is no endpoint"),
        (Store::connect([""]), "the endpoint \"\""),
        (Store::connect(["http://127.0.0.1:port"]), "the endpoint \"http://127.0.0.1:port\""),
        (Store::connect([format!("ftp://{address}")]), "the endpoint \"ftp://"),
        (Store::connect([format!("http://ann:secret@{address}")]), "call Connect::user"),
        (files.connect(&format!("http://{address}")), "write https://"),
        (Store::connect([format!("https://{address}"), address.clone()]), "write https://"),
        (secure().ca_file(dir.path().join("none.pem")), "give Connect::ca_file a PEM file"),
        (secure().ca_file(files.path("client-key")), "has no certificate"),
        (secure().certificate_files(files.path("client"), files.path("server-key")), "Connect::certificate_files"),
    ] {
        assert!(!format!("{connect:?}").contains("secret"), "{connect:?}");
        let error = connect.lazy().await.err();
        assert!(!format!("{error:?}").contains("secret"), "{error:?}");
        assert_rejected(error, part);
    }
}

#[tokio::test]
async fn closed_port_is_named_and_a_lazy_handle_waits_for_it() -> Result<(), Error> {
    let [address] = free_addresses(75);
    let connect = || Store::connect([&address]).request_timeout(Duration::from_secs(1));
    let lazy = connect().lazy().await?;
    let (connected, written) = tokio::join!(connect().into_future(), lazy.put("a", "1"));
    for error in [connected.expect_err("nothing listens"), written.expect_err("nothing listens")] {
        assert!(matches!(error, Error::NotApplied(_)) && error.is_transient(), "{error:?}");
        assert!(error.to_string().contains(&address), "{error}");
    }
    let _node = Store::builder(NodeConfig::in_memory("n1")).serve(&address).start().await.expect("it starts");
    within(lazy.ready()).await.expect("it connects");
    Ok(())
}
