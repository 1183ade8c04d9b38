//! Tests through the `Bucket` trait.

mod directory;
mod encryption;
mod mock_server;
mod s3;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::keys::Keys;
use super::open::open_in;
use crate::platform::bucket::{Bucket, ObjectBody};

pub(super) fn environment_of<'a>(variables: &'a [(&str, &str)]) -> impl Fn(&str) -> Option<String> + 'a {
    |wanted| variables.iter().find(|(name, _)| *name == wanted).map(|(_, value)| (*value).to_owned())
}

fn open_directory(root: &Path, keys: &Keys) -> Arc<dyn Bucket> {
    open_in(&format!("file://{}", root.display()), keys, &|_| None).unwrap()
}

/// Bytes whose period divides no size of a chunk or a part.
fn content(length: usize) -> Vec<u8> {
    let mut bytes = Vec::from_iter(0..251).repeat(length / 251 + 1);
    bytes.truncate(length);
    bytes
}

fn body_of(bytes: &[u8]) -> ObjectBody {
    let pieces = Vec::from_iter(bytes.chunks(100_000).map(|piece| Ok(Bytes::copy_from_slice(piece))));
    stream::iter(pieces).boxed()
}

fn failing_body(bytes: &[u8]) -> ObjectBody {
    body_of(bytes).chain(stream::iter([Err(io::Error::other("the body failed"))])).boxed()
}

fn endless_body(bytes: &[u8]) -> ObjectBody {
    body_of(bytes).chain(stream::pending()).boxed()
}

async fn read(bucket: &Arc<dyn Bucket>, name: &str) -> io::Result<Vec<u8>> {
    let pieces: Vec<Bytes> = bucket.get(name).try_collect().await?;
    Ok(pieces.concat())
}

/// The deadline is shorter than the timeouts of a request.
async fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
