//! A document with its version and digest.

use core::fmt::{self, Write};
use core::hash::{Hash, Hasher};

use bytes::Bytes;
use sha2::{Digest, Sha256};

/// One version of the document.
#[derive(Clone)]
pub struct Edition {
    revision: Revision,
    content: Bytes,
}

impl Edition {
    /// The maximum length of a document, in bytes.
    pub const MAX_LEN: usize = 1 << 20;

    /// Returns `None` if `content` is longer than [`Self::MAX_LEN`].
    pub(super) fn new(version: u64, content: Bytes) -> Option<Self> {
        (content.len() <= Self::MAX_LEN).then(|| {
            let digest = Sha256::digest(&content).into();
            let revision = Revision { version, digest };
            Self { revision, content }
        })
    }

    /// Returns the version and the digest.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the document.
    #[must_use]
    pub const fn content(&self) -> &Bytes {
        &self.content
    }
}

impl PartialEq for Edition {
    fn eq(&self, other: &Self) -> bool {
        self.revision == other.revision
    }
}

impl Eq for Edition {}

impl Hash for Edition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.revision.hash(state);
    }
}

impl fmt::Debug for Edition {
    /// Omits the document, which contains password hashes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Edition({:?})", self.revision)
    }
}

/// The version and the SHA-256 digest of a document. Revisions are ordered by version first.
#[derive(Clone, Copy, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Revision {
    pub(super) version: u64,
    pub(super) digest: [u8; 32],
}

impl Revision {
    /// Returns the version. The first document has version 1.
    #[must_use]
    pub const fn version(self) -> u64 {
        self.version
    }

    /// Returns the value of the register: the decimal version, a space, and the hexadecimal digest.
    #[must_use]
    pub fn to_register(self) -> String {
        let mut text = format!("{} ", self.version);
        for byte in self.digest {
            let _ = write!(text, "{byte:02x}");
        }
        text
    }

    /// Parses the value of the register, and ignores any words after the digest.
    #[must_use]
    pub fn from_register(value: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(value).ok()?.split(' ');
        let version = words.next()?.parse().ok()?;
        let hex = words.next().filter(|it| it.len() == 64)?;
        let mut digest = [0; 32];
        for (index, byte) in digest.iter_mut().enumerate() {
            *byte = u8::from_str_radix(hex.get(2 * index..2 * index + 2)?, 16).ok()?;
        }
        Some(Self { version, digest })
    }
}

impl fmt::Debug for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, second, ..] = self.digest;
        write!(f, "{}:{first:02x}{second:02x}", self.version)
    }
}
