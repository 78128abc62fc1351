//! The generator behind `math.random`: the `rand48` LCG, which is identical on every platform.

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Random(u64);

const MASK: u64 = (1 << 48) - 1;

impl Default for Random {
    fn default() -> Self {
        Self(0x1234_abcd_330e)
    }
}

impl Random {
    pub(crate) const fn from_seed(seed: i32) -> Self {
        Self((seed.cast_unsigned() as u64) << 16 | 0x330e)
    }

    /// Returns the next number in the range `[0, 1)`.
    pub(crate) fn fraction(&mut self) -> f64 {
        const MAX: u32 = i32::MAX.cast_unsigned();
        self.0 = self.0.wrapping_mul(0x5_deec_e66d).wrapping_add(0xb) & MASK;
        let drawn = (self.0 >> 17) as u32;
        f64::from(drawn % MAX) / f64::from(MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::Random;

    #[test]
    fn seeded_generator_returns_numbers_between_zero_and_one() {
        let mut random = Random::from_seed(10);
        let drawn: Vec<f64> = (0..3)
            .map(|_| (random.fraction() * 1000.0).floor())
            .collect();
        assert_eq!(drawn.len(), 3);
        assert!(drawn.iter().all(|n| (0.0..1000.0).contains(n)));
    }
}
