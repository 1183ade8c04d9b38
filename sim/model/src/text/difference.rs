//! Finds where a response differs from the model's. Their texts are shortened, and may not show the place.

use std::fmt::Display;

use super::{list, or_none};
use crate::api::Response;
use crate::api::cluster::Contents;
use crate::api::kv::{KeyValue, KvResponse};
use crate::api::lease::LeaseResponse;

/// The first difference between the lists or the values of two responses; `None` if they differ in neither.
pub fn first_difference(received: &Response, expected: &Response) -> Option<String> {
    match (received, expected) {
        (Response::Kv(received), Response::Kv(expected)) => in_kv_response(received, expected),
        (Response::Lease(received), Response::Lease(expected)) => in_lease_response(received, expected),
        _ => None,
    }
}

/// The first difference between the contents of a backup and those of the model.
pub(crate) fn contents_difference(received: &Contents, expected: &Contents) -> Option<String> {
    let leases = |it: &Contents| Vec::from_iter(it.leases.iter().map(|(id, ttl_s)| format!("{id} for {ttl_s} s")));
    let users =
        |it: &Contents| Vec::from_iter(it.users.iter().map(|(user, roles)| format!("{user} (roles: {})", list(roles))));
    in_key_values(&received.kvs, &expected.kvs)
        .or_else(|| in_lists("lease", &leases(received), &leases(expected)))
        .or_else(|| in_lists("user", &users(received), &users(expected)))
}

/// A remark on where the values of one key differ, if they do.
pub(crate) fn value_difference(one: Option<&KeyValue>, other: Option<&KeyValue>) -> String {
    match one.zip(other) {
        Some((one, other)) if one.key == other.key && one.value != other.value => {
            format!(" (the values differ from byte {} on)", common_len(&one.value, &other.value))
        }
        _ => String::new(),
    }
}

fn in_kv_response(received: &KvResponse, expected: &KvResponse) -> Option<String> {
    use KvResponse::*;
    match (received, expected) {
        (Range(received), Range(expected)) => in_key_values(&received.kvs, &expected.kvs),
        (Delete { prev_kvs: received, .. }, Delete { prev_kvs: expected, .. }) => in_key_values(received, expected),
        (Get { kv: received, .. }, Get { kv: expected, .. })
        | (Put { prev_kv: received, .. }, Put { prev_kv: expected, .. }) => {
            in_key_values(received.as_slice(), expected.as_slice())
        }
        (Page(received), Page(expected)) => {
            let has_next = received.next.is_some();
            let prefixes = due(&expected.prefixes, &received.prefixes, has_next);
            in_key_values(&received.kvs, due(&expected.kvs, &received.kvs, has_next))
                .or_else(|| in_lists("prefix", &received.prefixes, prefixes))
        }
        (History { changes: received, next, .. }, History { changes: expected, .. }) => {
            in_key_values(received, due(expected, received, next.is_some()))
        }
        (Txn { succeeded, responses: received, .. }, Txn { succeeded: is_due, responses: expected, .. })
            if succeeded == is_due =>
        {
            let place = common_len(received, expected);
            let inner =
                received.get(place).zip(expected.get(place)).and_then(|(one, other)| in_kv_response(one, other));
            match inner {
                Some(inner) => Some(format!("in response {}, {inner}", place + 1)),
                None => in_lists("response", received, expected),
            }
        }
        _ => None,
    }
}

fn in_lease_response(received: &LeaseResponse, expected: &LeaseResponse) -> Option<String> {
    use LeaseResponse::*;
    match (received, expected) {
        (TimeToLive { keys: received, .. }, TimeToLive { keys: expected, .. }) => in_lists("key", received, expected),
        (List { ids: received, .. }, List { ids: expected, .. }) => in_lists("lease", received, expected),
        (Page { leases: received, .. }, Page { leases: expected, .. }) => {
            // Less of a lease may remain than in the model, so only the ids are compared.
            let [received, expected] = [received, expected].map(|it| Vec::from_iter(it.iter().map(|lease| lease.id)));
            in_lists("lease", &received, &expected)
        }
        _ => None,
    }
}

/// The items that a page must have: a node may end it early, if it refers to a next one.
fn due<'a, T>(expected: &'a [T], received: &[T], has_next: bool) -> &'a [T] {
    if has_next { expected.get(..received.len()).unwrap_or(expected) } else { expected }
}

fn in_key_values(received: &[KeyValue], expected: &[KeyValue]) -> Option<String> {
    let place = common_len(received, expected);
    Some(in_lists("item", received, expected)? + &value_difference(received.get(place), expected.get(place)))
}

fn in_lists<T: Display + PartialEq>(noun: &str, received: &[T], expected: &[T]) -> Option<String> {
    if received == expected {
        return None;
    }
    let place = common_len(received, expected);
    let [received, expected] = [received, expected].map(|items| or_none(items.get(place)));
    Some(format!("{noun} {} is {received}, but the model has {expected}", place + 1))
}

fn common_len<T: PartialEq>(one: &[T], other: &[T]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}
