//! Large values in a small history: the value `"1.2+300"` is sent with 300 spaces before its closing quote.

use e2e::Random;

/// The suffix of a random value. Even with the largest padding, all keys fit into one page of a listing.
pub fn random_suffix(random: &mut Random) -> String {
    match random.below(100) {
        0..2 => "+300000".to_owned(),
        2..15 => format!("+{}", random.below(8000)),
        _ => String::new(),
    }
}

/// A value of the history, as it is sent.
pub fn pad(value: &str) -> String {
    let text = value.trim_matches('"');
    let spaces = text.split_once('+').map_or(0, |(_, count)| count.parse().expect("a number"));
    format!("\"{text}{}\"", " ".repeat(spaces))
}

/// A value that was read, as the history has it.
pub fn unpad(padded: &str) -> String {
    let value = padded.split_once(' ').map_or_else(|| padded.to_owned(), |(text, _)| format!("{text}\""));
    assert!(pad(&value) == padded, "the padding of {value} has changed");
    value
}
