//! The JSON of etcd's gRPC gateway: 64-bit integers as strings, bytes in base64, enums by name, defaults omitted. The
//! parser also accepts numbers, both base64 alphabets and lowerCamelCase names, and ignores unknown fields.

mod messages;
mod objects;

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use serde_json::Map;
pub use serde_json::Value;

pub use self::objects::{Nesting, Objects};

/// The names of an enum's values, from 0 on. Empty for everything else.
pub type Names = &'static [&'static str];

/// A message, or the value of a field. [`json_message!`](crate::json_message) implements it for a message.
pub trait Json: Sized {
    /// Converts a parsed JSON value.
    ///
    /// # Errors
    /// The invalid field, and its expected type.
    fn read(value: &Value, names: Names) -> Result<Self, String>;

    /// Appends the value as JSON.
    fn write(&self, names: Names, out: &mut String);
}

/// Parses a message. An empty text is a message without fields.
///
/// # Errors
/// The syntax error or the invalid field.
pub fn parse<T: Json + Default>(text: &[u8]) -> Result<T, String> {
    if text.trim_ascii().is_empty() {
        return Ok(T::default());
    }
    T::read(&serde_json::from_slice(text).map_err(|error| format!("the request is not valid JSON: {error}"))?, &[])
}

/// Serializes a message.
pub fn text(message: &impl Json) -> String {
    let mut text = String::new();
    message.write(&[], &mut text);
    text
}

/// Implements [`Json`] for a struct. List every field in output order: `field`, then its JSON name in quotes if that
/// differs, then an enum's names in brackets or a `oneof`'s variants in braces.
#[doc(hidden)]
#[macro_export]
macro_rules! json_message {
    ($($message:ident {
        $($field:ident $($name:literal)? $([$($value:literal),*])? $({$($oneof:tt)*})?),* $(,)?
    })*) => {$(
        impl $crate::json::Json for $message {
            fn read(value: &$crate::json::Value, _: $crate::json::Names) -> Result<Self, String> {
                let _object = value.as_object().ok_or("must be an object")?;
                Ok(Self {$(
                    $field: $crate::json_message!(
                        @read _object [$($name,)? stringify!($field)] [$($($value),*)?] $($($oneof)*)?
                    )
                ),*})
            }

            fn write(&self, _: $crate::json::Names, out: &mut String) {
                out.push('{');
                $($crate::json_message!(
                    @write out (&self.$field) [$($name,)? stringify!($field)] [$($($value),*)?] $($($oneof)*)?
                );)*
                out.push('}');
            }
        }
    )*};
    (@read $object:ident $name:tt $names:tt) => {
        $crate::json::read_field($object, $name[0], &$names)?.unwrap_or_default()
    };
    (@read $object:ident $_name:tt $_names:tt $($variant:path: $name:literal),+) => {
        None$(.or($crate::json::read_field($object, $name, &[])?.map($variant)))+
    };
    (@write $out:ident ($field:expr) $name:tt $names:tt) => {
        if $crate::json::is_set($field) {
            $crate::json::write_field($name[0], $field, &$names, $out);
        }
    };
    (@write $out:ident ($field:expr) $_name:tt $_names:tt $($variant:path: $name:literal),+) => {
        match $field {
            $(Some($variant(value)) => $crate::json::write_field($name, value, &[], $out),)+
            None => {}
        }
    };
}

/// The field of an object; `None` if it is missing or `null`.
///
/// # Errors
/// As [`Json::read`].
pub fn read_field<T: Json>(object: &Map<String, Value>, name: &str, names: Names) -> Result<Option<T>, String> {
    let value = object.get(name).or_else(|| object.get(&lower_camel(name))).filter(|value| !value.is_null());
    value.map(|value| T::read(value, names).map_err(|why| format!("{name}: {why}"))).transpose()
}

/// Whether a field has to be written.
pub fn is_set<T: Default + PartialEq>(value: &T) -> bool {
    *value != T::default()
}

/// Appends a field to an open object.
pub fn write_field(name: &str, value: &impl Json, names: Names, out: &mut String) {
    let comma = if out.ends_with('{') { "" } else { "," };
    out.extend([comma, "\"", name, "\":"]);
    value.write(names, out);
}

fn lower_camel(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        camel.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        camel.extend(letters);
    }
    camel
}

fn integer<T: TryFrom<i128>>(value: &Value) -> Option<T> {
    // Some languages write 60 as 60.0. A larger float may have been rounded.
    let whole = |float: f64| (float.fract() == 0.0 && float.abs() < 9e15).then_some(float as i128);
    let wide = match value {
        Value::String(digits) => digits.parse().ok()?,
        Value::Number(number) => number.as_i128().or_else(|| whole(number.as_f64()?))?,
        _ => return None,
    };
    wide.try_into().ok()
}

