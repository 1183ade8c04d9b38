//! The credentials under which all tasks run, and root's changes of users and roles. Every client sometimes acts as
//! root, so changes overlap and arrive through all nodes.

mod accounts;

use futures_util::future::join_all;
use model::api::auth::{AuthRequest, AuthResponse, Change, Credential, Login};
use model::api::kv::{KvRequest, Set};
use model::api::{Rejection, Request, Response};
use model::call::{Call, Outcome};
use model::state::auth::Requirement;
use quorate_sim::plan::Workload;

use self::accounts::{ADMIN, Account, GUEST, WORKERS};
use super::{Draw, Task};
use crate::workload::client::Session;
use crate::workload::features::Feature;
use crate::workload::passwords::{OTHER, USUAL, draw_guess};

const OPERATIONS_MAX: u32 = 300;

#[derive(Clone, Debug)]
pub(crate) enum Flow {
    With(Credential, Box<Task>),
    /// Logs in, and runs the task with the new token.
    LoggedIn(Login, Box<Task>),
    /// The changes of a phase are concurrent. The next phase starts only if all of them have succeeded.
    Phases(Vec<Vec<Change>>),
}

impl Flow {
    pub(super) async fn run(&self, session: &Session) {
        let mut session = session.clone();
        match self {
            Self::With(credential, task) => {
                session.credential = credential.clone();
                task.run(&session).await;
            }
            Self::LoggedIn(login, task) => {
                session.credential = match session.send(Request::Auth(AuthRequest::Login(*login))).await {
                    Outcome::Ok(Response::Auth(AuthResponse { token: Some(token), .. })) => Credential::Token(token),
                    Outcome::Rejected(Rejection::AuthNotEnabled) => Credential::None,
                    _ => return,
                };
                task.run(&session).await;
            }
            Self::Phases(phases) => {
                let is_done = |it: &_| {
                    matches!(it, Outcome::Ok(_) | Outcome::Rejected(Rejection::UserExists | Rejection::RoleExists))
                };
                for phase in phases {
                    let sent = phase.iter().map(|it| session.send(Request::Auth(AuthRequest::Change(it.clone()))));
                    if !join_all(sent).await.iter().all(is_done) {
                        return;
                    }
                }
            }
        }
    }

    pub(super) fn may_write(&self) -> bool {
        match self {
            Self::With(_, task) | Self::LoggedIn(_, task) => task.may_write(),
            Self::Phases(_) => true,
        }
    }
}

impl From<AuthRequest> for Task {
    fn from(request: AuthRequest) -> Self {
        Self::Send(Request::Auth(request))
    }
}

