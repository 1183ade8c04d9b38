//! Loads a configuration file as etcd's YAML library does. `YamlLoader` would reject a repeated key, has no merge keys,
//! and expands aliases without a limit.

use std::collections::BTreeMap;
use std::str::Chars;

use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::{ScanError, TScalarStyle};

/// etcd's keys are nested three deep.
const DEPTH_MAX: usize = 32;
/// The most [weight](Node::weight) that anchors and aliases may copy.
const COPIED_MAX: usize = 1 << 20;
/// Each insertion of whitespace parses the file again.
const INSERTIONS_MAX: usize = 200;
/// Deeper than any of etcd's keys is indented.
const INDENT: &str = "                ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Node {
    Null,
    /// The text as written: its meaning depends on the key.
    Scalar(String),
    List(Vec<Node>),
    /// The last value of a repeated key counts.
    Map(BTreeMap<String, Node>),
}

/// The first document. Nothing after it is parsed.
pub(super) fn load(bytes: &[u8]) -> Result<Node, String> {
    let text = decode(bytes).ok_or("this is not text in UTF-8 or UTF-16; name etcd's configuration file")?;
    let text = with_whitespace(text.trim_start_matches('\u{feff}').to_owned());
    let mut loader = Loader { parser: Parser::new_from_str(&text), anchors: BTreeMap::new(), copied: 0 };
    Ok(loader.node(0)?.unwrap_or(Node::Null))
}

/// Windows PowerShell writes UTF-16 with a byte order mark.
fn decode(bytes: &[u8]) -> Option<String> {
    let unit = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8(bytes.to_vec()).ok(),
    };
    let units: Option<Vec<_>> = bytes.chunks(2).map(|pair| pair.try_into().ok().map(unit)).collect();
    String::from_utf16(&units?).ok()
}

/// Adds the whitespace that YAML 1.2 requires and etcd's parser does not, where it has no effect on a value.
fn with_whitespace(mut text: String) -> String {
    for _ in 0..INSERTIONS_MAX {
        let Some((at, spaces)) = first_error(&text).and_then(|error| missing_whitespace(&text, &error)) else { break };
        text.insert_str(at, spaces);
    }
    text
}

fn first_error(text: &str) -> Option<ScanError> {
    let mut parser = Parser::new_from_str(text);
    loop {
        match parser.next_token() {
            Ok((Event::DocumentEnd | Event::StreamEnd, _)) => return None,
            Ok(_) => {}
            Err(error) => return Some(error),
        }
    }
}

/// The byte offset at which whitespace would prevent the error, and that whitespace.
fn missing_whitespace(text: &str, error: &ScanError) -> Option<(usize, &'static str)> {
    let starts = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1));
    let mut lines = starts.skip(error.marker().line().checked_sub(1)?);
    let line = lines.next()?;
    match error.info() {
        "invalid indentation" | "invalid indentation in flow construct" => Some((line, INDENT)),
        // The marker is at the opening quote.
        "invalid indentation in quoted scalar" => Some((lines.find(|at| !text[*at..].starts_with(INDENT))?, INDENT)),
        "':' must be followed by a valid YAML whitespace"
        | "comments must be separated from other tokens by whitespace" => {
            Some((line + text[line..].char_indices().nth(error.marker().col())?.0, " "))
        }
        _ => None,
    }
}

struct Loader<'a> {
    parser: Parser<Chars<'a>>,
    anchors: BTreeMap<usize, Node>,
    copied: usize,
}

