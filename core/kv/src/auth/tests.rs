use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use quorate_core::{Context, LogId, StateMachine};

use super::*;
use crate::api::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, Request, TxnRequest};
use crate::{Condition, IdempotentCommand, KeyRange, Kv, KvCommand, V3_AUTH};

/// A store with authentication enabled, and the user `ann` with the role `app`.
struct Fixture(BTreeMap<Bytes, Bytes>);

fn password(name: &str) -> Password {
    Password { name: name.to_owned(), hash: "hash".to_owned(), secret: "secret".into() }
}

fn pair(user: &str, role: &str) -> UserRole {
    UserRole { user: user.to_owned(), role: role.to_owned() }
}

fn ann(proof: Proof) -> Caller {
    Caller::User { name: "ann".to_owned(), proof }
}

fn put(key: &'static str, lease: i64) -> Request {
    Request::Put(PutRequest { key: key.into(), lease, ..PutRequest::default() })
}

fn txn(success: Vec<Request>, failure: Vec<Request>) -> TxnRequest {
    let ops = |requests: Vec<Request>| requests.into_iter().map(Into::into).collect();
    TxnRequest { compare: Vec::new(), success: ops(success), failure: ops(failure) }
}

impl Fixture {
    fn new(permissions: impl IntoIterator<Item = (Access, Bytes, Bytes)>) -> Self {
        let mut fixture = Self(BTreeMap::new());
        let first = [
            AuthCommand::BeginWithRoot(password(ROOT)),
            AuthCommand::AddUser(password("ann")),
            AuthCommand::AddRole("app".to_owned()),
            AuthCommand::GrantRole(pair("ann", "app")),
        ];
        let grants = permissions.into_iter().map(|(access, key, range_end)| {
            let permission = Some(Permission { access: access.into(), key, range_end });
            AuthCommand::GrantPermission(RolePermission { role: "app".to_owned(), permission })
        });
        for command in first.into_iter().chain(grants) {
            fixture.administer(command).expect("a valid command");
        }
        fixture
    }

    fn apply(&mut self, caller: &Caller, command: Bytes) -> Result<Bytes, PermissionError> {
        let before = self.0.clone();
        let response =
            Kv.apply(&Context::new(LogId::new(1, 1)).as_version(V3_AUTH), &caller.sign(command), &mut self.0);
        PermissionError::from_response(&response).inspect(|_| assert_eq!(self.0, before)).map_or(Ok(response), Err)
    }

    fn administer(&mut self, command: AuthCommand) -> Result<AuthResponse, AuthAdminError> {
        let response = self.apply(&Caller::Node, command.into_command()).expect("a node has all permissions");
        AuthResponse::from_response(&response).expect("a response").accepted()
    }

    fn allows(&mut self, command: Bytes) -> bool {
        self.apply(&ann(Proof::Certificate(())), command).is_ok()
    }
}

