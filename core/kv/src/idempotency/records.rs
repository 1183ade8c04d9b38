//! The idempotency records, which are bounded in age, count and bytes.
//!
//! ```text
//! 'i' key          number u64 | time u64 | length of the fingerprint u32 | fingerprint | CachedResponse, as protobuf
//! 'j' number       time u64 | weight u64 | key; the number is big-endian, so the oldest comes first. If the
//!                  highest bit of the weight is set, a user follows it: length of the name u32 | name
//! 'o' name         a user's share: record count u64 | their weight u64
//! 'm' "receipts"   the first number u64 | the next number u64 | the total weight u64
//! ```
//!
//! Only idempotent writes evict records, so other writes and an idle cluster pay nothing for them.

use std::ops::Bound::{Excluded, Included};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use prost::Message as _;
use quorate_core::{StateMut, StateRef, probe};

use super::CachedResponse;
use crate::rows::{nanos, row};
use crate::tuning::APPLY;

const RECORD: u8 = b'i';
const ORDER: u8 = b'j';
const USER_USAGE: u8 = b'o';
const TOTALS: &[u8] = b"mreceipts";
/// The prefixes of all these rows.
pub(crate) const ROWS: [&[u8]; 4] = [&[RECORD], &[ORDER], &[USER_USAGE], TOTALS];
const HAS_USER: u64 = 1 << 63;

/// The bounds that `apply` uses.
pub(crate) fn bounds() -> Bounds {
    Bounds {
        age_min: APPLY.idempotency_age_min.get(),
        age_max: APPLY.idempotency_age_max.get(),
        count_max: APPLY.idempotency_records_max.get(),
        bytes_max: APPLY.idempotency_bytes_max.get(),
        response_bytes_max: APPLY.idempotency_response_bytes_max.get(),
    }
}

/// Above half of `count_max` or `bytes_max`, records older than `age_min` are evicted. Above three quarters of
/// `bytes_max`, only short responses are cached. At either limit, idempotent writes are rejected: evicting a young
/// record could apply its write twice. A user without the role root may use 2/3 × (limit − usage of all others).
pub(crate) struct Bounds {
    pub(super) age_min: Duration,
    pub(super) age_max: Duration,
    pub(super) count_max: u64,
    pub(super) bytes_max: u64,
    pub(super) response_bytes_max: usize,
}

pub(super) struct IdempotencyRecord {
    number: u64,
    time: Duration,
    pub(super) fingerprint: Bytes,
    pub(super) cached: CachedResponse,
}

/// The record of a key, unless it has expired.
pub(super) fn find(bounds: &Bounds, state: &dyn StateMut, now: Duration, key: &[u8]) -> Option<IdempotencyRecord> {
    let record = read_record(state, key)?;
    let is_expired = APPLY.idempotency_age_max.record(now.saturating_sub(record.time) >= bounds.age_max);
    (!is_expired).then_some(record)
}

pub(super) fn read_record(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<IdempotencyRecord> {
    let mut bytes = state.get(&row(RECORD, key))?;
    let number = bytes.try_get_u64_le().ok()?;
    let time = Duration::from_nanos(bytes.try_get_u64_le().ok()?);
    let len = usize::try_from(bytes.try_get_u32_le().ok()?).ok().filter(|len| *len <= bytes.len())?;
    let fingerprint = bytes.split_to(len);
    Some(IdempotencyRecord { number, time, fingerprint, cached: CachedResponse::decode(bytes).ok()? })
}

/// The cluster time of the newest record; zero if there is none.
pub(crate) fn newest_time(state: &dyn StateRef) -> Duration {
    let mut time_ns = 0;
    state.range_back(Included(&[ORDER]), Excluded(&[ORDER + 1]), &mut |_, entry| {
        time_ns = entry.clone().try_get_u64_le().unwrap_or(0);
        false
    });
    Duration::from_nanos(time_ns)
}

/// The totals of all records.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Records {
    first: u64,
    next: u64,
    bytes: u64,
}

impl Records {
    /// Evicts the records that are due.
    pub(super) fn swept(bounds: &Bounds, state: &mut dyn StateMut, now: Duration) -> Self {
        let before = Self::read(state).unwrap_or_default();
        let mut records = before;
        while !APPLY.idempotency_evicted_max.is_reached_by(records.first - before.first) {
            let Some(AgeEntry { time, weight, user, key }) = records.oldest(state) else { break };
            let is_crowded = records.count() >= bounds.count_max / 2 || records.bytes >= bounds.bytes_max / 2;
            let age = now.saturating_sub(time);
            let is_due = if is_crowded {
                APPLY.idempotency_age_min.record(age >= bounds.age_min)
            } else {
                age >= bounds.age_max
            };
            if !is_due {
                break;
            }
            // The key may have been reused since this record expired.
            if read_record(state, &key).is_some_and(|record| record.number == records.first) {
                state.delete(&row(RECORD, &key));
            } else {
                probe!("idempotency: the key of an evicted record has a newer record");
            }
            state.delete(&row(ORDER, &records.first.to_be_bytes()));
            if let Some(user) = user {
                probe!("idempotency: an eviction frees a part of a user's share");
                let UserUsage { count, bytes } = UserUsage::read(state, &user);
                UserUsage { count: count.saturating_sub(1), bytes: bytes.saturating_sub(weight) }.write(state, &user);
            }
            records.first += 1;
            records.bytes = records.bytes.saturating_sub(weight);
        }
        if records != before {
            records.write(state);
        }
        records
    }

