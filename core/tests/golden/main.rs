//! Compares every format byte for byte with the golden files in `testdata/`, in both encoding and decoding.
//!
//! A failure means that a format has changed. Old data must stay readable: give the format a new version, keep the old
//! decoder, and add files for the new version. For an unreleased version, `QUORATE_BLESS=1 cargo test -p quorate-core
//! --test golden` rewrites the files.

#![expect(clippy::disallowed_methods, reason = "a test may read its files; what it tests may not")]

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use files::golden;
use quorate_core::admission::Admission;
use quorate_core::bootstrap::{
    Announcement, Bootstrap, BootstrapRecord, Claim, Decision, Doubt, InitialCluster, Promise,
};
use quorate_core::cluster_secret::{ClusterSecret, SecretRecord};
use quorate_core::log::format::LogIdentity;
use quorate_core::log::mark::{LogMark, StoredMark};
use quorate_core::log::record::Record;
use quorate_core::log::recovery::{recover, scan_segment};
use quorate_core::log::writer::{LogOptions, LogWriter, Resume};
use quorate_core::log::{Flush, WriteStep};
use quorate_core::process::Process;
use quorate_core::snapshot::{CHUNK_BYTES, ChunkVerifier, ChunkWriter, Manifest, ResumePoint, Trailer};
use quorate_core::wire::{
    AppendRequest, AppendResponse, Contact, DialTarget, FRAME_BYTES_MAX, ForwardWrite, FrameKind, HandshakeError,
    Hello, LeaderHint, MemberAction, MemberDone, MemberErrorKind, MemberRequest, MembershipError, PullProgress,
    PullRequest, PulledPart, Purpose, Reason, RejectCode, Request, Response, SnapshotMeta, SnapshotPart, SnapshotReply,
    TransferError, TransferLeader, VoteRequest, VoteResponse, Welcome, WriteError, decode_frame, encode_frame,
};
use quorate_core::{
    ClusterId, Command, Digest, Entry, LogId, Member, Membership, NodeId, Payload, Stamp, StoredMembership, Vote,
    identity, store_file,
};

const LOG: LogIdentity = LogIdentity { uuid: 0x0011_2233_4455_6677_8899_aabb_ccdd_eeff, node_id: NodeId(0xa1) };
const VOTE: Vote = Vote { term: 3, node: NodeId(0xa1), committed: true };

fn membership() -> Membership {
    let member = |name: &str| Member {
        name: name.to_owned(),
        peer_addrs: vec![format!("{name}:2380")],
        api_addrs: vec![format!("{name}:8080")],
        machine_version: 1,
        ..Member::default()
    };
    Membership {
        configs: vec![BTreeSet::from([NodeId(0xa1), NodeId(0xa2)]), BTreeSet::from([NodeId(0xa2), NodeId(0xa3)])],
        members: BTreeMap::from([
            (NodeId(0xa1), member("n1")),
            (NodeId(0xa2), member("n2")),
            (NodeId(0xa3), member("n3")),
        ]),
    }
}

fn entry(term: u64, index: u64, payload: Payload) -> Entry {
    Entry { log_id: LogId::new(term, index), payload }
}

fn command(text: &'static str) -> Command {
    Bytes::from_static(text.as_bytes()).into()
}

fn stamped(text: &'static str) -> Command {
    let stamp = Stamp { origin: NodeId(0xa2), boot_epoch: 4, number: 300, oldest: 298 };
    Command { stamp: Some(stamp), ..command(text) }
}

