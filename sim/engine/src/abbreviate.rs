//! Abbreviates long texts, such as padded values.

/// Replaces the middle of a text longer than about `chars_max` with the number of omitted characters.
pub(crate) fn shorten(text: &str, chars_max: usize) -> String {
    let chars = text.chars().count();
    if chars <= chars_max {
        return text.to_owned();
    }
    let tail = chars_max / 4;
    let head: String = text.chars().take(chars_max - tail).collect();
    let end: String = text.chars().skip(chars - tail).collect();
    format!("{head}…({} more)…{end}", chars - chars_max)
}

/// Replaces a long run of one character, as in padded values, with the character and its count.
pub(crate) fn collapse_runs(text: &str) -> String {
    const RUN_MIN: usize = 20;
    let mut collapsed = String::new();
    let mut rest = text;
    while let Some(one) = rest.chars().next() {
        let run = rest.chars().take_while(|other| *other == one).count();
        let (run_text, after) = rest.split_at(run * one.len_utf8());
        if run < RUN_MIN {
            collapsed.push_str(run_text);
        } else {
            collapsed.push_str(&format!("{one}×{run}"));
        }
        rest = after;
    }
    collapsed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_text_states_omitted_length() {
        assert_eq!(shorten("äbc", 3), "äbc");
        assert_eq!(shorten(&"x".repeat(30), 8), "xxxxxx…(22 more)…xx");
        assert_eq!(collapse_runs(&format!("c1-{}ääb", "x".repeat(20))), "c1-x×20ääb");
        assert_eq!(collapse_runs(&"x".repeat(19)), "x".repeat(19));
    }
}
