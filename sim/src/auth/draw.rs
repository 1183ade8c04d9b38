//! Draws operations. Every client sometimes acts as root, so auth changes overlap and arrive through all nodes.

use quorate_check::auth::exchange::Credential;
use quorate_check::auth::request::{Access, Change, ROOT, Request, Step};
use quorate_check::etcd::request::KeyRange;
use quorate_sim::SplitMix;
use quorate_sim::subject::Serials;

use super::fixtures::{ADMIN, KEYS, LEASES, PASSWORDS, USERS, keys_from, ranges_of};
use super::op::{AuthCall, Op, OpPurpose};

/// A crashed client continues under an id that is higher by a multiple of this.
const CLIENT_ID_STRIDE: u64 = 1_000;

pub(super) fn draw(rng: &mut SplitMix, serials: &mut Serials) -> Op {
    let does_setup = serials.client % CLIENT_ID_STRIDE == 1;
    let mut source = OpGenerator { rng, serials };
    let lanes = match source.rng.below(100) {
        0..10 => vec![source.administration()],
        10..18 => vec![source.administration(), source.work()],
        18..23 => vec![source.watch(), source.administration()],
        23..27 => vec![source.watch()],
        _ => vec![source.work()],
    };
    Op { purpose: if does_setup { OpPurpose::WorkAfterSetup } else { OpPurpose::Work }, ..Op::new(lanes) }
}

/// Creates root, the users with their roles, and the leases, and enables authentication.
pub(super) fn setup(rng: &mut SplitMix) -> Op {
    let mut lanes =
        vec![vec![Change::AddUser(ROOT, PASSWORDS[0]), Change::Assign(ROOT, ROOT, true), Change::Switch(true)]];
    lanes.extend(USERS.map(|(user, role)| [vec![Change::AddUser(user, PASSWORDS[0])], new_role(user, role)].concat()));
    let lanes = lanes.into_iter().map(|lane| lane.into_iter().map(Request::Change).collect());
    let lanes = lanes.chain([LEASES.map(Request::Grant).to_vec()]);
    let calls = lanes.map(|lane| lane.into_iter().map(|request| by_admin(request, rng.chance(500))).collect());
    Op { purpose: OpPurpose::Setup, ..Op::new(calls.collect()) }
}

/// Retries the auth changes, with a new put.
pub(super) fn retry(op: Op, serials: &mut Serials) -> Op {
    let changes =
        |lane: Vec<AuthCall>| lane.into_iter().filter(|call| matches!(call.request, Request::Change(_))).collect();
    let marker = by_admin(Request::Write(put(KEYS[0], serials)), false);
    Op::new(op.lanes.into_iter().map(changes).chain([vec![marker]]).collect())
}

pub(super) fn probe_write(rng: &mut SplitMix, serials: &mut Serials) -> Op {
    Op::new(vec![vec![OpGenerator { rng, serials }.marker()]])
}

/// Reads all keys, then watches their whole history.
pub(super) fn probe_read() -> Op {
    let read = Request::Read { span: KeyRange::all(), revision: 0, is_stale: false };
    Op::new(vec![vec![by_admin(read, true), by_admin(Request::Watch { span: KeyRange::all(), from: 1 }, false)]])
}

fn by_admin(request: Request, prefers_rest: bool) -> AuthCall {
    AuthCall { credential: ADMIN, logs_in: false, prefers_rest, request, duration_ms: 0 }
}

fn new_role(user: &'static str, role: &'static str) -> Vec<Change> {
    let permit = |span| Change::Permit(role, span, Some(Access::Both));
    [Change::AddRole(role), Change::Assign(user, role, true)]
        .into_iter()
        .chain(ranges_of(role).into_iter().take(2).map(permit))
        .collect()
}

fn put(key: &'static str, serials: &mut Serials) -> Step {
    Step::Put { key, value: value(serials), lease: 0, wants_before: false }
}

/// A unique JSON value.
fn value(serials: &mut Serials) -> String {
    let serial = serials.take();
    format!("\"c{}-{serial}\"", serials.client)
}

struct OpGenerator<'a> {
    rng: &'a mut SplitMix,
    serials: &'a mut Serials,
}

