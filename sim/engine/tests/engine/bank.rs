//! A user's own state machine in the simulator: a bank whose transfers keep the total, and how planted bugs in it are
//! found. [`quorate_sim::harness`] explains what is checked; `SIM_SEED=7 cargo test a_bank_keeps_its_total` runs one
//! seed.
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quorate_check::log_order::FOLLOWS;
use quorate_check::raft::STATE_MACHINE_EQUALITY;
use quorate_core::{Context, StateMachine, StateMut, StateRef};
use quorate_sim::SplitMix;
use quorate_sim::harness::{Trial, TrialOp, TrialSubject, check, find_violation};
use quorate_sim::plan::RunPlan;
use quorate_sim::property::NO_PANIC;
use quorate_sim::run::{record_plan, run_plan};
use quorate_sim::timeline::text_and_html;

const ACCOUNTS: u64 = 5;
const TOTAL: u64 = 100 * ACCOUNTS;

/// The planted bug of a bank.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// Takes money that is not in the account.
    Overdraft,
    /// Sometimes a payment is lost.
    LostUpdate,
    /// Responds with the current time.
    Clock,
    /// Counts in a static that all replicas share.
    Counter,
    /// Charges the first account that a `HashMap` happens to name.
    HashOrder,
    /// Panics on one of its commands.
    Panic,
}

/// Commands are `from to amount`, responses `ok` or `no`; a balance is under its account's number.
struct Bank(Bug);

static TRANSFERS: AtomicU64 = AtomicU64::new(0);

fn balance(state: &dyn StateRef, account: u64) -> u64 {
    let stored = state.get(account.to_string().as_bytes());
    stored.map_or(100, |text| String::from_utf8_lossy(&text).parse().expect("a balance is a number"))
}

fn parse(command: &Bytes) -> (u64, u64, u64) {
    let text = String::from_utf8_lossy(command);
    let mut numbers = text.split(' ').map(|number| number.parse().expect("a number"));
    let mut next = || numbers.next().expect("three numbers");
    (next(), next(), next())
}

impl StateMachine for Bank {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        let (mut from, to, amount) = parse(command);
        let set = |state: &mut dyn StateMut, account: u64, balance: u64| {
            state.put(account.to_string().into(), balance.to_string().into());
        };
        if self.0 == Bug::HashOrder {
            from = first_of_a_hash_map();
        }
        if from == to || (balance(state, from) < amount && self.0 != Bug::Overdraft) {
            return Bytes::from_static(b"no");
        }
        assert!(amount < 80 || self.0 != Bug::Panic, "so much");
        let left = balance(state, from);
        let right = balance(state, to);
        set(state, from, left.saturating_sub(amount));
        if self.0 != Bug::LostUpdate || !right.is_multiple_of(7) {
            set(state, to, right + amount);
        }
        match self.0 {
            Bug::Clock => now(),
            Bug::Counter => TRANSFERS.fetch_add(1, Ordering::Relaxed).to_string().into(),
            _ => Bytes::from_static(b"ok"),
        }
    }
}

#[expect(clippy::disallowed_types, reason = "the bug on purpose: its order differs from map to map")]
fn first_of_a_hash_map() -> u64 {
    let accounts: std::collections::HashMap<u64, ()> = (0..ACCOUNTS).map(|account| (account, ())).collect();
    *accounts.keys().next().expect("there are accounts")
}

#[expect(clippy::disallowed_methods, reason = "the bug on purpose: replicas apply at different times")]
fn now() -> Bytes {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    since.as_nanos().to_string().into()
}

/// Clients transfer money, and read one account or the sum of all.
struct BankClients(Bug);

impl Trial for BankClients {
    type Machine = Bank;
    /// `None` reads the sum of all accounts.
    type Query = Option<u64>;
    type Answer = u64;
    type State = BTreeMap<u64, u64>;

    fn machine(&self) -> Bank {
        Bank(self.0)
    }

    fn draw(&self, rng: &mut SplitMix) -> TrialOp<Option<u64>> {
        match rng.below(10) {
            0..2 => TrialOp::Read(None),
            2..4 => TrialOp::Read(Some(rng.below(ACCOUNTS))),
            _ => {
                let from = rng.below(ACCOUNTS);
                let to = rng.below(ACCOUNTS);
                let amount = rng.below(90);
                TrialOp::Write(format!("{from} {to} {amount}").into())
            }
        }
    }

