//! The scrub of a live log finds what recovery would, and abandoning a segment repairs it.

use super::*;
use crate::log::scrub::LogScrub;

struct LiveLog {
    disk: FakeDisk,
    writer: LogWriter,
}

impl LiveLog {
    /// Three segments, one of them with a batch of several blocks.
    fn new() -> Self {
        let (writer, first) = LogWriter::open(LOG, SMALL, Resume::default());
        let mut log = Self { disk: FakeDisk::default(), writer };
        log.perform(&first.steps);
        for (index, len) in [100, 5_000, 100, 100, 9_000, 100, 100].into_iter().enumerate() {
            let payload = Payload::Command(Bytes::from(vec![7; len]).into());
            log.write(Record::Entry(Entry { log_id: LogId::new(1, index as u64), payload }));
        }
        log.writer.push_seal();
        log.flush();
        assert_eq!(log.disk.synced.len(), 3);
        log
    }

    fn perform(&mut self, steps: &[WriteStep]) {
        for step in steps {
            self.disk.perform(step);
        }
        self.writer.on_done();
    }

    fn flush(&mut self) {
        while let Some(flush) = self.writer.next_batch() {
            self.perform(&flush.steps);
        }
    }

    fn write(&mut self, record: Record) {
        self.writer.push(record);
        self.flush();
    }

    fn scrub(&self, bytes_max: u64) -> Result<(), LogCorruption> {
        let mut scrub = LogScrub::new(self.writer.extent());
        while let Some(read) = scrub.next_read(bytes_max) {
            let rest = self.disk.synced[&read.segment].get(read.offset as usize..).unwrap_or_default();
            scrub = scrub.verify(read, &rest[..rest.len().min(read.len as usize)])?;
        }
        Ok(())
    }

    fn recover(&self, applied: Option<LogId>) -> Result<Recovered, LogCorruption> {
        let facts = self.disk.synced.iter().map(|(&n, bytes)| (n, scan_segment(n, &bytes.clone().into(), Some(LOG))));
        recover(&facts.collect(), Some(LOG), applied)
    }
}

#[test]
fn a_flip_in_any_written_block_is_found_and_repaired() {
    let intact = LiveLog::new();
    assert_eq!([1, 3 * BLOCK_BYTES, 1 << 20].map(|bytes_max| intact.scrub(bytes_max)), [Ok(()), Ok(()), Ok(())]);
    for (&segment, bytes) in &intact.disk.synced {
        let blocks = (0..bytes.len()).step_by(BLOCK_BYTES as usize);
        for at in blocks.filter(|block| bytes[*block] != 0).flat_map(|block| [block + 20, block + 51]) {
            let mut log = LiveLog::new();
            log.disk.synced.get_mut(&segment).expect("it exists")[at] ^= 1;
            let found = log.scrub(2 * BLOCK_BYTES).expect_err("the flip is found");
            assert!(found.segment == segment && found.offset <= at as u64, "{found} for {at} of {segment}");

            let applied = LogId::new(1, log.writer.abandon(segment).expect("each segment has entries"));
            log.flush();
            log.write(Record::Purge(applied));
            assert_eq!(log.scrub(1), Ok(()));
            let kept = log.recover(Some(applied)).expect("the log is intact again").entries;
            assert!(kept.iter().map(|(id, ..)| id.index).eq(applied.index + 1..7));
        }
    }
}

#[test]
fn a_shortened_segment_is_found() {
    let mut log = LiveLog::new();
    let file = log.disk.synced.get_mut(&1).expect("it exists");
    file.truncate(file.len() - 1);
    assert_eq!(log.scrub(1 << 20).map_err(|found| found.segment), Err(1));
}

#[test]
fn truncated_entries_do_not_keep_an_abandoned_segment() {
    let mut log = LiveLog::new();
    let last = LogId::new(1, 2);
    log.write(Record::Truncate(Some(last)));
    assert_eq!(log.writer.abandon(3), Some(last.index));
    log.flush();
    log.write(Record::Purge(last));
    assert!(log.disk.synced.keys().all(|segment| *segment > 3));
    assert_eq!(log.recover(Some(last)).expect("the log is intact").resume.base.last, Some(last));
}
