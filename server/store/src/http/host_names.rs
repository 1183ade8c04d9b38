//! The host names that no web page can have, because nobody can register them, or because they are the node's own.

use std::net::Ipv4Addr;

/// Domains that public DNS does not delegate. The last three are Kubernetes': `SERVICE.default` is a short form.
const PRIVATE_DOMAINS: [&str; 5] = [".localhost", ".internal", ".cluster.local", ".svc", ".default"];

/// The names that a node accepts without being told to.
#[derive(Clone, Debug, Default)]
pub(super) struct HostNames {
    own: Vec<String>,
    /// The domain of the Services in the node's Kubernetes cluster, such as `.svc.example.com`.
    service_domains: Vec<String>,
}

impl HostNames {
    /// `own` are the hosts in the node's configuration.
    pub(super) fn new(own: &[String]) -> Self {
        let mut names = Self::default();
        for host in own {
            let host = host.trim_end_matches('.').to_ascii_lowercase();
            names.add_kubernetes_names(&host);
            names.own.push(host);
        }
        names
    }

    /// `host` is in lower case, and has no final dot.
    pub(super) fn contains(&self, host: &str) -> bool {
        let is_address = host.starts_with('[') || host.parse::<Ipv4Addr>().is_ok();
        is_address
            || !may_be_public(host)
            || contains_host(&self.own, host)
            || self.service_domains.iter().any(|domain| host.ends_with(domain))
    }

    /// For a pod of a StatefulSet, adds the other names by which clients in its cluster reach it. A namespace may be
    /// named like a top-level domain, so only the Services that belong to the pod are known as `SERVICE.NAMESPACE`.
    fn add_kubernetes_names(&mut self, host: &str) {
        let labels = Vec::from_iter(host.split('.'));
        let [pod, service, namespace, "svc", ..] = labels[..] else { return };
        let stateful_set = pod.rsplit_once('-').map_or(pod, |(name, _ordinal)| name);
        self.own.push(format!("{pod}.{service}.{namespace}"));
        self.own.push(format!("{service}.{namespace}"));
        self.own.push(format!("{stateful_set}.{namespace}"));
        self.service_domains.push(format!(".{}", labels[3..].join(".")));
    }
}

pub(super) fn contains_host(names: &[String], host: &str) -> bool {
    names.iter().any(|name| name.trim_end_matches('.').eq_ignore_ascii_case(host))
}

/// Whether public DNS could resolve a name. A top-level domain has only letters, unless it is internationalized, so
/// `quorate-0.quorate-peers` and `n1.project_default` are not public.
fn may_be_public(host: &str) -> bool {
    let Some((_, top_level)) = host.rsplit_once('.') else { return false };
    let has_non_letter = top_level.bytes().any(|byte| byte.is_ascii_digit() || matches!(byte, b'-' | b'_'));
    let may_be_delegated = !has_non_letter || top_level.starts_with("xn--");
    may_be_delegated && !PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_nobody_can_register_are_known() {
        for (host, is_known) in [
            ("quorate", true),
            ("quorate-0.quorate-peers", true),
            ("quorate.default", true),
            ("quorate.kube-system", true),
            ("quorate.prod.svc", true),
            ("raftstarter-0.raftstarter.prod.svc.cluster.local", true),
            ("n1.quorate_default", true),
            ("host.docker.internal", true),
            ("quorate.dev", false),
            ("evil.xn--p1ai", false),
            ("evil.local", false),
            ("evil.example.", false),
            ("quorate.svc.evil.example", false),
            ("quorate.cluster.local.example", false),
            ("evil.notsvc", false),
        ] {
            assert_eq!(HostNames::default().contains(host), is_known, "{host}");
        }
    }

    #[test]
    fn a_pod_knows_the_names_of_its_services() {
        let names = HostNames::new(&["my-kv-2.my-kv-peers.dev.svc.Example.com.".to_owned()]);
        for (host, is_known) in [
            ("my-kv-2.my-kv-peers.dev.svc.example.com", true),
            ("my-kv-2.my-kv-peers.dev", true),
            ("my-kv-peers.dev", true),
            ("my-kv.dev", true),
            ("my-kv.dev.svc.example.com", true),
            ("evil.dev", false),
            ("evil.example.com", false),
            ("evilsvc.example.com", false),
        ] {
            assert_eq!(names.contains(host), is_known, "{host}");
        }
    }
}
