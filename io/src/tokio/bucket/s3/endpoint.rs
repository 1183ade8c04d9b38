//! The address and the region of a bucket, and the URLs of requests.

use std::net::IpAddr;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ureq::http::Uri;

use super::environment::{Environment, SourcedSetting, first_variable};
use crate::tokio::bucket::location::S3Location;

const DEFAULT_REGION: &str = "us-east-1";
/// Signature Version 4 encodes all but the unreserved characters of RFC 3986.
const ENCODED_IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const ENCODED_IN_PATH: &AsciiSet = &ENCODED_IN_QUERY.remove(b'/');

pub(super) struct S3Endpoint {
    pub(super) region: String,
    /// Has no credentials and no query.
    bucket_url: Uri,
}

impl S3Endpoint {
    pub(super) fn new(location: &S3Location, environment: Environment<'_>) -> Result<Self, String> {
        let from_url = |source, value: &Option<String>| value.clone().map(|value| SourcedSetting { source, value });
        let region = from_url("region= in the archive URL", &location.region)
            .or_else(|| first_variable(environment, &["AWS_REGION", "AWS_DEFAULT_REGION"]));
        let region = match region {
            Some(region) if is_region(&region.value) => region.value,
            Some(region) => return Err(format!("{} is not a region; use a name such as eu-west-1", region.source)),
            None => DEFAULT_REGION.to_owned(),
        };
        let endpoint = from_url("endpoint= in the archive URL", &location.endpoint)
            .or_else(|| first_variable(environment, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]));
        let bucket_url = match endpoint {
            Some(endpoint) => custom_url(&endpoint, &location.bucket)?,
            None => aws_url(&region, &location.bucket)?,
        };
        Ok(Self { region, bucket_url })
    }

    /// The URL of an object, or with an empty key that of the bucket.
    pub(super) fn url(&self, key: &str, query: &[(&str, &str)]) -> String {
        let mut url = self.bucket_url.to_string();
        if !key.is_empty() && !url.ends_with('/') {
            url.push('/');
        }
        url.extend(utf8_percent_encode(key, ENCODED_IN_PATH));
        let mut separator = '?';
        for (name, value) in query {
            url.push_str(&format!("{separator}{name}={}", utf8_percent_encode(value, ENCODED_IN_QUERY)));
            separator = '&';
        }
        url
    }

    /// The host, and the port if one was given.
    pub(super) fn authority(&self) -> &str {
        self.bucket_url.authority().expect("the URL is absolute").as_str()
    }

    pub(super) fn has_tls(&self) -> bool {
        self.bucket_url.scheme_str() == Some("https")
    }

    pub(super) fn is_loopback(&self) -> bool {
        let host = self.bucket_url.host().unwrap_or_default().trim_matches(['[', ']']);
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    }
}

/// A region becomes a part of a host name.
pub(super) fn is_region(text: &str) -> bool {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || "-_".contains(character);
    (1..64).contains(&text.len()) && text.chars().all(is_allowed)
}

/// Path style, which needs no DNS name for each bucket. No error repeats the endpoint: it may contain a password.
fn custom_url(endpoint: &SourcedSetting, bucket: &str) -> Result<Uri, String> {
    let source = endpoint.source;
    if endpoint.value.contains('@') {
        return Err(format!("{source} must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"));
    }
    let is_valid = |url: &Uri| {
        let has_scheme = matches!(url.scheme_str(), Some("http" | "https"));
        let host = url.host().unwrap_or_default();
        let has_valid_port = url.port().is_some() || url.authority().is_some_and(|authority| authority == host);
        has_scheme && !host.is_empty() && has_valid_port && !endpoint.value.contains(['?', '#'])
    };
    let url = format!("{}/{bucket}", endpoint.value.trim_end_matches('/')).parse().ok().filter(is_valid);
    url.ok_or_else(|| format!("{source} is not a valid endpoint; use https://host or http://host:port"))
}

fn aws_url(region: &str, bucket: &str) -> Result<Uri, String> {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    // The wildcard certificate of S3 covers one label.
    let is_label = bucket.chars().all(|character| matches!(character, 'a'..='z' | '0'..='9' | '-'));
    let url = if is_label {
        format!("https://{bucket}.s3.{region}.{domain}/")
    } else {
        format!("https://s3.{region}.{domain}/{bucket}")
    };
    url.parse().map_err(|_| "the bucket name in the archive URL is too long; correct it".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tokio::bucket::location::Location;
    use crate::tokio::bucket::tests::environment_of;

    fn endpoint(url: &str, variables: &[(&str, &str)]) -> Result<S3Endpoint, String> {
        let Ok(Location::S3(location)) = Location::parse(url) else { panic!("{url} is not an S3 URL") };
        S3Endpoint::new(&location, &environment_of(variables))
    }

    #[test]
    fn url_overrides_specific_variables_which_override_general_ones() {
        let url = |url, variables| endpoint(url, variables).unwrap().url("k", &[]);
        let regions = [("AWS_REGION", "eu-west-1"), ("AWS_DEFAULT_REGION", "cn-north-1")];
        assert_eq!(url("s3://b", &[]), "https://b.s3.us-east-1.amazonaws.com/k");
        assert_eq!(url("s3://b.c", &regions), "https://s3.eu-west-1.amazonaws.com/b.c/k");
        assert_eq!(url("s3://b", &regions[1..]), "https://b.s3.cn-north-1.amazonaws.com.cn/k");
        assert_eq!(url("s3://b?region=r", &regions), "https://b.s3.r.amazonaws.com/k");
        let endpoints = [("AWS_ENDPOINT_URL_S3", "http://one:9000/"), ("AWS_ENDPOINT_URL", "https://two/s3")];
        assert_eq!(url("s3://b", &endpoints), "http://one:9000/b/k");
        assert_eq!(url("s3://b", &endpoints[1..]), "https://two/s3/b/k");
        assert_eq!(url("s3://b?endpoint=http://[::1]:1", &endpoints), "http://[::1]:1/b/k");
    }

    #[test]
    fn keys_and_parameters_are_encoded() {
        let url = endpoint("s3://b?endpoint=http://h", &[]).unwrap().url("a b/c+é", &[("x", "a/b"), ("y", "")]);
        assert_eq!(url, "http://h/b/a%20b/c%2B%C3%A9?x=a%2Fb&y=");
    }

    #[test]
    fn invalid_settings_are_named_and_not_repeated() {
        for value in
            ["HIDDEN:9000", "ftp://HIDDEN", "http://u:HIDDEN@h", "http://h?HIDDEN", "http://h:HIDDEN", "http://"]
        {
            let error = endpoint("s3://b", &[("AWS_ENDPOINT_URL", value)]).err().expect(value);
            assert!(error.starts_with("AWS_ENDPOINT_URL ") && !error.contains("HIDDEN"), "{error}");
        }
        assert!(endpoint("s3://b?region=example.com/", &[]).is_err());
    }
}