    /// The maximum response size of a new record; `None` if there is no capacity for one.
    pub(super) fn capacity(&self, bounds: &Bounds, state: &dyn StateMut, user: Option<&str>) -> Option<usize> {
        let is_tight = self.bytes >= bounds.bytes_max / 4 * 3;
        let own = user.map(|user| UserUsage::read(state, user.as_bytes())).unwrap_or_default();
        if APPLY.idempotency_records_max.record(self.count() + own.count / 2 >= bounds.count_max)
            || APPLY.idempotency_bytes_max.record(self.bytes + own.bytes / 2 >= bounds.bytes_max)
        {
            probe!("idempotency: a user's share is full", self.count() < bounds.count_max && !is_tight);
            return None;
        }
        probe!("idempotency: only a short response would be cached", is_tight);
        Some(if is_tight { APPLY.idempotency_short_response_bytes.get() } else { bounds.response_bytes_max })
    }

    pub(super) fn add(
        &mut self,
        state: &mut dyn StateMut,
        now: Duration,
        user: Option<&str>,
        key: &[u8],
        fingerprint: Bytes,
        cached: CachedResponse,
    ) {
        let mut record = Vec::new();
        record.put_u64_le(self.next);
        record.put_u64_le(nanos(now));
        record.put_u32_le(fingerprint.len() as u32);
        record.put_slice(&fingerprint);
        record.put_slice(&cached.encode_to_vec());
        // The bytes of both rows.
        let weight = (record.len() + 2 * key.len() + 26 + user.map_or(0, |user| 4 + user.len())) as u64;
        let mut order = nanos(now).to_le_bytes().to_vec();
        order.put_u64_le(weight | user.map_or(0, |_| HAS_USER));
        if let Some(user) = user.map(str::as_bytes) {
            order.put_u32_le(user.len() as u32);
            order.put_slice(user);
            let UserUsage { count, bytes } = UserUsage::read(state, user);
            UserUsage { count: count + 1, bytes: bytes + weight }.write(state, user);
        }
        order.put_slice(key);
        state.put(row(RECORD, key).into(), record.into());
        state.put(row(ORDER, &self.next.to_be_bytes()).into(), order.into());
        self.next += 1;
        self.bytes += weight;
        self.write(state);
    }

    fn count(&self) -> u64 {
        self.next.saturating_sub(self.first)
    }

    fn oldest(&self, state: &dyn StateMut) -> Option<AgeEntry> {
        let mut bytes = state.get(&row(ORDER, &self.first.to_be_bytes()))?;
        let time = Duration::from_nanos(bytes.try_get_u64_le().ok()?);
        let weight = bytes.try_get_u64_le().ok()?;
        let mut user = None;
        if weight & HAS_USER != 0 {
            let len = usize::try_from(bytes.try_get_u32_le().ok()?).ok().filter(|len| *len <= bytes.len())?;
            user = Some(bytes.split_to(len));
        }
        Some(AgeEntry { time, weight: weight & !HAS_USER, user, key: bytes })
    }

    fn read(state: &dyn StateMut) -> Option<Self> {
        let mut bytes = state.get(TOTALS)?;
        let mut next = || bytes.try_get_u64_le().ok();
        Some(Self { first: next()?, next: next()?, bytes: next()? })
    }

    fn write(self, state: &mut dyn StateMut) {
        let bytes = [self.first, self.next, self.bytes].map(u64::to_le_bytes).concat();
        state.put(Bytes::from_static(TOTALS), bytes.into());
    }
}

/// A record's entry in the index by age.
struct AgeEntry {
    time: Duration,
    weight: u64,
    user: Option<Bytes>,
    key: Bytes,
}

/// The totals of one user's records.
#[derive(Default)]
struct UserUsage {
    count: u64,
    bytes: u64,
}

impl UserUsage {
    fn read(state: &dyn StateMut, user: &[u8]) -> Self {
        let decode =
            |mut row: Bytes| Some(Self { count: row.try_get_u64_le().ok()?, bytes: row.try_get_u64_le().ok()? });
        state.get(&row(USER_USAGE, user)).and_then(decode).unwrap_or_default()
    }

    fn write(self, state: &mut dyn StateMut, user: &[u8]) {
        let row = row(USER_USAGE, user);
        match self.count {
            0 => state.delete(&row),
            _ => state.put(row.into(), [self.count, self.bytes].map(u64::to_le_bytes).concat().into()),
        }
    }
}
