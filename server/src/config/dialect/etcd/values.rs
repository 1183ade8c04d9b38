//! The values of etcd's flags, from the command line, the environment or a configuration file.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use quorate_store::inside::util::address::{Address, AddressError};
use quorate_store::inside::util::socket_url::SocketUrl;
use quorate_store::inside::util::url::Url;

use super::flags::{EtcdFlag, FlagSupport};
use crate::config::flags::go;
use crate::config::flags::node::invalid_flag;
use crate::config::{ConfigError, ConfigResult, IgnoredSetting};

pub(super) const HELP: &str = "quorate --dialect etcd --help lists every flag";
pub(super) const NO_PEER_SOCKETS: &str =
    "peers connect over TCP, not over Unix sockets; write http://host:port. A single node can use http://localhost:0";

/// The flags whose URLs decide whether clients, or peers, have TLS.
pub(super) const CLIENT_URLS: [&str; 3] = ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"];
pub(super) const PEER_URLS: [&str; 2] = ["listen-peer-urls", "initial-advertise-peer-urls"];

#[derive(Debug, Default)]
pub(super) struct FlagValues {
    values: BTreeMap<&'static str, FlagValue>,
    /// The unknown flags, as written.
    pub(super) unknown: Vec<String>,
    pub(super) ignored: Vec<IgnoredSetting>,
}

#[derive(Debug)]
struct FlagValue {
    flag: EtcdFlag,
    /// The flag, variable or key, as the user wrote it.
    source: String,
    text: String,
    /// Set if the configuration file has a list, whose items may contain commas.
    items: Option<Vec<String>>,
}

impl FlagValue {
    fn is_default(&self) -> bool {
        if self.flag.is_switch() {
            go::boolean(&self.text) == go::boolean(self.flag.default)
        } else {
            self.text == self.flag.default
        }
    }
}

impl FlagValues {
    /// The last value wins. An empty value restores the default.
    pub(super) fn set(&mut self, flag: EtcdFlag, source: String, text: &str) {
        match text {
            "" => self.values.remove(flag.name),
            text => self.values.insert(flag.name, FlagValue { flag, source, text: text.to_owned(), items: None }),
        };
    }

    /// Sets a list of names, which is not empty.
    pub(super) fn set_names(&mut self, flag: EtcdFlag, source: String, names: Vec<String>) {
        self.values.insert(flag.name, FlagValue { flag, source, text: names.join(","), items: Some(names) });
    }

    /// Records that a setting has no effect.
    pub(super) fn ignore(&mut self, setting: impl Into<String>, why: &str) {
        self.ignored.push(IgnoredSetting::new(setting, why));
    }

    /// Removes a value that has no effect.
    pub(super) fn discard(&mut self, name: &str, why: &str) {
        if let Some(value) = self.values.remove(name).filter(|value| !value.is_default()) {
            self.ignore(value.source, why);
        }
    }

    /// Reports all unknown and rejected flags in one error. It omits their values, which may be secrets.
    pub(super) fn check(&self) -> ConfigResult<()> {
        let mut rejected = BTreeMap::<_, Vec<_>>::new();
        for value in self.values.values().filter(|value| !value.is_default()) {
            let FlagSupport::Rejected(why) = value.flag.support else { continue };
            rejected.entry(why).or_default().push(value.source.as_str());
        }
        let unknown = (!self.unknown.is_empty()).then(|| format!("unknown: {} ({HELP})", self.unknown.join(", ")));
        let rejected = rejected.iter().map(|(why, sources)| format!("rejected: {} ({why})", sources.join(", ")));
        let all: Vec<_> = unknown.into_iter().chain(rejected).collect();
        if all.is_empty() { Ok(()) } else { Err(ConfigError::Usage(all.join("; "))) }
    }

    /// Discards all values, because the configuration file replaces them.
    pub(super) fn discard_for_config_file(&mut self) {
        let others = std::mem::take(&mut self.values).into_values().filter(|value| value.flag.name != "config-file");
        self.ignored
            .extend(others.map(|value| IgnoredSetting::new(value.source, "as in etcd, only --config-file counts")));
    }