#[test]
fn each_write_requires_its_permissions() {
    let one = |access, key: &'static str| (access, Bytes::from(key), Bytes::new());
    let mut fixture = Fixture::new([one(Access::Read, "r"), one(Access::Write, "w"), one(Access::ReadWrite, "rw")]);
    for command in [KvCommand::LeaseGrant { id: 7, ttl_s: 60 }, KvCommand::Txn(txn(vec![put("other", 7)], vec![]))] {
        fixture.apply(&Caller::Node, command.encode()).expect("a node has all permissions");
    }
    let get = |key: &'static str| Request::Range(RangeRequest { key: key.into(), ..RangeRequest::default() });
    let take = |key: &'static str| {
        Request::DeleteRange(DeleteRangeRequest { key: key.into(), prev_kv: true, ..Default::default() })
    };
    let compare = |key: &'static str| TxnRequest {
        compare: vec![Compare { key: key.into(), ..Compare::default() }],
        ..txn(vec![], vec![])
    };
    let delete = |key: &'static str, condition| KvCommand::Delete { key: key.into(), condition }.encode_for(V3_AUTH);
    let encode = |txn| KvCommand::Txn(txn).encode();
    let cases = [
        (true, encode(txn(vec![put("w", 0), get("r")], vec![take("rw")]))),
        (false, encode(txn(vec![put("r", 0)], vec![]))),
        (false, encode(txn(vec![get("w")], vec![]))),
        (false, encode(txn(vec![take("w")], vec![]))),
        (false, encode(txn(vec![put("w", 0)], vec![get("other")]))),
        (false, encode(txn(vec![], vec![Request::Txn(txn(vec![], vec![put("other", 0)]))]))),
        (true, encode(compare("r"))),
        (false, encode(compare("w"))),
        (false, encode(txn(vec![put("w", 7)], vec![]))),
        (false, KvCommand::LeaseRevoke { id: 7 }.encode()),
        (true, KvCommand::LeaseRevoke { id: 8 }.encode()),
        (true, KvCommand::LeaseGrant { id: 9, ttl_s: 5 }.encode()),
        (false, KvCommand::Compact { revision: 1 }.encode()),
        (true, delete("w", None)),
        (false, delete("w", Some(Condition::Absent))),
        (false, delete("r", None)),
        (false, Caller::Node.sign(delete("r", None))),
        (false, AuthCommand::AddRole("mine".to_owned()).into_command()),
    ];
    for (number, (is_allowed, write)) in cases.into_iter().enumerate() {
        assert_eq!(fixture.allows(write.clone()), is_allowed, "case {number}");
        assert_eq!(fixture.apply(&Caller::Anonymous, delete("w", None)), Err(PermissionError::Anonymous));
        let idempotent =
            IdempotentCommand { key: number.to_string().into(), write, ..IdempotentCommand::default() }.into_command();
        assert_eq!(fixture.allows(idempotent), is_allowed, "case {number}, with an idempotency key");
    }
}

#[test]
fn credentials_are_invalidated_only_by_related_changes() {
    let mut fixture = Fixture::new([]);
    let at = User::read(&fixture.0, "ann").expect("the user exists").secret_revision;
    let hold = |fixture: &Fixture| {
        [Proof::Token(at), Proof::Password(at), Proof::Certificate(())]
            .map(|proof| Permissions::of(&fixture.0, &ann(proof)).is_ok())
    };
    for (command, holds) in [
        (AuthCommand::SetPassword(password(ROOT)), [true; 3]),
        (AuthCommand::DeleteRole("app".to_owned()), [true; 3]),
        (AuthCommand::EndTokens(password("ann")), [false, true, true]),
        (AuthCommand::SetPassword(password("ann")), [false, false, true]),
        (AuthCommand::DeleteUser("ann".to_owned()), [false; 3]),
        (AuthCommand::AddUser(password("ann")), [false, false, true]),
    ] {
        fixture.administer(command.clone()).expect("a valid command");
        assert_eq!(hold(&fixture), holds, "after {command:?}");
    }
}

#[test]
fn changing_the_own_password_requires_the_old_password() {
    let mut fixture = Fixture::new([]);
    let at = User::read(&fixture.0, "ann").expect("the user exists").secret_revision;
    let mut sets =
        |proof, name| fixture.apply(&ann(proof), AuthCommand::SetPassword(password(name)).into_command()).is_ok();
    assert!(!sets(Proof::Token(at), "ann") && !sets(Proof::Certificate(()), "ann") && !sets(Proof::Password(at), ROOT));
    assert!(sets(Proof::Password(at), "ann"));
}

