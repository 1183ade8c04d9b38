//! etcd's record of a member, as it is stored in the bucket `members` and in configuration changes.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::bolt::BoltReader;
use super::error::{EtcdResult, corrupt};
use super::schema;

/// A member of an etcd cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdMember {
    /// The member id.
    pub id: u64,
    /// Empty if the member has never started.
    pub name: String,
    /// The URLs at which its peers reach it.
    pub peer_urls: Vec<String>,
    /// Whether it has no vote.
    pub is_learner: bool,
}

/// The bucket `members`.
pub(super) fn stored_members(db: &BoltReader) -> EtcdResult<BTreeMap<u64, EtcdMember>> {
    let mut members = BTreeMap::new();
    db.each(schema::MEMBERS, &mut |entry| parse(&entry.value).map(|member| _ = members.insert(member.id, member)))?;
    Ok(members)
}

pub(super) fn parse(json: &[u8]) -> EtcdResult<EtcdMember> {
    let member = serde_json::from_slice::<Json>(json).ok().and_then(|json| {
        let urls = json["peerURLs"].as_array().into_iter().flatten();
        Some(EtcdMember {
            id: json["id"].as_u64()?,
            name: json["name"].as_str().unwrap_or_default().to_owned(),
            peer_urls: urls.filter_map(Json::as_str).map(str::to_owned).collect(),
            is_learner: false,
        })
    });
    member.ok_or_else(|| corrupt("the record of a member is corrupt"))
}