    /// All settings that have no effect.
    pub(super) fn into_ignored(self) -> Vec<IgnoredSetting> {
        let ignored = self.values.into_values().filter_map(|value| match value.flag.support {
            // Sample files list the defaults of features that are off.
            FlagSupport::Ignored(_) if !value.flag.is_switch() && value.is_default() => None,
            FlagSupport::Ignored(why) => Some(IgnoredSetting::new(value.source, why)),
            _ => None,
        });
        ignored.chain(self.ignored).collect()
    }

    /// The value, if set.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|value| value.text.as_str())
    }

    /// Whether the flag has another value than its default.
    pub(super) fn is_changed(&self, name: &str) -> bool {
        self.values.get(name).is_some_and(|value| !value.is_default())
    }

    /// The value, or the default.
    pub(super) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_else(|| EtcdFlag::named(name).expect("only flags of the table are read").default)
    }

    pub(super) fn parsed<T, E: Display>(&self, name: &str, parse: fn(&str) -> Result<T, E>) -> ConfigResult<T> {
        parse(self.text(name)).map_err(|why| self.invalid(name, &why.to_string()))
    }

    pub(super) fn list(&self, name: &str) -> impl Iterator<Item = &str> {
        self.text(name).split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    /// The names in a list. Unlike [`Self::list`] it keeps spaces and empty items, so that it allows what etcd allows.
    pub(super) fn names(&self, name: &str) -> Vec<String> {
        let Some(value) = self.values.get(name) else { return Vec::new() };
        value.items.clone().unwrap_or_else(|| value.text.split(',').map(str::to_owned).collect())
    }

    /// Whether one of these flags has a URL with TLS, or one without a scheme, which has TLS if there is a certificate.
    pub(super) fn may_have_tls(&self, names: &[&str]) -> bool {
        let mut urls = names.iter().flat_map(|name| self.list(name)).map(str::to_ascii_lowercase);
        urls.any(|url| !url.starts_with("http:/") && !url.starts_with("unix:/"))
    }

    /// The URLs other than those of [`Self::sockets`]: sorted and deduplicated, as in etcd.
    pub(super) fn urls(&self, name: &str) -> ConfigResult<Vec<Url>> {
        let urls: Result<Vec<Url>, AddressError> =
            self.list(name).filter(|url| !SocketUrl::matches(url)).map(str::parse).collect();
        let mut urls = urls.map_err(|error| self.invalid(name, &error.to_string()))?;
        if self.list(name).next().is_none() && self.get(name).is_some() {
            return Err(self.invalid(name, "the list has no URL; write http://host:port"));
        }
        urls.sort();
        urls.dedup();
        Ok(urls)
    }

    /// The URLs of Unix sockets, sorted and deduplicated.
    pub(super) fn sockets(&self, name: &str) -> ConfigResult<Vec<SocketUrl>> {
        let urls: Result<BTreeSet<_>, _> =
            self.list(name).filter(|url| SocketUrl::matches(url)).map(str::parse).collect();
        urls.map(Vec::from_iter).map_err(|why| self.invalid(name, why))
    }

    /// The peer URLs without their schemes. Empty only if the default is empty.
    pub(super) fn peer_addresses(&self, name: &str) -> ConfigResult<Vec<Address>> {
        if self.list(name).any(SocketUrl::matches) {
            return Err(self.invalid(name, NO_PEER_SOCKETS));
        }
        let mut addresses: Vec<_> = self.urls(name)?.into_iter().map(|url| url.address).collect();
        addresses.dedup();
        Ok(addresses)
    }

    pub(super) fn source(&self, name: &str) -> String {
        self.values.get(name).map_or_else(|| format!("--{name}"), |value| value.source.clone())
    }

    pub(super) fn invalid(&self, name: &str, why: &str) -> ConfigError {
        invalid_flag(&self.source(name), self.text(name), why)
    }
}
