//! Comma-separated lists in flags, variables and queries.

use std::fmt::Display;
use std::str::FromStr;

/// Comma-separated items. Whitespace around items and a trailing comma are ignored.
///
/// An empty item or list is an error, because it is usually an unset variable in a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommaList<T>(pub Vec<T>);

/// The end of the value name of every flag that takes a list.
pub const LIST_SUFFIX: &str = ",…";

impl<T: FromStr<Err: Display>> FromStr for CommaList<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let item = |(index, item): (usize, &str)| match item.trim() {
            "" => Err(format!("item {index} of the list is empty; write it, or remove its comma")),
            item if item == text => item.parse().map_err(|error| format!("{error}")),
            item => item.parse().map_err(|error| format!("{item:?}: {error}")),
        };
        (1..).zip(text.strip_suffix(',').unwrap_or(text).split(',')).map(item).collect::<Result<_, _>>().map(Self)
    }
}

/// The items of a flag that may be repeated.
pub fn items<T>(lists: Vec<CommaList<T>>) -> Vec<T> {
    lists.into_iter().flat_map(|CommaList(items)| items).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whitespace_and_trailing_comma_are_ignored() {
        for text in ["1,2", "1, 2", " 1 ,\n\t2\n", "1,2,", "1, 2, "] {
            assert_eq!(text.parse(), Ok(CommaList(vec![1, 2])), "{text:?}");
        }
    }

    #[test]
    fn error_names_the_invalid_item() {
        for (text, part) in [("", "item 1"), (",", "item 1"), ("1,,2", "item 2"), ("1,,", "item 2"), ("1, x", "\"x\"")]
        {
            let error = text.parse::<CommaList<u8>>().expect_err(text);
            assert!(error.contains(part), "{text:?}: {error}");
        }
    }
}