/// The encoding is the same in the log and in appends.
#[test]
fn commands_with_a_stamp_and_the_time() {
    let led_ns = Some(4_200_000_000);
    let timed = |index, command| entry(3, index, Payload::Command(Command { led_ns, ..command }));
    for (name, entries) in [
        ("wire-request-append-stamped-v1", vec![entry(3, 10, Payload::Command(stamped("a command")))]),
        (
            "wire-request-append-timed-v1",
            vec![timed(10, command("a command")), timed(11, stamped("another")), timed(12, Command::tick())],
        ),
    ] {
        let prev = Some(LogId::new(3, 9));
        let request = Request::Append(AppendRequest { vote: VOTE, prev, leader_commit: prev, entries });
        let (what, payload) = golden_frame(name, FrameKind::Request, request.encode());
        assert_eq!(Request::decode(what, payload), Ok(request));
    }
}

#[test]
fn log_segments() {
    let options = LogOptions { segment_bytes: 32 << 10, ..LogOptions::default() };
    let (mut writer, first) = LogWriter::open(LOG, options, Resume::default());
    let mut files: BTreeMap<u64, Vec<u8>> = BTreeMap::new();
    let mut perform = |flush: &Flush| {
        for step in &flush.steps {
            match step {
                WriteStep::Create { segment, len, header } => {
                    let file = files.entry(*segment).or_default();
                    file.resize(*len as usize, 0);
                    file[..header.len()].copy_from_slice(header);
                }
                WriteStep::Write { segment, offset, bytes } => {
                    let file = files.get_mut(segment).expect("it was created");
                    file[*offset as usize..][..bytes.len()].copy_from_slice(bytes);
                }
                WriteStep::Trim { segment, len } => files.get_mut(segment).expect("created").truncate(*len as usize),
                WriteStep::Delete { segment } => _ = files.remove(segment),
                WriteStep::Sync { .. } => {}
            }
        }
    };
    perform(&first);
    writer.on_done();
    let batches = [
        vec![Record::Vote(VOTE)],
        vec![
            Record::Entry(entry(3, 0, Payload::Membership(membership()))),
            Record::Entry(entry(3, 1, Payload::Blank)),
            Record::Entry(entry(3, 2, Payload::Command(command("a command")))),
            Record::Entry(entry(3, 3, Payload::Command(command("another")))),
        ],
        vec![Record::Committed(LogId::new(3, 1)), Record::Truncate(Some(LogId::new(3, 2)))],
        vec![Record::Purge(LogId::new(3, 0))],
    ];
    for batch in batches {
        for record in batch {
            writer.push(record);
        }
        let flush = writer.next_batch().expect("something is queued");
        perform(&flush);
        writer.on_done();
    }
    let facts = files.iter().map(|(number, file)| {
        let stored = golden(&format!("log-segment-{number}-v1"), file);
        (*number, scan_segment(*number, &stored, Some(LOG)))
    });
    let facts = facts.collect();
    let recovered = recover(&facts, Some(LOG), Some(LogId::new(3, 0))).expect("the files are intact");
    let base = &recovered.resume.base;
    assert_eq!((base.boot_epoch, base.vote), (1, Some(VOTE)));
    assert_eq!((base.committed, base.purged, base.last), {
        (Some(LogId::new(3, 1)), Some(LogId::new(3, 0)), Some(LogId::new(3, 2)))
    });
    let ids: Vec<LogId> = recovered.entries.iter().map(|(id, ..)| *id).collect();
    assert_eq!(ids, [LogId::new(3, 1), LogId::new(3, 2)]);
}

#[test]
fn log_mark() {
    let older = LogMark { uuid: LOG.uuid, sequence: 7, segment: 1, offset: 0x7000 };
    let newer = LogMark { sequence: 12, segment: 2, offset: 0x3000, ..older };
    let (created, mut file) = StoredMark::create(older);
    let updated = created.updated(newer);
    file[updated.slot_at() as usize..].copy_from_slice(&newer.encode());
    assert_eq!(StoredMark::decode(&golden("log-mark-v1", &file)), Ok(updated));
}

#[test]
fn identity_file() {
    let stored = golden("identity-v1", &identity::encode(LOG));
    assert_eq!(identity::decode(&stored), Ok(LOG));
}

