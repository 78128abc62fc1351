//! Random choices for generating scenarios and runs.

use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_simnet::Faults;

/// A source of choices: a seeded generator, or the input of a fuzzer.
#[derive(Clone)]
#[doc(hidden)]
pub struct Draw {
    rng: Pcg64Mcg,
    input: Option<std::vec::IntoIter<u8>>,
}

impl Draw {
    pub fn new(seed: u64) -> Self {
        Self {
            rng: Pcg64Mcg::seed_from_u64(seed),
            input: None,
        }
    }

    /// Takes the choices from `input`, and then from a generator with a fixed seed.
    pub fn from_bytes(input: &[u8]) -> Self {
        Self {
            input: Some(Vec::from(input).into_iter()),
            ..Self::new(0)
        }
    }

    /// Returns whether the input of [`Self::from_bytes`] is used up.
    pub fn is_exhausted(&self) -> bool {
        self.input.as_ref().is_some_and(|input| input.len() == 0)
    }

    pub fn below(&mut self, n: u32) -> u32 {
        let Some(input) = self.input.as_mut().filter(|input| input.len() > 0) else {
            return self.rng.next_u32() % n;
        };
        // A choice takes as few bytes as possible, so that most mutations of the input matter.
        let width = (u32::BITS - (n - 1).leading_zeros()).div_ceil(8);
        let bytes = input.take(width as usize);
        bytes.fold(0, |number, byte| number << 8 | u32::from(byte)) % n
    }

    pub fn one_in(&mut self, n: u32) -> bool {
        self.below(n) == 0
    }

    /// Returns one of `choices`, which must not be empty.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u32) as usize]
    }

    pub(crate) fn percent(&mut self, below: u32) -> u8 {
        u8::try_from(self.below(below)).unwrap_or(0)
    }

    /// Returns random network conditions. `delay_millis` is the upper bound for the packet delay,
    /// and `loss` is the upper bound for the percentage of lost packets.
    pub fn network_faults(&mut self, delay_millis: u32, loss: u32) -> Faults {
        Faults {
            delay_max: Duration::from_millis(u64::from(1 + self.below(delay_millis))),
            loss_percent: self.percent(loss),
            ..Faults::default()
        }
    }
}
