//! A 128-bit hash, by which equal states of a disk are recognised. It is not cryptographic.

fn mix(a: u64, b: u64) -> u128 {
    let mut low = a ^ 0x9e37_79b9_7f4a_7c15;
    let mut high = b ^ 0xc2b2_ae3d_27d4_eb4f;
    for _ in 0..2 {
        low = (low ^ high.rotate_left(23)).wrapping_mul(0xff51_afd7_ed55_8ccd);
        high = (high ^ low.rotate_left(31)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    }
    u128::from(low ^ (low >> 29)) << 64 | u128::from(high ^ (high >> 31))
}

pub(super) fn combine(hash: u128, value: u128) -> u128 {
    mix((hash >> 64) as u64 ^ value as u64, (value >> 64) as u64 ^ (hash as u64).rotate_left(17))
}

pub(super) fn hash_bytes(bytes: &[u8]) -> u128 {
    let (words, rest) = bytes.as_chunks::<16>();
    let mut last = [0; 16];
    last[..rest.len()].copy_from_slice(rest);
    let hash = words.iter().fold(mix(bytes.len() as u64, 0), |hash, word| combine(hash, u128::from_le_bytes(*word)));
    combine(hash, u128::from_le_bytes(last))
}
