//! Uploads an object: with one request if it fits into a part, and otherwise as a multipart upload.

use std::io::{self, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ureq::http::Method;

use super::client::{S3Call, S3Client, S3Request, header_text};
use super::failure::AttemptFailure;
use super::xml::{XmlDocument, escape};
use crate::tokio::bucket::blocking::ObjectWriter;
use crate::tokio::bucket::cancellation::Cancellation;

/// The size of the first parts. The size of an object is not known in advance, so parts grow by this much after every
/// `PARTS_PER_SIZE`. The largest object has 430 GiB, and its last parts have 80 MiB.
const PART_BYTES: usize = 8 << 20;
const PARTS_PER_SIZE: usize = 1000;
/// The limit of S3.
const PARTS_MAX: usize = 10_000;
/// A bucket with Object Lock demands a checksum, and this one takes the least CPU time.
const CHECKSUM_HEADER: &str = "x-amz-checksum-crc32c";

pub(super) struct Upload<'a> {
    client: &'a S3Client,
    call: S3Call<'a>,
    key: String,
    /// The next part. A full one is sent only when more follows, so the last part is never empty.
    buffer: Vec<u8>,
    /// Set while a multipart upload is neither complete nor aborted.
    upload_id: Option<String>,
    parts: Vec<UploadedPart>,
}

struct UploadedPart {
    etag: String,
    checksum: String,
}

impl<'a> Upload<'a> {
    pub(super) fn new(client: &'a S3Client, key: String, cancellation: &'a Cancellation) -> Self {
        let call = client.call(cancellation);
        Self { client, call, key, buffer: Vec::new(), upload_id: None, parts: Vec::new() }
    }

    fn put_whole(&self) -> io::Result<()> {
        let checksum = checksum_of(&self.buffer);
        let headers = &[(CHECKSUM_HEADER, checksum.as_str())];
        self.call.execute(&S3Request { headers, body: &self.buffer, ..S3Request::new(Method::PUT, &self.key) })
    }

    fn create_multipart(&self) -> io::Result<String> {
        let request = S3Request {
            query: &[("uploads", "")],
            headers: &[("x-amz-checksum-algorithm", "CRC32C")],
            ..S3Request::new(Method::POST, &self.key)
        };
        self.call.with_retries(|| {
            let document = XmlDocument::parse(self.call.fetch(&request)?.body()).unwrap_or_default();
            let upload_id = document.text("InitiateMultipartUploadResult/UploadId").map(str::to_owned);
            upload_id.ok_or_else(|| AttemptFailure::malformed("the server returned no upload ID"))
        })
    }

    fn upload_part(&mut self) -> io::Result<()> {
        if self.parts.len() == PARTS_MAX {
            return Err(io::Error::other(format!("the object needs more than the {PARTS_MAX} parts that S3 allows")));
        }
        if self.upload_id.is_none() {
            self.upload_id = Some(self.create_multipart()?);
        }
        let upload_id = self.upload_id.as_deref().expect("it was just set");
        let number = (self.parts.len() + 1).to_string();
        let checksum = checksum_of(&self.buffer);
        let request = S3Request {
            query: &[("partNumber", &number), ("uploadId", upload_id)],
            headers: &[(CHECKSUM_HEADER, &checksum)],
            body: &self.buffer,
            ..S3Request::new(Method::PUT, &self.key)
        };
        let etag = self.call.with_retries(|| {
            let response = self.call.fetch(&request)?;
            let etag = header_text(response.headers(), "etag").map(str::to_owned);
            etag.ok_or_else(|| AttemptFailure::malformed("the server returned no ETag for a part"))
        })?;
        self.parts.push(UploadedPart { etag, checksum });
        self.buffer.clear();
        Ok(())
    }

    fn complete_multipart(&self) -> io::Result<()> {
        let upload_id = self.upload_id.as_deref().expect("a part was uploaded");
        let mut body = String::from(r#"<CompleteMultipartUpload xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#);
        for (number, part) in (1..).zip(&self.parts) {
            body.push_str(&format!("<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag>", escape(&part.etag)));
            body.push_str(&format!("<ChecksumCRC32C>{}</ChecksumCRC32C></Part>", part.checksum));
        }
        body.push_str("</CompleteMultipartUpload>");
        let request = S3Request {
            query: &[("uploadId", upload_id)],
            body: body.as_bytes(),
            ..S3Request::new(Method::POST, &self.key)
        };
        self.call.with_retries(|| {
            let response = self.call.fetch(&request)?;
            // The status is sent before the outcome is known.
            let document = XmlDocument::parse(response.body()).unwrap_or_default();
            if document.text("CompleteMultipartUploadResult").is_none() {
                return Err(AttemptFailure::of_response(response.status().as_u16(), None, response.body()));
            }
            Ok(())
        })
    }
}

impl Write for Upload<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !bytes.is_empty() && self.buffer.len() == part_bytes(self.parts.len()) {
            self.upload_part()?;
        }
        let room = part_bytes(self.parts.len()) - self.buffer.len();
        // Growing in steps would copy the part. Pages that are never written take no memory.
        self.buffer.reserve_exact(room);
        let count = room.min(bytes.len());
        self.buffer.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl ObjectWriter for Upload<'_> {
    fn commit(mut self: Box<Self>) -> io::Result<()> {
        if self.upload_id.is_none() {
            return self.put_whole();
        }
        self.upload_part()?;
        self.complete_multipart()?;
        self.upload_id = None;
        Ok(())
    }
}

impl Drop for Upload<'_> {
    /// The server keeps the parts of an incomplete upload, and charges for them.
    fn drop(&mut self) {
        let Some(upload_id) = self.upload_id.take() else { return };
        // The request may take until its timeout.
        self.buffer = Vec::new();
        let request = S3Request { query: &[("uploadId", &upload_id)], ..S3Request::new(Method::DELETE, &self.key) };
        // The upload's own call may be cancelled.
        let never_cancelled = Cancellation::default();
        if self.client.call(&never_cancelled).fetch(&request).is_err() {
            tracing::warn!(
                key = self.key,
                "cannot abort a multipart upload; give the bucket a lifecycle rule that removes incomplete uploads"
            );
        }
    }
}

/// The size of the part that follows `uploaded` others.
fn part_bytes(uploaded: usize) -> usize {
    PART_BYTES * (1 + uploaded / PARTS_PER_SIZE)
}

fn checksum_of(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(crc32c::crc32c(bytes).to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parts_hold_hundreds_of_gigabytes() {
        let total: u64 = (0..PARTS_MAX).map(|uploaded| part_bytes(uploaded) as u64).sum();
        assert_eq!(total >> 30, 429);
    }
}
