//! The names of nodes, and the validation of a new member.

use quorate::NewMember;

use super::address::Address;

/// The rule that [`is_name`] checks.
pub const NAME_RULE: &str = "a name must not be empty or have '=', ',' or a control character";

/// Whether a node may have this name.
pub fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(|c: char| matches!(c, '=' | ',') || c.is_control())
}

/// Checks the name and the addresses of a member to add, and normalizes the addresses.
pub(crate) fn validate_member(mut member: NewMember) -> Result<NewMember, String> {
    if !is_name(&member.name) || member.peer_addrs.is_empty() {
        return Err(format!("{NAME_RULE}, and at least one address is needed"));
    }
    for text in &mut member.peer_addrs {
        let address: Address = text.parse().map_err(|error| format!("{text:?}: {error}"))?;
        if !address.is_dialable() {
            return Err(format!("{text:?}: peers cannot dial this address; write the node's host and its peer port"));
        }
        *text = address.to_string();
    }
    Ok(member)
}
