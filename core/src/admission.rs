//! The admission record: the leader has added this node to a cluster that was bootstrapped without it. The node
//! persists the record before it takes part in consensus.

use prost::Message;

use crate::bootstrap::{RecordFileError, decode_file, encode_file};
use crate::proto::LogIdProto;
use crate::types::{ClusterId, LogId, NodeId};

/// The file's name in the data directory.
pub const FILE_NAME: &str = "admission";
const VERSION: u32 = 1;

/// The record that a node was admitted to a cluster. Its file is a CRC, then protobuf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admission {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node that was admitted.
    pub node: NodeId,
    /// The log id of a committed membership that contains the node. A later membership without the node means that it
    /// was removed. Earlier ones, which a new member applies while it catches up, are ignored.
    pub at: LogId,
}

#[derive(Clone, PartialEq, Message)]
struct AdmissionProto {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    cluster: u64,
    #[prost(uint64, tag = "3")]
    node: u64,
    #[prost(message, optional, tag = "4")]
    at: Option<LogIdProto>,
}

impl Admission {
    /// The file's content.
    pub fn to_file(&self) -> Vec<u8> {
        let Self { cluster, node, at } = *self;
        encode_file(&AdmissionProto { version: VERSION, cluster: cluster.0, node: node.0, at: Some(at.into()) })
    }

    /// Reads the file's content.
    ///
    /// # Errors
    /// The file is corrupt, or was written by a newer version.
    pub fn from_file(bytes: &[u8]) -> Result<Self, RecordFileError> {
        let proto: AdmissionProto = decode_file(bytes, VERSION)?;
        let at = proto.at.map(LogId::from).unwrap_or_default();
        Ok(Self { cluster: ClusterId(proto.cluster), node: NodeId(proto.node), at })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_round_trips_and_detects_corruption_and_newer_versions() {
        let admission = Admission { cluster: ClusterId(7), node: NodeId(9), at: LogId::new(2, 30) };
        let bytes = admission.to_file();
        assert_eq!(Admission::from_file(&bytes), Ok(admission));
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 4;
            assert!(Admission::from_file(&bad).is_err(), "byte {at}");
            assert!(Admission::from_file(&bytes[..at]).is_err(), "length {at}");
        }
        let newer = encode_file(&AdmissionProto { version: 2, ..AdmissionProto::default() });
        let error = Admission::from_file(&newer).unwrap_err();
        assert!(error.is_newer() && error.to_string().contains("format 2, this binary supports 1"), "{error}");
    }
}
