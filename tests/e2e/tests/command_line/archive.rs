//! Continuous backup to a directory: restores to a revision and a time, and the error for each kind of damage.

use std::fs;
use std::path::PathBuf;

use e2e::{Cluster, DEADLINE, eventually};
use serde_json::Value;

use super::shell::{Shell, three_nodes_with};

/// The example key of age's specification, and another one.
const RECIPIENT: &str = "age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj";
const IDENTITY: &str = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";
const OTHER_IDENTITY: &str = "AGE-SECRET-KEY-1JV6W44VT407CGK7AZGQM9V2DNZQPPH5ZAMCS9ATKXEEFYKLDGC2QXZW3M9";
const CORRUPT: i32 = 3;

/// A cluster that archives to `$URL`, with the secret key in `key.txt`.
struct Archiving {
    cluster: Cluster,
    sh: Shell,
}

impl Archiving {
    fn start(test: &str) -> Self {
        let cluster = three_nodes_with(test, |dir| {
            let url = format!("--backup-to=file://{}/archive", dir.display());
            vec![url, format!("--backup-recipient={RECIPIENT}"), "--backup-interval=100ms".to_owned()]
        });
        let sh = Shell::of(&cluster).with("URL=file://$PWD/archive; export TMPDIR=$PWD");
        sh.ok(&format!("echo {IDENTITY} >key.txt; echo {OTHER_IDENTITY} >other.txt"));
        let archiving = Self { cluster, sh };
        archiving.wait_for_revision(0);
        archiving
    }

    /// Runs a write, and returns the end of the archive once that has it.
    fn write(&self, command: &str) -> Value {
        let response = self.json(&format!("quorate {command} -o json"));
        self.wait_for_revision(response["revision"].as_u64().expect("a write has a revision"))
    }

    fn wait_for_revision(&self, revision: u64) -> Value {
        eventually("the archive has the revision", DEADLINE, || {
            let listed = self.sh.run("quorate backup list $URL -o json");
            let json: Value = serde_json::from_str(&listed.out).map_err(|_| listed.err)?;
            let end = json["timelines"].as_array().and_then(|all| all.last()).map(|last| &last["windows"][0]["to"]);
            end.filter(|end| end["revision"].as_u64() >= Some(revision)).cloned().ok_or(listed.out)
        })
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.sh.ok(line)).expect("JSON")
    }

    fn destroy(&mut self) {
        for node in self.cluster.running() {
            self.cluster.nodes[node].kill();
        }
        self.sh.ok("rm -rf n1 n2 n3");
    }

    /// Restores the first node. The others join it.
    fn restore(&mut self, flags: &str) -> Value {
        let command = self.cluster.command(0);
        let node_flags: Vec<_> = command.get_args().map(|arg| arg.to_string_lossy()).collect();
        let restored =
            self.json(&format!("quorate restore $URL --identity key.txt {flags} -o json {}", node_flags.join(" ")));
        self.cluster.start(0);
        self.cluster.nodes[0].wait_ready();
        restored
    }

    /// The files of the only timeline in `base` or `log`, in order.
    fn objects(&self, kind: &str) -> Vec<PathBuf> {
        let listing = self.sh.ok(&format!("ls -d $PWD/archive/0*/{kind}/*"));
        listing.lines().map(PathBuf::from).collect()
    }
}

#[test]
fn a_lost_cluster_is_restored_to_a_time_and_again_to_an_earlier_revision() {
    let mut archiving = Archiving::start("cli-archive");
    let first = archiving.write("put secret '\"first value\"' --ttl 1h");
    let leader = archiving.cluster.wait_leader();
    archiving.cluster.nodes[leader].kill();
    archiving.cluster.wait_leader();
    archiving.sh.ok("echo password | quorate user add alice --new-password-file -");
    let second = archiving.write("put other 2");
    archiving.write("del secret");
    archiving.destroy();
    assert_eq!(archiving.sh.run("grep -rq 'first value' archive").code, 1, "the archive is encrypted");
    assert!(archiving.sh.ok("quorate verify $URL --identity key.txt").contains("the archive is intact"));

    let restored = archiving.restore(&format!("--to-time {}", second["time"]));
    assert_eq!(restored["revision"], second["revision"]);
    assert_eq!(archiving.sh.ok("quorate get secret -o raw"), "\"first value\"");
    assert_eq!(archiving.json("quorate lease list -o json").to_string().matches("\"id\"").count(), 1);
    assert!(archiving.sh.ok("quorate user list").contains("alice"));
    let used = archiving.write("put later 3")["revision"].as_u64().expect("a number");
    archiving.destroy();

    let restored = archiving.restore(&format!("--to-revision {}", first["revision"]));
    assert_eq!(restored["revision"], first["revision"]);
    archiving.sh.fails("quorate get other", 20, "other");
    let next = archiving.json("quorate put later 4 -o json")["revision"].as_u64().expect("a number");
    assert!(next > used + 999_999_999, "revision {next} after {used}");

    let file = archiving.json(&format!(
        "quorate restore $URL --identity key.txt --to-revision {} --to-file second.backup -o json",
        second["revision"]
    ));
    let verified = archiving.json("quorate verify second.backup -o json");
    assert_eq!((&file["keys"], &verified["revision"], &verified["users"]), (&2.into(), &second["revision"], &1.into()));
    assert_eq!(archiving.sh.ok("ls -A . n1 | grep -c -e replay -e CURRENT || true"), "0", "temporary files remain");
}

