//! The cluster.

pub(crate) mod alarms;
pub(crate) mod backup;
pub(crate) mod fanout;
pub(crate) mod leader_tasks;
pub(crate) mod members;
pub(crate) mod sizes;
