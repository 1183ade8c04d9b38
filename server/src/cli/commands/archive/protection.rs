//! Keeps a restore from opening a store that was protected after the restored state.

use std::ops::ControlFlow;

use quorate::archive::{Later, Replayed};
use quorate_kv::auth::{AuthStatus, has_root, shows_auth_enabled};

use crate::cli::common::{AdminError, CmdResult};

/// Enables authentication in the replayed state if its cluster has done so later. Returns a warning in that case.
pub(super) async fn keep_protected(replayed: &mut Replayed) -> CmdResult<Option<String>> {
    let status = replayed.query(|state| AuthStatus::read(state))?;
    if status.is_required {
        return Ok(None);
    }
    let search = |later: Later<'_>| {
        let is_protected = match later {
            Later::Row(row, value) => AuthStatus::of_row(row, value).is_some_and(|later| later.is_required),
            Later::Command(command) => shows_auth_enabled(command),
        };
        if is_protected { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    let searched = replayed.visit_later(search).await.map_err(|error| {
        let why = format!(
            "the state has authentication disabled, and whether it was enabled later is unknown: {error}. To restore \
             it all the same, add --allow-open, and start the nodes with --root-password-file if it needs protection"
        );
        AdminError::new(why).with_code(error.exit_code())
    })?;
    if searched.is_continue() {
        return Ok(None);
    }
    let (row, value) = status.enabling_row();
    replayed.replace_row(&row, value);
    let next_step = if replayed.query(has_root)? {
        "root has the password that it had then"
    } else {
        "start the nodes with --root-password-file"
    };
    Ok(Some(format!(
        "this state is from before authentication was enabled. It is enabled all the same, unless you restore with \
         --allow-open; {next_step}"
    )))
}
