//! etcd's flags for the client listeners.

use quorate_store::inside::util::socket_url::SocketUrl;
use quorate_store::inside::util::url::Url;

use super::values::FlagValues;
use crate::config::flags::go;
use crate::config::flags::security::check_distinct;
use crate::config::{ConfigResult, EtcdConfig, ServerConfig};

pub(super) fn set_listeners(flags: &FlagValues, config: &mut ServerConfig) -> ConfigResult<()> {
    let all = flags.urls("listen-client-urls")?;
    let http = flags.urls("listen-client-http-urls")?;
    check_distinct(all.iter().chain(&http))?;
    let mut listen_at = |name, urls: Vec<Url>| {
        urls.into_iter().map(|url| config.security.listen_at(&flags.source(name), url)).collect::<Result<Vec<_>, _>>()
    };
    let mut urls = listen_at("listen-client-urls", all)?;
    let http_listen = listen_at("listen-client-http-urls", http)?;
    urls.dedup();
    let metrics = flags.urls("listen-metrics-urls")?;
    listen_at("listen-metrics-urls", metrics.iter().filter(|url| url.is_https()).cloned().collect())?;
    config.metrics_listen.extend(metrics);
    config.api_listen.retain(|own| !urls.contains(own));
    config.api_listen.splice(..0, urls);
    if flags.get("advertise-client-urls").is_some() {
        config.api_advertise = flags.urls("advertise-client-urls")?;
        // For port 0, the assigned port is advertised instead.
        config.api_advertise.retain(|url| url.address.port() != 0);
    }
    let [api_sockets, http_sockets, metrics_sockets] = listen_sockets(flags, config.security.clients.is_some())?;
    config.etcd = Some(EtcdConfig {
        http_listen,
        api_sockets,
        http_sockets,
        metrics_sockets,
        advertised_sockets: flags.sockets("advertise-client-urls")?,
        has_gateway: flags.parsed("enable-grpc-gateway", go::boolean)?,
        hosts: flags.list("host-whitelist").filter(|host| *host != "*").map(str::to_owned).collect(),
    });
    Ok(())
}

fn listen_sockets(flags: &FlagValues, has_certificate: bool) -> ConfigResult<[Vec<SocketUrl>; 3]> {
    let mut paths = Vec::new();
    let mut sockets = |name| {
        let sockets = flags.sockets(name)?;
        for url in &sockets {
            if url.is_tls && !has_certificate {
                return Err(flags.invalid(name, "unixs:// needs --cert-file and --key-file, or --tls-dir"));
            }
            if paths.contains(&url.path) {
                return Err(flags.invalid(name, &format!("the file of {url} is in two URLs; use two files")));
            }
            paths.push(url.path.clone());
        }
        Ok(sockets)
    };
    Ok([sockets("listen-client-urls")?, sockets("listen-client-http-urls")?, sockets("listen-metrics-urls")?])
}
