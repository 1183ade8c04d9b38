//! Single duties of the store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use openraft::async_runtime::watch::{WatchReceiver, WatchSender};
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use quorate_core::snapshot::CHUNK_BYTES;
use quorate_core::{Command, Context, LogId, Member, Membership, NodeId, Stamp, StateMachine, StateMut, StateRef};

use super::rig::{ALL_DURABLE, Change, CutDisk, Pairs, Rig, TempDir, block_on, encode, home, manifest, pairs};
use crate::raft::state_machine::Location;
use crate::raft::types::{membership_from, membership_to, raft};
use crate::store::layer::ROW_BYTES;
use crate::store::{BaseView, Batch, Committed, Freeze, Layer, Position, StoreError, Writer, open};

fn put(key: &str, value: &str) -> Change {
    (key.into(), Some(value.into()))
}

#[test]
fn a_commit_waits_for_the_log_and_an_abandoned_builder_leaves_nothing_behind() {
    block_on(async {
        let dir = TempDir::new();
        let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        rig.durable.send(Some(LogId::new(1, 4))).unwrap();
        rig.apply(5, &[put("a", "1")]).await;
        let mut builder = rig.store.get_snapshot_builder().await;
        assert!(builder.build_snapshot().now_or_never().is_none(), "entry 5 is not durable");
        drop(builder);
        rig.apply(6, &[put("b", "2")]).await;
        assert_eq!(rig.store.durable(), None);
        rig.durable.send(Some(LogId::new(1, 5))).unwrap();
        let snapshot = rig.build().await.unwrap();
        assert_eq!(snapshot.meta.last_log_id.unwrap().index(), 5);
        assert_eq!(rig.store.durable(), Some(LogId::new(1, 5)));
        assert_eq!(rig.store.applied(), Some(LogId::new(1, 6)));
        assert_eq!(pairs(&rig.store.view()).len(), 2);
        drop(rig.durable);
        let error = rig.store.get_snapshot_builder().await.build_snapshot().await.unwrap_err();
        assert!(error.to_string().contains("stopped"), "{error}");
    });
}

#[test]
fn views_stay_readable_if_a_commit_comes_after_the_store_is_closed() {
    block_on(async {
        let dir = TempDir::new();
        let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        rig.apply(1, &[put("a", "1")]).await;
        rig.store.close().await;
        rig.store.staging_place().unwrap().0.jobs.finish().await;
        let error = rig.build().await.unwrap_err();
        assert!(error.to_string().contains("stopped"), "{error}");
        assert_eq!(pairs(&rig.store.view()).len(), 1);
    });
}

#[test]
fn applied_state_is_what_was_durable_when_opened() {
    block_on(async {
        let dir = TempDir::new();
        let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        assert!(rig.store.get_current_snapshot().await.unwrap().is_none());
        let voters = [NodeId(3)].into();
        let members = [(NodeId(3), Member { name: "c".into(), ..Member::default() })].into();
        let membership = Membership { configs: vec![voters], members };
        rig.apply_payload(0, raft::Payload::Membership(membership_to(&membership).unwrap())).await.unwrap();
        rig.apply(1, &[put("a", "1")]).await;
        rig.build().await.unwrap();
        rig.apply(2, &[put("a", "2")]).await;
        rig.apply_payload(3, raft::Payload::Blank).await.unwrap();
        assert_eq!(rig.store.applied_state().await.unwrap().0.unwrap().index(), 3);
        rig.close().await;
        let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        let (applied, stored) = rig.store.applied_state().await.unwrap();
        assert_eq!(applied.unwrap().index(), 1);
        assert_eq!((stored.log_id().unwrap().index(), membership_from(stored.membership())), (0, membership));
        assert_eq!(&rig.store.view().get(b"a").unwrap()[..], b"1");
        let current = rig.store.get_current_snapshot().await.unwrap().unwrap();
        assert_eq!(current.meta.last_log_id, applied);
    });
}

