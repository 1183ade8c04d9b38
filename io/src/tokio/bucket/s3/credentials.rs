//! Credentials from variables or from the shared credentials file. No metadata service is asked.

use std::path::{Path, PathBuf};

use super::environment::{Environment, variable};
use crate::tokio::secret_file;

const REMEDY: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE";

/// Has no `Debug`, so that it cannot be printed. All fields are printable ASCII, and so valid in a header.
#[derive(Clone)]
pub(super) struct S3Credentials {
    pub(super) access_key_id: String,
    pub(super) secret_access_key: String,
    pub(super) session_token: Option<String>,
}

pub(super) enum CredentialSource {
    Variables(S3Credentials),
    /// It is read for each request, so that credentials can be rotated without a restart.
    File {
        path: PathBuf,
        profile: String,
    },
}

impl CredentialSource {
    pub(super) fn new(environment: Environment<'_>) -> Result<Self, String> {
        let variable = |name| variable(environment, name);
        match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
            (Some(access_key_id), Some(secret_access_key)) => {
                let session_token = variable("AWS_SESSION_TOKEN");
                let credentials = S3Credentials { access_key_id, secret_access_key, session_token };
                credentials.checked("the AWS_* variables").map(Self::Variables)
            }
            (Some(_), None) => Err("AWS_ACCESS_KEY_ID is set without AWS_SECRET_ACCESS_KEY; set both".to_owned()),
            (None, Some(_)) => Err("AWS_SECRET_ACCESS_KEY is set without AWS_ACCESS_KEY_ID; set both".to_owned()),
            (None, None) => {
                let in_home = || variable("HOME").map(|home| Path::new(&home).join(".aws/credentials"));
                let path = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(in_home);
                let path = path.ok_or_else(|| format!("there are no S3 credentials; {REMEDY}"))?;
                let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
                Ok(Self::File { path, profile })
            }
        }
    }

    pub(super) fn current(&self) -> Result<S3Credentials, String> {
        match self {
            Self::Variables(credentials) => Ok(credentials.clone()),
            Self::File { path, profile } => read_profile(path, profile),
        }
    }
}

impl S3Credentials {
    fn checked(self, source: &str) -> Result<Self, String> {
        let is_printable = |text: &String| text.chars().all(|character| matches!(character, ' '..='~'));
        if [&self.access_key_id, &self.secret_access_key].into_iter().chain(&self.session_token).all(is_printable) {
            return Ok(self);
        }
        Err(format!("the S3 credentials in {source} contain a character that is not printable ASCII; remove it"))
    }
}

fn read_profile(path: &Path, profile: &str) -> Result<S3Credentials, String> {
    let bytes = secret_file::read(path).map_err(|why| format!("there are no S3 credentials: {why}; {REMEDY}"))?;
    let text = String::from_utf8_lossy(bytes.strip_prefix(secret_file::BYTE_ORDER_MARK).unwrap_or(&bytes));
    let source = format!("the profile [{profile}] of {}", path.display());
    let required = |key| {
        ini_value(&text, profile, key).ok_or_else(|| format!("{source} has no {key}; add it, or set AWS_PROFILE"))
    };
    let credentials = S3Credentials {
        access_key_id: required("aws_access_key_id")?,
        secret_access_key: required("aws_secret_access_key")?,
        session_token: ini_value(&text, profile, "aws_session_token"),
    };
    credentials.checked(&source)
}

/// The last value of a key in a section, unless it is empty.
fn ini_value(text: &str, section: &str, key: &str) -> Option<String> {
    let mut is_in_section = false;
    let mut found = "";
    for line in text.lines().map(str::trim) {
        if let Some(header) = line.strip_prefix('[') {
            is_in_section = header.split_once(']').is_some_and(|(name, _)| name.trim() == section);
        } else if let Some((name, value)) = line.split_once('=')
            && is_in_section
            && name.trim().eq_ignore_ascii_case(key)
        {
            found = value.trim();
        }
    }
    (!found.is_empty()).then(|| found.to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::tokio::bucket::tests::environment_of;

    fn source(variables: &[(&str, &str)]) -> Result<CredentialSource, String> {
        CredentialSource::new(&environment_of(variables))
    }

    #[test]
    fn variables_override_the_file_and_must_be_complete() {
        let variables = [("AWS_ACCESS_KEY_ID", "id\n"), ("AWS_SECRET_ACCESS_KEY", "HIDDEN"), ("HOME", "/nonexistent")];
        assert_eq!(source(&variables).unwrap().current().unwrap().access_key_id, "id");
        assert!(source(&variables[1..]).err().unwrap().contains("without AWS_ACCESS_KEY_ID"));
        assert!(source(&variables[2..]).unwrap().current().err().unwrap().contains("/nonexistent/.aws/credentials"));
        assert!(source(&[]).err().unwrap().contains("no S3 credentials"));
        let error = source(&[variables[0], ("AWS_SECRET_ACCESS_KEY", "HIDDEN\nHIDDEN")]).err().unwrap();
        assert!(error.contains("not printable") && !error.contains("HIDDEN"), "{error}");
    }

    #[test]
    fn profile_is_read_again_for_each_request() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("credentials");
        let source = source(&[("AWS_SHARED_CREDENTIALS_FILE", path.to_str().unwrap()), ("AWS_PROFILE", "p")]).unwrap();
        let text = "\u{feff}[ p ] ; note\r\nAWS_ACCESS_KEY_ID = one\r\n# aws_access_key_id = old\r\n\
                    aws_secret_access_key=s\r\naws_session_token = t==\r\n[default]\r\naws_access_key_id = other\r\n";
        fs::write(&path, text).unwrap();
        assert_eq!(source.current().unwrap().access_key_id, "one");
        assert_eq!(source.current().unwrap().session_token.unwrap(), "t==");
        fs::write(&path, "[p]\naws_access_key_id = two\naws_secret_access_key = s\n").unwrap();
        assert_eq!(source.current().unwrap().access_key_id, "two");
        assert_eq!(source.current().unwrap().session_token, None);
        fs::write(&path, "[p]\naws_secret_access_key = HIDDEN\n").unwrap();
        let error = source.current().err().unwrap();
        assert!(error.contains("no aws_access_key_id") && !error.contains("HIDDEN"), "{error}");
    }
}