macro_rules! integers {
    ($($integer:ty: $format:literal),*) => {$(
        impl Json for $integer {
            fn read(value: &Value, _: Names) -> Result<Self, String> {
                integer(value).ok_or_else(|| format!("must be an integer from {} to {}", Self::MIN, Self::MAX))
            }

            fn write(&self, _: Names, out: &mut String) {
                write!(out, $format, self).expect("writing to a string cannot fail");
            }
        }
    )*};
}

integers!(i64: "\"{}\"", u64: "\"{}\"", u32: "{}");

/// An enum.
impl Json for i32 {
    fn read(value: &Value, names: Names) -> Result<Self, String> {
        let named = (0..).zip(names).find(|(_, name)| value == **name).map(|(number, _)| number);
        named.or_else(|| integer(value)).ok_or_else(|| format!("must be one of {}", names.join(", ")))
    }

    fn write(&self, names: Names, out: &mut String) {
        match usize::try_from(*self).ok().and_then(|at| names.get(at)) {
            Some(name) => out.extend(["\"", name, "\""]),
            None => out.push_str(&self.to_string()),
        }
    }
}

impl Json for bool {
    fn read(value: &Value, _: Names) -> Result<Self, String> {
        Ok(value.as_bool().ok_or("must be true or false")?)
    }

    fn write(&self, _: Names, out: &mut String) {
        out.push_str(if *self { "true" } else { "false" });
    }
}

impl Json for String {
    fn read(value: &Value, _: Names) -> Result<Self, String> {
        Ok(value.as_str().ok_or("must be a string")?.to_owned())
    }

    fn write(&self, _: Names, out: &mut String) {
        out.push_str(&Value::from(self.as_str()).to_string());
    }
}

impl Json for Bytes {
    fn read(value: &Value, _: Names) -> Result<Self, String> {
        let wrong = "must be a string in base64, such as \"Zm9v\" for foo";
        // The `base64` command wraps long lines.
        let text = value.as_str().ok_or(wrong)?.replace(['\n', '\r'], "");
        let text = text.trim_end_matches('=');
        Ok(STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text)).map_err(|_| wrong)?.into())
    }

    fn write(&self, _: Names, out: &mut String) {
        out.push('"');
        STANDARD.encode_string(self, out);
        out.push('"');
    }
}

impl<T: Json> Json for Option<T> {
    fn read(value: &Value, names: Names) -> Result<Self, String> {
        T::read(value, names).map(Some)
    }

    fn write(&self, names: Names, out: &mut String) {
        match self {
            Some(value) => value.write(names, out),
            None => out.push_str("null"),
        }
    }
}

impl<T: Json> Json for Vec<T> {
    fn read(value: &Value, names: Names) -> Result<Self, String> {
        value.as_array().ok_or("must be a list")?.iter().map(|item| T::read(item, names)).collect()
    }

    fn write(&self, names: Names, out: &mut String) {
        out.push('[');
        for (at, item) in self.iter().enumerate() {
            if at > 0 {
                out.push(',');
            }
            item.write(names, out);
        }
        out.push(']');
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{RangeRequest, TxnRequest};

    #[test]
    fn lenient_json_is_parsed_and_canonical_json_is_written() {
        let loose = br#"{"compare": [{"target": 1, "key": "-_8", "createRevision": 0}], "other": 1, "failure": null,
            "success": [{"requestRange": {"key": "Zm\n9v", "limit": 2.0, "sort_order": "DESCEND",
            "keys_only": false}}]}"#;
        let strict = concat!(
            r#"{"compare":[{"target":"CREATE","key":"+/8=","create_revision":"0"}],"#,
            r#""success":[{"request_range":{"key":"Zm9v","limit":"2","sort_order":"DESCEND"}}]}"#,
        );
        let txn: TxnRequest = parse(loose).expect("a transaction");
        assert_eq!(text(&txn), strict);
        assert_eq!(parse(strict.as_bytes()), Ok(txn));
        assert_eq!(parse(b" \n"), Ok(TxnRequest::default()));
    }

    #[test]
    fn an_error_names_the_field_and_its_expected_type() {
        for (wrong, expected) in [
            (r#"{"key": "a b"}"#, "key: must be a string in base64"),
            (r#"{"limit": "9223372036854775808"}"#, "limit: must be an integer"),
            (r#"{"limit": 1.5}"#, "limit: must be an integer"),
            (r#"{"sort_order": "UP"}"#, "sort_order: must be one of NONE, ASCEND, DESCEND"),
            ("[]", "must be an object"),
            ("{", "the request is not valid JSON"),
        ] {
            let error = parse::<RangeRequest>(wrong.as_bytes()).expect_err(wrong);
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
