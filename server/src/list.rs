//! Lists as they are written in flags, variables and queries.

use std::fmt::Display;
use std::str::FromStr;

/// Items with commas between them. Blanks and line ends may be around each item, and a comma behind the last.
///
/// An empty item is an error, and so is an empty list: a variable in a script was probably not set. The name of a flag's value ends
/// with [`ENDS_NAME`] if it is a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct List<T>(pub(crate) Vec<T>);

/// See [`List`].
pub(crate) const ENDS_NAME: &str = ",…";

impl<T: FromStr<Err: Display>> FromStr for List<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let item = |(place, item): (usize, &str)| match item.trim() {
            "" => Err(format!("item {place} of the list is empty; write it, or remove its comma")),
            item if item == text => item.parse().map_err(|error| format!("{error}")),
            item => item.parse().map_err(|error| format!("{item:?}: {error}")),
        };
        (1..).zip(text.strip_suffix(',').unwrap_or(text).split(',')).map(item).collect::<Result<_, _>>().map(Self)
    }
}

/// The items of a flag that may be repeated.
pub(crate) fn items<T>(lists: Vec<List<T>>) -> Vec<T> {
    lists.into_iter().flat_map(|List(items)| items).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_and_a_last_comma_mean_nothing() {
        for text in ["1,2", "1, 2", " 1 ,\n\t2\n", "1,2,", "1, 2, "] {
            assert_eq!(text.parse(), Ok(List(vec![1, 2])), "{text:?}");
        }
    }

    #[test]
    fn the_item_that_is_wrong_is_named() {
        for (text, part) in [("", "item 1"), (",", "item 1"), ("1,,2", "item 2"), ("1,,", "item 2"), ("1, x", "\"x\"")]
        {
            let error = text.parse::<List<u8>>().expect_err(text);
            assert!(error.contains(part), "{text:?}: {error}");
        }
    }
}
