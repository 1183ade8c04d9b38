//! Long texts, such as padded values, in few characters.

/// The beginning and the end of a text that is longer than about `chars_max`, with the number of characters left out.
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

/// Replaces a character that is repeated many times, as in padded values, by one with its count.
pub(crate) fn collapse_runs(text: &str) -> String {
    const RUN_MIN: usize = 20;
    let (mut brief, mut rest) = (String::new(), text);
    while let Some(one) = rest.chars().next() {
        let run = rest.chars().take_while(|other| *other == one).count();
        let (run_text, after) = rest.split_at(run * one.len_utf8());
        match run < RUN_MIN {
            true => brief.push_str(run_text),
            false => brief.push_str(&format!("{one}×{run}")),
        }
        rest = after;
    }
    brief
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
