//! The version that the store reports to etcd's clients.

/// The etcd release whose behaviour is matched. Clients and scripts check it.
pub const ETCD_VERSION: &str = "3.6.16";