    fn query(&self, state: &dyn StateRef, query: &Option<u64>) -> u64 {
        match query {
            Some(account) => balance(state, *account),
            None => {
                let mut sum = 0;
                let mut accounts = 0;
                state.range(Bound::Unbounded, Bound::Unbounded, &mut |_, balance| {
                    sum += String::from_utf8_lossy(balance).parse::<u64>().expect("a balance is a number");
                    accounts += 1;
                    true
                });
                sum + 100 * (ACCOUNTS - accounts)
            }
        }
    }

    fn expect_write(&self, _: &Context, state: &mut BTreeMap<u64, u64>, command: &Bytes) -> Bytes {
        let (from, to, amount) = parse(command);
        let has = *state.entry(from).or_insert(100);
        if from == to || has < amount {
            return Bytes::from_static(b"no");
        }
        state.insert(from, has - amount);
        *state.entry(to).or_insert(100) += amount;
        Bytes::from_static(b"ok")
    }

    fn expect_read(&self, state: &BTreeMap<u64, u64>, query: &Option<u64>) -> u64 {
        query.map_or(TOTAL, |account| state.get(&account).copied().unwrap_or(100))
    }
}

#[test]
fn a_bank_keeps_its_total() {
    check(BankClients(Bug::None), 0..20);
}

/// The property that the bug violates within this many seeds, and the seed.
fn found(bug: Bug, seeds: u64) -> (&'static str, u64) {
    let report =
        find_violation(BankClients(bug), 0..seeds).unwrap_or_else(|| panic!("{bug:?} is not found in {seeds} seeds"));
    let violation = report.violation.expect("it was found");
    println!("{bug:?}: seed {}, {violation}", report.seed);
    (violation.property, report.seed)
}

/// The model rejects the transfer, or a read differs from what was written.
#[test]
fn a_bank_that_loses_money_is_found() {
    for bug in [Bug::Overdraft, Bug::LostUpdate] {
        let (property, _) = found(bug, 20);
        assert!([FOLLOWS, quorate_check::log_order::READS_FOLLOW].contains(&property), "{bug:?}: {property}");
    }
}

/// Replicas differ. The clock and the entropy are those of the run, so such a bug replays.
#[test]
fn a_bank_that_is_not_deterministic_is_found_and_replays() {
    for bug in [Bug::Clock, Bug::HashOrder] {
        let (property, seed) = found(bug, 20);
        assert_eq!(property, STATE_MACHINE_EQUALITY, "{bug:?}");
        let once = || run_plan(&TrialSubject::new(BankClients(bug)), &RunPlan::draw(seed), 0);
        let one = once();
        let other = once();
        assert_eq!((one.hash, &one.violation), (other.hash, &other.violation), "{bug:?}");
    }
}

#[test]
fn the_accounts_in_which_replicas_differ_are_named() {
    let subject = TrialSubject::new(BankClients(Bug::HashOrder));
    let plan = RunPlan::draw(found(Bug::HashOrder, 20).1);
    let (report, recorded) = record_plan(&subject, &plan);
    assert_eq!(report.hash, run_plan(&subject, &plan, 0).hash, "a recording is the same run");
    let (text, page) = text_and_html::<TrialSubject<BankClients>>(&report, recorded, None, &[]);
    let named = text.lines().find_map(|line| line.strip_prefix("  - Key “")).unwrap_or_else(|| panic!("{text}"));
    assert!(named.contains(" wrote “") && page.contains("Key “"), "{text}");
    println!("{text}");
}

/// A panic ends a run at once; everything before it is the same in each run.
#[test]
fn a_bank_that_panics_is_found_and_replays() {
    let (property, seed) = found(Bug::Panic, 20);
    assert_eq!(property, NO_PANIC);
    let once = || run_plan(&TrialSubject::new(BankClients(Bug::Panic)), &RunPlan::draw(seed), 0);
    let one = once();
    let other = once();
    assert!(one.events > 100, "{} events", one.events);
    assert_eq!((one.hash, one.events, &one.violation), (other.hash, other.events, &other.violation));
}

/// A static outlives the run, so each replay continues from another count; but replicas differ in each replay.
#[test]
fn a_bank_that_counts_in_a_static_is_found() {
    assert_eq!(found(Bug::Counter, 20).0, STATE_MACHINE_EQUALITY);
}
