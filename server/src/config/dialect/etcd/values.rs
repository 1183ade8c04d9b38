//! The values of etcd's flags, from the command line, the environment or a configuration file.

use std::collections::BTreeMap;
use std::fmt::Display;

use super::flags::{EtcdFlag, FlagSupport};
use crate::config::flags::go;
use crate::config::flags::node::invalid_flag;
use crate::config::{ConfigError, ConfigResult, IgnoredSetting};
use crate::util::address::{Address, AddressError};
use crate::util::url::Url;

pub(super) const HELP: &str = "quorate --dialect etcd --help lists every flag";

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
}

impl FlagValue {
    fn is_default(&self) -> bool {
        match self.flag.is_switch() {
            true => go::boolean(&self.text) == go::boolean(self.flag.default),
            false => self.text == self.flag.default,
        }
    }
}

impl FlagValues {
    /// The last value wins. An empty value restores the default.
    pub(super) fn set(&mut self, flag: EtcdFlag, source: String, text: &str) {
        match text {
            "" => self.values.remove(flag.name),
            text => self.values.insert(flag.name, FlagValue { flag, source, text: text.to_owned() }),
        };
    }

    /// Records that a setting has no effect.
    pub(super) fn ignore(&mut self, setting: impl Into<String>, why: &str) {
        self.ignored.push(IgnoredSetting::new(setting, why));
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
            FlagSupport::Ignored(why) => Some(IgnoredSetting::new(value.source, why)),
            _ => None,
        });
        ignored.chain(self.ignored).collect()
    }

    /// The value, if set.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|value| value.text.as_str())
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

    /// Sorted and deduplicated, as in etcd. Empty only if the default is empty.
    pub(super) fn urls(&self, name: &str) -> ConfigResult<Vec<Url>> {
        let urls: Result<Vec<Url>, AddressError> = self.list(name).map(str::parse).collect();
        let mut urls = urls.map_err(|error| self.invalid(name, &error.to_string()))?;
        if urls.is_empty() && self.get(name).is_some() {
            return Err(self.invalid(name, "the list has no URL; write http://host:port"));
        }
        urls.sort();
        urls.dedup();
        Ok(urls)
    }

    /// [`Self::urls`] without their schemes.
    pub(super) fn addresses(&self, name: &str) -> ConfigResult<Vec<Address>> {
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
