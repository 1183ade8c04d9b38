//! Retries of membership requests after an attempt with an unknown outcome.
//!
//! | request | retryable | done when |
//! |---|---|---|
//! | add, join | yes | a member has this name and these addresses, or this id |
//! | remove | by id: another node may have the name by then | no member has the id |
//! | promote | by id | the member votes |
//! | move | yes | the leader confirms |
//! | transfer | by id | the leader confirms |
//! | transfer to any member | no: each retry would transfer again | |

use crate::types::{Membership, NodeId};
use crate::wire::MemberAction;

/// The name or id of the member that a request refers to, if any.
pub fn names(action: &MemberAction) -> Option<&str> {
    match action {
        MemberAction::Remove { who, .. } | MemberAction::Promote { who } => Some(who),
        MemberAction::Transfer { to } => to.as_deref(),
        MemberAction::Join { .. }
        | MemberAction::Add { .. }
        | MemberAction::Admit { .. }
        | MemberAction::Moved { .. } => None,
    }
}

/// The same request for the member with this id.
#[must_use]
pub fn by_id(action: MemberAction, id: NodeId) -> MemberAction {
    match action {
        MemberAction::Remove { force, .. } => MemberAction::Remove { who: id.to_string(), force },
        MemberAction::Promote { .. } => MemberAction::Promote { who: id.to_string() },
        MemberAction::Transfer { .. } => MemberAction::Transfer { to: Some(id.to_string()) },
        other => other,
    }
}

/// Parses `who` as an id; `None` if it can only be a name.
pub fn id_of(who: &str) -> Option<NodeId> {
    who.parse().ok().filter(|_| who.len() == 16)
}

/// Whether a request may be retried, provided that it refers to its member by id.
pub fn is_retryable(action: &MemberAction) -> bool {
    !matches!(action, MemberAction::Transfer { to: None } | MemberAction::Admit { .. })
}

/// The affected node, if the membership shows that the request was applied.
pub fn done(action: &MemberAction, members: &Membership) -> Option<NodeId> {
    match action {
        _ if members.is_joint() => None,
        MemberAction::Remove { who, .. } => id_of(who).filter(|id| !members.members.contains_key(id)),
        MemberAction::Promote { who } => id_of(who).filter(|id| members.is_voter(*id)),
        MemberAction::Join { id, .. } => Some(*id).filter(|id| members.members.contains_key(id)),
        MemberAction::Add { name, peer_addrs, .. } => {
            let added = members.members.iter().find(|(_, m)| m.name == *name && m.peer_addrs == *peer_addrs);
            added.map(|(id, _)| *id)
        }
        MemberAction::Transfer { .. } | MemberAction::Admit { .. } | MemberAction::Moved { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Member;

    fn member(name: &str) -> Member {
        Member { name: name.to_owned(), peer_addrs: vec![format!("{name}:2380")], ..Member::default() }
    }

    #[test]
    fn membership_shows_whether_a_request_was_applied() {
        // 1 and 2 are voters, 3 is a learner.
        let members = Membership {
            configs: vec![[NodeId(1), NodeId(2)].into()],
            members: [(NodeId(1), member("a")), (NodeId(2), member("b")), (NodeId(3), member("c"))].into(),
        };
        let who = |id: u64| NodeId(id).to_string();
        let remove = |who| MemberAction::Remove { who, force: false };
        let add = |name: &str, at: &str| {
            let peer_addrs = vec![format!("{at}:2380")];
            MemberAction::Add { name: name.to_owned(), peer_addrs, stays_learner: false }
        };
        let join = |id| MemberAction::Join { id: NodeId(id), member: member("x"), listed_as: Vec::new() };
        let table = [
            (remove(who(4)), Some(4)),
            (remove(who(3)), None),
            (remove("d".to_owned()), None),
            (MemberAction::Promote { who: who(2) }, Some(2)),
            (MemberAction::Promote { who: who(3) }, None),
            (add("c", "c"), Some(3)),
            (add("c", "elsewhere"), None),
            (add("d", "c"), None),
            (join(3), Some(3)),
            (join(4), None),
            (MemberAction::Transfer { to: Some(who(1)) }, None),
        ];
        for (action, node) in &table {
            assert_eq!(done(action, &members), node.map(NodeId), "{action:?}");
            assert!(is_retryable(action), "{action:?}");
        }
        let joint = Membership { configs: vec![[NodeId(1), NodeId(2)].into(), [NodeId(1)].into()], ..members };
        assert_eq!(done(&remove(who(4)), &joint), None, "the change may still be rolled back");
        assert!(!is_retryable(&MemberAction::Transfer { to: None }));
    }

    #[test]
    fn by_id_replaces_the_member_name_with_its_id() {
        let named = [
            MemberAction::Remove { who: "a".to_owned(), force: true },
            MemberAction::Promote { who: "a".to_owned() },
            MemberAction::Transfer { to: Some("a".to_owned()) },
        ];
        let id = NodeId(7).to_string();
        for action in named {
            assert_eq!(names(&action), Some("a"));
            assert_eq!(names(&by_id(action, NodeId(7))), Some(&*id));
        }
        assert_eq!(names(&MemberAction::Transfer { to: None }), None);
    }
}
