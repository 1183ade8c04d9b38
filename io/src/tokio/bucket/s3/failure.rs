//! Why a request failed, and whether to retry it.
//!
//! The error documents of S3 repeat the access key, the session token and the signature. So only their code is shown.

use std::io::{self, ErrorKind};

use super::endpoint::is_region;
use super::xml::XmlDocument;

const CODE_BYTES_MAX: usize = 64;

/// The failure of one attempt.
pub(super) enum AttemptFailure {
    Transient(io::Error),
    Permanent(io::Error),
}

impl AttemptFailure {
    /// The server's response was an error. `bucket_region` is the header `x-amz-bucket-region`.
    pub(super) fn of_response(status: u16, bucket_region: Option<&str>, body: &[u8]) -> Self {
        let document = XmlDocument::parse(body).unwrap_or_default();
        let code = document.text("Error/Code").filter(|code| is_code(code)).unwrap_or_default();
        let (kind, hint) = diagnose(status, code);
        let mut message = format!("the server responded with status {status}");
        if !code.is_empty() {
            message.push_str(&format!(" ({code})"));
        }
        message.push_str(&format!("; {hint}"));
        let region = bucket_region.or(document.text("Error/Region")).filter(|region| is_region(region));
        if let Some(region) = region.filter(|_| hint == WRONG_REGION) {
            message.push_str(&format!(", which is {region}"));
        }
        let error = io::Error::new(kind, message);
        if hint == UNAVAILABLE { Self::Transient(error) } else { Self::Permanent(error) }
    }

    /// There was no complete response. The kind is never one that `Bucket::get` reserves for the object.
    pub(super) fn of_connection(error: ureq::Error, authority: &str) -> Self {
        let tls_error = match &error {
            ureq::Error::Rustls(error) => Some(error),
            ureq::Error::Io(error) => error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()),
            _ => None,
        };
        if let Some(error @ rustls::Error::InvalidCertificate(_)) = tls_error {
            let why = format!("{authority}: {error}; check the endpoint, and for a private CA set AWS_CA_BUNDLE");
            return Self::Permanent(io::Error::other(why));
        }
        let (kind, why) = match error {
            ureq::Error::Timeout(_) => (ErrorKind::TimedOut, "it timed out".to_owned()),
            ureq::Error::Io(error) => (ErrorKind::Other, error.to_string()),
            error => (ErrorKind::Other, error.to_string()),
        };
        let why = format!("the connection to {authority} failed: {why}; check the endpoint and the network");
        Self::Transient(io::Error::new(kind, why))
    }

    /// The response was a success, but not what S3 would send.
    pub(super) fn malformed(what: &str) -> Self {
        Self::Transient(io::Error::other(format!("{what}; check that the endpoint is an S3 API")))
    }
}

const UNAVAILABLE: &str = "it is overloaded or unavailable, so try again later";
const WRONG_REGION: &str = "set AWS_REGION to the region of the bucket";

fn diagnose(status: u16, code: &str) -> (ErrorKind, &'static str) {
    use ErrorKind::{NotFound, Other, PermissionDenied};
    match (status, code) {
        (_, "NoSuchKey") => (NotFound, "the object does not exist"),
        (_, "NoSuchBucket") => (Other, "the bucket does not exist, so create it or correct the URL"),
        (_, "NoSuchUpload") => (Other, "the multipart upload was aborted, or is already complete"),
        (_, "RequestTimeTooSkewed") => (Other, "the clocks of this host and the server differ, so synchronise them"),
        (_, "InvalidAccessKeyId") => (PermissionDenied, "it does not know the access key, so check the credentials"),
        (_, "SignatureDoesNotMatch") => (PermissionDenied, "check the secret access key"),
        (_, "ExpiredToken" | "InvalidToken") => (PermissionDenied, "renew the session token"),
        (_, "InvalidObjectState") => (Other, "the object is in cold storage, so restore it in the bucket first"),
        (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException" | "InvalidRegion") | (301, _) => {
            (Other, WRONG_REGION)
        }
        (_, "XMinioStorageFull" | "QuotaExceeded") | (507, _) => (Other, "the bucket is full, so free some space"),
        (501, _) => (Other, "it lacks a part of the S3 API, such as CRC32C checksums"),
        // S3 reports an error with status 200 if it occurs after the headers were sent.
        (_, "SlowDown" | "RequestTimeout" | "OperationAborted") | (200 | 408 | 429 | 500.., _) => (Other, UNAVAILABLE),
        (300..=399, _) => (Other, "redirects are not followed, so check the endpoint and the region"),
        (401 | 403, _) => (PermissionDenied, "check the credentials, and their permissions for the bucket"),
        _ => (Other, "check the endpoint and the settings of the bucket"),
    }
}

/// Codes are words in camel case.
fn is_code(text: &str) -> bool {
    let is_word = text.len() <= CODE_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_alphanumeric());
    is_word && text.bytes().any(|byte| byte.is_ascii_lowercase())
}
