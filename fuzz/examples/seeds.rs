//! Writes the seed corpus: valid encodings, and inputs that lead to long histories of a log.
//!
//! Run `cargo run --example seeds` in this folder. It overwrites its own files, and leaves all others.

use std::path::Path;

use bytes::Bytes;
use quorate_core::admission::Admission;
use quorate_core::bootstrap::{Announcement, BootstrapRecord};
use quorate_core::log::LogWriter;
use quorate_core::log::format::{LogIdentity, encode_segment_header};
use quorate_core::log::mark::LogMark;
use quorate_core::log::record::{self, Base, Record};
use quorate_core::log::writer::{LogOptions, Resume, WriteStep};
use quorate_core::process::Process;
use quorate_core::snapshot::{ChunkWriter, Manifest, ResumePoint, Trailer};
use quorate_core::store_file::{BLOCK_BYTES, Header, encode_current};
use quorate_core::wire::*;
use quorate_core::{
    ClusterId, Digest, Entry, LogId, Member, Membership, NodeId, Payload, StoredMembership, Vote, identity,
};
use quorate_kv::api::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use quorate_kv::json::{self, Json};
use quorate_kv::{Condition, Document, KvCommand, KvError, KvOutcome, KvResponse, PutCommand, V5_ONE_PUT_ENCODING};

const LOG: LogIdentity = LogIdentity { uuid: 0xfeed, node_id: NodeId(7) };

fn write(target: &str, name: &str, content: impl AsRef<[u8]>) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    std::fs::create_dir_all(&dir).expect("the folder can be made");
    std::fs::write(dir.join(format!("seed-{name}")), content).expect("the file can be written");
}

fn membership() -> Membership {
    let member = |name: &str| Member {
        name: name.to_owned(),
        peer_addrs: vec![format!("{name}:2380")],
        api_addrs: vec![format!("{name}:8080")],
        stays_learner: name == "c",
        in_memory: name == "b",
        replaces: (name == "c").then_some(NodeId(2)),
        machine_version: 1,
        feature_level: 1,
    };
    let members = [(NodeId(1), member("a")), (NodeId(2), member("b")), (NodeId(3), member("c"))];
    let configs = vec![[NodeId(1), NodeId(2)].into(), [NodeId(2), NodeId(3)].into()];
    Membership { configs, members: members.into() }
}

fn entries() -> Vec<Entry> {
    let payloads =
        [Payload::Blank, Payload::Membership(membership()), Payload::Command(Bytes::from_static(b"command").into())];
    (0..).zip(payloads).map(|(i, payload)| Entry { log_id: LogId::new(1 + i / 2, i), payload }).collect()
}

fn vote(committed: bool) -> Vote {
    Vote { term: 2, node: NodeId(1), committed }
}

