//! Reads the files of a member on which etcd is running, for the check before a migration.
//!
//! etcd reuses the pages that a commit has freed, and purges WAL files. So any read may find what looks like
//! corruption, and is then repeated. The counts are those of no single moment.

use bytes::Bytes;
use quorate_core::disk::Disk;

use super::directory::EtcdDirectory;
use super::{MemberData, alarms};
use crate::Alarm;
use crate::api::KeyValue;
use crate::etcd::convert::{check_length, renaming, storage_version};
use crate::etcd::error::EtcdResult;
use crate::etcd::schema::{self, RevisionKey};

/// Real corruption is still there after this many reads.
const ATTEMPTS_MAX: usize = 16;

/// What a migration would find.
#[derive(Debug)]
pub struct Survey {
    /// The members, and the end of the WAL.
    pub data: MemberData,
    /// The active alarms.
    pub alarms: Vec<Alarm>,
    /// What the migration would not keep.
    pub warnings: Vec<String>,
    /// The number of keys and of their earlier versions.
    pub records: u64,
    /// The length of their keys.
    pub key_bytes: u64,
    /// The length of their values.
    pub value_bytes: u64,
}

impl<D: Disk> EtcdDirectory<D> {
    /// Reads the whole database and the WAL, without their locks.
    ///
    /// # Errors
    /// The files cannot be migrated. See [`EtcdError`](crate::etcd::EtcdError).
    pub fn survey(&self) -> EtcdResult<Survey> {
        let mut survey = retry(|| self.survey_metadata())?;
        let mut last = Bytes::new();
        let mut long_key = Ok(());
        retry(|| {
            // A repeated scan resumes: it is the newest pages that change before a long scan reaches them.
            let after = last.clone();
            self.open_database()?.each_after(schema::KEY, &after, &mut |entry| {
                RevisionKey::decode(&entry.key)?;
                let KeyValue { key, value, .. } = schema::decode("a key's record", entry.value)?;
                if long_key.is_ok() {
                    long_key = check_length(&key);
                }
                survey.records += 1;
                survey.key_bytes += key.len() as u64;
                survey.value_bytes += value.len() as u64;
                last = entry.key;
                Ok(())
            })
        })?;
        long_key.map(|()| survey)
    }

    fn survey_metadata(&self) -> EtcdResult<Survey> {
        let mut data = self.read()?;
        // etcd may be writing the last record.
        data.wal.cut_at = None;
        let db = self.open_database()?;
        storage_version(&db)?;
        let mut renamed = Vec::new();
        for bucket in [schema::USERS, schema::ROLES] {
            db.each(bucket, &mut |entry| {
                renamed.extend(str::from_utf8(&entry.key).is_err().then(|| schema::name(&entry.key)));
                Ok(())
            })?;
        }
        let mut warnings = data.warnings();
        warnings.extend((!renamed.is_empty()).then(|| renaming(&renamed)));
        Ok(Survey { data, alarms: alarms(&db)?, warnings, records: 0, key_bytes: 0, value_bytes: 0 })
    }
}

fn retry<T>(mut attempt: impl FnMut() -> EtcdResult<T>) -> EtcdResult<T> {
    for _ in 1..ATTEMPTS_MAX {
        if let Ok(result) = attempt() {
            return Ok(result);
        }
    }
    attempt()
}
