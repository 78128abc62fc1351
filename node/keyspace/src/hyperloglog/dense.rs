//! The dense encoding: 6-bit registers, least significant bit first, four in every three bytes.
//!
//! The compiler vectorizes the loops over all registers. `multiversion` adds a copy for AVX2, and
//! selects it at run time.

use multiversion::multiversion;

use super::REGISTERS;

/// Total size of the registers in bytes.
pub(super) const LEN: usize = REGISTERS / 4 * 3;

/// Number of groups of four registers.
const GROUPS: usize = REGISTERS / 4;

/// Returns the position of register `index` in an unpacked array.
///
/// That array holds the first register of every group, then the second one, and so on. In this
/// order, packing and unpacking vectorize several times better than in the order of the indexes.
pub(super) const fn position(index: usize) -> usize {
    index % 4 * GROUPS + index / 4
}

#[inline(always)]
const fn unpack([a, b, c]: [u8; 3]) -> [u8; 4] {
    [
        a & 0x3f,
        (a >> 6 | b << 2) & 0x3f,
        (b >> 4 | c << 4) & 0x3f,
        c >> 2,
    ]
}

#[inline(always)]
const fn pack([a, b, c, d]: [u8; 4]) -> [u8; 3] {
    [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2]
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
    let Some(groups) = body.as_chunks().0.first_chunk::<GROUPS>() else {
        return;
    };
    // The compiler vectorizes this loop only if it reads single bytes instead of whole arrays.
    for (group, &[a, b, c]) in groups.iter().enumerate() {
        let values = unpack([a, b, c]);
        let mut raise = |nth: usize| {
            let register = &mut registers[nth * GROUPS + group];
            *register = values[nth].max(*register);
        };
        raise(0);
        raise(1);
        raise(2);
        raise(3);
    }
}

#[multiversion(targets("x86_64+avx2"))]
pub(super) fn write(body: &mut [u8], registers: &[u8; REGISTERS]) {
    let Some(groups) = body.as_chunks_mut().0.first_chunk_mut::<GROUPS>() else {
        return;
    };
    for (group, [a, b, c]) in groups.iter_mut().enumerate() {
        let at = |nth: usize| registers[nth * GROUPS + group];
        // This is `pack`, in the form that the compiler vectorizes.
        *a = at(0) | at(1) << 6;
        *b = at(1) >> 2 | at(2) << 4;
        *c = at(2) >> 4 | at(3) << 2;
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
            let mut expected = [0; REGISTERS];
            for index in 0..REGISTERS {
                expected[position(index)] = (0..6).map(|at| bit(index * 6 + at) << at).sum();
            }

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
