//! Random choices, and the clients' inputs: unusual keys and documents.

/// A seeded random number generator.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Each `stream` of a seed is a different sequence.
    pub fn new(seed: u64, stream: u64) -> Self {
        let mut rng = Self(seed.wrapping_mul(0x2545_f491_4f6c_dd1d) ^ stream.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        rng.below(2);
        rng
    }

    /// A number below `bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        // Marsaglia's xorshift. Its high bits are the good ones.
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 24) % bound
    }

    /// True with probability 1/`count`.
    pub fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        let count = u64::try_from(items.len()).expect("a usize fits");
        &items[usize::try_from(self.below(count)).expect("it is below a usize")]
    }
}

/// All keys: a few plain ones for contention, and keys that a server might confuse or truncate.
pub fn keys() -> Vec<Vec<u8>> {
    let plain = ["a", "b", "c", "list/1", "list/2", "list/3", "list/10", "list", "list/", "lisu", "A", "a/b/c"];
    let paths = [".", "..", "a/..", "a/../b", "/", "//", "/a", "a/", "a//b", "a/./b", "kv/a"];
    let signs =
        ["%", "%2F", "a%2Fb", "a/b", "+", " ", "a b", "a+b", "?", "a?prefix=b", "a&limit=1", "#", "\"", "\\", "*"];
    let texts = plain.iter().chain(&paths).chain(&signs).map(|key| key.as_bytes().to_vec());
    let unicode = ["\u{e9}", "e\u{301}", "\u{1f980}", "\u{feff}"].map(|key| key.as_bytes().to_vec());
    let bytes: [&[u8]; 6] = [b"\0", b"a\0", b"a\0b", b"\xff", b"\xff\xff", b"a\n\r\x7f"];
    let long = [vec![b'k'; 4096], [vec![b'k'; 4095], b"l".to_vec()].concat(), vec![0xff; 4096]];
    texts.chain(unicode).chain(bytes.map(<[u8]>::to_vec)).chain(long).collect()
}

/// A unique document: each contains the name of its writer. A few are large.
pub fn document(writer: &str, rng: &mut Rng) -> String {
    match rng.below(100) {
        0..40 => format!("\"{writer}\""),
        40..50 => format!("{{\"by\": \"{writer}\", \"max\": 9007199254740993, \"max\":-0.0e-0}}"),
        50..60 => format!("[ 1e999,\t\"{writer}\" , null,\n{{}}, 0.10000000000000000000000001]"),
        60..70 => format!("{{\"\":\"\\u0000\\\"\\/\u{1f980}\\ud83e\\udd80\",\"{writer}\":[]}}"),
        // Numbers that are equal as floats.
        70..80 => format!("1{}", writer.replace('-', "00000000000000000000")),
        80..85 => format!("{}\"{writer}\"{}", "[".repeat(96), "]".repeat(96)),
        85..98 => format!("[\"{writer}\",\"{}\"]", "x".repeat(usize::try_from(rng.below(8000)).unwrap_or(0))),
        98 => format!("\"{writer}{}\"", " ".repeat(300_000)),
        // The maximum size.
        _ => format!("\"{writer}{}\"", "y".repeat((1 << 20) - 2 - writer.len())),
    }
}

/// Percent-encodes a key for a path or a query, in one of many equivalent ways.
pub fn encoded(key: &[u8], rng: &mut Rng) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte);
    let all = rng.one_in(8);
    let encode = |byte: &u8| match (is_plain(*byte) && !all, byte % 2) {
        (true, _) => char::from(*byte).to_string(),
        (false, 0) => format!("%{byte:02X}"),
        (false, _) => format!("%{byte:02x}"),
    };
    key.iter().map(encode).collect()
}

/// Decodes a percent-encoded key of a page.
pub fn decoded(text: &str) -> Option<Vec<u8>> {
    let mut bytes = text.bytes();
    let mut key = Vec::new();
    while let Some(byte) = bytes.next() {
        key.push(match byte {
            b'%' => {
                let digits = [bytes.next()?, bytes.next()?];
                u8::from_str_radix(std::str::from_utf8(&digits).ok()?, 16).ok()?
            }
            byte => byte,
        });
    }
    Some(key)
}