fn messages() {
    let last_log_id = Some(LogId::new(2, 2));
    let expected = vote(true);
    let actual = vote(false);
    let request_vote = VoteRequest { vote: vote(false), last_log_id, leadership_transfer: true };
    let append = AppendRequest { vote: vote(true), prev: None, leader_commit: last_log_id, entries: entries() };
    let command = Bytes::from_static(b"command");
    let requests = [
        Request::Append(append),
        Request::Vote(request_vote),
        Request::TransferLeader(TransferLeader { from: vote(true), to: NodeId(2), last_log_id }),
        Request::Write(ForwardWrite { origin: NodeId(3), hops: 1, deadline_ms: 500, command: command.clone().into() }),
        Request::Bootstrap(prost_announcement().into()),
    ];
    let join = MemberAction::Join {
        id: NodeId(3),
        member: membership().members[&NodeId(3)].clone(),
        listed_as: vec!["n3:2380".to_owned()],
    };
    let remove = MemberAction::Remove { who: "a".to_owned(), force: true };
    let done = MemberDone { cluster: ClusterId(5), node: NodeId(3), at: LogId::new(1, 1) };
    let members = [
        Request::Member(MemberRequest { deadline_ms: 500, action: join }).encode(),
        Request::Member(MemberRequest { deadline_ms: 500, action: remove }).encode(),
        Response::Member(Ok(done)).encode(),
        Response::Member(Err(MembershipError::new(MemberErrorKind::Taken, "taken"))).encode(),
    ];
    let member = membership().members[&NodeId(1)].clone();
    let responses = [
        Response::Failed(WriteError::Unknown(Reason::TooLarge { bytes: 9, bytes_max: 8 })),
        Response::Failed(WriteError::NotApplied(Reason::Storage("full".to_owned()))),
        Response::Append(AppendResponse::Conflict(LogId::new(1, 1))),
        Response::Vote(VoteResponse { vote: vote(false), granted: true, last_log_id }),
        Response::TransferLeader(Err(TransferError::VoteChanged { expected, actual })),
        Response::Written { log_id: LogId::new(2, 3), response: Some(command.clone()) },
        Response::NotLeader(Some(LeaderHint { id: NodeId(1), member })),
    ];
    let last_membership = StoredMembership { log_id: Some(LogId::new(1, 1)), membership: membership() };
    let begin = SnapshotPart::Begin {
        vote: vote(true),
        meta: SnapshotMeta { last_log_id, last_membership, digest: Digest::NOTHING },
    };
    let reply = SnapshotReply::Installed(vote(false));
    let requests = requests.iter().map(Request::encode);
    let all =
        requests.chain(responses.iter().map(Response::encode)).chain([begin.encode(), reply.encode()]).chain(members);
    for (n, (what, parts)) in all.enumerate() {
        write("message", &format!("wire-{n:02}"), [&[what][..], &parts.concat()].concat());
    }
    let point = ResumePoint { tally: Trailer { chunks: 3, ..Trailer::default() }, after: Bytes::from_static(b"key") };
    let (what, parts) = SnapshotReply::GoOn(point).encode();
    write("message", "go-on", [&[what][..], &parts.concat()].concat());
    let mut body = vec![0];
    let others = [Record::Vote(vote(true)), Record::Truncate(last_log_id), Record::Purge(LogId::new(1, 1))];
    for r in entries().into_iter().map(Record::Entry).chain(others) {
        record::encode(&r, &mut body);
    }
    write("message", "records", body);
    let mut body = vec![0];
    record::encode_base(&Base { vote: Some(vote(true)), last: last_log_id, ..Base::default() }, &mut body);
    write("message", "base", body);
    write("message", "identity", [&[0][..], &identity::encode(LOG)].concat());
    let mark = LogMark { uuid: LOG.uuid, sequence: 3, segment: 1, offset: 0x3000 };
    write("message", "mark", [&[0][..], &mark.encode()[..56]].concat());
    let admission = Admission { cluster: ClusterId(5), node: NodeId(7), at: LogId::new(1, 1) };
    write("message", "admission", [&[0][..], &admission.to_file()].concat());
}

fn prost_announcement() -> Vec<u8> {
    let announcement = Announcement {
        name: "a".to_owned(),
        node_id: 1,
        peer_addrs: vec!["a:2380".to_owned()],
        ..Announcement::default()
    };
    let record =
        BootstrapRecord::alone("t", &announcement.name, NodeId(announcement.node_id), &announcement.peer_addrs);
    let file = record.to_file();
    write("message", "bootstrap", [&[0][..], &file].concat());
    file[4..].to_vec()
}

fn frames() {
    let process = Process { boot_epoch: 3, run: 77, term: 1, last: Some(LogId::new(1, 1)) };
    let hello = Hello {
        version_min: 1,
        version_max: 1,
        cluster_id: ClusterId(5),
        node_id: NodeId(1),
        process,
        name: "node".to_owned(),
        expect: Some(NodeId(2)),
        purpose: Purpose::Bulk,
        membership: Some(LogId::new(1, 1)),
    };
    let welcome = Welcome { version: 1, cluster_id: ClusterId(5), node_id: NodeId(2), process, name: "n2".to_owned() };
    let error = HandshakeError::new(RejectCode::OtherCluster, "another cluster");
    let head = [3, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0];
    for (kind, name, parts) in [
        (FrameKind::Hello, "hello", hello.encode()),
        (FrameKind::Welcome, "welcome", welcome.encode()),
        (FrameKind::Refused, "refusal", error.encode()),
        (FrameKind::Ping, "ping", vec![]),
    ] {
        let payload = parts.concat();
        write("frame", name, [&head[..], payload.get(8..).unwrap_or(&[])].concat());
        let stream = encode_frame(kind, 0, 1, parts).expect("it is small").concat();
        write("frame", &format!("{name}-frames"), [&head[..], &stream, &stream].concat());
    }
}

fn snapshots() {
    let mut writer = ChunkWriter::default();
    for key in 0..9 {
        writer.push(&[key], &[key; 5]).expect("it is small");
    }
    let chunk = writer.finish_chunk().expect("there are pairs");
    write("snapshot", "chunk", &chunk);
    // The fuzz target adds the header and the checksum: this is sequence, count, body.
    write("snapshot", "chunk-unsealed", [&chunk[8..20], &chunk[28..]].concat());
    write("snapshot", "trailer", writer.trailer().encode());
    // The last value continues in the next chunk.
    let header = [&chunk[..6], &[1, 0], &chunk[8..24]].concat();
    let crc = crc32c::crc32c_append(crc32c::crc32c(&header), &chunk[28..]);
    write("snapshot", "chunk-cut", [&header, &crc.to_le_bytes()[..], &chunk[28..]].concat());
    let membership = StoredMembership { log_id: Some(LogId::new(1, 1)), membership: membership() };
    let manifest = Manifest { applied: Some(LogId::new(2, 9)), membership, digest: Digest::NOTHING }.encode();
    write("snapshot", "manifest", &manifest);
    write("snapshot", "manifest-unsealed", &manifest[16..]);
    for change in 0..6 {
        let mut input = vec![2, 1, change, 77, 0, 1, 0];
        for key in 0..9 {
            input.extend_from_slice(&[1, 3, key, 1, 2, 3]);
        }
        write("snapshot", &format!("change-{change}"), input);
    }
}