#[test]
fn a_store_that_commits_slowly_bounds_what_is_applied_and_not_durable() {
    block_on(async {
        let (dir, disk) = (TempDir::new(), CutDisk::never());
        let mut rig = Rig::open_with(Some((&disk, &dir)), 1_000).await.unwrap();
        rig.durable.send(None).unwrap();
        for index in 1..=4 {
            rig.apply(index, &[put(&format!("k{index}"), &"x".repeat(900 - ROW_BYTES as usize))]).await;
        }
        let change = [put("k5", &"x".repeat(900 - ROW_BYTES as usize))];
        let waits = ::tokio::time::timeout(Duration::from_millis(300), rig.apply(5, &change)).await;
        assert!(waits.is_err(), "nothing of it can be made durable yet");
        rig.durable.send(ALL_DURABLE).unwrap();
        rig.apply(6, &[put("k6", "x")]).await;
        assert!(rig.store.dirty_bytes() < 1_000 && rig.store.durable() >= Some(LogId::new(1, 5)));
        // On a full disk it goes on, and what is applied can be read.
        disk.set_full(true);
        for index in 7..=16 {
            rig.apply(index, &[put(&format!("k{index}"), &"x".repeat(1_000))]).await;
        }
        assert_eq!(pairs(&rig.store.view()).len(), 16);
    });
}

/// The machine, whose keys may be any bytes, never sees what is kept of applied writes. A snapshot and a restart do not lose it.
#[test]
fn a_copy_of_a_write_does_nothing_here_or_where_the_state_is_sent() {
    fn member(id: u64) -> raft::Payload {
        let id = NodeId(id);
        let membership = Membership { configs: vec![[id].into()], members: [(id, Member::default())].into() };
        raft::Payload::Membership(membership_to(&membership).unwrap())
    }
    fn write(number: u64, value: &str) -> raft::Payload {
        let change = [(vec![0xff, 0, b'w'], Some(value.into()))];
        let stamp = Some(Stamp { origin: NodeId(3), boot_epoch: 1, number, oldest: number });
        raft::Payload::Normal(Command { stamp, ..encode(&change).into() })
    }
    let value = |rig: &Rig| pairs(&rig.store.view());
    let is = |value: &str| Pairs::from([(vec![0xff, 0, b'w'], value.into())]);
    block_on(async {
        let dir = TempDir::new();
        let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        for (index, payload) in [member(3), write(0, "old"), write(1, "new"), write(0, "old")].into_iter().enumerate() {
            rig.apply_payload(index as u64, payload).await.unwrap();
        }
        assert_eq!(value(&rig), is("new"));
        let snapshot = rig.build().await.unwrap();
        let mut other = Rig::open(None).await.unwrap();
        let data = other.receive(&snapshot).await;
        other.store.install_snapshot(&snapshot.meta, data).await.unwrap();
        rig.close().await;
        let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        for rig in [&mut rig, &mut other] {
            rig.apply_payload(4, write(1, "again")).await.unwrap();
            assert_eq!(value(rig), is("new"));
            rig.apply_payload(5, write(2, "newest")).await.unwrap();
            assert_eq!(value(rig), is("newest"));
            rig.apply_payload(6, member(4)).await.unwrap();
            rig.apply_payload(7, write(3, "last")).await.unwrap();
            assert_eq!(value(rig), is("last"), "it was removed a moment ago");
            rig.apply_payload(8, member(5)).await.unwrap();
            rig.apply_payload(9, write(4, "late")).await.unwrap();
            assert_eq!(value(rig), is("last"));
        }
        assert_eq!(rig.store.state_hash().unwrap(), other.store.state_hash().unwrap());
    });
}

/// Puts a part of its command.
struct Slices;

impl StateMachine for Slices {
    fn apply(&self, _: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        state.put(command.slice(..1), command.slice(1..3));
        Bytes::new()
    }
}

#[test]
fn what_is_put_does_not_keep_the_command_that_it_came_in() {
    let command = Bytes::from(vec![7; 1_000]);
    let view = block_on(Rig::open(None)).unwrap().store.view();
    let mut batch = Batch::new(view);
    batch.applies(&command);
    Slices.apply(&Context::new(LogId::default()), &command, &mut batch);
    assert_eq!(&batch.get(&[7]).unwrap()[..], [7, 7]);
    assert!(command.is_unique(), "it has no other holder");
}

/// Puts so many rows that their layer is large. All share the bytes that the machine holds.
struct Sharing(Arc<[u8]>);

impl StateMachine for Sharing {
    fn apply(&self, _: &Context, _: &Bytes, state: &mut dyn StateMut) -> Bytes {
        let value = Bytes::from_owner(self.0.clone());
        (0..9_000).for_each(|row| state.put(format!("{row}").into(), value.clone()));
        Bytes::new()
    }
}

