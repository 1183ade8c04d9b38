//! Chunks, trailer and manifest of a snapshot.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::snapshot::{
    BackupVerifier, CHUNK_HEADER_BYTES, Chunk, ChunkVerifier, ChunkWriter, FORMAT_VERSION, Manifest, SnapshotError,
    Trailer, chunk_len,
};
use quorate_core::state_keys::is_machine_key;

use super::input::Input;

type Pairs = Vec<(Bytes, Bytes)>;

fn write(pairs: impl IntoIterator<Item = (Bytes, Bytes)>, chunk_pairs: usize) -> (Vec<Bytes>, Trailer) {
    let mut writer = ChunkWriter::default();
    let mut chunks = Vec::new();
    for (count, (key, value)) in pairs.into_iter().enumerate() {
        if count > 0 && count % chunk_pairs == 0 {
            chunks.extend(writer.finish_chunk());
        }
        writer.push(&key, &value).expect("inputs are small");
    }
    chunks.extend(writer.finish_chunk());
    (chunks, writer.trailer())
}

fn verify(chunks: &[Bytes], trailer: &[u8]) -> Result<Pairs, SnapshotError> {
    let mut verifier = ChunkVerifier::default();
    let mut pairs = Pairs::new();
    for chunk in chunks {
        pairs.extend(verifier.chunk(chunk)?);
    }
    verifier.finish(&Trailer::decode(trailer)?)?;
    Ok(pairs)
}

/// `content` after a header of 16 or 28 bytes that makes it a manifest or a chunk with valid lengths and checksums.
fn with_header(magic: &[u8; 4], mark: u8, before_len: &[u8], content: &[u8]) -> Bytes {
    let mut out = [magic, &FORMAT_VERSION.to_le_bytes()[..], &[mark, 0], before_len].concat();
    out.extend_from_slice(&(content.len() as u32).to_le_bytes());
    let crc = crc32c::crc32c_append(crc32c::crc32c(&out), content);
    out.extend_from_slice(&crc.to_le_bytes());
    out.extend_from_slice(content);
    out.into()
}

fn decoders(bytes: &Bytes) {
    if let Ok(chunk) = Chunk::decode(bytes) {
        assert_eq!(chunk_len(bytes), Ok(bytes.len()));
        assert!(chunk.pairs.is_sorted_by(|(a, _), (b, _)| a < b));
        let (chunks, trailer) = write(chunk.pairs.clone(), usize::MAX);
        assert_eq!(verify(&chunks, &trailer.encode()), Ok(chunk.pairs));
    }
    if let Ok(trailer) = Trailer::decode(bytes) {
        assert_eq!(Trailer::decode(&trailer.encode()), Ok(trailer));
    }
    if let Ok(manifest) = Manifest::decode(bytes) {
        assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest));
    }
}

/// How many pairs a backup has.
fn backup(parts: &[&[u8]]) -> Result<u64, SnapshotError> {
    let mut verifier = BackupVerifier::default();
    parts.iter().try_for_each(|part| verifier.push(part))?;
    verifier.finish()
}

/// Fuzzes every decoder, with the input's checksums and with corrected ones. Then corrupts a whole snapshot, which must
/// be rejected or yield exactly the written pairs.
pub fn snapshot(data: &[u8]) {
    decoders(&Bytes::copy_from_slice(data));
    let _ = backup(&[data]);
    let header_rest = CHUNK_HEADER_BYTES - 16;
    let (before_len, body) = data.split_at(header_rest.min(data.len()));
    if before_len.len() == header_rest {
        for is_cut in 0..2 {
            let chunk = with_header(b"QSNC", is_cut, before_len, body);
            assert_eq!(chunk_len(&chunk), Ok(chunk.len()));
            decoders(&chunk);
        }
    }
    decoders(&with_header(b"QSNM", 0, &[], data));
    corrupted(data);
}

fn corrupted(data: &[u8]) {
    let mut input = Input(data);
    let chunk_pairs = usize::from(input.u8() % 8) + 1;
    let changes = input.u8() % 4;
    let mut changes = Input(input.bytes(usize::from(changes) * 5));
    let mut pairs = BTreeMap::new();
    while !input.is_empty() {
        let key_len = usize::from(input.u8() % 16);
        let value_len = usize::from(input.u8() % 64);
        let key = Bytes::copy_from_slice(input.bytes(key_len));
        pairs.insert(key, Bytes::copy_from_slice(input.bytes(value_len)));
    }
    let written: Pairs = pairs.into_iter().collect();
    let (mut chunks, trailer) = write(written.clone(), chunk_pairs);
    let mut trailer = trailer.encode().to_vec();
    // At most three flipped bits, which a crc32c always detects at these lengths (its Hamming distance is at least 4).
    while !changes.is_empty() {
        let kind = changes.u8();
        let at = changes.u16();
        let which = changes.u16();
        let count = chunks.len();
        match kind % 6 {
            0 => flip(&mut trailer, at),
            1 if count > 0 => drop(chunks.remove(usize::from(which) % count)),
            2 if count > 0 => chunks.swap(usize::from(which) % count, usize::from(at) % count),
            3 if count > 0 => chunks.insert(usize::from(at) % count, chunks[usize::from(which) % count].clone()),
            4 if count > 0 => {
                let chunk = &mut chunks[usize::from(which) % count];
                chunk.truncate(usize::from(at) % chunk.len().max(1));
            }
            5 if count > 0 => {
                let chunk = &mut chunks[usize::from(which) % count];
                let mut bytes = chunk.to_vec();
                flip(&mut bytes, at);
                *chunk = bytes.into();
            }
            _ => {}
        }
    }
    let manifest = Manifest::default().encode();
    let encoded = std::iter::once(&manifest).chain(&chunks).map(|part| &**part);
    let parts: Vec<&[u8]> = encoded.chain([&*trailer]).collect();
    // The verifier rejects a chunk that is truncated to nothing, but in a backup such a chunk leaves no trace.
    if let Ok(pairs) = backup(&parts) {
        assert_eq!(pairs, written.iter().filter(|(key, _)| is_machine_key(key)).count() as u64);
    }
    if let Ok(read) = verify(&chunks, &trailer) {
        assert_eq!(read, written);
    }
}

fn flip(bytes: &mut [u8], at: u16) {
    if !bytes.is_empty() {
        let bit = usize::from(at) % (bytes.len() * 8);
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
}
