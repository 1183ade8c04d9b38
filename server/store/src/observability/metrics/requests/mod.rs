//! Request metrics. Labels come from [a fixed list](names), so clients cannot add series, and counting takes no lock.

mod counts;
mod layer;
mod names;

pub(super) use self::counts::RequestMetrics;
pub(crate) use self::layer::{CountLayer, RouteSet};