/// The promise and the record of a single-node bootstrap.
fn bootstrapped(in_memory: bool) -> (Promise, BootstrapRecord) {
    let addrs = vec!["n1:2380".to_owned()];
    let list = InitialCluster { token: "quorate".to_owned(), members: [("n1".to_owned(), addrs.clone())].into() };
    let announcement =
        Announcement { name: "n1".to_owned(), node_id: 0xa1, peer_addrs: addrs, in_memory, ..Announcement::default() };
    let mut bootstrap = Bootstrap::new(list, announcement, None, Duration::ZERO).expect("it is on the list");
    let mut saved = Promise::default();
    loop {
        match bootstrap.decide() {
            Decision::Keep(promise) => {
                saved = promise.clone();
                bootstrap.on_persisted(promise);
            }
            Decision::Found(record) => return (saved, record),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn bootstrap_record() {
    let (promise, record) = bootstrapped(false);
    let stored = golden("bootstrap-v1", &record.to_file());
    assert_eq!(BootstrapRecord::from_file(&stored), Ok(record.clone()));
    // The cluster id must not change: it is on the wire, and clients know it.
    assert_eq!(record.cluster_id().to_string(), "fafced86db0049fa");
    let stored = golden("promise-v1", &promise.to_file());
    assert_eq!(Promise::from_file(&stored), Ok(promise.clone()));
    let claim = Claim { cluster: 0xc1, member: "n2".to_owned(), peer_addrs: vec!["n2:2380".to_owned()] };
    let mut promise = promise;
    promise.claim = Some(claim.clone());
    let stored = golden("promise-claimed-v1", &promise.to_file());
    assert_eq!(Promise::from_file(&stored), Ok(promise));
    let mut in_doubt = record.clone();
    for (name, claim) in [("in-doubt", None), ("claimed", Some(claim))] {
        in_doubt.doubt = Some(Doubt { claim, hours: 0 });
        let stored = golden(&format!("bootstrap-{name}-v1"), &in_doubt.to_file());
        assert_eq!(BootstrapRecord::from_file(&stored), Ok(in_doubt.clone()));
        assert_eq!(in_doubt.cluster_id(), record.cluster_id());
    }
    let (_, record) = bootstrapped(true);
    let stored = golden("bootstrap-memory-v1", &record.to_file());
    assert_eq!(BootstrapRecord::from_file(&stored), Ok(record.clone()));
    let forced = BootstrapRecord::forced(record.cluster_id(), 7, "quorate", "n1", NodeId(0xa1), &[]).done();
    let stored = golden("bootstrap-forced-v1", &forced.to_file());
    assert_eq!(BootstrapRecord::from_file(&stored), Ok(forced));
}

#[test]
fn admission() {
    let admission = Admission { cluster: ClusterId(0xc1), node: NodeId(0xa4), at: LogId::new(3, 13) };
    let stored = golden("admission-v1", &admission.to_file());
    assert_eq!(Admission::from_file(&stored), Ok(admission));
}

#[test]
fn cluster_secret() {
    let secret = ClusterSecret { cluster: 0xc1, key: (0..32).collect(), is_enforced: true };
    let record = SecretRecord::new(secret, vec!["n3:2380".to_owned()]);
    let stored = golden("secret-v1", &record.to_file());
    assert_eq!(SecretRecord::from_file(&stored), Ok(record));
}

#[test]
fn snapshot() {
    let pairs = [("a", "one"), ("b", ""), ("c", "three")];
    let mut writer = ChunkWriter::default();
    for (key, value) in pairs {
        writer.push(key.as_bytes(), value.as_bytes()).expect("small");
    }
    let chunk = golden("snapshot-chunk-v1", &writer.finish_chunk().expect("three pairs"));
    let trailer = golden("snapshot-trailer-v1", &writer.trailer().encode());
    let mut verifier = ChunkVerifier::default();
    let read = verifier.chunk(&chunk).expect("intact");
    assert_eq!(read, pairs.map(|(key, value)| (Bytes::from(key), Bytes::from(value))));
    verifier.finish(&Trailer::decode(&trailer).expect("intact")).expect("they belong together");

    // A split value. It consists of zeros, which the dumps omit.
    let long = (Bytes::from("long"), Bytes::from(vec![0; CHUNK_BYTES + 3]));
    let mut writer = ChunkWriter::default();
    let mut verifier = ChunkVerifier::default();
    writer.push(&long.0, &long.1).expect("values may be long");
    for (name, pairs) in [("cut", vec![]), ("rest", vec![long])] {
        let stored = golden(&format!("snapshot-chunk-{name}-v1"), &writer.finish_chunk().expect("two chunks"));
        assert_eq!(verifier.chunk(&stored), Ok(pairs));
    }

    let membership = StoredMembership { log_id: Some(LogId::new(2, 5)), membership: membership() };
    let manifest = Manifest { applied: Some(LogId::new(2, 7)), membership, digest: Digest::NOTHING };
    let stored = golden("snapshot-manifest-v1", &manifest.encode());
    assert_eq!(Manifest::decode(&stored), Ok(manifest));
}

fn frame(kind: FrameKind, what: u8, payload: Vec<Bytes>) -> Vec<u8> {
    encode_frame(kind, what, 77, payload).expect("small").concat()
}

fn unframe(stored: &Bytes) -> (u8, Bytes) {
    let mut buf = BytesMut::from(&stored[..]);
    let frame = decode_frame(&mut buf, FRAME_BYTES_MAX).expect("intact").expect("complete");
    assert!(buf.is_empty() && frame.id == 77);
    (frame.what, frame.payload)
}

/// Compares a framed message with the golden file of this name, and returns the file's payload.
fn golden_frame(name: &str, kind: FrameKind, (what, payload): (u8, Vec<Bytes>)) -> (u8, Bytes) {
    unframe(&golden(name, &frame(kind, what, payload)))
}

#[test]
fn handshake() {
    let process = Process { boot_epoch: 9, run: 0x0123_4567_89ab_cdef, term: 3, last: Some(LogId::new(3, 12)) };
    let hello = Hello {
        version_min: 1,
        version_max: 2,
        cluster_id: ClusterId(0xc1),
        node_id: NodeId(0xa1),
        process,
        name: "n1".to_owned(),
        expect: Some(NodeId(0xa2)),
        purpose: Purpose::Bulk,
        membership: None,
    };
    let stored = golden("wire-hello-v1", &frame(FrameKind::Hello, 0, hello.encode()));
    assert_eq!(Hello::decode(unframe(&stored).1), Ok(hello.clone()));
    let hello = Hello { membership: Some(LogId::new(3, 13)), ..hello };
    let stored = golden("wire-hello-member-v1", &frame(FrameKind::Hello, 0, hello.encode()));
    assert_eq!(Hello::decode(unframe(&stored).1), Ok(hello.clone()));
    let target = DialTarget {
        name: "n2".to_owned(),
        token: "quorate".to_owned(),
        peer_addrs: vec!["n1:2380".to_owned(), "n3:2380".to_owned()],
        contact: Contact::Lost,
    };
    let payload = hello.encode().into_iter().chain([target.encode()]).collect();
    let stored = golden("wire-hello-wanted-v1", &frame(FrameKind::Hello, 0, payload));
    assert_eq!(Hello::decode(unframe(&stored).1), Ok(hello));
    assert_eq!(DialTarget::decode(unframe(&stored).1), Ok(Some(target)));
    let welcome = Welcome {
        version: 2,
        cluster_id: ClusterId(0xc1),
        node_id: NodeId(0xa2),
        process: Process { boot_epoch: 4, last: None, ..process },
        name: "n2".to_owned(),
    };
    let stored = golden("wire-welcome-v1", &frame(FrameKind::Welcome, 0, welcome.encode()));
    assert_eq!(Welcome::decode(unframe(&stored).1), Ok(welcome));
    let error = HandshakeError::new(RejectCode::OtherCluster, "this is cluster c2");
    let stored = golden("wire-refusal-v1", &frame(FrameKind::Refused, 0, error.encode()));
    assert_eq!(HandshakeError::decode(unframe(&stored).1), Ok(error));
}

fn requests() -> Vec<(&'static str, Request)> {
    let vote = Vote { committed: false, ..VOTE };
    let request_vote = VoteRequest { vote, last_log_id: Some(LogId::new(2, 9)), leadership_transfer: true };
    let append = AppendRequest {
        vote: VOTE,
        prev: Some(LogId::new(2, 9)),
        leader_commit: Some(LogId::new(2, 8)),
        entries: vec![
            entry(3, 10, Payload::Blank),
            entry(3, 11, Payload::Command(command("a command"))),
            entry(3, 12, Payload::Membership(membership())),
        ],
    };
    let transfer = TransferLeader { from: VOTE, to: NodeId(0xa2), last_log_id: Some(LogId::new(3, 12)) };
    let addrs = || vec!["n4:2380".to_owned()];
    let n4 = Member {
        name: "n4".to_owned(),
        peer_addrs: addrs(),
        stays_learner: true,
        in_memory: true,
        replaces: Some(NodeId(0xa2)),
        ..Member::default()
    };
    let member = |action| Request::Member(MemberRequest { deadline_ms: 4000, action });
    let write = ForwardWrite { origin: NodeId(0xa2), hops: 1, deadline_ms: 4000, command: command("put") };
    let stamped = ForwardWrite { command: stamped("put"), ..write.clone() };
    vec![
        ("append", Request::Append(append)),
        ("vote", Request::Vote(request_vote)),
        ("pre-vote", Request::PreVote(request_vote)),
        ("transfer-leader", Request::TransferLeader(transfer)),
        ("write", Request::Write(write)),
        ("write-stamped", Request::Write(stamped)),
        ("read-index", Request::ReadIndex),
        ("bootstrap", Request::Bootstrap(Bytes::from_static(b"an announcement"))),
        (
            "member-join",
            member(MemberAction::Join { id: NodeId(0xa4), member: n4, listed_as: vec!["n4:2380".to_owned()] }),
        ),
        ("member-add", member(MemberAction::Add { name: "n4".to_owned(), peer_addrs: addrs(), stays_learner: true })),
        ("member-admit", member(MemberAction::Admit { cluster: ClusterId(0xc1), at: LogId::new(3, 13) })),
        ("member-remove", member(MemberAction::Remove { who: "n4".to_owned(), force: true })),
        ("member-promote", member(MemberAction::Promote { who: "n4".to_owned() })),
        ("member-transfer", member(MemberAction::Transfer { to: Some("n2".to_owned()) })),
        (
            "member-moved",
            member(MemberAction::Moved {
                id: NodeId(0xa4),
                name: String::new(),
                peer_addrs: addrs(),
                api_addrs: addrs(),
                machine_version: 1,
                feature_level: 0,
            }),
        ),
    ]
}

fn responses() -> Vec<(&'static str, Response)> {
    let vote = VoteResponse { vote: VOTE, granted: true, last_log_id: Some(LogId::new(3, 12)) };
    let member = membership().members[&NodeId(0xa2)].clone();
    let done = MemberDone { cluster: ClusterId(0xc1), node: NodeId(0xa4), at: LogId::new(3, 13) };
    let error = TransferError::LogNotFlushed { expected: Some(LogId::new(3, 12)), actual: None };
    vec![
        ("append", Response::Append(AppendResponse::Success(Some(LogId::new(3, 12))))),
        ("append-conflict", Response::Append(AppendResponse::Conflict(LogId::new(2, 9)))),
        ("append-higher-vote", Response::Append(AppendResponse::HigherVote(VOTE))),
        ("vote", Response::Vote(vote)),
        ("transfer-leader", Response::TransferLeader(Err(error))),
        ("written", Response::Written { log_id: LogId::new(3, 12), response: Some("done".into()) }),
        ("written-before", Response::Written { log_id: LogId::new(3, 12), response: None }),
        ("read-index", Response::ReadIndex(LogId::new(3, 12))),
        ("not-leader", Response::NotLeader(Some(LeaderHint { id: NodeId(0xa2), member }))),
        ("failed", Response::Failed(WriteError::Unknown(Reason::Storage("no".to_owned())))),
        ("bootstrap", Response::Bootstrap(Bytes::from_static(b"an announcement"))),
        ("member-done", Response::Member(Ok(done))),
        ("member-refused", Response::Member(Err(MembershipError::new(MemberErrorKind::WouldLoseQuorum, "no")))),
    ]
}

#[test]
fn messages() {
    for (name, request) in requests() {
        let (what, payload) = golden_frame(&format!("wire-request-{name}-v1"), FrameKind::Request, request.encode());
        assert_eq!(Request::decode(what, payload), Ok(request));
    }
    for (name, response) in responses() {
        let (what, payload) = golden_frame(&format!("wire-response-{name}-v1"), FrameKind::Response, response.encode());
        assert_eq!(Response::decode(what, payload), Ok(response));
    }
}

fn resume_point() -> ResumePoint {
    ResumePoint { tally: Trailer { chunks: 3, pairs: 40, bytes: 5000, crc: 6 }, after: Bytes::from_static(b"key") }
}

#[test]
fn snapshot_stream() {
    let last_membership = StoredMembership { log_id: Some(LogId::new(2, 5)), membership: membership() };
    let meta = SnapshotMeta { last_log_id: Some(LogId::new(3, 12)), last_membership, digest: Digest::NOTHING };
    for (name, part) in [
        ("begin", SnapshotPart::Begin { vote: VOTE, meta }),
        ("chunk", SnapshotPart::Chunk(Bytes::from_static(b"a chunk"))),
        ("end", SnapshotPart::End(Bytes::from_static(b"a trailer"))),
    ] {
        let (what, payload) = golden_frame(&format!("wire-snapshot-{name}-v1"), FrameKind::Request, part.encode());
        assert_eq!(SnapshotPart::decode(what, payload), Ok(part));
    }
    for (name, reply) in [
        ("taken", SnapshotReply::Taken),
        ("go-on", SnapshotReply::GoOn(resume_point())),
        ("working", SnapshotReply::Working),
        ("installed", SnapshotReply::Installed(VOTE)),
        ("failed", SnapshotReply::Failed(WriteError::NotApplied(Reason::Stopping))),
    ] {
        let (what, payload) = golden_frame(&format!("wire-snapshot-{name}-v1"), FrameKind::Response, reply.encode());
        assert_eq!(SnapshotReply::decode(what, payload), Ok(reply));
    }
}

#[test]
fn pulled_snapshot() {
    let at_least = LogId::new(3, 12);
    let started = PullProgress { manifest: "a manifest".into(), point: resume_point() };
    for (name, request) in [
        ("begin", PullRequest::Begin { at_least, begun: None }),
        ("go-on", PullRequest::Begin { at_least, begun: Some(started) }),
        ("next", PullRequest::Next),
    ] {
        let (what, payload) = golden_frame(&format!("wire-pull-{name}-v1"), FrameKind::Request, request.encode());
        assert_eq!(PullRequest::decode(what, payload), Ok(request));
    }
    for (name, part) in [
        ("manifest", PulledPart::Begin(Bytes::from_static(b"a manifest"))),
        ("chunk", PulledPart::Chunk(Bytes::from_static(b"a chunk"))),
        ("end", PulledPart::End(Bytes::from_static(b"a trailer"))),
        ("failed", PulledPart::Failed(WriteError::NotApplied(Reason::Stopping))),
    ] {
        let (what, payload) = golden_frame(&format!("wire-pulled-{name}-v1"), FrameKind::Response, part.encode());
        assert_eq!(PulledPart::decode(what, payload), Ok(part));
    }
}

#[test]
fn store_files() {
    let stored = golden("store-current-v1", &store_file::encode_current(7));
    assert_eq!(store_file::decode_current(&stored), Ok(7));
    let block = |byte: u8| vec![byte; store_file::BLOCK_BYTES].into();
    let newest = store_file::Header { sequence: 5, len: 3 * 4096, block: block(0xb0) };
    let stored = golden("store-header-v1", &newest.encode(7));
    let read = store_file::decode_headers(&[&stored[..], &stored].concat(), 7).expect("it is intact");
    assert_eq!(read.newest, newest);
    let sums = [1, 1024, 1025].map(|n| store_file::checksum(7, n, &vec![n as u8; store_file::BLOCK_BYTES]));
    golden("store-sums-v1", &sums.map(u32::to_le_bytes).concat());
}

#[test]
fn store_index() {
    use quorate_core::store_index::{Extent, FileId, FileUsage, StoredRow};

    let file = FileId::first_of(7).next();
    assert_eq!(file.name(), "values-7-2");
    let tail = Extent { file, offset: 4_096, len: 300, crc: 0xdead_beef };
    for (name, tail) in [("store-row-inline-v2", None), ("store-row-tail-v2", Some(tail))] {
        let row = StoredRow { head: b"head", tail };
        let mut bytes = Vec::new();
        row.encode(&mut bytes);
        assert_eq!(StoredRow::decode(&golden(name, &bytes)), Some(row));
    }
    let usage = FileUsage { index_bytes: 1_234, live_bytes: [(FileId::first_of(3), 5), (file, 300)].into() };
    assert_eq!(FileUsage::decode(&golden("store-usage-v2", &usage.encode())), Some(usage));
}

#[test]
fn archive_objects() {
    use quorate_core::archive::{
        Header, Mark, ObjectDecoder, ObjectEncoder, ObjectName, ObjectPart, Timestamp, decode_entries, encode_entry,
    };

    let texts = [
        "00001-00000000000000ab-00002/log/00000000000000000004-00000000000000000004-r90-t9000-x0000beef",
        "00001-00000000000000ab-00002/base/00000000000000000003-r30-t3000-c3-v8",
        "restores/00001-r1000000030",
    ];
    let names = texts.map(|text| ObjectName::parse(text).expect("it is a name of format 1"));
    let ObjectName::Log(_, log) = names[0] else { panic!("{names:?}") };
    let since = Timestamp::from_unix_millis(8_900);
    let marks = vec![Mark { point: log.last, since, digest: quorate_core::Digest::from_number(0xd1_6e57) }];
    let command = Bytes::from_static(&[b'a'; 64]).into();
    let entry = Entry { log_id: LogId::new(2, 4), payload: Payload::Command(command) };
    let mut block = Vec::new();
    encode_entry(entry.clone(), &mut block);
    let (mut encoder, start) = ObjectEncoder::start(names[0], &marks);
    let bytes = [start, encoder.block(&block), encoder.finish()].concat();

    let mut decoder = ObjectDecoder::new(names[0]);
    decoder.push(&golden("archive-log-v1", &bytes));
    assert_eq!(decoder.next_part(), Ok(Some(ObjectPart::Header(Header { marks }))));
    let Ok(Some(ObjectPart::Data(block))) = decoder.next_part() else { panic!("the object has a block") };
    assert_eq!(decode_entries(&block, 4), Ok(vec![entry]));
    assert_eq!((decoder.next_part(), decoder.finish()), (Ok(None), Ok(())));
}
