//! The superseded checkers still work at their released paths.

#![allow(deprecated)]

mod auth;
mod etcd;
mod kv_model;
