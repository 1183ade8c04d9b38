//! The requests of clients. Labels come from [a fixed list](names), so no client can add series, and counting takes no lock.

mod counts;
mod layer;
mod names;

pub(super) use self::counts::RequestMetrics;
pub(crate) use self::layer::{CountLayer, RouteSet};
