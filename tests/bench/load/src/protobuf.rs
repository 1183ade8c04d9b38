//! The two protobuf wire types that etcd's messages use: varint and length-delimited.

use bytes::{Buf, Bytes};

use crate::Result;

const NUMBER: u64 = 0;
const BYTES: u64 = 2;

/// A message builder.
#[derive(Default)]
pub(crate) struct Message(Vec<u8>);

impl Message {
    pub(crate) fn number(self, field: u64, number: u64) -> Self {
        self.varint((field << 3) | NUMBER).varint(number)
    }

    pub(crate) fn bytes(mut self, field: u64, bytes: impl AsRef<[u8]>) -> Self {
        let bytes = bytes.as_ref();
        self = self.varint((field << 3) | BYTES).varint(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
        self
    }

    fn varint(mut self, mut number: u64) -> Self {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
        self
    }
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// A received message. A path lists field numbers, outermost first. An absent field reads as 0 or empty.
#[derive(Debug)]
pub(crate) struct Response(pub(crate) Bytes);

impl Response {
    pub(crate) fn number(&self, path: &[u64]) -> Result<u64> {
        let mut bytes = self.bytes(path)?;
        if bytes.is_empty() { Ok(0) } else { take_varint(&mut bytes) }
    }

    pub(crate) fn bytes(&self, path: &[u64]) -> Result<&[u8]> {
        path.iter().try_fold(&self.0[..], |message, field| find(message, *field))
    }

    pub(crate) fn ensure(&self, holds: bool, what: &str) -> Result<()> {
        if holds { Ok(()) } else { Err(format!("expected {what}, got {self:?}").into()) }
    }
}

/// No workload expects a field twice, so a duplicate, such as a duplicate event, is an error.
fn find(mut message: &[u8], field: u64) -> Result<&[u8]> {
    let mut found = None;
    while !message.is_empty() {
        let tag = take_varint(&mut message)?;
        let len = match tag & 7 {
            NUMBER => message.iter().take_while(|byte| **byte >= 0x80).count() + 1,
            BYTES => take_varint(&mut message)?.try_into()?,
            other => return Err(format!("a response has a field of wire type {other}").into()),
        };
        let content = message.split_off(..len).ok_or("a response ends inside a field")?;
        if tag >> 3 == field && found.replace(content).is_some() {
            return Err(format!("a response has field {field} twice").into());
        }
    }
    Ok(found.unwrap_or_default())
}

fn take_varint(bytes: &mut &[u8]) -> Result<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.try_get_u8()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err("a response has a number of more than 64 bits".into())
}
