//! The client listeners that a configuration asks for.

use quorate_store::api::Address;
use quorate_store::inside::{Endpoint, ListenerConfig, ListenerKind};

use super::{FlagNames, ServerConfig};

impl ServerConfig {
    /// Every client listener, the TCP addresses of the API first.
    pub(crate) fn listeners(&self) -> Vec<ListenerConfig> {
        let listener =
            |endpoint, kind, has_tls| ListenerConfig { endpoint, kind, has_tls, setting: self.setting(kind) };
        let tcp = |at: &Address, kind| listener(Endpoint::Tcp(at.clone()), kind, self.security.has_tls_at(at));
        let mut all = Vec::from_iter(self.api_listen.iter().map(|at| tcp(at, ListenerKind::Api)));
        all.extend(self.etcd.iter().flat_map(|etcd| &etcd.http_listen).map(|at| tcp(at, ListenerKind::Http)));
        all.extend(self.dialect.iter().map(|it| tcp(&it.listen, ListenerKind::Dialect(it.dialect))));
        for url in &self.metrics_listen {
            all.push(listener(Endpoint::Tcp(url.address.clone()), ListenerKind::Metrics, url.is_https()));
        }
        let Some(etcd) = &self.etcd else { return all };
        for (urls, kind) in [
            (&etcd.api_sockets, ListenerKind::Api),
            (&etcd.http_sockets, ListenerKind::Http),
            (&etcd.metrics_sockets, ListenerKind::Metrics),
        ] {
            all.extend(urls.iter().map(|url| listener(Endpoint::Unix(url.clone()), kind, url.is_tls)));
        }
        all
    }

    /// The flag or variable that sets the address of a listener.
    fn setting(&self, kind: ListenerKind) -> &'static str {
        match kind {
            ListenerKind::Api if self.etcd.is_none() => FlagNames::of(None).clients,
            ListenerKind::Api | ListenerKind::Dialect(_) => self.flag_names().clients,
            ListenerKind::Http => "--listen-client-http-urls",
            ListenerKind::Metrics if self.etcd.is_none() => "--metrics-addr",
            ListenerKind::Metrics => "--listen-metrics-urls",
        }
    }
}
