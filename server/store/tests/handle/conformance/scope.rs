//! What only Quorate, or only a member, can do.

use quorate_store::{Error, Retention, Store};

use super::{POLL_INTERVAL, Server, assert_rejected};

pub async fn only_quorate_has_a_cluster_time(store: &Store, server: Server) -> Result<(), Error> {
    if server == Server::Etcd {
        assert_rejected(store.cluster_time().await.err(), "no cluster time");
        return Ok(());
    }
    let first = store.cluster_time().await?;
    while store.cluster_time().await? <= first {
        store.sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

pub async fn only_a_member_operates_the_cluster(store: &Store) -> Result<(), Error> {
    if !store.is_remote() {
        assert!(!store.status().nodes.is_empty());
        return store.set_retention(Retention::default()).await;
    }
    assert!(store.status().nodes.is_empty() && store.api_urls().is_empty());
    for (method, error) in [
        ("set_quota", store.set_quota(1).await.err().map(|error| error.to_string())),
        ("set_retention", store.set_retention(Retention::default()).await.err().map(|error| error.to_string())),
        ("set_txn_limits", store.set_txn_limits(1, 1).await.err().map(|error| error.to_string())),
        ("backup", store.backup().await.err().map(|error| error.to_string())),
        ("metrics", store.metrics().await.err().map(|error| error.to_string())),
        ("remove_member", store.remove_member("n1").await.err().map(|error| error.to_string())),
        ("promote_member", store.promote_member("n1").await.err().map(|error| error.to_string())),
        ("transfer_leadership", store.transfer_leadership(None).await.err().map(|error| error.to_string())),
        ("while_leader", store.while_leader(|_| async {}).await.err().map(|error| error.to_string())),
    ] {
        let error = error.expect(method);
        assert!(error.contains(&format!("Store::{method} needs a member")), "{error}");
        assert!(error.contains("a handle from Store::builder"), "{error}");
    }
    Ok(())
}
