//! Query strings. A parameter that is unknown or repeated is an error.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use axum::http::Uri;
use bytes::Bytes;
use quorate::Consistency;
use quorate_kv::{Limits, TTL_S_MAX, TTL_S_MIN};

use super::api::RestResult;
use super::item::{LEASE_ID_RULE, lease_id};
use crate::api::problem::Problem;
use crate::util::percent;

/// Percent-decoded query parameters. A plus is a space, as forms and most libraries encode it.
pub(crate) struct QueryParams(Vec<(&'static str, Vec<u8>)>);

impl QueryParams {
    /// Parses the query of `uri`, which may have each parameter in `known` at most once.
    pub(crate) fn parse(uri: &Uri, known: &[&'static str]) -> RestResult<Self> {
        let invalid = Problem::invalid_query;
        let mut parameters = Vec::new();
        for pair in uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let Some(name) = known.iter().find(|known| **known == name) else {
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(invalid(format!("unknown parameter {name:?}; the parameters of this path are: {known}")));
            };
            if parameters.iter().any(|(seen, _)| seen == name) {
                return Err(invalid(format!("the parameter {name} is repeated; send it once")));
            }
            let value =
                percent::decode(&value.replace('+', " ")).map_err(|error| invalid(format!("{name}: {error}")))?;
            parameters.push((*name, value));
        }
        Ok(Self(parameters))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(seen, _)| *seen == name).map(|(_, value)| value.as_slice())
    }

    /// The value of a parameter; empty if absent.
    pub(crate) fn bytes(&self, name: &str) -> Bytes {
        Bytes::copy_from_slice(self.get(name).unwrap_or_default())
    }

    /// A decimal parameter, which must be in `range`.
    fn number<T: FromStr + PartialOrd + Display>(&self, name: &str, range: RangeInclusive<T>) -> RestResult<Option<T>> {
        let Some(value) = self.get(name) else { return Ok(None) };
        let digits = std::str::from_utf8(value).ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        let number = digits.and_then(|digits| digits.parse().ok()).filter(|number| range.contains(number));
        let min = range.start();
        let max = range.end();
        number.map(Some).ok_or_else(|| Problem::invalid_query(format!("{name} must be a number from {min} to {max}")))
    }

    /// The page size: `limit`, or its default.
    pub(crate) fn limit(&self, limits: &Limits) -> RestResult<usize> {
        Ok(self.number("limit", 1..=limits.page_items_max)?.unwrap_or(limits.page_items_default))
    }

    /// A boolean parameter; `false` if absent.
    pub(crate) fn flag(&self, name: &str) -> RestResult<bool> {
        match self.get(name) {
            None | Some(b"false") => Ok(false),
            Some(b"true") => Ok(true),
            Some(_) => Err(Problem::invalid_query(format!("{name} must be true or false (the default)"))),
        }
    }

    pub(crate) fn revision(&self, name: &str) -> RestResult<Option<u64>> {
        self.number(name, 1..=i64::MAX.unsigned_abs())
    }

    pub(crate) fn ttl_s(&self) -> RestResult<Option<i64>> {
        self.number("ttl", TTL_S_MIN..=TTL_S_MAX)
    }

    pub(crate) fn lease(&self) -> RestResult<Option<i64>> {
        let id = self.get("lease").map(|text| lease_id(&String::from_utf8_lossy(text)));
        id.transpose().map_err(|_| Problem::invalid_query(LEASE_ID_RULE))
    }

    pub(crate) fn consistency(&self) -> RestResult<Consistency> {
        match self.get("consistency") {
            None | Some(b"linearizable") => Ok(Consistency::Linearizable),
            Some(b"stale") => Ok(Consistency::Stale),
            Some(_) => Err(Problem::invalid_query("consistency must be linearizable (the default) or stale")),
        }
    }
}
