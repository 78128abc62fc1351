//! Password hashes. Only the SHA-256 is stored, in the hexadecimal form that `ACL LIST` shows.

use std::fmt;

use sha2::{Digest, Sha256};

/// The SHA-256 digest of a password, in lowercase hexadecimal.
#[derive(Clone, Copy, Eq, PartialEq)]
pub struct PasswordHash([u8; Self::LEN]);

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The hash is unsalted, so a weak password can be recovered from it.
        f.debug_struct("PasswordHash").finish_non_exhaustive()
    }
}

impl PasswordHash {
    const LEN: usize = 64;

    /// Hashes a cleartext password.
    #[must_use]
    pub fn of(password: &[u8]) -> Self {
        let mut digits = [0; Self::LEN];
        hex(&Sha256::digest(password), &mut digits);
        Self(digits)
    }

    /// Parses a hash. Returns `None` unless `digits` is exactly 64 lowercase hexadecimal digits.
    #[must_use]
    pub fn from_digits(digits: &[u8]) -> Option<Self> {
        let digits: [u8; Self::LEN] = digits.try_into().ok()?;
        let is_hex = |digit: &u8| matches!(digit, b'0'..=b'9' | b'a'..=b'f');
        digits.iter().all(is_hex).then_some(Self(digits))
    }

    /// Returns the hexadecimal digits.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Compares two hashes in constant time.
    #[must_use]
    pub fn matches(&self, other: &Self) -> bool {
        let differences = self
            .0
            .iter()
            .zip(&other.0)
            .fold(0, |all, (a, b)| all | (a ^ b));
        core::hint::black_box(differences) == 0
    }
}

/// Encodes `bytes` as lowercase hexadecimal, stopping when `digits` is full.
pub(crate) fn hex(bytes: &[u8], digits: &mut [u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for (pair, byte) in digits.chunks_mut(2).zip(bytes) {
        for (digit, nibble) in pair.iter_mut().zip([byte >> 4, byte & 15]) {
            *digit = DIGITS[usize::from(nibble)];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_hash_equals_known_sha256_digest() {
        let digits = b"2bd806c97f0e00af1a1fc3328fa763a9269723c8db8fac4f93af71db186d6e90";
        assert_eq!(PasswordHash::of(b"alice").as_bytes(), digits);
        let same = PasswordHash::from_digits(digits).expect("a hash");
        assert!(same.matches(&PasswordHash::of(b"alice")));
        assert!(!same.matches(&PasswordHash::of(b"Alice")));
    }

    #[test]
    fn hash_requires_64_lowercase_hex_digits() {
        for bad in [&[b'a'; 63][..], &[b'a'; 65], &[b'A'; 64], &[b'g'; 64], b""] {
            assert!(PasswordHash::from_digits(bad).is_none());
        }
    }
}
