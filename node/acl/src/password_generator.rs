//! Password generation for `ACL GENPASS`.
//!
//! A password must be unpredictable from earlier ones, so each is the hash of a secret and a
//! counter. The non-cryptographic RNG used by `SRANDMEMBER` would not be safe.

use core::fmt;

use sha2::{Digest, Sha256};

use crate::password::hex;

/// A generator of random passwords.
#[derive(Clone)]
pub struct PasswordGenerator {
    secret: [u8; 32],
    counter: u64,
}

impl fmt::Debug for PasswordGenerator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the secret out of logs.
        f.debug_struct("PasswordGenerator")
            .field("counter", &self.counter)
            .finish_non_exhaustive()
    }
}

impl PasswordGenerator {
    /// The maximum length of a password, in bits.
    pub const BITS_MAX: usize = 4096;

    /// Creates a generator. `secret` must come from the operating system's secure RNG.
    #[must_use]
    pub const fn new(secret: [u8; 32]) -> Self {
        Self { secret, counter: 0 }
    }

    /// Generates a password of `bits` bits, rounded up to whole hexadecimal digits.
    pub fn generate(&mut self, bits: usize) -> Vec<u8> {
        let len = bits.min(Self::BITS_MAX).div_ceil(4);
        let mut digits = vec![0; len];
        for chunk in digits.chunks_mut(64) {
            let mut hash = Sha256::new();
            hash.update(self.secret);
            hash.update(self.counter.to_le_bytes());
            self.counter = self.counter.wrapping_add(1);
            hex(&hash.finalize(), chunk);
        }
        digits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_passwords_have_requested_length_and_differ() {
        let mut generator = PasswordGenerator::new([7; 32]);
        for (bits, len) in [(1, 1), (4, 1), (5, 2), (256, 64), (4096, 1024)] {
            let (one, other) = (generator.generate(bits), generator.generate(bits));
            assert_eq!((one.len(), other.len()), (len, len));
            assert!(one.iter().all(u8::is_ascii_hexdigit));
            assert!(len < 64 || one != other);
        }
    }
}
