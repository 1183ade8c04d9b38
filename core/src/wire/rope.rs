//! Writes protocol buffer fields into a list of byte strings, so that large payloads need not be copied.

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use crate::tuning::WIRE;

/// A message under construction.
#[derive(Debug, Default)]
pub(super) struct Rope {
    parts: Vec<Bytes>,
    /// A `Vec` and not a `BytesMut`: varints are written byte by byte, which costs no function call per byte here.
    tail: Vec<u8>,
}

impl Rope {
    /// Appends the fields of a message that has no large payload.
    pub(super) fn message(&mut self, message: &impl Message) -> &mut Self {
        message.encode(&mut self.tail).expect("a vector grows");
        self
    }

    /// Appends a length-delimited field.
    pub(super) fn field(&mut self, tag: u32, bytes: &Bytes) -> &mut Self {
        self.field_head(tag, bytes.len());
        self.bytes(bytes)
    }

    /// Appends a message field.
    pub(super) fn message_field(&mut self, tag: u32, message: &impl Message) -> &mut Self {
        self.field_head(tag, message.encoded_len());
        self.message(message)
    }

    /// Appends the key and length of a field whose content follows.
    pub(super) fn field_head(&mut self, tag: u32, len: usize) {
        encode_key(tag, WireType::LengthDelimited, &mut self.tail);
        encode_varint(len as u64, &mut self.tail);
    }

    /// Appends raw bytes, without copying large ones.
    pub(super) fn bytes(&mut self, bytes: &Bytes) -> &mut Self {
        if WIRE.copy_bytes_max.is_reached_by(bytes.len()) {
            self.parts.push(std::mem::take(&mut self.tail).into());
            self.parts.push(bytes.clone());
        } else {
            self.tail.extend_from_slice(bytes);
        }
        self
    }

    /// Appends a copy of raw bytes.
    pub(super) fn copy(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
    }

    /// The parts of the message, in order.
    pub(super) fn finish(mut self) -> Vec<Bytes> {
        if !self.tail.is_empty() {
            self.parts.push(self.tail.into());
        }
        self.parts
    }
}

/// How many bytes a length-delimited field with this tag takes for a content of `len` bytes.
pub(super) fn field_len(tag: u32, len: usize) -> usize {
    encoded_len_varint(u64::from(tag) << 3) + encoded_len_varint(len as u64) + len
}
