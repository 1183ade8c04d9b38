//! The labelled cases, each on the bytes of a log.

use super::*;

const BLOCK: usize = BLOCK_BYTES as usize;

/// The table in the code is the one in the documentation.
#[test]
fn every_combination_of_facts_has_the_documented_verdict() {
    for position in [Position::Before, Position::Inner, Position::Newest, Position::After] {
        for reaches_end in [false, true] {
            for tail in [Tail::Clean, Tail::Torn, Tail::Overtaken] {
                for any_valid in [false, true] {
                    let (label, verdict) = case(position, reaches_end, tail, any_valid);
                    let start = format!("//! | {label} | {position:?}").to_lowercase();
                    let mut rows = include_str!("../mod.rs").lines().map(str::to_lowercase);
                    let row = rows.find(|row| row.starts_with(&start)).expect("every case is documented");
                    assert!(row.contains(&format!("| {verdict:?} |").to_lowercase()), "{verdict:?}: {row}");
                }
            }
        }
    }
}

#[test]
fn case_a_a_segment_before_the_first_is_deleted() {
    let mut disk = sample_log();
    disk.synced.insert(0, vec![7; BLOCK]);
    assert_eq!(disk.recover(true).unwrap().resume.delete, [0]);
}

#[test]
fn case_b_bytes_after_the_end_of_an_inner_segment_are_ignored() {
    let mut disk = sample_log();
    file(&mut disk, 1).extend([7; BLOCK]);
    assert_eq!(disk.recover(true), sample_log().recover(true));
}

#[test]
fn case_c_an_intact_log_is_kept() {
    let recovered = sample_log().recover(true).unwrap();
    assert_eq!((recovered.entries.len(), recovered.cut, recovered.resume.delete), (20, None, vec![]));
}

#[test]
fn case_d_a_torn_last_batch_is_truncated() {
    let mut disk = sample_log();
    let (newest, last) = last_batch(&disk);
    file(&mut disk, newest)[last] ^= 1;
    assert_eq!(disk.recover(true).unwrap().cut, Some((newest, last as u64)));
}

#[test]
fn case_e_a_segment_without_a_base_is_deleted() {
    let mut disk = sample_log();
    let (newest, _) = last_batch(&disk);
    disk.synced.insert(newest + 1, encode_segment_header(LOG, newest + 1));
    assert_eq!(disk.recover(true).unwrap().resume.delete, [newest + 1]);
}

#[test]
fn case_f_a_bad_batch_with_a_successor_is_corruption() {
    let (newest, last) = last_batch(&sample_log());
    for (label, segment, offset) in [("F1", 1, 3 * BLOCK), ("F2", newest, last - BLOCK), ("F3", newest, BLOCK)] {
        let mut disk = sample_log();
        file(&mut disk, segment)[offset] ^= 1;
        assert_eq!(corruption_at(&disk, 'F'), (segment, offset), "case {label}");
    }
}

#[test]
fn cases_g_and_h_a_log_without_a_base_is_fresh_unless_it_was_in_use() {
    let mut disk = FakeDisk::default();
    disk.synced.insert(1, encode_segment_header(LOG, 1));
    assert_eq!(disk.recover(false).unwrap().log, None);
    assert_eq!(corruption_at(&disk, 'H'), (1, BLOCK));
}

#[test]
fn case_i_a_missing_segment_is_corruption() {
    let mut disk = sample_log();
    disk.synced.remove(&2);
    assert_eq!(corruption_at(&disk, 'I'), (2, 0));
}

fn file(disk: &mut FakeDisk, segment: u64) -> &mut Vec<u8> {
    disk.synced.get_mut(&segment).expect("the segment exists")
}

/// The segment and offset of the last batch.
fn last_batch(disk: &FakeDisk) -> (u64, usize) {
    let (segment, offset, _) = disk.recover(true).expect("intact").last_batch_at.expect("a batch");
    (segment, offset as usize)
}

/// The segment and offset of the corruption, whose message must name this case.
fn corruption_at(disk: &FakeDisk, case: char) -> (u64, usize) {
    let error = disk.recover(true).expect_err("the log is corrupt");
    assert!(error.to_string().ends_with(&format!("(recovery case {case})")), "{error}");
    (error.segment, error.offset as usize)
}
