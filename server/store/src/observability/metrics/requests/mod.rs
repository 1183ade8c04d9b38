//! Request metrics. Labels come from [a fixed list](names), so clients cannot add series, and counting takes no lock.

mod counts;
#[cfg(feature = "api")]
mod layer;
mod names;

pub(super) use self::counts::RequestMetrics;
#[cfg(feature = "api")]
pub(crate) use self::layer::{CountLayer, RouteSet};
