//! The users, roles and keys of a run. They are few, so that changes and requests collide.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_check::auth::exchange::Credential;
use quorate_check::auth::request::ROOT;
use quorate_check::etcd::request::KeyRange;

/// Each user with its initial role.
pub(super) const USERS: [(&str, &str); 2] = [("ann", "red"), ("bob", "blue")];
pub(super) const PASSWORDS: [&str; 2] = ["one", "two"];
pub(super) const KEYS: [&str; 4] = ["a", "b/0", "b/1", "c"];
pub(super) const LEASES: [i64; 2] = [1, 2];
pub(super) const ADMIN: Credential = Credential::Password(ROOT, PASSWORDS[0]);

/// The password hashes, with argon2's smallest parameters: a default hash takes as long as a whole run.
const HASHES: [&str; 2] = [
    "$argon2id$v=19$m=8,t=1,p=1$c2ltdWxhdGVkLXNhbHQtMQ$8SB3FyHmO/g3rRtiGDaYk0/rRII7oJc4j1r1Zq45vPY",
    "$argon2id$v=19$m=8,t=1,p=1$c2ltdWxhdGVkLXNhbHQtMQ$L3rmP/y1kY4i90q0CeAASvOblHXAdd1xHsFNw9gDo00",
];

pub(super) fn hash(password: &str) -> &'static str {
    HASHES[usize::from(password != PASSWORDS[0])]
}

/// All keys from `first` on.
pub(super) fn keys_from(first: &str) -> KeyRange {
    KeyRange { first: first.to_owned(), end: "\0".to_owned() }
}

/// The ranges on which a role can have permissions. Some requests need two of them together.
pub(super) fn ranges_of(role: &str) -> [KeyRange; 3] {
    match role == USERS[0].1 {
        true => [KeyRange::key("a"), KeyRange::prefix("b/"), KeyRange::key("c")],
        false => [KeyRange { first: "a".to_owned(), end: "b/1".to_owned() }, keys_from("b/1"), KeyRange::key("b/0")],
    }
}

/// The value of the `Authorization` header.
pub(super) fn authorization(credential: &Credential) -> Option<String> {
    match credential {
        Credential::Nobody => None,
        Credential::Password(user, password) => {
            Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
        }
        Credential::Token(token) => Some(format!("Bearer {token}")),
    }
}
