//! etcd's TLS flags. In etcd the URL scheme selects TLS, and a CA file makes client certificates required.

use std::path::PathBuf;

use quorate::inside::tls::{ClientCerts, TlsPolicy};
use quorate::{PeerMode, Storage, TlsFiles};
use quorate_store::inside::util::url::Url;

use super::values::{CLIENT_URLS, FlagValues, PEER_URLS};
use crate::config::flags::go;
use crate::config::flags::security::SecurityArgs;
use crate::config::{ConfigResult, IgnoredSetting, ServerConfig};

/// The flags that list the allowed common names and the allowed hosts.
const CLIENT_NAMES: [&str; 2] = ["client-cert-allowed-cn", "client-cert-allowed-hostname"];
const PEER_NAMES: [&str; 2] = ["peer-cert-allowed-cn", "peer-cert-allowed-hostname"];

/// Templates set some TLS flags whether or not they enable TLS.
pub(super) fn discard_unused(flags: &mut FlagValues, own: &SecurityArgs) {
    let has_pair = |cert, key| flags.get(cert).and(flags.get(key)).is_some() || own.tls_dir.is_some();
    let clients = has_pair("cert-file", "key-file") || own.cert_file.is_some() || own.key_file.is_some();
    let peers =
        has_pair("peer-cert-file", "peer-key-file") || own.peer_cert_file.is_some() || own.peer_key_file.is_some();
    if !clients && !flags.is_changed("auto-tls") && !flags.may_have_tls(&CLIENT_URLS) {
        let names = ["cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "client-crl-file"];
        for name in names.iter().chain(&CLIENT_NAMES) {
            flags.discard(name, "clients connect without TLS");
        }
    }
    if !peers && !flags.may_have_tls(&PEER_URLS) {
        let names = ["cert-file", "key-file", "trusted-ca-file", "client-cert-file", "client-key-file", "crl-file"];
        for name in &names {
            flags.discard(&format!("peer-{name}"), "peers connect without TLS");
        }
        for name in PEER_NAMES {
            flags.discard(name, "peers connect without TLS");
        }
    }
    if flags.get("trusted-ca-file").is_none() && own.trusted_ca_file.is_none() && own.tls_dir.is_none() {
        flags.discard("client-crl-file", "without --trusted-ca-file, clients present no certificates");
    }
}

/// Maps etcd's file flags to the native ones. Returns whether the node generates a self-signed certificate.
pub(super) fn set_files(flags: &FlagValues, storage: &Storage, own: &mut SecurityArgs) -> ConfigResult<bool> {
    for (name, file) in [
        ("cert-file", &mut own.cert_file),
        ("key-file", &mut own.key_file),
        ("trusted-ca-file", &mut own.trusted_ca_file),
        ("client-crl-file", &mut own.client_crl_file),
        ("peer-crl-file", &mut own.peer_crl_file),
        ("peer-cert-file", &mut own.peer_cert_file),
        ("peer-key-file", &mut own.peer_key_file),
        ("peer-trusted-ca-file", &mut own.peer_trusted_ca_file),
    ] {
        *file = flags.get(name).map(PathBuf::from).or(file.take());
    }
    own.client_cert_auth |= flags.parsed("client-cert-auth", go::boolean)?;
    let is_self_signed = flags.parsed("auto-tls", go::boolean)? && own.cert_file.is_none() && own.tls_dir.is_none();
    if is_self_signed && let Storage::Dir(dir) = storage {
        let dir = dir.join("fixtures/client");
        own.cert_file = Some(dir.join("cert.pem"));
        own.key_file = Some(dir.join("key.pem"));
    }
    Ok(is_self_signed)
}

/// Sets the TLS requirements for clients. Call it after the client addresses are set.
pub(super) fn set_clients(flags: &mut FlagValues, config: &mut ServerConfig, self_signed: bool) -> ConfigResult<()> {
    let policy = tls_policy(flags)?;
    let security = &mut config.security;
    let http_listen = config.etcd.iter().flat_map(|etcd| &etcd.http_listen);
    let is_used = config.api_listen.iter().chain(http_listen).any(|address| security.has_tls_at(address))
        || config.metrics_listen.iter().any(Url::is_https)
        || config.etcd.iter().flat_map(|etcd| etcd.sockets()).any(|url| url.is_tls);
    let files = security.clients.as_mut().map(|tls| &mut tls.files);
    set_allowed_names(flags, CLIENT_NAMES, files, "--cert-file and --trusted-ca-file")?;
    let Some(tls) = &mut security.clients else { return Ok(()) };
    if flags.get("trusted-ca-file").is_some() {
        tls.cn_is_user = tls.certificates == ClientCerts::Required;
        tls.certificates = ClientCerts::Required;
    }
    tls.is_self_signed = self_signed;
    tls.policy = policy;
    if !is_used {
        security.clients = None;
        flags.ignore("TLS for clients", "no URL for clients begins with https://, so clients connect without TLS");
    } else if tls.certificates == ClientCerts::Required {
        let sockets = config.etcd.iter().flat_map(|etcd| etcd.api_sockets.iter().chain(&etcd.http_sockets));
        let sockets = sockets.filter(|url| !url.is_tls).map(ToString::to_string);
        let open = security.plain.iter().map(|address| format!("http://{address}")).chain(sockets);
        let open = open.map(|url| format!("the check of certificates at {url}"));
        flags.ignored.extend(open.map(|check| IgnoredSetting::new(check, "that URL has no TLS")));
    }
    Ok(())
}

/// Sets the TLS requirements for peers.
pub(super) fn set_peers(flags: &mut FlagValues, config: &mut ServerConfig) -> ConfigResult<()> {
    let security = &mut config.security;
    for name in ["listen-peer-urls", "initial-advertise-peer-urls", "initial-cluster"] {
        security.check_peers(&flags.source(name), flags.text(name))?;
    }
    set_allowed_names(flags, PEER_NAMES, security.peer_tls.as_mut(), "--peer-cert-file and --peer-trusted-ca-file")?;
    if let Some(files) = &mut security.peer_tls {
        set_peer_client(flags, files)?;
    }
    let checks_peers = flags.parsed("peer-client-cert-auth", go::boolean)?;
    let urls = flags.urls("listen-peer-urls")?;
    let plain = urls.iter().filter(|url| url.is_tls == Some(false)).count();
    if security.peer_tls.is_none() && checks_peers {
        flags.ignore(flags.source("peer-client-cert-auth"), "there is no --peer-cert-file");
    }
    if security.peer_tls.is_some() && security.peer_mode.is_none() && plain > 0 {
        security.peer_mode = Some(if plain == urls.len() { PeerMode::Accept } else { PeerMode::Prefer });
        let why = "--listen-peer-urls has http://, so peers without TLS are accepted; write https://, or set \
                   --peer-tls require";
        flags.ignore("the check of peers' certificates", why);
    }
    Ok(())
}

/// `needed` names the flags without which no certificate is verified.
fn set_allowed_names(
    flags: &FlagValues,
    [common_names, hosts]: [&str; 2],
    files: Option<&mut TlsFiles>,
    needed: &str,
) -> ConfigResult<()> {
    let given = match (flags.get(common_names), flags.get(hosts)) {
        (None, None) => return Ok(()),
        (Some(_), None) => common_names,
        (None, Some(_)) => hosts,
        (Some(_), Some(_)) => {
            let why = format!("as in etcd, this excludes {}; remove one of them", flags.source(hosts));
            return Err(flags.invalid(common_names, &why));
        }
    };
    let Some(files) = files.filter(|files| files.trusted_ca.is_some()) else {
        return Err(flags.invalid(given, &format!("this needs {needed}")));
    };
    files.allowed_common_names = flags.names(common_names);
    files.allowed_hosts = flags.names(hosts);
    Ok(())
}

fn set_peer_client(flags: &FlagValues, files: &mut TlsFiles) -> ConfigResult<()> {
    let path = |name, default: &PathBuf| flags.get(name).map_or_else(|| default.clone(), PathBuf::from);
    let cert = path("peer-client-cert-file", &files.cert);
    let key = path("peer-client-key-file", &files.key);
    if cert == files.cert && key == files.key {
        return Ok(());
    }
    if flags.get("peer-client-key-file").is_none() {
        return Err(flags.invalid("peer-client-cert-file", "this needs --peer-client-key-file"));
    }
    if flags.get("peer-client-cert-file").is_none() {
        return Err(flags.invalid("peer-client-key-file", "this needs --peer-client-cert-file"));
    }
    files.peer_client = Some((cert, key));
    Ok(())
}

fn tls_policy(flags: &FlagValues) -> ConfigResult<TlsPolicy> {
    let is_13 = |name, default| match flags.text(name) {
        "" => Ok(default),
        "TLS1.2" => Ok(false),
        "TLS1.3" => Ok(true),
        _ => Err(flags.invalid(name, "write TLS1.2 or TLS1.3")),
    };
    let disable_tls12 = is_13("tls-min-version", false)?;
    let disable_tls13 = !is_13("tls-max-version", true)?;
    if disable_tls12 && disable_tls13 {
        return Err(flags.invalid("tls-max-version", "this is below --tls-min-version; change one of them"));
    }
    let tls12_suites: Vec<_> = flags.list("cipher-suites").map(str::to_owned).collect();
    if tls12_suites.iter().any(|name| !name.starts_with("TLS_")) {
        return Err(flags.invalid("cipher-suites", "write names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"));
    }
    Ok(TlsPolicy { disable_tls12, disable_tls13, tls12_suites })
}
