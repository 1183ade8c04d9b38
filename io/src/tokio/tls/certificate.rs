//! The parsed fields of an X.509 certificate.

use std::net::IpAddr;
use std::path::Path;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;

use super::error::TlsError;
use super::{pem, profile};

/// The claims of a certificate. They are unverified: only a handshake authenticates them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The subject's CN.
    pub common_name: Option<String>,
    /// The subject's distinguished name.
    pub subject: String,
    /// The distinguished name of the issuing CA.
    pub issuer: String,
    /// The host names and IP addresses that it is valid for (SANs).
    pub names: Vec<String>,
    /// The start of the validity period, in Unix seconds.
    pub not_before: i64,
    /// The end of the validity period, in Unix seconds.
    pub not_after: i64,
    /// Whether this is a CA certificate.
    pub is_ca: bool,
    /// Whether it has the usage `serverAuth` or `anyExtendedKeyUsage`, or no list of usages.
    pub for_servers: bool,
    /// Whether it has the usage `clientAuth` or `anyExtendedKeyUsage`, or no list of usages.
    pub for_clients: bool,
    /// The serial number, in hexadecimal.
    pub serial: String,
}

impl Certificate {
    /// Parses a DER-encoded certificate.
    ///
    /// # Errors
    /// The bytes are not a valid X.509 certificate.
    pub fn parse(der: &[u8]) -> Result<Self, TlsError> {
        let parsed = X509Certificate::from_der(der).ok().and_then(|(_, parsed)| Self::from_parsed(&parsed));
        parsed.ok_or_else(|| TlsError("not a valid X.509 certificate".to_owned()))
    }

    pub(super) fn from_parsed(parsed: &X509Certificate<'_>) -> Option<Self> {
        let usages = parsed.extended_key_usage().ok()?.map(|usages| usages.value).filter(|usages| !usages.any);
        let names = parsed.subject_alternative_name().ok()?;
        Some(Self {
            common_name: parsed.subject().iter_common_name().last().and_then(profile::text_of),
            subject: parsed.subject().to_string(),
            issuer: parsed.issuer().to_string(),
            names: names.iter().flat_map(|names| &names.value.general_names).filter_map(host_in).collect(),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            is_ca: parsed.is_ca(),
            for_servers: usages.is_none_or(|usages| usages.server_auth),
            for_clients: usages.is_none_or(|usages| usages.client_auth),
            serial: parsed.raw_serial_as_string(),
        })
    }

    /// Reads all certificates of a PEM file; there is at least one.
    ///
    /// # Errors
    /// The file cannot be read, or has no certificate, or an invalid one.
    pub fn read(path: &Path) -> Result<Vec<Self>, TlsError> {
        let found = pem::certificates(path, &pem::read_file(path)?)?;
        found.iter().map(|der| Self::parse(der).map_err(|error| TlsError::of(path, error))).collect()
    }

    /// Whether a SAN matches this host name or IP address. The CN is ignored.
    pub fn is_valid_for(&self, host: &str) -> bool {
        let host = host.trim_start_matches('[').trim_end_matches([']', '.']);
        if let Ok(ip) = host.parse::<IpAddr>() {
            return self.names.iter().any(|name| name.parse() == Ok(ip));
        }
        self.names.iter().any(|name| match (name.strip_prefix("*."), host.split_once('.')) {
            (Some(domain), Some((first, rest))) => !first.is_empty() && rest.eq_ignore_ascii_case(domain),
            _ => name.eq_ignore_ascii_case(host),
        })
    }

    /// Checks that the certificate is valid now.
    ///
    /// # Errors
    /// The end of a sentence, with the date: "expired on …" or "is not valid before …".
    pub fn check_time(&self) -> Result<(), String> {
        self.check_time_at(now())
    }

    pub(super) fn check_time_at(&self, unix_seconds: i64) -> Result<(), String> {
        match unix_seconds {
            now if now > self.not_after => Err(format!("expired on {}", date(self.not_after))),
            now if now < self.not_before => Err(format!("is not valid before {}", date(self.not_before))),
            _ => Ok(()),
        }
    }

    /// The SANs, formatted for a message.
    pub(crate) fn listed_names(&self) -> String {
        if self.names.is_empty() { "no host".to_owned() } else { self.names.join(", ") }
    }
}

/// Formats Unix seconds as `2026-01-02 03:04:05 UTC`.
pub fn date(unix_seconds: i64) -> String {
    let Ok(time) = ASN1Time::from_timestamp(unix_seconds) else { return format!("Unix time {unix_seconds}") };
    let time = time.to_datetime();
    let month = u8::from(time.month());
    let (hour, minute, second) = time.to_hms();
    format!("{:04}-{month:02}-{:02} {hour:02}:{minute:02}:{second:02} UTC", time.year(), time.day())
}

/// The current time in Unix seconds.
pub(super) fn now() -> i64 {
    ASN1Time::now().timestamp()
}

/// The host of `host:port`, of `[ip]:port` or of a bare host, without brackets and without the zone of an IPv6 address.
pub(crate) fn host_of(addr: &str) -> &str {
    let host = match addr.strip_prefix('[') {
        Some(rest) => rest.split_once(']').map_or(rest, |(ip, _)| ip),
        None => addr.split_once(':').filter(|(_, port)| !port.contains(':')).map_or(addr, |(host, _)| host),
    };
    host.split_once('%').map_or(host, |(ip, _)| ip)
}

fn host_in(name: &GeneralName<'_>) -> Option<String> {
    match name {
        // An address counts only as an IP name.
        GeneralName::DNSName(name) if name.parse::<IpAddr>().is_err() => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok().map(|ip| ip.to_string())
        }
        _ => None,
    }
}
