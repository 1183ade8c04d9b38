//! The faults of remote clients: processes of an application on machines without a node.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::choice::weighted;
use crate::SplitMix;

/// A fault of a remote client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ClientFault {
    /// The process is suspended.
    Pause,
    /// `kill -9`; the process restarts when the fault ends.
    Kill,
    /// Like a kill, but the nodes are not notified.
    PowerLoss,
    /// The client and the cluster cannot reach each other.
    Isolate,
    /// The client's requests arrive, but nothing from the cluster does.
    BlockResponses,
    /// Traffic between the client and this node is blocked.
    Link(u32),
    /// The client's connections are reset.
    Reset,
}

impl ClientFault {
    /// Most faults leave the process alive, since only then can it act on a lease that it has lost.
    pub(super) fn draw(rng: &mut SplitMix, nodes: u32) -> Self {
        match weighted(rng, &[6, 4, 2, 1, 1, 1, 1]) {
            0 => Self::Pause,
            1 => Self::Isolate,
            2 => Self::BlockResponses,
            3 => Self::Kill,
            4 => Self::PowerLoss,
            5 => Self::Link(rng.between(1, nodes.into()) as u32),
            _ => Self::Reset,
        }
    }

    pub(super) fn class(self) -> &'static str {
        match self {
            Self::Pause => "pause remote client",
            Self::Kill | Self::PowerLoss => "kill remote client",
            Self::Isolate | Self::BlockResponses | Self::Link(_) => "partition remote client",
            Self::Reset => "reset remote client",
        }
    }

    pub(super) fn describe(self, client: u32, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = remote_client_name(client);
        match self {
            Self::Pause => write!(f, "pause {name}"),
            Self::Kill => write!(f, "kill {name}"),
            Self::PowerLoss => write!(f, "power loss at {name}"),
            Self::Isolate => write!(f, "partition {name} from the cluster"),
            Self::BlockResponses => write!(f, "block everything to {name}"),
            Self::Link(node) => write!(f, "block {name} <-> n{node}"),
            Self::Reset => write!(f, "reset the connections of {name}"),
        }
    }
}

/// `client` counts from 1.
pub(crate) fn remote_client_name(client: u32) -> String {
    format!("c{client}")
}
