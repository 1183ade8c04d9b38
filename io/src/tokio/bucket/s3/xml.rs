//! Reads the XML documents of S3, in which only the text of elements matters.

use std::str;

use xmlparser::{ElementEnd, Token, Tokenizer};

/// Bounds the memory of the paths. The longest that S3 has is about half as long.
const PATH_BYTES_MAX: usize = 128;

/// The elements of a document in the order of their end tags: the root is last.
#[derive(Default)]
pub(super) struct XmlDocument {
    pub(super) elements: Vec<XmlElement>,
}

pub(super) struct XmlElement {
    /// The names from the root down, without namespaces: `Error/Code`.
    pub(super) path: String,
    pub(super) text: String,
}

impl XmlDocument {
    /// Returns `None` if the document is malformed or incomplete.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        // A server may send whitespace to keep the connection alive.
        let text = str::from_utf8(bytes).ok()?.trim_start();
        let mut open: Vec<XmlElement> = Vec::new();
        let mut elements = Vec::new();
        for token in Tokenizer::from(text) {
            match token.ok()? {
                Token::ElementStart { local, .. } => {
                    let path = match open.last() {
                        Some(parent) => format!("{}/{local}", parent.path),
                        None => local.to_string(),
                    };
                    if path.len() > PATH_BYTES_MAX {
                        return None;
                    }
                    open.push(XmlElement { path, text: String::new() });
                }
                Token::ElementEnd { end: ElementEnd::Close(..) | ElementEnd::Empty, .. } => elements.push(open.pop()?),
                Token::Text { text } => open.last_mut()?.text.push_str(&unescape(&text)?),
                Token::Cdata { text, .. } => open.last_mut()?.text.push_str(&text),
                _ => {}
            }
        }
        (open.is_empty() && !elements.is_empty()).then_some(Self { elements })
    }

    /// The text of the first element with this path.
    pub(super) fn text(&self, path: &str) -> Option<&str> {
        self.elements.iter().find(|element| element.path == path).map(|element| element.text.as_str())
    }
}

/// Makes text valid as the content of an element.
pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn unescape(text: &str) -> Option<String> {
    let mut pieces = text.split('&');
    let mut unescaped = pieces.next()?.to_owned();
    for piece in pieces {
        let (entity, rest) = piece.split_once(';')?;
        unescaped.push(character_of(entity)?);
        unescaped.push_str(rest);
    }
    Some(unescaped)
}

fn character_of(entity: &str) -> Option<char> {
    match entity {
        "amp" => Some('&'),
        "apos" => Some('\''),
        "gt" => Some('>'),
        "lt" => Some('<'),
        "quot" => Some('"'),
        _ => match entity.strip_prefix("#x") {
            Some(digits) => char::from_u32(u32::from_str_radix(digits, 16).ok()?),
            None => char::from_u32(entity.strip_prefix('#')?.parse().ok()?),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_unescaped_and_no_truncation_is_accepted() {
        let text = r#" <?xml version="1.0"?> <A xmlns="x"><B>&lt;&#34;&#x41;&amp;amp;<![CDATA[&]]></B><C/></A>"#;
        let document = XmlDocument::parse(text.as_bytes()).unwrap();
        assert_eq!(document.text("A/B"), Some("<\"A&amp;&"));
        assert_eq!(document.text("A/C"), Some(""));
        for length in 0..text.len() {
            assert!(XmlDocument::parse(&text.as_bytes()[..length]).is_none(), "{length}");
        }
    }
}