#[test]
fn each_damaged_object_and_a_wrong_key_are_named() {
    let mut archiving = Archiving::start("cli-archive-damage");
    let ends = ["a", "b", "c"].map(|key| archiving.write(&format!("put {key} 1")));
    archiving.destroy();
    let sh = &archiving.sh;
    let fails = |code, part: &str| {
        sh.fails("quorate verify $URL --identity key.txt", code, part);
        sh.fails("quorate restore $URL --identity key.txt --data-dir restored", code, part);
    };
    let logs = archiving.objects("log");
    let name = |path: &PathBuf| path.file_name().expect("a file").to_string_lossy().into_owned();
    let middle = &logs[logs.len() - 2];
    let last = &logs[logs.len() - 1];

    for path in [&archiving.objects("base")[0], middle] {
        let intact = fs::read(path).expect("it is listed");
        let mut altered = intact.clone();
        altered[intact.len() - 20] ^= 1;
        for content in [&intact[..intact.len() - 1], &altered, b""] {
            fs::write(path, content).expect("it is writable");
            fails(CORRUPT, &name(path));
        }
        fs::write(path, intact).expect("it is writable");
    }

    let rename = |from: &PathBuf, to: &PathBuf| fs::rename(from, to).expect("it is writable");
    let aside = archiving.cluster.directory().path().join("aside");
    rename(middle, &aside);
    fails(CORRUPT, &format!("{}-* was deleted", &name(middle)[..41]));
    sh.ok(&format!("quorate restore $URL --identity key.txt --to-revision {} --to-file a.backup", ends[0]["revision"]));
    rename(&aside, middle);

    for (renamed, part) in [(name(last).replace("-t", "-t1"), "it was renamed"), (name(last) + ".bak", "unknown name")]
    {
        rename(last, &last.with_file_name(&renamed));
        fails(CORRUPT, part);
        fails(CORRUPT, &renamed);
        rename(&last.with_file_name(&renamed), last);
    }

    sh.fails("quorate verify $URL --identity other.txt", 1, "none of the identities opens it");
    sh.fails("quorate verify $URL $(grep SECRET other.txt)", 2, "an argument is a secret key");
    sh.fails("quorate restore $URL --data-dir restored", 1, "no identity was given");
    sh.fails("quorate restore $URL --identity key.txt --to-revision 999", 1, "newer than the archive");
    sh.fails("quorate restore $URL --identity key.txt --to-time '2020-01-01 00:00:00Z'", 1, "older than the archive");
    sh.fails("quorate backup list $URL/nowhere", 1, "no archive here");
    let restored = archiving.json("quorate restore $URL --identity key.txt --data-dir restored -o json");
    assert_eq!(restored["revision"], ends[2]["revision"]);
}

#[test]
fn a_state_from_before_authentication_is_restored_protected_unless_allowed_open() {
    let mut archiving = Archiving::start("cli-archive-auth");
    let before = format!("--to-revision {}", archiving.write("put secret 1")["revision"]);
    let earlier_logs = archiving.objects("log");
    let root = "--user root --password-file password";
    archiving.sh.ok("echo hush >password; quorate auth enable --password-file password");
    archiving.write(&format!("put later 2 {root}"));
    archiving.destroy();

    let to_file = format!("quorate restore $URL --identity key.txt {before} --to-file");
    assert!(archiving.sh.ok(&format!("{to_file} protected 2>&1")).contains("--root-password-file"));
    let mut later_logs = archiving.objects("log");
    later_logs.retain(|log| !earlier_logs.contains(log));

    archiving.restore(&before);
    archiving.sh.fails("quorate get secret", 26, "--user");
    archiving.cluster.nodes[0].kill();
    let mut command = archiving.cluster.command(0);
    command.arg("--root-password-file").arg(archiving.cluster.directory().path().join("password"));
    archiving.cluster.nodes[0].start(command);
    archiving.cluster.nodes[0].wait_ready();
    assert_eq!(archiving.sh.ok(&format!("quorate get secret -o raw {root}")), "1");
    archiving.write(&format!("put again 3 {root}"));
    archiving.destroy();

    // Without the later log, only the base of the next timeline tells.
    for log in later_logs {
        fs::remove_file(log).expect("it is writable");
    }
    assert!(archiving.sh.ok(&format!("{to_file} again 2>&1")).contains("--root-password-file"));
    fs::write(archiving.objects("base").pop().expect("a base"), "").expect("it is writable");
    archiving.sh.fails(&format!("{to_file} unknown"), CORRUPT, "--allow-open");

    archiving.restore(&format!("{before} --allow-open"));
    assert_eq!(archiving.sh.ok("quorate get secret -o raw"), "1");
}
