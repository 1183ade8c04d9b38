//! Compares a member's record with its configuration, to decide which update it sends to the leader.

use crate::types::Member;

/// The outdated parts of a member's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Correction {
    /// The peer addresses that the record should have.
    pub peer_addrs: Vec<String>,
    /// No leader reaches the member at its advertised addresses, so `peer_addrs` includes its listen address.
    pub is_unreached: bool,
    /// The member's name has changed.
    pub is_renamed: bool,
    /// The member's state machine version or feature level has changed.
    pub is_upgraded: bool,
}

/// The update that a member configured as `actual` must send; `None` if its `record` is current.
///
/// `listener` is its listen address, if not advertised. `no_leader` is whether peers respond, yet no leader has
/// contacted the member for a long time.
pub fn correction(record: &Member, actual: &Member, listener: Option<&String>, no_leader: bool) -> Option<Correction> {
    let with_listener: Vec<_> = actual.peer_addrs.iter().chain(listener).cloned().collect();
    let has_moved = record.peer_addrs != actual.peer_addrs && record.peer_addrs != with_listener;
    // An initial cluster has no API addresses; announcements carry them.
    let api_has_moved = !record.api_addrs.is_empty() && record.api_addrs != actual.api_addrs;
    let is_unreached = no_leader && listener.is_some() && record.peer_addrs != with_listener;
    let is_renamed = record.name != actual.name;
    let is_upgraded = (record.machine_version, record.feature_level) != (actual.machine_version, actual.feature_level);
    let peer_addrs = match (is_unreached, has_moved) {
        (true, _) => with_listener,
        (false, true) => actual.peer_addrs.clone(),
        (false, false) => record.peer_addrs.clone(),
    };
    let is_wrong = is_upgraded || has_moved || api_has_moved || is_unreached || is_renamed;
    is_wrong.then_some(Correction { peer_addrs, is_unreached, is_renamed, is_upgraded })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(addrs: &str) -> Member {
        Member {
            name: "n1".into(),
            peer_addrs: addrs.split_whitespace().map(str::to_owned).collect(),
            ..Member::default()
        }
    }

    #[test]
    fn correction_reports_outdated_fields_of_the_member_record() {
        let api = |addr: &str| Member { api_addrs: vec![addr.into()], ..at("a") };
        let renamed = |addrs| Member { name: "n2".into(), ..at(addrs) };
        // Columns: record, actual member, listen address, no leader, expected correction.
        let rows = [
            (at("a"), at("a"), None, false, None),
            (at("a"), at("b"), None, false, Some("b")),
            (at("a"), at(""), None, false, Some("")),
            (at("a"), at("a"), None, true, None),
            (at("a"), at("a"), Some("l"), false, None),
            (at("a"), at("a"), Some("l"), true, Some("a l unreached")),
            (at("a l"), at("a"), Some("l"), true, None),
            (at("a l"), at("a"), None, false, Some("a")),
            (at("a"), api("x"), None, false, None),
            (api("x"), api("y"), None, false, Some("a")),
            (at("a l"), renamed("a"), Some("l"), false, Some("a l renamed")),
            (at(""), renamed(""), None, false, Some(" renamed")),
            (at("a"), Member { machine_version: 9, ..at("a") }, None, false, Some("a upgraded")),
            (at("a"), Member { feature_level: 9, ..at("b") }, None, false, Some("b upgraded")),
        ];
        for (row, (record, actual, listener, no_leader, expected)) in rows.into_iter().enumerate() {
            let actual_text = correction(&record, &actual, listener.map(str::to_owned).as_ref(), no_leader).map(|it| {
                let why = [(it.is_unreached, " unreached"), (it.is_renamed, " renamed"), (it.is_upgraded, " upgraded")];
                it.peer_addrs.join(" ") + &why.into_iter().filter_map(|(is, why)| is.then_some(why)).collect::<String>()
            });
            assert_eq!(actual_text.as_deref(), expected, "row {row}");
        }
    }
}
