//! A client without the feature `tls`.

use std::io;
use std::path::PathBuf;

use super::dial::ClientStream;

#[derive(Clone, Default, PartialEq)]
pub(super) struct TlsPaths {
    pub(super) ca: Option<PathBuf>,
    pub(super) own: Option<(PathBuf, PathBuf)>,
}

pub(super) enum Tls {}

impl Tls {
    pub(super) fn new(_: TlsPaths) -> Result<Self, String> {
        Err("an endpoint needs TLS; enable the feature `tls` of quorate-store".to_owned())
    }

    pub(super) async fn connect(&self, _: &str, _: Box<dyn ClientStream>) -> io::Result<Box<dyn ClientStream>> {
        match *self {}
    }
}
