//! The users and roles of a run, and the requests that read and change them. They are few, so that requests collide.

use model::api::auth::{Access, AuthRequest, Change, Login, NewPassword, ROOT};
use model::api::{ByteString, KeyRange};

use crate::workload::passwords::{BAD_HASHES, OTHER, PLAIN, USUAL};
use crate::workload::tasks::Draw;

pub(super) const ADMIN: Login = Login { user: ROOT, password: USUAL };

#[derive(Clone, Copy)]
pub(super) struct Account {
    pub(super) login: Login,
    role: &'static str,
    /// The role's ranges, as their start and end.
    ranges: &'static [(&'static str, &'static str)],
}

/// Their roles cover all keys, in pieces. Many requests need two of them together.
pub(super) const WORKERS: [Account; 2] = [
    Account::new("ann", "red", &[("\0", "a/1"), ("a/1", "b/"), ("b/", "b0"), ("b0", "\0")]),
    Account::new("bob", "blue", &[("\0", "b/0"), ("b/0", ""), ("b/0\0", "\0")]),
];
/// Its role has random permissions, and clients guess its password. The names need escaping.
pub(super) const GUEST: Account = Account::new("eve/\u{e4} 1", "green%2F", &[("a/", "a0")]);

impl Account {
    const fn new(user: &'static str, role: &'static str, ranges: &'static [(&str, &str)]) -> Self {
        Self { login: Login { user, password: USUAL }, role, ranges }
    }

    fn name(self) -> String {
        self.login.user.to_owned()
    }

    pub(super) fn add_user(self) -> Change {
        Change::AddUser(self.name(), NewPassword::Hashed(USUAL))
    }

    pub(super) fn set_password(self, password: &'static str) -> Change {
        Change::SetPassword(self.name(), NewPassword::Hashed(password))
    }

    fn grant_role(self, role: &str) -> Change {
        Change::GrantRole { user: self.name(), role: role.to_owned() }
    }

    fn revoke_role(self, role: &str) -> Change {
        Change::RevokeRole { user: self.name(), role: role.to_owned() }
    }

    fn grant(self, range: KeyRange, access: Access) -> Change {
        Change::GrantPermission(self.role.to_owned(), Some((range, access)))
    }

    fn ranges(self) -> Vec<KeyRange> {
        self.ranges.iter().map(|&(key, end)| KeyRange { key: key.into(), end: end.into() }).collect()
    }

    /// Two phases that create what is missing of the account.
    pub(super) fn create(self) -> [Vec<Change>; 2] {
        let grants = self.ranges().into_iter().map(|range| self.grant(range, Access::ReadWrite));
        let add_role = (self.role != ROOT).then(|| Change::AddRole(self.role.to_owned()));
        [add_role.into_iter().chain([self.add_user()]).collect(), grants.chain([self.grant_role(self.role)]).collect()]
    }
}

/// The phases that create all accounts, and then enable authentication.
pub(super) fn set_up() -> Vec<Vec<Change>> {
    let accounts = WORKERS.into_iter().chain([GUEST, Account::new(ROOT, ROOT, &[])]);
    let (added, granted): (Vec<_>, Vec<_>) = accounts.map(|account| account.create().into()).unzip();
    vec![added.concat(), granted.concat(), vec![Change::Enable(true)]]
}

/// A change, and those that undo it. A user is never missing for long: a node rejects its password with a slow hash.
pub(super) fn draw_changes(draw: &mut Draw<'_>) -> Vec<Change> {
    let account = draw.one_of(&WORKERS);
    let other = draw.one_of(&[WORKERS[0].role, WORKERS[1].role, ROOT]);
    let range = draw.one_of(&account.ranges());
    let role = account.role;
    let access = draw.one_of(&[Access::Read, Access::Write, Access::ReadWrite]);
    let restore = account.grant(range.clone(), Access::ReadWrite);
    let (first, undo) = match draw.rng.below(100) {
        0..16 => (Change::RevokePermission(role.to_owned(), range), vec![restore]),
        16..32 => (account.grant(range, access), vec![restore]),
        32..42 => (account.revoke_role(role), vec![account.grant_role(role)]),
        42..46 => (Change::DeleteRole(role.to_owned()), account.create().concat()),
        46..52 => return vec![GUEST.grant_role(other), GUEST.revoke_role(other)],
        52..68 => return vec![GUEST.grant(draw.range(), access)],
        68..76 => return vec![Change::RevokePermission(GUEST.role.to_owned(), draw.range())],
        76..79 => return vec![account.set_password(USUAL)],
        79..81 => return vec![account.set_password(OTHER), account.set_password(USUAL)],
        81..85 => return vec![Change::RevokeTokens(draw.one_of(&[account.login.user, ROOT]).to_owned())],
        85..88 => return vec![Change::DeleteUser(account.name()), account.add_user(), account.grant_role(role)],
        88..92 => return vec![Change::Enable(false), Change::Enable(true)],
        _ => return draw_rare_changes(draw),
    };
    // Otherwise the first client that is denied restores the account.
    if draw.chance(500) { [vec![first], undo].concat() } else { vec![first] }
}

