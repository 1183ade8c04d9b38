//! etcd's messages without a schema: each field is named by its number and its name where it is used. So one client
//! speaks both protobuf and the gateway's JSON, and a wrong number or name on either side is detected.

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::{Buf, Bytes};
use model::api::ByteString;
use model::text::list;
use prost::encoding::{decode_varint, encode_varint};
use serde_json::{Map, Value};

use crate::workload::client::quote;

/// A field's number in protobuf, and its name in JSON.
pub(super) type Field = (u32, &'static str);

const VARINT: u64 = 0;
const LENGTH_DELIMITED: u64 = 2;

/// A message to send. Every field that is set is encoded, even with its default value.
#[derive(Clone, Debug, Default)]
pub(super) struct Message(Vec<(Field, Item)>);

#[derive(Clone, Debug)]
enum Item {
    Int(i64),
    Uint(u64),
    Bool(bool),
    Enum(u64, &'static str),
    Bytes(ByteString),
    Text(String),
    Message(Message),
    Repeated(Vec<Item>),
}

impl Message {
    pub(super) fn new() -> Self {
        Self::default()
    }

    pub(super) fn int(self, field: Field, value: i64) -> Self {
        self.with(field, Item::Int(value))
    }

    pub(super) fn uint(self, field: Field, value: u64) -> Self {
        self.with(field, Item::Uint(value))
    }

    pub(super) fn bool(self, field: Field, value: bool) -> Self {
        self.with(field, Item::Bool(value))
    }

    /// `names` are those of the enum's values, from 0 on.
    pub(super) fn enumeration(self, field: Field, value: usize, names: &[&'static str]) -> Self {
        self.with(field, Item::Enum(value as u64, names[value]))
    }

    pub(super) fn enumerations(self, field: Field, values: &[usize], names: &[&'static str]) -> Self {
        self.with(field, Item::Repeated(values.iter().map(|value| Item::Enum(*value as u64, names[*value])).collect()))
    }

    pub(super) fn bytes(self, field: Field, value: &ByteString) -> Self {
        self.with(field, Item::Bytes(value.clone()))
    }

    pub(super) fn text(self, field: Field, value: &str) -> Self {
        self.with(field, Item::Text(value.to_owned()))
    }

    pub(super) fn texts(self, field: Field, values: &[String]) -> Self {
        self.with(field, Item::Repeated(values.iter().cloned().map(Item::Text).collect()))
    }

    pub(super) fn message(self, field: Field, value: Self) -> Self {
        self.with(field, Item::Message(value))
    }

    pub(super) fn messages(self, field: Field, values: impl IntoIterator<Item = Self>) -> Self {
        self.with(field, Item::Repeated(values.into_iter().map(Item::Message).collect()))
    }

    fn with(mut self, field: Field, item: Item) -> Self {
        self.0.push((field, item));
        self
    }

    pub(super) fn to_protobuf(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for ((number, _), item) in &self.0 {
            item.write(u64::from(*number), &mut out);
        }
        out
    }

    pub(super) fn to_json(&self) -> Value {
        self.0.iter().map(|((_, name), item)| ((*name).to_owned(), item.to_json())).collect::<Map<_, _>>().into()
    }
}

impl Item {
    fn write(&self, number: u64, out: &mut Vec<u8>) {
        let mut write = |wire_type, value, bytes: &[u8]| {
            encode_varint(number << 3 | wire_type, out);
            encode_varint(value, out);
            out.extend_from_slice(bytes);
        };
        match self {
            Self::Int(value) => write(VARINT, value.cast_unsigned(), &[]),
            Self::Uint(value) | Self::Enum(value, _) => write(VARINT, *value, &[]),
            Self::Bool(value) => write(VARINT, (*value).into(), &[]),
            Self::Bytes(bytes) => write(LENGTH_DELIMITED, bytes.len() as u64, bytes),
            Self::Text(text) => write(LENGTH_DELIMITED, text.len() as u64, text.as_bytes()),
            Self::Message(message) => Self::Bytes(message.to_protobuf().into()).write(number, out),
            Self::Repeated(items) => {
                for item in items {
                    item.write(number, out);
                }
            }
        }
    }

    fn to_json(&self) -> Value {
        match self {
            Self::Int(value) => value.to_string().into(),
            Self::Uint(value) => value.to_string().into(),
            Self::Bool(value) => (*value).into(),
            Self::Enum(_, name) => (*name).into(),
            Self::Bytes(bytes) => BASE64_STANDARD.encode(&**bytes).into(),
            Self::Text(text) => text.as_str().into(),
            Self::Message(message) => message.to_json(),
            Self::Repeated(items) => items.iter().map(Self::to_json).collect(),
        }
    }
}

/// A received message. A missing field has its default value. A malformed message is a panic, and so a violation.
#[derive(Clone, Debug)]
pub(super) enum Fields {
    /// Each field's number, and its varint or its bytes.
    Protobuf(Vec<(u32, u64, Bytes)>),
    Json(Value),
}

impl Fields {
    pub(super) fn from_protobuf(bytes: Bytes) -> Self {
        Self::parse_protobuf(bytes).expect("a message has only varints and length-delimited fields, all complete")
    }

    fn parse_protobuf(mut bytes: Bytes) -> Option<Self> {
        let mut fields = Vec::new();
        while bytes.has_remaining() {
            let key = decode_varint(&mut bytes).ok()?;
            let value = decode_varint(&mut bytes).ok()?;
            let len = match key & 7 {
                VARINT => 0,
                LENGTH_DELIMITED if value <= bytes.len() as u64 => value as usize,
                _ => return None,
            };
            fields.push(((key >> 3) as u32, value, bytes.split_to(len)));
        }
        Some(Self::Protobuf(fields))
    }

    pub(super) fn int(&self, (number, name): Field) -> i64 {
        match self {
            Self::Protobuf(fields) => fields.iter().rfind(|it| it.0 == number).map_or(0, |it| it.1.cast_signed()),
            Self::Json(json) => match &json[name] {
                Value::Null => 0,
                Value::Bool(value) => (*value).into(),
                // An unsigned field keeps its bits.
                Value::String(text) => text.parse::<i128>().expect("an integer") as i64,
                number => number.as_i64().expect("an integer"),
            },
        }
    }

    pub(super) fn uint(&self, field: Field) -> u64 {
        self.int(field).cast_unsigned()
    }

    pub(super) fn bool(&self, field: Field) -> bool {
        self.int(field) != 0
    }

    pub(super) fn enumeration(&self, field: Field, names: &[&str]) -> usize {
        match self {
            Self::Json(json) if json[field.1].is_string() => {
                names.iter().position(|name| json[field.1] == *name).expect("a value of the enum")
            }
            _ => self.uint(field) as usize,
        }
    }

    pub(super) fn bytes(&self, field: Field) -> ByteString {
        self.all_bytes(field).pop().unwrap_or_default()
    }

    pub(super) fn all_bytes(&self, field: Field) -> Vec<ByteString> {
        let decode = |json: &Value| BASE64_STANDARD.decode(json.as_str().expect("a string")).expect("base64").into();
        self.each(field, |bytes| bytes.into(), decode)
    }

    pub(super) fn text(&self, field: Field) -> String {
        self.texts(field).pop().unwrap_or_default()
    }

    pub(super) fn texts(&self, field: Field) -> Vec<String> {
        let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).expect("a string is UTF-8");
        self.each(field, text, |json| json.as_str().expect("a string").to_owned())
    }

    pub(super) fn message(&self, field: Field) -> Option<Self> {
        self.messages(field).pop()
    }

    pub(super) fn messages(&self, field: Field) -> Vec<Self> {
        self.each(field, |bytes| Self::from_protobuf(bytes.clone()), |json| Self::Json(json.clone()))
    }

    /// The revision in the response's header.
    pub(super) fn revision(&self) -> i64 {
        self.message((1, "header")).map_or(0, |header| header.int((3, "revision")))
    }

    fn each<T>(&self, (number, name): Field, protobuf: impl Fn(&Bytes) -> T, json: impl Fn(&Value) -> T) -> Vec<T> {
        match self {
            Self::Protobuf(fields) => fields.iter().filter(|it| it.0 == number).map(|it| protobuf(&it.2)).collect(),
            Self::Json(object) => match &object[name] {
                Value::Null => Vec::new(),
                Value::Array(values) => values.iter().map(json).collect(),
                value => vec![json(value)],
            },
        }
    }
}

/// Protobuf has no names, so its fields are shown with their numbers.
impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = match self {
            Self::Json(json) => return f.write_str(&quote::gateway(json)),
            Self::Protobuf(fields) => fields,
        };
        let field = |(number, varint, bytes): &(u32, u64, Bytes)| {
            // Without a schema, a nested message shows in its first byte: the tags of fields 1 to 3 are not printable.
            let nested =
                bytes.first().filter(|tag| tag.is_ascii_control()).and_then(|_| Self::parse_protobuf(bytes.clone()));
            match nested {
                Some(nested) => format!("field {number}: {nested}"),
                None if bytes.is_empty() => format!("field {number}: {varint}"),
                None => format!("field {number}: {}", ByteString::from(bytes)),
            }
        };
        write!(f, "({})", list(fields.iter().map(field)))
    }
}
