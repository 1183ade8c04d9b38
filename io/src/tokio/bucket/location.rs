//! The URL of an archive. No error repeats any part of it, because a wrong URL may contain a credential.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;

const FORMS: &str = "use s3://bucket/prefix or file:///absolute/path";

/// Where an archive is.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Location {
    /// An absolute path.
    Directory(PathBuf),
    S3(S3Location),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct S3Location {
    pub(super) bucket: String,
    /// Empty, or ends with a slash.
    pub(super) prefix: String,
    pub(super) endpoint: Option<String>,
    pub(super) region: Option<String>,
}

impl Location {
    pub(super) fn parse(url: &str) -> Result<Self, String> {
        match url.split_once("://") {
            Some(("file", path)) => parse_directory(path).map(Self::Directory),
            Some(("s3", rest)) => parse_s3(rest).map(Self::S3),
            Some(("http" | "https", _)) => {
                Err("the archive URL cannot be an HTTP URL; use s3://bucket/prefix?endpoint=https://host".to_owned())
            }
            Some(_) => Err(format!("the archive URL has an unknown scheme; {FORMS}")),
            None if url.starts_with('/') => Err("the archive URL is a bare path; put file:// before it".to_owned()),
            None => Err(format!("the archive URL has no scheme; {FORMS}")),
        }
    }
}

/// The URL without parameters and without a final slash.
impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = match self {
            Self::Directory(path) => format!("file://{}", path.display()),
            Self::S3(location) => format!("s3://{}/{}", location.bucket, location.prefix),
        };
        formatter.write_str(url.strip_suffix('/').unwrap_or(&url))
    }
}

fn parse_directory(path: &str) -> Result<PathBuf, String> {
    if !path.starts_with('/') {
        return Err("the archive URL needs an absolute path, and so three slashes: file:///absolute/path".to_owned());
    }
    if path.contains('?') {
        return Err("a file:// URL takes no parameters; write a question mark in the path as %3F".to_owned());
    }
    let bytes = Vec::from_iter(percent_decode_str(path));
    if bytes.iter().any(u8::is_ascii_control) {
        return Err("the path in the archive URL contains a control character; remove it".to_owned());
    }
    Ok(PathBuf::from(OsString::from_vec(bytes)))
}

fn parse_s3(rest: &str) -> Result<S3Location, String> {
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    // A secret key may contain a slash, so the `@` may be in what looks like the prefix.
    if bucket.contains('@') || (bucket.contains(':') && prefix.contains('@')) {
        return Err("the archive URL must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
                    or AWS_SHARED_CREDENTIALS_FILE"
            .to_owned());
    }
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
    if !bucket.starts_with(|first: char| first.is_ascii_alphanumeric()) || !bucket.chars().all(is_allowed) {
        return Err("the archive URL has no valid bucket name; use s3://bucket/prefix, and name a server with \
                    ?endpoint=https://host:port"
            .to_owned());
    }
    let mut location = S3Location { bucket: bucket.to_owned(), ..S3Location::default() };
    for segment in prefix.split_terminator('/') {
        // Servers and proxies differ in whether they normalise such paths.
        if ["", ".", ".."].contains(&segment) || segment.contains(char::is_control) {
            return Err("the prefix in the archive URL contains //, a segment . or .., or a control character; \
                        remove it"
                .to_owned());
        }
        location.prefix.push_str(segment);
        location.prefix.push('/');
    }
    for parameter in query.split_terminator('&') {
        let (setting, value) = match parameter.split_once('=') {
            Some(("endpoint", value)) => (&mut location.endpoint, value),
            Some(("region", value)) => (&mut location.region, value),
            _ => return Err("the archive URL has an unknown parameter; it takes only endpoint= and region=".to_owned()),
        };
        if setting.replace(percent_decode_str(value).decode_utf8_lossy().into_owned()).is_some() {
            return Err("the archive URL has a parameter twice; remove one".to_owned());
        }
    }
    Ok(location)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_parsed() {
        let shown = |url| Location::parse(url).unwrap().to_string();
        assert_eq!(shown("s3://bucket"), "s3://bucket");
        assert_eq!(shown("s3://bucket/"), "s3://bucket");
        assert_eq!(shown("s3://bucket/a/b@c/?region=x"), "s3://bucket/a/b@c");
        assert_eq!(shown("file:///mnt/my%20backups/"), "file:///mnt/my backups");
        let expected = S3Location {
            bucket: "b".to_owned(),
            prefix: "p/".to_owned(),
            endpoint: Some("http://host:9000".to_owned()),
            region: Some("garage".to_owned()),
        };
        assert_eq!(Location::parse("s3://b/p?endpoint=http%3A//host:9000&region=garage"), Ok(Location::S3(expected)));
    }

    #[test]
    fn errors_name_the_remedy_and_do_not_repeat_the_url() {
        let cases = [
            ("/mnt/HIDDEN", "put file:// before it"),
            ("HIDDEN", "no scheme"),
            ("gs://HIDDEN", "unknown scheme"),
            ("https://user:HIDDEN@host/bucket", "?endpoint="),
            ("file://HIDDEN/path", "three slashes"),
            ("file:///path?HIDDEN", "no parameters"),
            ("file:///path%00", "control character"),
            ("s3://user:HIDDEN@bucket/prefix", "must not contain credentials"),
            ("s3://user:HIDDEN/HIDDEN@bucket", "must not contain credentials"),
            ("s3://", "bucket name"),
            ("s3://host:9000/bucket", "?endpoint="),
            ("s3://bucket/a/../b", "prefix"),
            ("s3://bucket//b", "prefix"),
            ("s3://bucket?key=HIDDEN", "unknown parameter"),
            ("s3://bucket?region=a&region=b", "twice"),
        ];
        for (url, expected) in cases {
            let error = Location::parse(url).unwrap_err();
            assert!(error.contains(expected) && !error.contains("HIDDEN"), "{url}: {error}");
        }
    }
}