fn draw_rare_changes(draw: &mut Draw<'_>) -> Vec<Change> {
    let root = || ROOT.to_owned();
    let spare = || "spare".to_owned();
    match draw.rng.below(20) {
        0 => vec![Change::AddUser(spare(), NewPassword::Plain(PLAIN))],
        1..5 => vec![Change::AddUser(spare(), NewPassword::None)],
        5..8 => vec![Change::SetPassword(spare(), draw.one_of(&[NewPassword::None, NewPassword::Hashed(OTHER)]))],
        8..11 => vec![Change::DeleteUser(spare())],
        11..13 => vec![Change::AddRole(root())],
        13..15 => vec![Change::Enable(true)],
        // Root is protected only while authentication is enabled.
        _ => {
            let revoke = Change::RevokeRole { user: root(), role: root() };
            let removal = draw.one_of(&[Change::DeleteUser(root()), Change::DeleteRole(root()), revoke]);
            let disable = draw.chance(300).then_some(Change::Enable(false));
            disable.into_iter().chain([removal, Change::Enable(true)]).collect()
        }
    }
}

pub(super) fn draw_invalid_change(draw: &mut Draw<'_>) -> Change {
    let bad_name = draw.one_of(&[String::new(), "a\nb".to_owned(), "n".repeat(256)]);
    let bad_hash = NewPassword::BadHash(draw.one_of(&BAD_HASHES));
    let missing = || "missing".to_owned();
    // REST rejects the empty key as a malformed query.
    let key = if draw.is_rest() || draw.chance(500) { "b".into() } else { ByteString::default() };
    draw.one_of(&[
        Change::AddUser(bad_name.clone(), NewPassword::None),
        Change::AddRole(bad_name),
        Change::AddUser(missing(), bad_hash),
        Change::SetPassword(GUEST.name(), bad_hash),
        Change::RevokeTokens(missing()),
        Change::GrantRole { user: missing(), role: ROOT.to_owned() },
        GUEST.grant_role("missing"),
        GUEST.revoke_role("missing"),
        GUEST.grant(KeyRange { key, end: "b".into() }, Access::Read),
        Change::GrantPermission(missing(), Some((KeyRange::all(), Access::Read))),
        Change::GrantPermission(GUEST.role.to_owned(), None),
    ])
}

/// A request that any user may try.
pub(super) fn draw_request(draw: &mut Draw<'_>) -> AuthRequest {
    let account = draw.one_of(&[WORKERS[0], WORKERS[1], GUEST]);
    let with_root = draw.is_rest();
    match draw.rng.below(20) {
        0..2 => AuthRequest::Status,
        2..5 if draw.is_rest() => AuthRequest::Me,
        2..8 => AuthRequest::GetUser(draw.one_of(&[account.login.user, account.login.user, "spare"]).to_owned()),
        8..10 => AuthRequest::ListUsers,
        10..14 => AuthRequest::GetRole { name: draw.one_of(&[account.role, account.role, ROOT]).to_owned(), with_root },
        14..16 => AuthRequest::ListRoles { with_root },
        16 => AuthRequest::Change(Change::RevokeTokens(account.name())),
        // Only REST lets users change their own password.
        17 | 18 if draw.is_rest() => AuthRequest::Change(account.set_password(USUAL)),
        _ => AuthRequest::Change(account.grant_role(account.role)),
    }
}
