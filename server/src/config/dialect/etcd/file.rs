//! `--config-file`: the flags as keys in YAML or JSON.
//!
//! As in etcd, the case of a key does not matter, and an unknown key is no error.

use std::fs::File;
use std::io::Read;

use super::flags::EtcdFlag;
use super::values::{CLIENT_URLS, FlagValues, PEER_URLS};
use super::yaml::{self, Node};
use crate::config::flags::go;

/// A larger file was specified by mistake.
const BYTES_MAX: u64 = 1 << 20;

const CLIENT_SECTION: &str = "client-transport-security";
const PEER_SECTION: &str = "peer-transport-security";
const SECTIONS: [&str; 4] = [CLIENT_SECTION, PEER_SECTION, "socket-options", "discovery-config"];

/// The keys of the two TLS sections, and their flags for clients and for peers.
const TLS_KEYS: [(&str, [&str; 2]); 11] = [
    ("cert-file", ["cert-file", "peer-cert-file"]),
    ("key-file", ["key-file", "peer-key-file"]),
    ("client-cert-file", ["client-cert-file", "peer-client-cert-file"]),
    ("client-key-file", ["client-key-file", "peer-client-key-file"]),
    ("client-cert-auth", ["client-cert-auth", "peer-client-cert-auth"]),
    ("trusted-ca-file", ["trusted-ca-file", "peer-trusted-ca-file"]),
    ("auto-tls", ["auto-tls", "peer-auto-tls"]),
    ("allowed-cn", ["client-cert-allowed-cn", "peer-cert-allowed-cn"]),
    ("allowed-hostname", ["client-cert-allowed-hostname", "peer-cert-allowed-hostname"]),
    ("skip-client-san-verification", ["", "peer-skip-client-san-verification"]),
    // etcd has these flags, but no key for them.
    ("crl-file", ["client-crl-file", "peer-crl-file"]),
];
/// The flags that restrict who may connect, or who they are. Peers with TLS always need a certificate of a trusted CA.
const CHECKS: [&str; 8] = [
    "trusted-ca-file",
    "client-cert-auth",
    "client-cert-allowed-cn",
    "client-cert-allowed-hostname",
    "client-crl-file",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "peer-crl-file",
];

/// A key that sets a flag.
struct Entry {
    flag: EtcdFlag,
    path: String,
    text: String,
}

pub(super) fn read(flags: &mut FlagValues, path: &str) -> Result<(), String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("{error}; name a text file that this user may read"))? as u64 > BYTES_MAX {
        return Err("this is longer than 1 MiB; name etcd's configuration file".to_owned());
    }
    let mut misplaced = Vec::new();
    read_section(flags, None, &yaml::load(&bytes)?, &mut misplaced)?;
    read_misplaced(flags, misplaced)
}

/// Collects in `misplaced` the TLS flags that are written where etcd does not read them.
fn read_section(
    flags: &mut FlagValues,
    section: Option<&str>,
    keys: &Node,
    misplaced: &mut Vec<Entry>,
) -> Result<(), String> {
    let keys = match keys {
        Node::Null => return Ok(()),
        Node::Map(keys) => keys,
        _ => return Err(format!("{} must have lines of the form key: value", section.unwrap_or("the file"))),
    };
    for (written, value) in keys.iter().filter(|(_, value)| **value != Node::Null) {
        let key = written.to_ascii_lowercase();
        if section.is_none() && SECTIONS.contains(&key.as_str()) {
            read_section(flags, Some(&key), value, misplaced)?;
            continue;
        }
        let written = written.escape_debug();
        let path = section.map_or_else(|| written.to_string(), |section| format!("{section}.{written}"));
        let proper = flag_of(section, &key);
        let Some(flag) = proper.or_else(|| EtcdFlag::named(&key).filter(|flag| is_tls(*flag))) else {
            // Templates list the keys of many releases and leave them empty.
            if text(value).is_none_or(|text| !text.is_empty()) {
                flags.ignore(source(&path), "etcd has no such key here: is it misspelt, or wrongly indented?");
            }
            continue;
        };
        let text = text(value).ok_or_else(|| format!("{path} must have a value, or a list of values"))?;
        let text = as_argument(flag, text);
        if proper.is_some()
            && key.starts_with("allowed-")
            && let Some(names) = items(value).filter(|names| !names.is_empty())
        {
            flags.set_names(flag, source(&path), names);
            continue;
        }
        match proper {
            Some(_) => flags.set(flag, source(&path), &text),
            None => misplaced.extend((!text.is_empty()).then_some(Entry { flag, path, text })),
        }
    }
    Ok(())
}

