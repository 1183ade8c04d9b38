//! The length prefix of a gRPC message, and the limit on that length.

use tonic::Status;

/// The prefix of a gRPC message: the compression flag, and the length.
pub(super) const PREFIX_BYTES: usize = 5;

/// The code and the text are those of gRPC-Go.
pub(super) fn check_size(what: &str, len: usize, bytes_max: usize) -> Result<(), Status> {
    if len > bytes_max {
        return Err(Status::resource_exhausted(format!(
            "grpc: received {what} larger than max ({len} vs. {bytes_max})"
        )));
    }
    Ok(())
}
