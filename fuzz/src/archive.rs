//! The names and objects of a backup archive, and the plans for any listing.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::archive::{
    BaseName, Catalog, LogName, ObjectDecoder, ObjectEncoder, ObjectError, ObjectName, ObjectPart, Point, Target,
    TimelineId, Timestamp, decode_entries,
};

use super::input::Input;

/// Listings have indexes below this, so that their objects often touch and overlap.
const INDEXES: usize = 24;

fn point(index: u64) -> Point {
    Point { index, revision: index, time: Timestamp::from_unix_millis(index) }
}

fn base_name(index: u64) -> ObjectName {
    ObjectName::Base(TimelineId::default(), BaseName { point: point(index), ..BaseName::default() })
}

/// The data of an object.
fn decode(name: ObjectName, bytes: &[u8]) -> Result<Vec<u8>, ObjectError> {
    let mut decoder = ObjectDecoder::new(name);
    let mut data = Vec::new();
    decoder.push(bytes);
    while let Some(part) = decoder.next_part()? {
        if let ObjectPart::Data(block) = part {
            data.extend_from_slice(&block);
        }
    }
    decoder.finish().map(|()| data)
}

/// An object with one block, whose checksum is right whatever it holds.
fn with_block(stored: &[u8], len: usize) -> Vec<u8> {
    let lengths = [(stored.len() as u32).to_le_bytes(), (len as u32).to_le_bytes()].concat();
    let crc = crc32c::crc32c_append(crc32c::crc32c(&lengths), stored);
    [b"QARC\x01\0\0\0", &lengths[..], &crc.to_le_bytes(), stored].concat()
}

fn texts(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(time) = text.parse::<Timestamp>() {
        assert_eq!(time.to_string().parse(), Ok(time));
    }
    let mut catalog = Catalog::default();
    for name in text.lines() {
        assert!(ObjectName::parse(name).is_none_or(|parsed| parsed.to_string() == name));
        catalog.add(name, u64::MAX);
    }
    for target in [Target::Newest, Target::Revision(catalog.revision_max())] {
        let _ = catalog.choose(None, target).and_then(|timeline| timeline.plan(target)).map(|plan| plan.bytes());
    }
}

fn objects(data: &[u8]) {
    let name = base_name(1);
    let _ = decode(name, data);
    let _ = decode(name, &with_block(data, data.len()));
    let mut input = Input(data);
    let len = input.u16().into();
    let _ = decode(name, &with_block(input.0, len));
    let _ = decode_entries(&Bytes::copy_from_slice(data), 1);

    let (mut encoder, start) = ObjectEncoder::start(name, &[]);
    let mut object = start.to_vec();
    for block in data.chunks(1 + input.index(data.len())) {
        object.extend_from_slice(&encoder.block(block));
    }
    object.extend_from_slice(&encoder.finish());
    assert_eq!(decode(name, &object).as_deref(), Ok(data));
    let position = input.index(object.len());
    object[position] ^= input.u8().max(1);
    assert!(decode(name, &object).is_err());
}

/// A revision has a plan exactly if a base and the entries after it reach it, and the plan has no hole.
fn plans(data: &[u8]) {
    let mut input = Input(data);
    let mut catalog = Catalog::default();
    let mut bases = BTreeSet::new();
    let mut entries = BTreeSet::new();
    for _ in 0..input.index(12) {
        let first = input.index(INDEXES) as u64;
        let name = match input.index(8) as u64 {
            0 | 1 => {
                bases.insert(first);
                base_name(first)
            }
            len => {
                let last = first + len - 2;
                entries.extend(first..=last);
                ObjectName::Log(TimelineId::default(), LogName { last: point(last), first, checksum: 0 })
            }
        };
        catalog.add(&name.to_string(), 1);
    }
    let Some(timeline) = catalog.timelines().next() else { return };
    let is_reached = |index| bases.range(..=index).any(|base| (base + 1..=index).all(|it| entries.contains(&it)));
    let newest = *bases.last().max(entries.last()).expect("the timeline has an object");
    for (target, index) in (0..=newest + 1).map(|it| (Target::Revision(it), it)).chain([(Target::Newest, newest)]) {
        let plan = timeline.plan(target);
        assert_eq!(plan.is_ok(), is_reached(index), "{target} in {timeline:?}");
        let Ok(plan) = plan else { continue };
        let mut reached = plan.base.name.point.index;
        assert!(reached <= index);
        for log in &plan.logs {
            assert!(log.name.first <= reached + 1 && reached < index.min(log.name.last.index), "{plan:?}");
            reached = log.name.last.index;
        }
        assert!(reached >= index, "{plan:?}");
    }
}

/// Reads the input as names, as an object, and as the description of a listing.
pub fn archive(data: &[u8]) {
    texts(data);
    objects(data);
    plans(data);
}
