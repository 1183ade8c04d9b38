//! No statement binds or assigns several unrelated values, as `let (a, b) = (x, y);` does. clippy has no such lint.

use super::source::code_of;
use super::sources;

/// The lines on which a tuple is built only to be taken apart. A refutable pattern, as in `if let`, is allowed.
fn parallel_bindings(code: &str) -> Vec<usize> {
    let signs = code.match_indices(") =").map(|(at, _)| at);
    let found =
        signs.filter(|&at| ends_with_tuple_pattern(&code[..=at]) && is_tuple_value(code[at + 3..].trim_start()));
    found.map(|at| code[..=at].lines().count()).collect()
}

fn ends_with_tuple_pattern(code: &str) -> bool {
    let Some(len) = tuple_len(code.bytes().rev()) else { return false };
    match code[..code.len() - len].strip_suffix(": ") {
        Some(before_type) => before_type.ends_with(')'),
        None => true,
    }
}

fn is_tuple_value(code: &str) -> bool {
    let ends_statement = |len: usize| code[len..].trim_start().starts_with([';', ',', '}', ')']);
    code.starts_with("Default::default()") || tuple_len(code.bytes()).is_some_and(ends_statement)
}

/// The length of the tuple that `code` starts with, in either direction.
fn tuple_len(mut code: impl Iterator<Item = u8>) -> Option<usize> {
    let opening = code.next().filter(|byte| b"()".contains(byte))?;
    let mut depth = 1;
    let mut has_comma = false;
    for (at, byte) in code.enumerate() {
        match byte {
            b'(' | b')' if byte == opening => depth += 1,
            b'(' | b')' => depth -= 1,
            b',' if depth == 1 => has_comma = true,
            _ => {}
        }
        if depth == 0 {
            return has_comma.then_some(at + 2);
        }
    }
    None
}

#[test]
fn no_statement_binds_values_in_parallel() {
    let mut found = Vec::new();
    for (path, source) in sources() {
        found.extend(parallel_bindings(&code_of(&source)).iter().map(|line| format!("{path}:{line}")));
    }
    assert!(found.is_empty(), "write one statement for each value:\n{}", found.join("\n"));
}

#[test]
fn only_a_tuple_that_is_taken_apart_at_once_is_a_parallel_binding() {
    for code in [
        "let (a, mut b) =\n    (f(x, y), z);",
        "let (a, b): (u8, _) = (x, y);",
        "None => (self.a, self.b) = (x, y),",
        "let (a, b) = Default::default();",
    ] {
        assert_eq!(parallel_bindings(code), [1], "{code}");
    }
    for code in [
        "let (a, b) = channel(x, y);",
        "let (a, b) = (0..n).partition(f);",
        "let pair: (u8, u8) = (x, y);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "if let (Ok(a), Ok(b)) = (x, y) {}",
        "assert!((a, b) == (x, y));",
        "*lock(pair) = (x, y);",
    ] {
        assert!(parallel_bindings(code).is_empty(), "{code}");
    }
}