impl Loader<'_> {
    /// `None` at the end of the enclosing list, map or file.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, String> {
        if depth > DEPTH_MAX {
            return Err(format!("this is nested more than {DEPTH_MAX} deep; name etcd's configuration file"));
        }
        let (event, _) = self.parser.next_token().map_err(|error| format!("this is not YAML: {error}"))?;
        let (node, anchor) = match event {
            Event::Nothing | Event::StreamStart | Event::DocumentStart => return self.node(depth),
            Event::StreamEnd | Event::DocumentEnd | Event::SequenceEnd | Event::MappingEnd => return Ok(None),
            Event::Alias(anchor) => {
                let node = self.anchors.get(&anchor).ok_or("an anchor contains its own alias; remove that alias")?;
                (copy(node, &mut self.copied)?, 0)
            }
            Event::Scalar(text, TScalarStyle::Plain, anchor, None)
                if matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL") =>
            {
                (Node::Null, anchor)
            }
            Event::Scalar(text, _, anchor, _) => (Node::Scalar(text), anchor),
            Event::SequenceStart(anchor, _) => {
                let items = std::iter::from_fn(|| self.node(depth + 1).transpose());
                (Node::List(items.collect::<Result<_, _>>()?), anchor)
            }
            Event::MappingStart(anchor, _) => (Node::Map(self.map(depth + 1)?), anchor),
        };
        if anchor != 0 {
            self.anchors.insert(anchor, copy(&node, &mut self.copied)?);
        }
        Ok(Some(node))
    }

    fn map(&mut self, depth: usize) -> Result<BTreeMap<String, Node>, String> {
        let mut map = BTreeMap::new();
        while let Some(key) = self.node(depth)? {
            let Node::Scalar(key) = key else { return Err("a key is not a name; write lines key: value".to_owned()) };
            let value = self.node(depth)?.unwrap_or(Node::Null);
            if key != "<<" {
                map.insert(key, value);
                continue;
            }
            // The first of several maps wins. Unlike in YAML's specification, a merge also replaces the keys above it.
            let merged = if let Node::List(maps) = value { maps } else { vec![value] };
            for other in merged.into_iter().rev() {
                let Node::Map(other) = other else { return Err("<< must have a map, or a list of maps".to_owned()) };
                map.extend(other);
            }
        }
        Ok(map)
    }
}

fn copy(node: &Node, copied: &mut usize) -> Result<Node, String> {
    *copied += node.weight();
    if *copied > COPIED_MAX {
        return Err("its anchors and aliases expand to more than 1 MiB; write the values in place".to_owned());
    }
    Ok(node.clone())
}

impl Node {
    /// About the bytes that it takes in memory.
    fn weight(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Null => 0,
                Self::Scalar(text) => text.len(),
                Self::List(items) => items.iter().map(Self::weight).sum(),
                Self::Map(map) => map.iter().map(|(key, value)| key.len() + value.weight()).sum(),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_spellings_load_like_the_plain_form() {
        for (text, plain) in [
            ("a: 1\nb: {c: 1}\na: 2\nb: {d: 1}", "{a: 2, b: {d: 1}}"),
            ("\u{feff}a: 1\r\nb:\r\n", "{a: 1, b: ~}"),
            ("{\n\t\"a\":\t1,\n\t\"b\":null\n}", "{a: 1, b: NULL}"),
            ("---\na: 1\n---\n[", "{a: 1}"),
            ("# nothing", "~"),
            ("é:\ta\nb: 'é'# c", "{é: a, b: é}"),
            ("a:\n  b: [\nc,\n  d\n  ]\ne: 1", "{a: {b: [c, d]}, e: 1}"),
            ("a: 'b,\nc,\nd'\ne: 1", "{a: 'b, c, d', e: 1}"),
            ("a: &x [1]\nb: *x", "{a: [1], b: [1]}"),
            ("a: 0\n<<: [{a: 1, b: 1}, {a: 2, c: 2}]\nb: 3", "{a: 1, b: 3, c: 2}"),
        ] {
            assert_eq!(load(text.as_bytes()).expect(text), load(plain.as_bytes()).expect(plain), "{text}");
        }
        for bytes in [b"\xff\xfe[\0a\0]\0", b"\xfe\xff\0[\0a\0]"] {
            assert_eq!(load(bytes), Ok(Node::List(vec![Node::Scalar("a".to_owned())])));
        }
        assert_eq!(load(b"'null'"), Ok(Node::Scalar("null".to_owned())));
    }

    #[test]
    fn depth_and_expansion_are_bounded() {
        let doubled: String = (1..64).map(|n| format!("k{n}: &k{n} [*k{0}, *k{0}]\n", n - 1)).collect();
        for (bytes, part) in [
            (format!("k0: &k0 a\n{doubled}").into_bytes(), "expand"),
            ("- ".repeat(10_000).into_bytes(), "nested"),
            (b"a: &a [*a]".to_vec(), "own alias"),
            (b"a: 'b\nc: d\n".to_vec(), "not YAML"),
            (b"a: [b\nc: d\n".to_vec(), "not YAML"),
            (b"<<: 1".to_vec(), "<<"),
            (b"[a]: 1".to_vec(), "key: value"),
            (b"\xff\xfea".to_vec(), "UTF-8"),
        ] {
            assert!(load(&bytes).is_err_and(|error| error.contains(part)), "{part}");
        }
    }
}
