//! The SHA1 digests that identify scripts.

use sha1::{Digest, Sha1};

/// Returns the SHA1 digest of `text` as 40 lowercase hexadecimal digits.
#[must_use]
pub fn sha1_hex(text: &[u8]) -> [u8; 40] {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digest = Sha1::digest(text);
    let mut hex = [b'0'; 40];
    for ([high, low], byte) in hex.as_chunks_mut().0.iter_mut().zip(digest) {
        *high = *DIGITS.get(usize::from(byte >> 4)).unwrap_or(&b'0');
        *low = *DIGITS.get(usize::from(byte & 15)).unwrap_or(&b'0');
    }
    hex
}
