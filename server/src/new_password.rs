//! Checks a password that is about to be set from a file.

/// Rejects characters that the author of the file cannot see, and so would not type. The error says why and what to do.
///
/// Existing passwords are not checked, so that whoever has such a password can still authenticate.
pub(crate) fn check(password: &str) -> Result<(), String> {
    if password.contains('\0') {
        return Err("the password has zero bytes, as text in UTF-16 does; save the file as UTF-8".to_owned());
    }
    let places = [
        ("ends in", password.chars().next_back().filter(|c| is_invisible(*c))),
        ("begins with", password.chars().next().filter(|c| is_invisible(*c))),
        ("contains", password.chars().find(|c| c.is_control() && *c != '\t')),
    ];
    let Some((place, found)) = places.into_iter().find_map(|(place, found)| Some((place, found?))) else {
        return Ok(());
    };
    let name = match found {
        ' ' => "a space".to_owned(),
        _ => format!("the invisible character U+{:04X}", u32::from(found)),
    };
    Err(format!("the password {place} {name}, which everyone would have to type; remove it"))
}

/// The last ones are the characters without width that come with copied text.
fn is_invisible(c: char) -> bool {
    c.is_whitespace() || c.is_control() || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unseen_characters_are_rejected() {
        for password in ["a", "two words", "a\tb", "pässwörd", "\"a\"", "a\u{200c}b"] {
            assert_eq!(check(password), Ok(()), "{password:?}");
        }
        for password in ["a ", " a", "a\t", "a\u{a0}", "a\u{200b}", "a\rb", "a\0b\0", "a\u{1a}", " "] {
            assert!(check(password).is_err(), "{password:?}");
        }
    }
}