#[test]
fn a_read_in_flight_does_not_free_a_large_committed_layer() {
    block_on(async {
        let (dir, disk, shared) = (TempDir::new(), CutDisk::never(), Arc::<[u8]>::from([7]));
        let (machine, home) = (Arc::new(Sharing(shared.clone())), home(&disk, &dir.0));
        let (worker, is_freed) = (home.jobs.clone(), || Arc::strong_count(&shared) == 2);
        let mut rig = Rig::open_machine(&disk, Location::Dir(home), u64::MAX, machine).await.unwrap();
        rig.apply(1, &[]).await;
        let view = rig.store.view();
        rig.build().await.unwrap();
        // Without an await, so that no time passes for the store's tasks.
        let (sender, is_idle) = std::sync::mpsc::channel();
        worker.post(move |_| _ = sender.send(()));
        is_idle.recv().unwrap();
        drop(view);
        assert!(!is_freed());
        let freed = async {
            while !is_freed() {
                ::tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        ::tokio::time::timeout(Duration::from_secs(30), freed).await.expect("the store's worker frees it");
    });
}

#[test]
fn an_entry_is_applied_once() {
    block_on(async {
        let mut rig = Rig::open(None).await.unwrap();
        rig.apply(7, &[put("a", "1")]).await;
        for index in [6, 7] {
            rig.apply_payload(index, raft::Payload::Blank).await.unwrap_err();
        }
        assert_eq!(rig.store.applied(), Some(LogId::new(1, 7)));
    });
}

#[test]
fn an_install_fences_a_commit_that_was_on_its_way() {
    block_on(async {
        let dir = TempDir::new();
        let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        rig.apply(1, &[put("old", "1")]).await;
        let held = rig.store.view();
        let mut builder = rig.store.get_snapshot_builder().await;
        let mut leader = Rig::open(None).await.unwrap();
        leader.apply(9, &[put("new", "9")]).await;
        let snapshot = leader.build().await.unwrap();
        let data = rig.receive(&snapshot).await;
        rig.store.install_snapshot(&snapshot.meta, data).await.unwrap();
        let old_file = std::fs::read(dir.0.join("store-1.db")).unwrap();
        let built = builder.build_snapshot().await.unwrap();
        assert_eq!(std::fs::read(dir.0.join("store-1.db")).unwrap(), old_file, "written after the switch");
        assert_eq!(built.meta.last_log_id.unwrap().index(), 9);
        assert_eq!(rig.store.state_hash().unwrap(), leader.store.state_hash().unwrap());
        assert_eq!(&held.get(b"old").unwrap()[..], b"1");
        assert_eq!(dir.names(), ["CURRENT", "store-1.db", "store-2.db"]);
        drop((held, builder));
        rig.close().await;
        assert_eq!(dir.names(), ["CURRENT", "store-2.db"]);
        let rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        assert_eq!(rig.store.state_hash().unwrap(), leader.store.state_hash().unwrap());
    });
}

#[test]
fn a_snapshot_that_is_already_applied_changes_nothing_but_makes_it_durable() {
    block_on(async {
        for dir in [None, Some(TempDir::new())] {
            let disk = CutDisk::never();
            let mut rig = Rig::open(dir.as_ref().map(|dir| (&disk, dir))).await.unwrap();
            rig.apply(1, &[put("a", "1")]).await;
            rig.apply(9, &[put("b", "2")]).await;
            let mut leader = Rig::open(None).await.unwrap();
            leader.apply(5, &[put("c", "3")]).await;
            let snapshot = leader.build().await.unwrap();
            let data = rig.receive(&snapshot).await;
            rig.store.install_snapshot(&snapshot.meta, data).await.unwrap();
            assert_eq!(rig.store.durable(), Some(LogId::new(1, 9)));
            assert_eq!(pairs(&rig.store.view()).len(), 2);
        }
    });
}

#[test]
fn a_transfer_that_goes_wrong_is_refused_and_leaves_no_file() {
    block_on(async {
        let dir = TempDir::new();
        let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        let mut leader = Rig::open(None).await.unwrap();
        let big: Vec<Change> = (0..3).map(|n| (vec![n], Some(vec![n; CHUNK_BYTES]))).collect();
        leader.apply(1, &big).await;
        let snapshot = leader.build().await.unwrap();
        let mut reader = snapshot.snapshot.chunks().unwrap();
        let chunks: Vec<_> = std::iter::from_fn(|| reader.next_chunk().unwrap()).collect();
        assert_eq!(chunks.len(), 3);
        for wrong in [vec![1], vec![0, 0], vec![0, 2]] {
            let mut receiver = rig.store.stage(manifest(&snapshot));
            let (last, first) = wrong.split_last().unwrap();
            for n in first {
                receiver.chunk(chunks[*n].clone()).await.unwrap();
            }
            let error = receiver.chunk(chunks[*last].clone()).await.unwrap_err();
            assert_eq!(error.kind(), std::io::ErrorKind::InvalidData);
        }
        let mut receiver = rig.store.stage(manifest(&snapshot));
        receiver.chunk(chunks[0].clone()).await.unwrap();
        assert_eq!(dir.names().iter().filter(|name| name.starts_with("store-")).count(), 2);
        assert!(receiver.finish(reader.trailer()).await.is_err());
        drop(receiver);
        let data = rig.receive(&snapshot).await;
        rig.store.install_snapshot(&snapshot.meta, data).await.unwrap();
        assert_eq!(rig.store.state_hash().unwrap(), leader.store.state_hash().unwrap());
        rig.close().await;
        // Every transfer takes a number.
        assert_eq!(dir.names(), ["CURRENT", "store-6.db"]);
    });
}

#[test]
fn a_snapshot_that_covers_something_else_than_its_metadata_is_refused() {
    block_on(async {
        for dir in [None, Some(TempDir::new())] {
            let disk = CutDisk::never();
            let mut rig = Rig::open(dir.as_ref().map(|dir| (&disk, dir))).await.unwrap();
            rig.apply(1, &[put("a", "1")]).await;
            let mut leader = Rig::open(None).await.unwrap();
            leader.apply(8, &[put("new", "8")]).await;
            let older = leader.build().await.unwrap();
            leader.apply(9, &[put("new", "9")]).await;
            let snapshot = leader.build().await.unwrap();
            let data = rig.receive(&older).await;
            let error = rig.store.install_snapshot(&snapshot.meta, data).await.unwrap_err();
            assert!(error.to_string().contains("metadata"), "{error}");
            assert_eq!(&rig.store.view().get(b"a").unwrap()[..], b"1");
            rig.close().await;
            if let Some(dir) = dir {
                assert_eq!(dir.names(), ["CURRENT", "store-1.db"]);
            }
        }
    });
}

#[test]
fn two_transfers_at_once_do_not_meet() {
    block_on(async {
        let dir = TempDir::new();
        let mut rig = Rig::open(Some((&CutDisk::never(), &dir))).await.unwrap();
        let mut leader = Rig::open(None).await.unwrap();
        leader.apply(8, &[put("a", "8"), put("gone", "8")]).await;
        let older = leader.build().await.unwrap();
        let older_data = rig.receive(&older).await;
        leader.apply(9, &[put("a", "9"), ("gone".into(), None)]).await;
        let newer = leader.build().await.unwrap();
        let newer_data = rig.receive(&newer).await;
        // In the order of neither their numbers nor their entries.
        rig.store.install_snapshot(&newer.meta, newer_data).await.unwrap();
        rig.store.install_snapshot(&older.meta, older_data).await.unwrap();
        assert_eq!(rig.store.state_hash().unwrap(), leader.store.state_hash().unwrap());
        rig.close().await;
        assert_eq!(dir.names(), ["CURRENT", "store-3.db"]);
    });
}

#[test]
fn a_commit_that_starts_from_another_entry_is_refused() {
    block_on(async {
        let dir = TempDir::new();
        let home = home(&CutDisk::never(), &dir.0);
        let jobs = home.jobs.clone();
        let outcome = jobs.run(move |disk| {
            let base = Arc::new(open::open(disk, &home).unwrap());
            let mut writer = Writer::new(home, quorate_core::Layout::default(), Arc::default(), base.clone());
            let to = |index| Position { applied: Some(LogId::new(1, index)), ..Position::default() };
            let freeze = |epoch, from, index| Freeze {
                epoch,
                from,
                to: to(index),
                layer: Layer::default(),
                base: BaseView::Disk(base.clone()),
            };
            let mut commit = |freeze| matches!(writer.commit(disk, &freeze).unwrap(), Committed::Done(_));
            let (one, generation) = (Some(LogId::new(1, 1)), base.generation());
            [
                commit(freeze(generation, None, 1)),
                commit(freeze(generation, None, 2)),
                commit(freeze(generation + 1, one, 2)),
                commit(freeze(generation, one, 2)),
                // It is there already: its builder was dropped before it heard of it.
                commit(freeze(generation, one, 2)),
                // Nothing is written any more, which must not look like a commit that another one has made needless.
                {
                    writer.close();
                    writer.commit(disk, &freeze(generation, Some(LogId::new(1, 2)), 3)).is_ok()
                },
            ]
        });
        assert_eq!(outcome.await.unwrap(), [true, false, false, true, true, false]);
    });
}

#[test]
fn dirty_bytes_are_counted_and_too_many_are_told() {
    block_on(async {
        let mut rig = Rig::open(None).await.unwrap();
        let pressure = rig.store.pressure();
        rig.apply(1, &[put("key", "12345")]).await;
        assert_eq!(rig.store.dirty_bytes(), ROW_BYTES + 8);
        rig.apply(2, &[put("key", "1"), ("gone".into(), None)]).await;
        assert_eq!(rig.store.dirty_bytes(), 2 * ROW_BYTES + 8);
        assert!(!*pressure.borrow_watched());
        rig.apply(3, &[("big".into(), Some(vec![0; 17 << 20]))]).await;
        assert!(*pressure.borrow_watched());
        rig.build().await.unwrap();
        assert_eq!(rig.store.dirty_bytes(), 0);
        assert!(!*pressure.borrow_watched());
        assert_eq!(*rig.durable.borrow_watched(), ALL_DURABLE);
    });
}

#[test]
fn a_newer_format_a_damaged_pointer_and_a_lost_one_are_refused_by_name() {
    block_on(async {
        let dir = TempDir::new();
        let disk = CutDisk::never();
        Rig::open(Some((&disk, &dir))).await.unwrap().close().await;
        let current = dir.0.join("CURRENT");
        let good = std::fs::read(&current).unwrap();
        assert_eq!(good, b"QCUR\x01\0\0\0\x01\0\0\0\0\0\0\0\xb0\x59\x95\xc9", "format 1 as it was first written");
        let refusal = async || Rig::open(Some((&disk, &dir))).await.err().unwrap();
        let mut newer = good.clone();
        newer[4] = 2;
        let crc = crc32c::crc32c(&newer[..16]);
        newer[16..].copy_from_slice(&crc.to_le_bytes());
        std::fs::write(&current, &newer).unwrap();
        assert!(matches!(refusal().await, StoreError::UnknownVersion { version: 2, .. }));
        let mut damaged = good.clone();
        damaged[8] = 3;
        std::fs::write(&current, &damaged).unwrap();
        assert!(matches!(refusal().await, StoreError::Damaged { .. }));
        std::fs::write(&current, &good).unwrap();
        std::fs::rename(dir.0.join("store-1.db"), dir.0.join("store-2.db")).unwrap();
        assert!(refusal().await.to_string().contains("store-1.db"));
        let _ = std::fs::remove_file(&current);
        std::fs::write(dir.0.join("store-2.db"), b"").unwrap();
        assert!(refusal().await.to_string().contains("CURRENT"));
    });
}

/// What is found damaged while it is sent to a peer is damaged for this node, too.
#[test]
fn damage_found_while_a_snapshot_is_sent_is_a_fault_of_the_store() {
    block_on(async {
        let (dir, disk) = (TempDir::new(), CutDisk::never());
        let mut rig = Rig::open(Some((&disk, &dir))).await.unwrap();
        let pairs: Vec<_> = (0..600).map(|n| (format!("key{n:04}").into_bytes(), Some(vec![b'x'; 5000]))).collect();
        rig.apply(1, &pairs).await;
        rig.build().await.unwrap();
        rig.close().await;
        // What was just written would be in redb's cache, which holds a third of it.
        let rig = Rig::open(Some((&disk, &dir))).await.unwrap();
        let path = dir.0.join("store-1.db");
        let mut bytes = std::fs::read(&path).unwrap();
        for block in bytes.chunks_mut(4096).skip(5).filter(|block| block.windows(8).any(|run| run == b"xxxxxxxx")) {
            block[2000] ^= 1;
        }
        std::fs::write(&path, bytes).unwrap();
        let (_, mut chunks) = rig.store.durable_state();
        assert!(rig.store.fault().is_none());
        let sent = std::iter::from_fn(|| chunks.next_chunk().transpose()).collect::<Result<Vec<_>, _>>();
        assert!(sent.is_err());
        assert!(matches!(rig.store.fault(), Some(StoreError::Damaged { .. })), "{:?}", rig.store.fault());
    });
}
