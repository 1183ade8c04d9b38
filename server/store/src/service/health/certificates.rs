//! Expiry of the members' certificates.

use super::facts::ClusterFacts;
use super::response::{CertificateStatus, HealthFinding, HealthStatus};
use crate::service::host::CertValidity;
use crate::util::units::{age, date};

const DAY_S: u64 = 86_400;
/// `(status, seconds, n)`: the status applies this many seconds before expiry. A short-lived, automatically renewed
/// certificate gets it only in the last 1/n of its lifetime.
const EXPIRY_THRESHOLDS: [(HealthStatus, u64, u64); 2] =
    [(HealthStatus::AtRisk, 3 * DAY_S, 20), (HealthStatus::Degraded, 14 * DAY_S, 5)];
const REPLACE_CA: &str = "Add a new CA to its file, and issue new certificates";
const RENEW: &str = "Renew it (`quorate tls renew`), and replace its files";

/// Sorted by expiry.
pub(super) fn statuses(facts: &ClusterFacts) -> Vec<CertificateStatus> {
    let mut all: Vec<_> = all(facts).collect();
    all.sort_by_key(|(_, certificate)| certificate.until_s);
    let show = |(node, certificate): (&str, &CertValidity)| CertificateStatus {
        node: node.to_owned(),
        kind: certificate.kind.clone(),
        subject: certificate.subject.clone(),
        expires: date(certificate.until_s),
        seconds_left: certificate.until_s.saturating_sub(facts.now_s.unwrap_or(0)),
    };
    all.into_iter().map(show).collect()
}

pub(super) fn findings(facts: &ClusterFacts) -> impl Iterator<Item = HealthFinding> {
    all(facts).filter_map(|(node, certificate)| finding(node, certificate, facts.now_s?))
}

fn all(facts: &ClusterFacts) -> impl Iterator<Item = (&str, &CertValidity)> {
    facts.members.iter().flat_map(|member| member.certificates.iter().map(|one| (member.name.as_str(), one)))
}

fn finding(node: &str, certificate: &CertValidity, now_s: u64) -> Option<HealthFinding> {
    let CertValidity { kind, from_s, until_s, problem, .. } = certificate;
    let left_s = until_s.saturating_sub(now_s);
    let life_s = until_s.saturating_sub(*from_s);
    let threshold =
        EXPIRY_THRESHOLDS.into_iter().find(|(_, before_s, parts)| left_s <= (life_s / parts).min(*before_s));
    let (what, step) = match kind.strip_suffix("-ca") {
        Some(kind) => (format!("The CA that {node} trusts for {kind}s"), REPLACE_CA),
        None => (format!("The certificate that {node} presents to {kind}s"), RENEW),
    };
    let (verdict, reason) = match (threshold, problem) {
        (Some((verdict, ..)), _) if left_s == 0 => (verdict, format!("{what} expired on {}.", date(*until_s))),
        (Some((verdict, ..)), _) => (verdict, format!("{what} expires in {}, on {}.", age(left_s), date(*until_s))),
        (None, Some(problem)) => {
            (HealthStatus::Degraded, format!("{what} has a bad file, with which it would not start: {problem}."))
        }
        (None, None) => return None,
    };
    let next_step = format!("{step}. No restart is needed. Check with `quorate status`.");
    Some(HealthFinding { verdict, reason, next_step })
}
