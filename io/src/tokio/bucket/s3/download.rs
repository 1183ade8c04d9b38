//! Downloads an object, and resumes with a range request if the connection breaks.

use std::io::{self, Read};

use ureq::BodyReader;
use ureq::http::{Method, StatusCode};

use super::client::{S3Call, S3Request, header_text};
use super::failure::AttemptFailure;

pub(super) struct Download<'a> {
    call: S3Call<'a>,
    state: DownloadState,
}

struct DownloadState {
    key: String,
    /// The number of bytes that were returned.
    offset: u64,
    /// The ETag of the object that those bytes are from.
    etag: Option<String>,
    body: Option<BodyReader<'static>>,
}

impl<'a> Download<'a> {
    pub(super) fn new(call: S3Call<'a>, key: String) -> Self {
        Self { call, state: DownloadState { key, offset: 0, etag: None, body: None } }
    }
}

impl Read for Download<'_> {
    /// Each read has its own retries, so a long download survives any number of interruptions.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.call.with_retries(|| self.state.read(&self.call, buffer))
    }
}

impl DownloadState {
    fn read(&mut self, call: &S3Call<'_>, buffer: &mut [u8]) -> Result<usize, AttemptFailure> {
        let mut body = match self.body.take() {
            Some(body) => body,
            None if self.offset == 0 => self.start(call)?,
            None => self.resume(call)?,
        };
        let count = body.read(buffer).map_err(|error| call.connection_failure(error.into()))?;
        self.offset += count as u64;
        self.body = Some(body);
        Ok(count)
    }

    fn start(&mut self, call: &S3Call<'_>) -> Result<BodyReader<'static>, AttemptFailure> {
        let response = call.open(&S3Request::new(Method::GET, &self.key))?;
        self.etag = header_text(response.headers(), "etag").map(str::to_owned);
        Ok(response.into_body().into_reader())
    }

    fn resume(&self, call: &S3Call<'_>) -> Result<BodyReader<'static>, AttemptFailure> {
        let range = format!("bytes={}-", self.offset);
        let response =
            call.open(&S3Request { headers: &[("range", &range)], ..S3Request::new(Method::GET, &self.key) })?;
        // Two leaders may write the same name, with different ciphertext. Not every server supports `If-Match`.
        if header_text(response.headers(), "etag") != self.etag.as_deref() {
            return Err(AttemptFailure::Permanent(io::Error::other("it was replaced during the download; try again")));
        }
        let content_range = header_text(response.headers(), "content-range").unwrap_or_default();
        let is_at_offset = content_range.starts_with(&format!("bytes {}-", self.offset));
        if response.status() != StatusCode::PARTIAL_CONTENT || !is_at_offset {
            return Err(AttemptFailure::malformed("the download broke, and the server ignored a range request"));
        }
        Ok(response.into_body().into_reader())
    }
}