impl OpGenerator<'_> {
    fn one_of<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.rng.below(all.len() as u64) as usize].clone()
    }

    /// A put follows each change: its revision shows which states include the change, and it gives watches an event.
    fn administration(&mut self) -> Vec<AuthCall> {
        let changes = self.changes().into_iter();
        changes.flat_map(|change| [by_admin(Request::Change(change), self.rng.chance(500)), self.marker()]).collect()
    }

    fn marker(&mut self) -> AuthCall {
        let key = self.one_of(&KEYS);
        by_admin(Request::Write(put(key, self.serials)), self.rng.chance(500))
    }

    /// Deleted users and roles are recreated at once; otherwise most requests of a run would be denied.
    fn changes(&mut self) -> Vec<Change> {
        let ((user, own), (_, role), [usual, other]) = (self.one_of(&USERS), self.one_of(&USERS), PASSWORDS);
        let span = self.one_of(&ranges_of(role));
        match self.rng.below(100) {
            0..45 => {
                let all = [None, None, Some(Access::Read), Some(Access::Write), Some(Access::Both), Some(Access::Both)];
                vec![Change::Permit(role, span, self.one_of(&all))]
            }
            45..68 => vec![Change::Assign(user, role, self.rng.chance(600))],
            68..72 => vec![Change::SetPassword(user, usual)],
            72..76 => vec![Change::SetPassword(user, other), Change::SetPassword(user, usual)],
            76..81 => vec![Change::EndTokens(user)],
            81..88 => vec![Change::DeleteUser(user), Change::AddUser(user, usual), Change::Assign(user, own, true)],
            88..92 => [vec![Change::DeleteRole(own)], new_role(user, own)].concat(),
            92..96 => vec![Change::Switch(false), Change::Switch(true)],
            _ => vec![Change::Switch(true)],
        }
    }

    fn work(&mut self) -> Vec<AuthCall> {
        (0..self.rng.between(1, 3)).map(|_| self.call()).collect()
    }

    fn call(&mut self) -> AuthCall {
        let ((user, role), lease) = (self.one_of(&USERS), self.one_of(&LEASES));
        let request = match self.rng.below(100) {
            0..45 => {
                // `ClientState::fill_in` replaces 1 with an old revision.
                let revision = u64::from(self.rng.chance(200));
                Request::Read { span: self.span(), revision, is_stale: self.rng.chance(400) }
            }
            45..65 => Request::Write(self.write()),
            65..87 => Request::Write(self.txn()),
            87..90 => Request::Grant(lease),
            90..92 => Request::Renew(lease),
            92..95 => Request::Revoke(lease),
            95..98 => Request::Inspect(lease),
            _ => Request::Change(Change::Assign(user, role, true)),
        };
        self.by_any_user(request)
    }

    fn watch(&mut self) -> Vec<AuthCall> {
        let request = Request::Watch { span: self.span(), from: u64::from(self.rng.chance(300)) };
        vec![AuthCall { duration_ms: self.rng.between(100, 900), ..self.by_any_user(request) }]
    }

    fn by_any_user(&mut self, request: Request) -> AuthCall {
        let credential = match self.rng.chance(60) {
            true => Credential::Nobody,
            false => Credential::Password(self.one_of(&USERS).0, PASSWORDS[usize::from(self.rng.chance(15))]),
        };
        AuthCall {
            credential,
            logs_in: self.rng.chance(700),
            prefers_rest: self.rng.chance(450),
            request,
            duration_ms: 0,
        }
    }

    fn span(&mut self) -> KeyRange {
        match self.rng.below(100) {
            0..60 => KeyRange::key(self.one_of(&KEYS)),
            60..80 => KeyRange::prefix("b/"),
            80..96 => keys_from(self.one_of(&KEYS)),
            _ => KeyRange::all(),
        }
    }

    fn write(&mut self) -> Step {
        let wants_before = self.rng.chance(200);
        if self.rng.chance(250) {
            return Step::Delete { span: self.span(), wants_before };
        }
        let lease = if self.rng.chance(250) { self.one_of(&LEASES) } else { 0 };
        Step::Put { key: self.one_of(&KEYS), value: value(self.serials), lease, wants_before }
    }

    fn txn(&mut self) -> Step {
        let mut branch = || match self.rng.below(100) {
            0..40 => Step::Get(self.span()),
            40..85 => self.write(),
            _ => self.txn(),
        };
        let (then, otherwise) = (Box::new(branch()), Box::new(branch()));
        Step::If { exists: self.one_of(&KEYS), then, otherwise }
    }
}
