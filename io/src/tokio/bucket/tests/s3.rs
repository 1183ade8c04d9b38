use std::io::ErrorKind;
use std::sync::Arc;

use super::mock_server::{MockServer, MockStep};
use super::{Keys, body_of, content, environment_of, failing_body, open_in, read, until};
use crate::platform::bucket::{Bucket, ListedObject};

const PART: usize = 8 << 20;
const CREDENTIALS: [(&str, &str); 3] =
    [("AWS_ACCESS_KEY_ID", "HIDDENID"), ("AWS_SECRET_ACCESS_KEY", "HIDDENKEY"), ("AWS_SESSION_TOKEN", "HIDDENTOKEN")];
const ABORT: &str = "DELETE /b/p/a?uploadId=u%2B1";

fn start(script: Vec<MockStep>) -> (MockServer, Arc<dyn Bucket>) {
    let server = MockServer::start(script);
    let url = format!("s3://b/p?endpoint=http://{}", server.address);
    let bucket = open_in(&url, &Keys::default(), &environment_of(&CREDENTIALS)).unwrap();
    (server, bucket)
}

fn ok(body: &str) -> MockStep {
    MockStep::response(200, "etag: \"e\"\r\n", body)
}

fn created() -> MockStep {
    ok("<InitiateMultipartUploadResult><UploadId>u+1</UploadId></InitiateMultipartUploadResult>")
}

/// The first four of ten bytes.
fn broken_download() -> MockStep {
    MockStep::Send("HTTP/1.1 200 OK\r\netag: 1\r\ncontent-length: 10\r\n\r\n0123".to_owned())
}

#[tokio::test]
async fn small_object_is_one_signed_request_with_a_checksum() {
    let (server, bucket) = start(vec![MockStep::Fail(503, "SlowDown"), ok("")]);
    bucket.put("a", body_of(b"123456789")).await.unwrap();
    assert_eq!(server.request_lines(), ["PUT /b/p/a", "PUT /b/p/a"]);
    let request = &server.requests()[1];
    assert_eq!(request.body, b"123456789");
    // The check value of CRC-32C is 0xe3069283.
    for expected in ["x-amz-checksum-crc32c: 4waSgw==", "UNSIGNED-PAYLOAD", "Credential=HIDDENID/", ": HIDDENTOKEN"] {
        assert!(request.head.contains(expected), "{expected}");
    }
}

#[tokio::test]
async fn multipart_upload_retries_a_part_and_an_error_with_status_200() {
    let completed = ok("\n <CompleteMultipartUploadResult/>");
    let lost = MockStep::Send(String::new());
    let (server, bucket) =
        start(vec![created(), ok(""), lost, ok(""), MockStep::Fail(200, "InternalError"), completed]);
    let bytes = content(PART + 1);
    bucket.put("a", body_of(&bytes)).await.unwrap();
    let requests = server.requests();
    assert_eq!(requests.len(), 6);
    assert!(requests[1].body == bytes[..PART] && requests[3].body == bytes[PART..]);
    assert_eq!(String::from_utf8_lossy(&requests[5].body).matches("<ChecksumCRC32C>").count(), 2);
}

#[tokio::test]
async fn multipart_upload_is_aborted_after_any_failure() {
    let (server, bucket) = start(vec![created(), ok(""), ok(""), MockStep::Fail(400, "InvalidPart"), ok("")]);
    bucket.put("a", body_of(&content(PART + 1))).await.unwrap_err();
    assert_eq!(server.request_lines()[4], ABORT);

    let (server, bucket) = start(vec![created(), ok(""), ok("")]);
    bucket.put("a", failing_body(&content(PART + 1_000_000))).await.unwrap_err();
    until("the upload is aborted", || server.request_lines().len() == 3).await;
    assert_eq!(server.request_lines()[2], ABORT);
}

#[tokio::test]
async fn cancellation_interrupts_a_stalled_request() {
    let (server, bucket) = start(vec![created(), MockStep::Stall, ok(""), ok("text")]);
    let put = tokio::spawn(bucket.put("a", body_of(&content(PART + 1))));
    until("the part is sent", || server.request_lines().len() == 2).await;
    put.abort();
    until("the upload is aborted", || server.request_lines().len() == 3).await;
    assert_eq!(server.request_lines()[2], ABORT);
    assert_eq!(read(&bucket, "b").await.unwrap(), b"text");
}