#[test]
fn root_cannot_be_removed_while_authentication_is_enabled() {
    let mut fixture = Fixture::new([]);
    let before = fixture.0.clone();
    let no_password = Password { hash: String::new(), ..password(ROOT) };
    let root = || ROOT.to_owned();
    for command in [
        AuthCommand::DeleteUser(root()),
        AuthCommand::DeleteRole(root()),
        AuthCommand::RevokeRole(pair(ROOT, ROOT)),
        AuthCommand::SetPassword(no_password),
    ] {
        assert_eq!(fixture.administer(command), Err(AuthAdminError::RootIsNeeded));
    }
    assert!(fixture.administer(AuthCommand::BeginWithRoot(password(ROOT))).is_ok_and(|response| !response.has_changed));
    assert_eq!(fixture.0, before);
    for (command, then) in [
        (AuthCommand::RevokeRole(pair(ROOT, ROOT)), AuthAdminError::NoRootRole),
        (AuthCommand::DeleteUser(root()), AuthAdminError::NoRootUser),
    ] {
        fixture
            .administer(AuthCommand::Require(false))
            .and_then(|_| fixture.administer(command))
            .expect("authentication is disabled");
        assert_eq!(fixture.administer(AuthCommand::Require(true)), Err(then));
    }
}

#[test]
fn older_machine_versions_ignore_auth_commands() {
    let mut state = BTreeMap::new();
    for command in [
        AuthCommand::AddRole("app".to_owned()).into_command(),
        Caller::Node.sign(KvCommand::Init { cluster: 1 }.encode()),
    ] {
        Kv.apply(&Context::new(LogId::new(1, 1)).as_version(V3_AUTH - 1), &command, &mut state);
    }
    assert!(state.is_empty());
}

/// A key and a `range_end`, of one or two of the bytes 0, 1 and 2.
fn range() -> impl Strategy<Value = (Bytes, Bytes)> {
    let key = |least| prop::collection::vec(0..3_u8, least..3).prop_map(Bytes::from);
    (key(1), key(0)).prop_filter("it has keys", |(key, end)| end.is_empty() || end[..] == [0] || key < end)
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(38), failure_persistence: None, ..Config::default() })]

    #[test]
    fn a_range_is_covered_if_each_of_its_keys_is(
        granted in prop::collection::vec(range(), 0..6),
        in_first_role in 0..6_usize,
        requested in prop::collection::vec(range(), 20),
    ) {
        let (first, second) = granted.split_at(in_first_role.min(granted.len()));
        let mut fixture = Fixture::new(first.iter().map(|(key, end)| (Access::Read, key.clone(), end.clone())));
        let grants = second.iter().cloned().map(|(key, range_end)| {
            let permission = Some(Permission { access: Access::Read.into(), key, range_end });
            AuthCommand::GrantPermission(RolePermission { role: "second".to_owned(), permission })
        });
        let add_role = [AuthCommand::AddRole("second".to_owned()), AuthCommand::GrantRole(pair("ann", "second"))];
        for command in add_role.into_iter().chain(grants) {
            fixture.administer(command).expect("a valid command");
        }
        let permissions = Permissions::of(&fixture.0, &ann(Proof::Certificate(()))).expect("the user exists");
        // These keys are longer than any bound and include a greater byte, so every gap contains one.
        let digits = |number: u8| [number / 16, number / 4 % 4, number % 4];
        let keys: Vec<_> = (0..64).flat_map(|number| (1..=3).map(move |len| digits(number)[..len].to_vec())).collect();
        for (key, end) in requested {
            let range = KeyRange::new(&key, &end);
            let is_granted = |key: &Vec<u8>| granted.iter().any(|(first, end)| KeyRange::new(first, end).contains(key));
            let is_covered = keys.iter().filter(|key| range.contains(key)).all(is_granted);
            prop_assert_eq!(permissions.read(&range).is_ok(), is_covered, "{:?}", range);
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic_or_bypass_authorization(
        tag in prop::sample::select(vec![0xa2, 0xaa]),
        rest in prop::collection::vec(0..48_u8, 0..12),
    ) {
        let bytes = Bytes::from([&[tag, 1, rest.len() as u8][..], &rest].concat());
        let mut fixture = Fixture::new([]);
        let before = fixture.0.clone();
        drop(fixture.apply(&ann(Proof::Certificate(())), bytes.clone()));
        prop_assert_eq!(&fixture.0, &before);
        drop(fixture.apply(&Caller::Node, bytes));
    }
}
