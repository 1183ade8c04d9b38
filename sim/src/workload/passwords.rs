//! The passwords of a run. Clients send hashes with argon2's smallest parameters: a default hash takes as long as a
//! whole run.

use model::api::auth::NewPassword;
use quorate_sim::SplitMix;

pub(super) const USUAL: &str = "one";
pub(super) const OTHER: &str = "two";
/// The only password that a node hashes itself.
pub(super) const PLAIN: &str = "three";

const HASHES: [(&str, &str); 2] = [
    (USUAL, "$argon2id$v=19$m=8,t=1,p=1$c2ltdWxhdGVkLXNhbHQtMQ$8SB3FyHmO/g3rRtiGDaYk0/rRII7oJc4j1r1Zq45vPY"),
    (OTHER, "$argon2id$v=19$m=8,t=1,p=1$c2ltdWxhdGVkLXNhbHQtMQ$L3rmP/y1kY4i90q0CeAASvOblHXAdd1xHsFNw9gDo00"),
];
/// Not a hash; another algorithm; too many passes.
pub(super) const BAD_HASHES: [&str; 3] = [
    "one",
    "$argon2i$v=19$m=8,t=1,p=1$c2ltdWxhdGVkLXNhbHQtMQ$8SB3FyHmO/g3rRtiGDaYk0/rRII7oJc4j1r1Zq45vPY",
    "$argon2id$v=19$m=8,t=11,p=1$c2ltdWxhdGVkLXNhbHQtMQ$8SB3FyHmO/g3rRtiGDaYk0/rRII7oJc4j1r1Zq45vPY",
];

/// A wrong password that the run has probably not tried yet.
pub(super) fn draw_guess(rng: &mut SplitMix) -> &'static str {
    const LETTERS: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let half = LETTERS.len() as u64 / 2;
    &LETTERS[rng.below(half) as usize..(half + rng.below(half)) as usize]
}

/// The plain text or the hash that a client sends.
pub(super) fn encode(password: NewPassword) -> (Option<&'static str>, Option<&'static str>) {
    match password {
        NewPassword::None => (None, None),
        NewPassword::Plain(plain) => (Some(plain), None),
        NewPassword::Hashed(plain) => (None, HASHES.iter().find(|it| it.0 == plain).map(|it| it.1)),
        NewPassword::BadHash(hash) => (None, Some(hash)),
    }
}

/// The password of a hash in the log. `None` if it is neither a client's nor has the documented parameters.
pub(super) fn decode(hash: &str) -> Option<NewPassword> {
    match HASHES.iter().find(|it| it.1 == hash) {
        Some((plain, _)) => Some(NewPassword::Hashed(plain)),
        None if hash.is_empty() => Some(NewPassword::None),
        None => hash.starts_with("$argon2id$v=19$m=19456,t=2,").then_some(NewPassword::Plain(PLAIN)),
    }
}