fn commands() {
    let document = |text: &'static str| Document::parse(&Bytes::from_static(text.as_bytes())).expect("it is JSON");
    let text = r#" {"a":[1,-0.5e7,"\u00e9"],"b":null} "#;
    let key = Bytes::from_static(b"key");
    let put = |condition| KvCommand::Put(PutCommand::document(key.clone(), document(text), condition));
    let delete = |condition| KvCommand::Delete { key: key.clone(), condition };
    for (name, command) in [
        ("put", put(None)),
        ("delete", delete(None)),
        ("put-absent", put(Some(Condition::Absent))),
        ("put-unchanged", put(Some(Condition::ChangedAt(vec![3, 300])))),
        ("delete-present", delete(Some(Condition::Present))),
        ("delete-changed", delete(Some(Condition::NotChangedAt(vec![3])))),
    ] {
        write("kv_command", name, command.encode_for(0));
        write("kv_command", &format!("{name}-v5"), command.encode_for(V5_ONE_PUT_ENCODING));
    }
    let created = KvOutcome::Put { create_revision: 3, version: 2, prev_kv: None };
    // No public function encodes a response of machine version 0.
    for (name, outcome, v0) in [
        ("put-done", Ok(created), &b"\x12\x04\x08\x03\x10\x02"[..]),
        ("delete-done", Ok(KvOutcome::Delete { deleted: true }), b"\x1a\x02\x08\x01"),
        ("missed", Ok(KvOutcome::ConditionFailed { mod_revision: Some(7) }), b"\x2a\x02\x08\x07"),
        ("invalid", Err(KvError::InvalidCommand), b"\x22\x04\x0a\x02no"),
    ] {
        write("kv_command", &format!("{name}-v5"), KvResponse { revision: 9, outcome }.encode());
        write("kv_command", name, [&b"\x08\x09"[..], v0].concat());
    }
    write("kv_command", "document", text);
    let put = [&[0, 1, 2][..], b"12k"].concat();
    let mut script = put.repeat(2);
    script.extend_from_slice(&[1, 1, 0, b'k', 1, 1, 0, b'k', 0, 2, 2, b'{', b'}', b'k', b'l', 2, 0, 3, 1, 2, 3]);
    write("kv_command", "script", script);
    // Two puts if the key is missing, one if it is at revision 3, one if it is at revision 1.
    let conditions = [&[4, 1, 2][..], b"12k", &[4, 1, 2], b"12k", &[12, 1, 1], b"3k", &[3], &[12, 1, 1], b"3k", &[1]];
    write("kv_command", "script-of-conditions", conditions.concat());
}

fn logs() {
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    let mut byte = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 32) as u8
    };
    for mode in 1..4_u8 {
        for n in 0..5 {
            let input: Vec<u8> = std::iter::once(mode).chain((0..160 + 40 * n).map(|_| byte())).collect();
            write("log_recovery", &format!("random-{mode}-{n}"), input);
        }
    }
    let (_, first) = LogWriter::open(LOG, LogOptions { segment_bytes: 0, batch_bytes_max: 99 }, Resume::default());
    let mut file = encode_segment_header(LOG, 1);
    for step in &first.steps {
        if let WriteStep::Write { bytes, .. } = step {
            file.extend_from_slice(bytes);
        }
    }
    let head = [0, 1, 1, 1, 0, 0, 0, 0, 0, 0, 0];
    write("log_recovery", "one-segment", [&head[..], &file].concat());
    write("log_recovery", "empty", [0, 0, 0]);
}

fn store_files() {
    let header = |sequence, len| Header { sequence, len, block: vec![3; BLOCK_BYTES].into() };
    let old = header(4, 8192);
    let new = header(5, 12_288);
    write("store_file", "header", [new.encode(7), new.encode(7)].concat());
    write("store_file", "between-two-writes", [new.encode(7), old.encode(7)].concat());
    write("store_file", "torn-header", [old.encode(7), vec![0; 100]].concat());
    write("store_file", "current", encode_current(7));
    let decisions: Vec<u8> = (0..60_u32).map(|n| (n * 37 + 11) as u8).collect();
    write("store_file", "decisions", decisions);
}

