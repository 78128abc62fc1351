//! The dense encoding: 6-bit registers, least significant bit first, four in every three bytes.
//!
//! The compiler vectorizes the loops over all registers. `multiversion` adds a copy for AVX2, and
//! selects it at run time.

use multiversion::multiversion;

use super::REGISTERS;

/// Total size of the registers in bytes.
pub(super) const LEN: usize = REGISTERS / 4 * 3;

/// Unpacks three bytes into four registers. Shifts of one `u32` vectorize better than of bytes.
#[inline(always)]
fn unpack([a, b, c]: [u8; 3]) -> [u8; 4] {
    let bits = u32::from_le_bytes([a, b, c, 0]);
    (bits & 0x3f | bits << 2 & 0x3f00 | bits << 4 & 0x3f_0000 | bits << 6 & 0x3f00_0000)
        .to_le_bytes()
}

#[inline(always)]
fn pack(registers: [u8; 4]) -> [u8; 3] {
    let bytes = u32::from_le_bytes(registers);
    let bits = bytes & 0x3f | bytes >> 2 & 0xfc0 | bytes >> 4 & 0x3_f000 | bytes >> 6 & 0xfc_0000;
    let [a, b, c, _] = bits.to_le_bytes();
    [a, b, c]
}

/// Counts how many of the unpacked registers have each value.
///
/// Makes one pass for each value up to the highest one. That is typically about 20 passes, and
/// faster than incrementing one counter for each register.
#[multiversion(targets("x86_64+avx2"))]
pub(super) fn histogram(registers: &[u8; REGISTERS]) -> [u32; 64] {
    // Each lane sees 128 registers, so its count fits into a byte.
    const LANES: usize = REGISTERS / 128;
    let (mut histogram, mut uncounted) = ([0; 64], REGISTERS as u32);
    for (value, count) in (0..).zip(&mut histogram) {
        let mut lanes = [0u8; LANES];
        for row in registers.as_chunks::<LANES>().0 {
            for (lane, &register) in lanes.iter_mut().zip(row) {
                *lane += u8::from(register == value);
            }
        }
        *count = lanes.iter().map(|&lane| u32::from(lane)).sum();
        uncounted -= *count;
        if uncounted == 0 {
            break;
        }
    }
    histogram
}

/// Merges the packed registers in `body` into `registers`, keeping the larger value of each.
#[multiversion(targets("x86_64+avx2"))]
pub(super) fn merge_into(body: &[u8], registers: &mut [u8; REGISTERS]) {
    let blocks = registers.as_chunks_mut::<32>().0.iter_mut();
    for (registers, packed) in blocks.zip(body.as_chunks::<24>().0) {
        // The compiler vectorizes this indexed loop, but not its equivalent with iterators.
        let mut others = [0; 32];
        for i in 0..8 {
            let group = [packed[3 * i], packed[3 * i + 1], packed[3 * i + 2]];
            others[4 * i..4 * i + 4].copy_from_slice(&unpack(group));
        }
        for (register, other) in registers.iter_mut().zip(others) {
            *register = other.max(*register);
        }
    }
}

#[multiversion(targets("x86_64+avx2"))]
pub(super) fn write(body: &mut [u8], registers: &[u8; REGISTERS]) {
    let groups = body.as_chunks_mut::<3>().0;
    for (group, &four) in groups.iter_mut().zip(registers.as_chunks::<4>().0) {
        *group = pack(four);
    }
}

/// Raises register `index` to `value`, unless the register is already that high. Returns `true` if
/// the register changed.
pub(super) fn raise(body: &mut [u8], index: usize, value: u8) -> bool {
    let Some(group) = body.as_chunks_mut::<3>().0.get_mut(index / 4) else {
        return false;
    };
    let mut four = unpack(*group);
    let register = &mut four[index % 4];
    let lower = *register < value;
    if lower {
        *register = value;
        *group = pack(four);
    }
    lower
}

#[cfg(test)]
mod tests {
    use rand_core::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn vectorized_operations_match_bit_by_bit_results() {
        for (seed, mask) in [(0, 0), (1, 0x11), (2, 0xff)] {
            let mut rng = rand_pcg::Pcg32::seed_from_u64(seed);
            let body = Vec::from_iter((0..LEN).map(|_| rng.next_u32() as u8 & mask));
            let bit = |at: usize| body[at / 8] >> (at % 8) & 1;
            let expected: [u8; REGISTERS] =
                core::array::from_fn(|index| (0..6).map(|at| bit(index * 6 + at) << at).sum());

            let mut merged = [20; REGISTERS];
            merge_into(&body, &mut merged);
            assert_eq!(merged, expected.map(|register| register.max(20)));

            let count = |value| {
                expected
                    .iter()
                    .filter(|&&it| usize::from(it) == value)
                    .count()
            };
            assert_eq!(
                histogram(&expected),
                core::array::from_fn(|value| count(value) as u32)
            );

            let mut written = vec![0xff; LEN];
            write(&mut written, &expected);
            assert_eq!(written, body);
        }
    }
}
