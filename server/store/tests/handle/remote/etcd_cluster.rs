//! Processes of etcd and etcdctl.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use quorate_store::Store;
use tempfile::TempDir;

use super::tls::Certificates;
use crate::examples::Process;
use crate::{free_addresses, within};

/// Names the folder with `etcd` and `etcdctl`.
const BINARIES_VARIABLE: &str = "HANDLE_ETCD";
/// The calls that one connection may have. Many proxies have this limit.
pub const STREAMS_MAX: usize = 100;

pub struct EtcdCluster {
    pub urls: Vec<String>,
    /// If the members require TLS.
    pub certificates: Option<Certificates>,
    /// `None` once killed.
    members: Vec<Option<Process>>,
    binaries: PathBuf,
    dir: TempDir,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Single,
    SingleWithTls,
    Three,
}

impl EtcdCluster {
    /// `None` without the binaries. `test` is as for [`free_addresses`].
    pub async fn start(test: u8, shape: Shape) -> Option<Self> {
        let Some(binaries) = std::env::var_os(BINARIES_VARIABLE).map(PathBuf::from) else {
            println!("skipped: {BINARIES_VARIABLE} is not set; run tests/compat/handle/run");
            return None;
        };
        let addresses = free_addresses::<6>(test);
        let size = if shape == Shape::Three { 3 } else { 1 };
        let (host, _) = addresses[0].split_once(':').expect("it has a port");
        let certificates = (shape == Shape::SingleWithTls).then(|| Certificates::new(host));
        let scheme = if certificates.is_some() { "https" } else { "http" };
        let urls = Vec::from_iter(addresses[..size].iter().map(|address| format!("{scheme}://{address}")));
        let peers = Vec::from_iter(addresses[3..][..size].iter().map(|address| format!("http://{address}")));
        let dir = TempDir::new().expect("a directory");
        let mut cluster = Self { urls, certificates, members: Vec::new(), binaries, dir };
        cluster.members = (0..size).map(|index| Some(cluster.spawn_member(index, &peers))).collect();
        for url in &cluster.urls {
            let connect = cluster.certificates.as_ref().map_or_else(|| Store::connect([url]), |it| it.connect(url));
            within(connect.lazy().await.expect("the settings are valid").ready()).await.expect("it runs");
        }
        Some(cluster)
    }

    pub fn kill(&mut self, index: usize) {
        self.members[index] = None;
    }

    /// Runs etcdctl in the background.
    pub fn etcdctl(&self, arguments: &[&str]) -> Process {
        let mut command = Command::new(self.binaries.join("etcdctl"));
        command.arg("--endpoints").arg(self.urls.join(",")).args(arguments).stdout(self.output_file());
        Process(command.spawn().expect("etcdctl is installed"))
    }

    /// What the last etcdctl has printed.
    pub fn output(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("output")).expect("it was created")
    }

    fn output_file(&self) -> File {
        File::create(self.dir.path().join("output")).expect("the directory is writable")
    }

    fn spawn_member(&self, index: usize, peers: &[String]) -> Process {
        let members = Vec::from_iter(peers.iter().enumerate().map(|(index, peer)| format!("n{index}={peer}")));
        let mut command = Command::new(self.binaries.join("etcd"));
        command.args(["--name", &format!("n{index}"), "--initial-cluster", &members.join(",")]);
        command.args(["--listen-peer-urls", &peers[index], "--initial-advertise-peer-urls", &peers[index]]);
        command.args(["--listen-client-urls", &self.urls[index], "--advertise-client-urls", &self.urls[index]]);
        command.args(["--unsafe-no-fsync", "--bcrypt-cost", "4", "--log-level", "fatal"]);
        command.args(["--max-concurrent-streams", &STREAMS_MAX.to_string()]);
        if let Some(files) = &self.certificates {
            command.arg("--cert-file").arg(files.path("server")).arg("--key-file").arg(files.path("server-key"));
            command.arg("--trusted-ca-file").arg(files.path("ca")).arg("--client-cert-auth");
        }
        command.current_dir(self.dir.path()).stdout(Stdio::null());
        Process(command.spawn().expect("etcd is installed"))
    }
}
