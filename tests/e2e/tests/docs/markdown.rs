//! Splits a page into fenced blocks and prose.

/// A fenced code block.
#[derive(Debug)]
pub struct Block {
    /// The number of the line with the opening fence.
    pub line: usize,
    /// What follows the opening fence, such as `sh` or `rust,ignore`.
    pub language: String,
    /// The contents, without the indentation of the fence.
    pub text: String,
    pub marker: Option<Marker>,
}

/// A comment on the line before a block that says how the block is tested.
#[derive(Debug, PartialEq)]
pub enum Marker {
    TestedBy(String),
    From(String),
    SentTo { method: String, path: String },
}

impl Marker {
    fn parse(line: &str) -> Option<Self> {
        match line.trim().strip_prefix("<!-- ")?.strip_suffix(" -->")?.split_once(": ")? {
            ("tested by", path) => Some(Self::TestedBy(path.to_owned())),
            ("from", path) => Some(Self::From(path.to_owned())),
            ("sent to", request) => {
                request.split_once(' ').map(|(method, path)| Self::SentTo { method: method.into(), path: path.into() })
            }
            _ => None,
        }
    }
}

/// The page's blocks, including those in lists and quotes, and the text outside of them.
fn split(page: &str) -> (Vec<Block>, String) {
    let mut blocks = Vec::new();
    let mut prose = String::new();
    let mut previous = "";
    let mut lines = page.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        let content = line.trim_start_matches([' ', '>']);
        if content.starts_with("```") || content.starts_with("~~~") {
            let language = content.trim_start_matches(['`', '~']);
            let indent = &line[..line.len() - content.len()];
            let opening = &line[..line.len() - language.len()];
            let mut text = String::new();
            loop {
                let (line, _) = lines.next().unwrap_or_else(|| panic!("the block in line {number} does not end"));
                if line.trim_end() == opening {
                    break;
                }
                text.extend([line.strip_prefix(indent).unwrap_or(line), "\n"]);
            }
            blocks.push(Block {
                line: number,
                language: language.trim().into(),
                text,
                marker: Marker::parse(previous),
            });
        } else {
            prose.extend([line.trim(), "\n"]);
        }
        previous = content;
    }
    (blocks, prose)
}

pub fn blocks(page: &str) -> Vec<Block> {
    split(page).0
}

/// The text between backticks, outside of blocks. A span can continue on the next line of its paragraph.
pub fn code_spans(page: &str) -> Vec<String> {
    let prose = split(page).1;
    let spans = prose.split("\n\n").flat_map(|paragraph| paragraph.split('`').skip(1).step_by(2));
    spans.map(|span| span.replace('\n', " ")).collect()
}

#[test]
fn finds_indented_blocks_and_wrapped_spans() {
    let page =
        "1. Run `quorate\n   ready`:\n\n   <!-- from: a -->\n   ```sh\n   b `c`\n     d\n   ```\n   ```\n   ```\n";
    let [first, second] = &blocks(page)[..] else { panic!("{:?}", blocks(page)) };
    assert_eq!((first.line, &*first.language, &*first.text), (5, "sh", "b `c`\n  d\n"));
    assert_eq!((&first.marker, &second.marker), (&Some(Marker::From("a".into())), &None));
    assert_eq!(code_spans(page), ["quorate ready"]);
}
