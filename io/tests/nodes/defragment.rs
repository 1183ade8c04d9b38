//! Defragmentation on request.

use quorate::Consistency;
use tempfile::TempDir;

use crate::common::{PAIRS, addrs, run, start, write_all};

#[test]
fn the_space_is_free_when_a_defragmentation_returns() {
    run(async {
        let dir = TempDir::new().unwrap();
        let node = start(0, &addrs(1), dir.path()).await.unwrap();
        let sizes = || {
            let files = dir.path().join("n0/store").read_dir().unwrap();
            let on_disk = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum::<u64>();
            [on_disk, node.metrics().store_file_bytes]
        };
        write_all(&node, 1).await;
        node.defragment().await.unwrap();
        let before = sizes();
        for key in 1..PAIRS {
            node.write(key.to_be_bytes().to_vec().into()).await.unwrap();
        }
        node.defragment().await.unwrap();
        for (before, after) in before.into_iter().zip(sizes()) {
            assert!(after + 2_500_000 < before, "from {before} to {after} bytes");
        }
        let view = node.read(Consistency::Linearizable).await.unwrap();
        assert_eq!(view.get([0; 4]).unwrap().unwrap(), vec![1; 5000]);
        drop(view);
        node.stop().await.unwrap();
    });
}
