//! The fingerprint with which a manifest identifies its base file.

use shoal_rdb::Crc64;

/// The length and the last bytes of a file. These identify a base file without reading it, because
/// it ends with a checksum of its content.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Fingerprint {
    len: u64,
    end: [u8; Self::END_LEN],
}

impl Fingerprint {
    /// The number of bytes at the end of the file that count.
    pub const END_LEN: usize = 16;

    /// Returns the fingerprint of a file of `len` bytes. `end` has its last [`Self::END_LEN`] bytes,
    /// or all bytes of a shorter file.
    #[must_use]
    pub fn of(len: u64, end: &[u8]) -> Self {
        let mut fingerprint = Self::default();
        fingerprint.update(end);
        Self { len, ..fingerprint }
    }

    /// Adds the next bytes of the file.
    pub fn update(&mut self, bytes: &[u8]) {
        self.len += bytes.len() as u64;
        let new = bytes.len().min(Self::END_LEN);
        self.end.rotate_left(new);
        for (target, byte) in self.end.iter_mut().rev().zip(bytes.iter().rev()) {
            *target = *byte;
        }
    }

    /// Returns the number that the manifest stores.
    pub(super) fn digest(self) -> u64 {
        let mut crc = Crc64::new();
        crc.update(&self.len.to_le_bytes());
        crc.update(&self.end);
        crc.value()
    }
}
