//! The states that the state machine goes through, and separately the events that its commands must cause.

use std::collections::BTreeSet;

use library::{Bytes, Work};
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::api::{DeleteRangeRequest, PutRequest, Request, TxnRequest};
use quorate_kv::auth::{AuthCommand, Caller, Password, Proof, UserRole};
use quorate_kv::{Kv, KvCommand, KvResponse, Retention, Settings};

use crate::node::View;

/// With this budget, a command deletes four keys directly and leaves the others to the sweep.
const WORK_MAX: Work = Work { rows: 128, bytes: 1 << 20 };

#[derive(Clone, Copy)]
pub(crate) enum Step {
    /// Puts the keys in one revision.
    Put(&'static [&'static str]),
    /// A delete that stays pending.
    DeletePrefix(&'static str),
    Sweep,
    /// Compacts up to the current revision.
    Compact,
    /// Takes all permissions from [the caller](History::caller).
    Revoke,
    Stop,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) revision: u64,
    pub(crate) key: Bytes,
    pub(crate) is_put: bool,
}

#[derive(Default)]
pub(crate) struct History {
    pub(crate) start: View,
    /// The states after `start`.
    pub(crate) views: Vec<View>,
    pub(crate) changes: Vec<Change>,
    /// The last revision that the caller may see.
    pub(crate) revoked_after: Option<u64>,
    pub(crate) stops: bool,
    state: View,
    keys: BTreeSet<&'static str>,
}

impl History {
    pub(crate) fn new(past: &[Step], steps: &[Step]) -> Self {
        let mut history = Self::default();
        history.execute(&KvCommand::SetRetention(Retention::UNLIMITED));
        history.execute(&KvCommand::SetLimits(Settings::new(0, 128).with_work_max(WORK_MAX)));
        let password = |name: &str| Password { name: name.to_owned(), hash: "h".to_owned(), secret: "s".into() };
        history.apply(AuthCommand::BeginWithRoot(password("root")).into_command());
        history.apply(AuthCommand::AddUser(password("ann")).into_command());
        history.apply(AuthCommand::GrantRole(root_role()).into_command());
        for step in past {
            history.step(*step);
        }
        history.start = history.state.clone();
        history.views = Vec::new();
        for step in steps {
            history.step(*step);
        }
        history
    }

    pub(crate) fn caller() -> Caller {
        Caller::User { name: "ann".to_owned(), proof: Proof::Certificate(()) }
    }

    fn step(&mut self, step: Step) {
        let current = self.state.revision();
        let change = |key: &'static str, is_put| Change { revision: current + 1, key: key.into(), is_put };
        match step {
            Step::Put(keys) => {
                self.keys.extend(keys);
                self.changes.extend(keys.iter().map(|key| change(key, true)));
                self.write(
                    keys.iter().map(|key| Request::Put(PutRequest { key: (*key).into(), ..Default::default() })),
                );
            }
            Step::DeletePrefix(prefix) => {
                self.changes
                    .extend(self.keys.extract_if(.., |key| key.starts_with(prefix)).map(|key| change(key, false)));
                let key = prefix.into();
                let range_end = format!("{prefix}~").into();
                self.write([Request::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })]);
            }
            Step::Sweep => {
                assert!(self.is_sweeping(), "no delete is pending");
                while self.is_sweeping() {
                    Kv.on_deadline(&context(), self.state.rows_mut());
                    self.views.push(self.state.clone());
                }
            }
            Step::Compact => self.execute(&KvCommand::Compact { revision: current.cast_signed() }),
            Step::Revoke => {
                self.revoked_after = Some(current);
                self.apply(AuthCommand::RevokeRole(root_role()).into_command());
            }
            Step::Stop => self.stops = true,
        }
    }

    fn is_sweeping(&self) -> bool {
        !quorate_kv::pending_deletes(&*self.state.0, 0).is_empty()
    }

    fn write(&mut self, requests: impl IntoIterator<Item = Request>) {
        let success = requests.into_iter().map(Into::into).collect();
        self.execute(&KvCommand::Txn(TxnRequest { success, ..TxnRequest::default() }));
    }

    fn execute(&mut self, command: &KvCommand) {
        let response = self.apply(command.encode_for(Kv.version()));
        KvResponse::decode_for(command, &response).expect("a response").outcome.expect("the command is valid");
    }

    fn apply(&mut self, command: Bytes) -> Bytes {
        let response = Kv.apply(&context(), &Caller::Node.sign(command), self.state.rows_mut());
        self.views.push(self.state.clone());
        response
    }
}

fn context() -> Context {
    Context::new(LogId::new(1, 1)).as_version(Kv.version())
}

fn root_role() -> UserRole {
    UserRole { user: "ann".to_owned(), role: "root".to_owned() }
}
