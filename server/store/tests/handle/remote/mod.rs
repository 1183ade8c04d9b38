//! The remote handle. The scenarios of `auth`, `failover`, `faults` and `tls` run against both servers.

mod auth;
mod endpoints;
mod etcd;
mod etcd_cluster;
mod failover;
mod faults;
mod overload;
mod proxy;
mod quorate;
mod tls;
