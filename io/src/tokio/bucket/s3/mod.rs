//! A bucket in S3-compatible storage.

mod client;
mod credentials;
mod download;
mod endpoint;
mod environment;
mod failure;
mod listing;
mod signing;
mod upload;
mod xml;

use std::io::{self, ErrorKind, Read};

use ureq::http::Method;

use self::client::{S3Client, S3Request};
use self::download::Download;
use self::upload::Upload;
use super::blocking::{BlockingBucket, ObjectWriter};
use super::cancellation::Cancellation;
use super::location::S3Location;
use crate::platform::bucket::ListingPage;

pub(super) use environment::Environment;

pub(super) struct S3Bucket {
    client: S3Client,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl S3Bucket {
    pub(super) fn new(location: &S3Location, environment: Environment<'_>) -> Result<Self, String> {
        Ok(Self { client: S3Client::new(location, environment)?, prefix: location.prefix.clone() })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

impl BlockingBucket for S3Bucket {
    fn put<'a>(&'a self, name: &str, cancellation: &'a Cancellation) -> io::Result<Box<dyn ObjectWriter + 'a>> {
        Ok(Box::new(Upload::new(&self.client, self.key(name), cancellation)))
    }

    fn get<'a>(&'a self, name: &str, cancellation: &'a Cancellation) -> io::Result<Box<dyn Read + 'a>> {
        Ok(Box::new(Download::new(self.client.call(cancellation), self.key(name))))
    }

    fn list(&self, prefix: &str, after: &str, cancellation: &Cancellation) -> io::Result<ListingPage> {
        listing::list(&self.client.call(cancellation), &self.prefix, prefix, after)
    }

    fn delete(&self, name: &str, cancellation: &Cancellation) -> io::Result<()> {
        let key = self.key(name);
        match self.client.call(cancellation).execute(&S3Request::new(Method::DELETE, &key)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}