/// etcd ignores a TLS flag that is written as a key. Earlier releases of Quorate used it, so it still counts if TLS
/// would otherwise have no certificate. A check that the file asks for is never dropped silently.
fn read_misplaced(flags: &mut FlagValues, misplaced: Vec<Entry>) -> Result<(), String> {
    let clients = flags.may_have_tls(&CLIENT_URLS);
    let peers = flags.may_have_tls(&PEER_URLS);
    let clients_lack_cert = clients && flags.get("cert-file").is_none() && !flags.is_changed("auto-tls");
    let peers_lack_cert = peers && flags.get("peer-cert-file").is_none();
    for Entry { flag, path, text } in misplaced {
        let (section, has_tls, lacks_cert) = if flag.name.starts_with("peer-") {
            (PEER_SECTION, peers, peers_lack_cert)
        } else {
            (CLIENT_SECTION, clients, clients_lack_cert)
        };
        let is_check = has_tls && CHECKS.contains(&flag.name) && go::boolean(&text) != Ok(false);
        if lacks_cert && flags.get(flag.name).is_none() {
            flags.set(flag, source(&path), &text);
        } else if is_check && !flags.is_changed(flag.name) {
            let key = tls_key_of(flag).expect("only TLS flags are misplaced");
            return Err(format!(
                "etcd ignores {path}, so that check would be skipped; set {key} in {section}, or remove it"
            ));
        } else {
            flags.ignore(source(&path), &format!("etcd has no such key here; see the keys of {section}"));
        }
    }
    Ok(())
}

fn source(path: &str) -> String {
    format!("{path} in --config-file")
}

/// The flag that etcd sets from this key.
fn flag_of(section: Option<&str>, key: &str) -> Option<EtcdFlag> {
    let tls = |side: usize| EtcdFlag::named(TLS_KEYS.iter().find(|(name, _)| *name == key)?.1[side]);
    match section {
        // etcd 3.6 has the one exception.
        None => EtcdFlag::named(key).filter(|flag| !is_tls(*flag) || flag.name == "peer-skip-client-san-verification"),
        Some(CLIENT_SECTION) => tls(0),
        Some(PEER_SECTION) => tls(1),
        Some("socket-options") => EtcdFlag::named(&format!("socket-{key}")),
        Some(_) => EtcdFlag::named(&format!("discovery-{key}")),
    }
}

fn is_tls(flag: EtcdFlag) -> bool {
    tls_key_of(flag).is_some()
}

/// The key of a TLS flag in its section.
fn tls_key_of(flag: EtcdFlag) -> Option<&'static str> {
    TLS_KEYS.iter().find(|(_, names)| names.contains(&flag.name)).map(|(key, _)| *key)
}

/// A scalar, or a list of them with commas.
fn text(value: &Node) -> Option<String> {
    items(value).map(|items| items.join(",")).or_else(|| scalar(value))
}

/// A list of scalars.
fn items(value: &Node) -> Option<Vec<String>> {
    let Node::List(items) = value else { return None };
    items.iter().map(scalar).collect()
}

fn scalar(value: &Node) -> Option<String> {
    match value {
        Node::Scalar(text) => Some(text.clone()),
        Node::Null => Some(String::new()),
        Node::List(_) | Node::Map(_) => None,
    }
}

/// The value in command-line form. The flag's default shows its type.
fn as_argument(flag: EtcdFlag, text: String) -> String {
    if flag.is_switch() {
        // etcd reads YAML 1.1, which has more words for true and false.
        return match text.to_ascii_lowercase().as_str() {
            "y" | "yes" | "on" => "true".to_owned(),
            "n" | "no" | "off" => "false".to_owned(),
            _ => text,
        };
    }
    match whole_number(&text) {
        Some(number) if flag.default.parse::<u64>().is_ok() && flag.name != "auto-compaction-retention" => number,
        // Go reads a duration in a file as nanoseconds.
        Some(number) if flag.default != "0" && go::duration(flag.default).is_ok() => format!("{number}ns"),
        _ => text,
    }
}

/// Helm and other tools write a large number with an exponent.
fn whole_number(text: &str) -> Option<String> {
    let float = || text.replace('_', "").parse::<f64>().ok().filter(|number| number.fract() == 0.0);
    go::integer::<i128>(text).ok().map(|number| number.to_string()).or_else(|| Some(format!("{:.0}", float()?)))
}
