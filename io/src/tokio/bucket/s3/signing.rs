//! Signs a request with AWS Signature Version 4.

use std::io;
use std::time::SystemTime;

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings, UriPathNormalizationMode,
};
use aws_sigv4::sign::v4::SigningParams;
use ureq::http::Request;

use super::credentials::S3Credentials;

/// Adds the signature as headers: in the URL it would reach the access logs of proxies.
///
/// The body is not hashed, which saves CPU time. The signature covers its checksum header, and TLS protects it.
pub(super) fn sign<B>(request: &mut Request<B>, credentials: S3Credentials, region: &str) -> io::Result<()> {
    let S3Credentials { access_key_id, secret_access_key, session_token } = credentials;
    let identity = Credentials::new(access_key_id, secret_access_key, session_token, None, "quorate").into();
    // S3 differs from the other AWS services in these three settings.
    let mut settings = SigningSettings::default();
    settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    let builder = SigningParams::builder().identity(&identity).region(region).name("s3");
    let parameters = builder.time(SystemTime::now()).settings(settings).build().expect("all parameters are set");

    let url = request.uri().to_string();
    let headers = request.headers().iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
    let signed = SignableRequest::new(request.method().as_str(), url, headers, SignableBody::UnsignedPayload)
        .and_then(|signable| aws_sigv4::http_request::sign(signable, &parameters.into()))
        .map_err(|_| io::Error::other("the request cannot be signed; check the S3 credentials and the endpoint"))?;
    let (instructions, _) = signed.into_parts();
    instructions.apply_to_request_http1x(request);
    Ok(())
}
