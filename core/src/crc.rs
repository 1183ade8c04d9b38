//! The CRC-32C of a concatenation, from the CRCs of its parts. `crc32c::crc32c_combine` builds its matrices on every
//! call, which takes longer than reading a value of several kilobytes.

/// CRC-32C's polynomial. As in a CRC, the highest bit is the coefficient of x⁰.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// At `n`: x to the power of the bits in 2ⁿ bytes.
const SHIFTS: [u32; usize::BITS as usize] = {
    let mut shifts = [1 << (31 - 8); usize::BITS as usize];
    let mut n = 1;
    while n < shifts.len() {
        shifts[n] = multiply(shifts[n - 1], shifts[n - 1]);
        n += 1;
    }
    shifts
};

/// For lengths below this one, the processor's CRC instruction over zeros is faster than a multiplication.
const ZEROS: &[u8] = &[0; 512];

/// The product of two polynomials, modulo [`POLYNOMIAL`].
const fn multiply(mut a: u32, mut b: u32) -> u32 {
    let mut product = 0;
    while a != 0 {
        product ^= b * (a >> 31);
        a <<= 1;
        b = (b >> 1) ^ (POLYNOMIAL * (b & 1));
    }
    product
}

/// The CRC of bytes with the CRC `first`, followed by `len` bytes with the CRC `second`.
pub(crate) fn combine(mut first: u32, second: u32, len: usize) -> u32 {
    first = !crc32c::crc32c_append(!first, &ZEROS[..len % ZEROS.len()]);
    let mut len = len - len % ZEROS.len();
    while len != 0 {
        first = multiply(SHIFTS[len.trailing_zeros() as usize], first);
        len &= len - 1;
    }
    first ^ second
}

#[test]
fn combine_matches_the_crc32c_crate() {
    for len in [1, 2, 255, 511, 512, 4_096, 12_345, (1 << 31) + 7] {
        assert_eq!(combine(0xdead_beef, 0x1234_5678, len), crc32c::crc32c_combine(0xdead_beef, 0x1234_5678, len));
    }
}
