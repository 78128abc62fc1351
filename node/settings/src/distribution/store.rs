//! The documents that a node keeps on disk.

use sha2::{Digest, Sha256};
use shoal_record::Position;

use super::codec::Field;
use super::edition::{Edition, Revision};

const MAGIC: &[u8] = b"SHOAL-SETTINGS\n";
const FORMAT: u8 = 1;

/// The content of a node's settings file. The default is that of a node without the file.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct Store {
    /// The ID of the cluster that the documents belong to.
    pub(super) cluster: String,
    /// The last document that this node has seen committed.
    pub(super) current: Option<Edition>,
    /// The candidates, each with the version of the register that its write replaces.
    pub(super) staged: Vec<(Position, Edition)>,
}

impl Store {
    /// The maximum number of staged candidates.
    pub const MAX_STAGED: usize = 8;

    /// Returns the committed or staged document with `revision`.
    #[must_use]
    pub fn get(&self, revision: Revision) -> Option<&Edition> {
        let staged = self.staged.iter().map(|(_, edition)| edition);
        let mut editions = self.current.iter().chain(staged);
        editions.find(|it| it.revision() == revision)
    }

    /// Returns the bytes of the file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = [MAGIC, &[FORMAT]].concat();
        self.write(&mut out);
        let checksum = Sha256::digest(&out);
        out.extend(checksum);
        out
    }

    /// Parses the result of [`Self::encode`].
    ///
    /// # Errors
    /// Fails if the file is damaged or has a later format.
    pub fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        let (body, checksum) = bytes.split_last_chunk::<32>().ok_or(StoreError::Damaged)?;
        let is_intact = Sha256::digest(body)[..] == checksum[..];
        match body.strip_prefix(MAGIC).filter(|_| is_intact) {
            Some([FORMAT, fields @ ..]) => Self::read_all(fields).ok_or(StoreError::Damaged),
            Some([format, ..]) => Err(StoreError::UnknownFormat(*format)),
            _ => Err(StoreError::Damaged),
        }
    }
}

impl Field for Store {
    fn write(&self, out: &mut Vec<u8>) {
        self.cluster.write(out);
        self.current.is_some().write(out);
        self.current.iter().for_each(|it| it.write(out));
        (self.staged.len() as u64).write(out);
        for (base, edition) in &self.staged {
            base.write(out);
            edition.write(out);
        }
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let cluster = String::read(input)?;
        let current = match bool::read(input)? {
            true => Some(Edition::read(input)?),
            false => None,
        };
        let count = u64::read(input).filter(|it| *it <= Self::MAX_STAGED as u64)?;
        let staged = (0..count).map(|_| Some((Position::read(input)?, Edition::read(input)?)));
        Some(Self {
            cluster,
            current,
            staged: staged.collect::<Option<_>>()?,
        })
    }
}

/// The reason why a settings file cannot be loaded.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The file is truncated, or does not match its checksum.
    #[error("the file is damaged")]
    Damaged,
    /// A later release has written the file.
    #[error("the file has format {0}, which needs a later release")]
    UnknownFormat(u8),
}