/// A step of a script of `etcd_request`.
fn step(kind: u8, bytes: &[u8]) -> Vec<u8> {
    [&[kind][..], &(bytes.len() as u16).to_le_bytes(), bytes].concat()
}

/// Writes a request as JSON, and returns it as a step.
fn etcd_step<T: Json + prost::Message + Default>(name: &str, kind: u8, text: &str) -> Vec<u8> {
    write("etcd_json", name, text);
    step(kind, &json::parse::<T>(text.as_bytes()).expect("a request").encode_to_vec())
}

fn etcd_requests() {
    let put = r#"{"key":"YQ==","value":"-_8","lease":"7","prevKv":true}"#;
    let range = r#"{"key":"AA==","range_end":"AA==","limit":2.0,"revision":2,"sort_order":"DESCEND","sort_target":3}"#;
    let delete = r#"{"key":"YQ==","range_end":"Yw==","prev_kv":true,"unknown":[null,"\"}"]}"#;
    let compare = r#"{"result":"LESS","target":"MOD","key":"Yg==","mod_revision":"2"}"#;
    let inner = r#"{"request_txn":{"success":[{"request_put":{"key":"Yg=="}}]}}"#;
    let failure = format!(r#"{{"request_delete_range":{delete}}},{{"request_range":{range}}}"#);
    let txn = format!(r#"{{"compare":[{compare}],"success":[{inner}],"failure":[{failure}]}}"#);
    write("etcd_json", "stream", [txn.as_str(); 3].join("\n"));
    let put = etcd_step::<PutRequest>("put", 1, put);
    let range = etcd_step::<RangeRequest>("range", 0, range);
    let delete = etcd_step::<DeleteRangeRequest>("delete", 2, delete);
    let txn = etcd_step::<TxnRequest>("txn", 3, &txn);
    let grant = step(5, &[7, 0, 0, 0, 0, 0, 0, 0, 60]);
    for (name, middle) in [
        ("delete", delete),
        ("compact", step(4, &[3])),
        ("expire", [step(6, &[7]), step(9, &[100])].concat()),
        ("revoke", step(7, &[7])),
        ("retain", [step(8, &[1]), step(9, &[5])].concat()),
    ] {
        write("etcd_request", name, [&grant[..], &put, &txn, &put, &middle, &range, &txn].concat());
    }
    let leased = |key: u8| step(1, &[0x0a, 1, key, 0x18, 7]);
    let keys = Vec::from_iter((b'a'..=b'p').flat_map(leased));
    let delete = step(2, b"\x0a\x01a\x12\x01k");
    let script = [step(12, &[]), grant, keys, delete, leased(b'g'), step(7, &[7]), range, step(9, &[1]).repeat(12)];
    write("etcd_request", "tombstones", script.concat());
    // The protobuf decoder allows 100 levels, and a command adds one.
    let wrap =
        |inner| TxnRequest { success: vec![quorate_kv::api::Request::Txn(inner).into()], ..TxnRequest::default() };
    let innermost = json::parse(br#"{"success":[{"request_put":{"key":"YQ==","prev_kv":true}}]}"#).ok();
    let nested = std::iter::successors(innermost, |inner: &TxnRequest| Some(wrap(inner.clone())));
    let deep = nested.skip(45).take(6).flat_map(|txn| step(3, &prost::Message::encode_to_vec(&txn)));
    write("etcd_request", "deep", Vec::from_iter(deep));
}

/// The target builds valid files itself, so its inputs are only choices.
fn etcd_files() {
    for step in [0u8, 1, 3, 7, 11, 29] {
        write("etcd_files", &format!("step-{step}"), (1..200u8).map(|at| at.wrapping_mul(step)).collect::<Vec<_>>());
    }
}

fn archives() {
    let timeline = "00001-00000000000000ab-00000";
    let base = format!("{timeline}/base/00000000000000000003-r30-t3000-c3-v8");
    let log = format!("{timeline}/log/00000000000000000009-00000000000000000004-r90-t9000-x0000beef");
    write("archive", "names", format!("{base}\n{log}\nrestores/00001-r1000000030\n"));
    write("archive", "time", "2027-01-01 10:30:00.5+01:00");
    let mut block = Vec::new();
    for entry in entries() {
        quorate_core::archive::encode_entry(entry, &mut block);
    }
    write("archive", "entries", block);
    for step in [1u8, 3, 7, 11, 29] {
        write("archive", &format!("listing-{step}"), (11..90u8).map(|at| at.wrapping_mul(step)).collect::<Vec<_>>());
    }
}

fn main() {
    archives();
    messages();
    frames();
    snapshots();
    commands();
    etcd_requests();
    etcd_files();
    logs();
    store_files();
}