#[tokio::test]
async fn download_resumes_only_within_the_same_object() {
    let rest = |etag| MockStep::response(206, &format!("etag: {etag}\r\ncontent-range: bytes 4-9/10\r\n"), "456789");
    let range_ignored = MockStep::response(200, "etag: 1\r\n", "0123456789");
    let (server, bucket) = start(vec![broken_download(), range_ignored, rest(1), broken_download(), rest(2)]);
    assert_eq!(read(&bucket, "a").await.unwrap(), b"0123456789");
    assert!(server.requests()[2].head.contains("range: bytes=4-"));
    assert!(read(&bucket, "a").await.unwrap_err().to_string().contains("replaced"));
}

#[tokio::test]
async fn listing_skips_empty_pages_and_decodes_keys() {
    let page = |keys: &[&str]| {
        let contents =
            String::from_iter(keys.iter().map(|it| format!("<Contents><Key>{it}</Key><Size>7</Size></Contents>")));
        ok(&format!(
            "<ListBucketResult>{contents}<IsTruncated>true</IsTruncated><EncodingType>url</EncodingType>\
             <NextContinuationToken>t=</NextContinuationToken></ListBucketResult>"
        ))
    };
    let script = vec![page(&[]), page(&["p/l/b/", "p%2Fl/c+%2B"]), page(&["p/2", "p/1"]), page(&[]), page(&[])];
    let (server, bucket) = start(script);
    let listed = bucket.list("l/", "l/a").await.unwrap();
    assert_eq!(listed.objects, [ListedObject { name: "l/c +".to_owned(), bytes: 7 }]);
    assert!(listed.is_truncated);
    let common = "GET /b?list-type=2&encoding-type=url&prefix=p%2Fl%2F";
    let expected = [format!("{common}&start-after=p%2Fl%2Fa"), format!("{common}&continuation-token=t%3D")];
    assert_eq!(server.request_lines(), expected);
    assert!(bucket.list("", "").await.unwrap_err().to_string().contains("in order"));
    assert!(bucket.list("", "").await.unwrap_err().to_string().contains("only empty pages"));
}

#[tokio::test]
async fn errors_have_a_kind_and_a_hint_but_no_credential() {
    let cases = [
        (404, "NoSuchKey", ErrorKind::NotFound, "object does not exist"),
        (404, "NoSuchBucket", ErrorKind::Other, "bucket does not exist"),
        (403, "SignatureDoesNotMatch", ErrorKind::PermissionDenied, "(SignatureDoesNotMatch); check the secret"),
        (403, "HIDDENID", ErrorKind::PermissionDenied, "permissions"),
        (400, "ExpiredToken", ErrorKind::PermissionDenied, "session token"),
        (403, "RequestTimeTooSkewed", ErrorKind::Other, "clocks"),
        (301, "PermanentRedirect", ErrorKind::Other, "which is eu-west-1"),
    ];
    for (status, code, kind, hint) in cases {
        let (_server, bucket) = start(vec![MockStep::Fail(status, code)]);
        let error = read(&bucket, "a").await.unwrap_err();
        assert_eq!(error.kind(), kind, "{error}");
        let shown = format!("{error} {error:?} {bucket:?}");
        assert!(shown.starts_with("cannot read s3://b/p/a: ") && shown.contains(hint), "{shown}");
        assert!(!shown.contains("HIDDEN") && !shown.contains("Signature="), "{shown}");
    }
}

#[tokio::test]
async fn redirect_is_not_followed() {
    let other = MockServer::start(vec![ok("")]);
    let (_server, bucket) =
        start(vec![MockStep::response(307, &format!("location: http://{}/\r\n", other.address), "")]);
    assert!(read(&bucket, "a").await.unwrap_err().to_string().contains("redirects are not followed"));
    assert!(other.requests().is_empty());
}

#[tokio::test]
async fn deleting_a_missing_object_succeeds() {
    let (_server, bucket) = start(vec![MockStep::Fail(404, "NoSuchKey"), MockStep::Fail(404, "NoSuchBucket")]);
    bucket.delete("a").await.unwrap();
    bucket.delete("a").await.unwrap_err();
}