#[derive(Debug, Default)]
pub(super) struct Memory {
    is_enabled: bool,
    /// All tokens that the client has got, the newest last.
    tokens: Vec<Token>,
    /// The user that the last call found without a permission or its password.
    denied: Option<(&'static str, Rejection)>,
    has_guessed: bool,
}

#[derive(Clone, Debug)]
struct Token {
    user: &'static str,
    text: String,
    was_rejected: bool,
}

impl Memory {
    pub(super) fn remember(&mut self, call: &Call) {
        let login = match (&call.request, &call.credential) {
            (Request::Auth(AuthRequest::Login(login)), _) | (_, Credential::Password(login)) => Some(*login),
            _ => None,
        };
        let token =
            self.tokens.iter_mut().find(|it| matches!(&call.credential, Credential::Token(text) if *text == it.text));
        self.denied = None;
        match (&call.outcome, &call.request, login, token) {
            (Outcome::Ok(Response::Auth(AuthResponse { token: Some(text), .. })), _, Some(Login { user, .. }), _) => {
                self.tokens.push(Token { user, text: text.clone(), was_rejected: false });
                self.is_enabled = true;
            }
            (Outcome::Ok(_), Request::Auth(AuthRequest::Change(Change::Enable(is_on))), ..) => self.is_enabled = *is_on,
            (Outcome::Rejected(Rejection::AuthNotEnabled), ..) => self.is_enabled = false,
            (Outcome::Rejected(Rejection::Unauthenticated), _, Some(login), _) if login.password != USUAL => {
                self.has_guessed = true;
            }
            (Outcome::Rejected(Rejection::Unauthenticated), _, None, Some(token)) => token.was_rejected = true,
            (
                Outcome::Rejected(why @ (Rejection::Unauthenticated | Rejection::PermissionDenied)),
                request,
                _,
                token,
            ) if Requirement::of(request) != Requirement::Root => {
                self.denied = login.map(|it| it.user).or(token.map(|it| it.user)).map(|user| (user, *why));
            }
            _ => {}
        }
    }
}

/// Shortens the bursts of a long workload: with logins and changes, an operation has many requests.
pub(super) fn adapt(workload: &mut Workload) {
    let bursts = workload.clients * workload.bursts_ms.len() as u32;
    workload.burst_ops = workload.burst_ops.min((OPERATIONS_MAX / bursts.max(1)).max(1));
}

pub(super) fn draw(draw: &mut Draw<'_>) -> Option<Task> {
    if draw.is_invalid() {
        return Some(AuthRequest::Change(accounts::draw_invalid_change(draw)).into());
    }
    Some(match draw.rng.below(100) {
        0..45 => administer(draw),
        // A node throttles everybody after 21 failures, so each client guesses only once.
        45..48 if !draw.memory.auth.has_guessed => {
            let guess = |password| AuthRequest::Login(Login { password, ..GUEST.login }).into();
            let old = draw.one_of(&[OTHER, ""]);
            let [first, second, third] = [(); 3].map(|()| draw_guess(draw.rng));
            with(Credential::None, Task::Sequence([first, second, third, USUAL, old, old].map(guess).into()))
        }
        // Uses a token beyond the shortest TTL.
        48..51 if draw.has(Feature::Options) => {
            let uses =
                (0..4).flat_map(|_| [Task::Sleep { ms: 330 }, AuthRequest::GetUser(GUEST.login.user.into()).into()]);
            Task::Auth(Flow::LoggedIn(ADMIN, Task::Sequence(uses.collect()).into()))
        }
        _ => accounts::draw_request(draw).into(),
    })
}

/// A put follows the first change: it gives watches an event, and a stale read a way to show its age.
fn administer(draw: &mut Draw<'_>) -> Task {
    let mut tasks: Vec<Task> =
        accounts::draw_changes(draw).into_iter().map(|it| AuthRequest::Change(it).into()).collect();
    tasks.insert(1, KvRequest::Set(Set { key: draw.key(), value: draw.value(), ..Set::default() }).into());
    as_root(draw, Task::Sequence(tasks))
}

/// Runs the task under a drawn credential, sometimes while root changes users at the same node. Replaces the task if
/// accounts are missing, since most requests of a run would be denied.
pub(super) fn with_credential(draw: &mut Draw<'_>, task: Task) -> Task {
    if !draw.has(Feature::Users) {
        return task;
    }
    if let Some(phases) = draw_repair(draw) {
        return as_root(draw, Task::Auth(Flow::Phases(phases)));
    }
    let is_long = !matches!(task, Task::Send(_));
    let task = match (draw.rng.below(1000), task) {
        (_, task @ Task::Auth(_)) => return task,
        (0..850, task) if needs_root(&task) => as_user(draw, ADMIN, task),
        // Few leases have a key that a worker may not write.
        (700..950, task @ Task::Send(Request::Lease(_))) => as_user(draw, GUEST.login, task),
        (0..50, task) => as_user(draw, ADMIN, task),
        (950..975, task) => task,
        (975..990, task) => with(draw_forged_token(draw), task),
        (990..993, task) if !draw.memory.auth.has_guessed => {
            with(Credential::Password(Login { password: OTHER, ..WORKERS[0].login }), task)
        }
        (number, task) => {
            as_user(draw, if (850..950).contains(&number) { GUEST } else { WORKERS[number as usize % 2] }.login, task)
        }
    };
    if !draw.chance(if is_long { 150 } else { 50 }) {
        return task;
    }
    let pause = Task::Sleep { ms: if is_long { draw.rng.skewed(1, 300) } else { 0 } };
    Task::Concurrent(vec![Task::Sequence(vec![pause, administer(draw)]), task])
}

/// Works whether or not authentication is enabled or supported: root's password never changes.
pub(super) fn as_root(draw: &mut Draw<'_>, task: Task) -> Task {
    if draw.has(Feature::Users) { with(Credential::Password(ADMIN), task) } else { task }
}

pub(super) fn with(credential: Credential, task: Task) -> Task {
    Task::Auth(Flow::With(credential, task.into()))
}

fn as_user(draw: &mut Draw<'_>, login: Login, task: Task) -> Task {
    let tokens: Vec<_> = draw.memory.auth.tokens.iter().filter(|it| it.user == login.user).collect();
    match (draw.rng.below(100), tokens.last()) {
        (0..30, _) => with(Credential::Password(login), task),
        (30..36, Some(_)) => with(Credential::Token(draw.one_of(&tokens).text.clone()), task),
        (36..80, Some(last)) if !last.was_rejected => with(Credential::Token(last.text.clone()), task),
        _ => Task::Auth(Flow::LoggedIn(login, task.into())),
    }
}

/// A proxy's token, or one with a wrong signature.
fn draw_forged_token(draw: &mut Draw<'_>) -> Credential {
    let genuine = draw.memory.auth.tokens.last().filter(|_| draw.chance(600));
    Credential::Token(genuine.map_or("garbage".to_owned(), |it| format!("{}AAAAAAAA", &it.text[..it.text.len() - 8])))
}

fn draw_repair(draw: &mut Draw<'_>) -> Option<Vec<Vec<Change>>> {
    let memory = &draw.memory.auth;
    if !memory.is_enabled {
        return draw.chance(200).then(accounts::set_up);
    }
    let (user, why) = memory.denied?;
    let account: Account = WORKERS.into_iter().find(|account| account.login.user == user)?;
    let password = (why == Rejection::Unauthenticated).then(|| vec![account.set_password(USUAL)]);
    (password.is_some() || draw.chance(400)).then(|| account.create().into_iter().chain(password).collect())
}

fn needs_root(task: &Task) -> bool {
    match task {
        Task::Send(request) | Task::SendFor(request, _) => Requirement::of(request) == Requirement::Root,
        Task::Sequence(tasks) | Task::Concurrent(tasks) => tasks.iter().any(needs_root),
        Task::By(_, task) => needs_root(task),
        // The only such flow that writes is a compaction.
        Task::Kv(flow) => flow.may_write(),
        Task::Cluster(_) => true,
        _ => false,
    }
}
