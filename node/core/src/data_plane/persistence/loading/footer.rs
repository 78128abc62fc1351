//! Verifies the checksum of an RDB file that cannot be parsed to its end.
//!
//! A flipped bit can look like a newer format, a database too many or an invalid function. Only the
//! checksum shows whether the file is damaged, or whether another option or build would load it.

use shoal_rdb::{Crc64, RdbError, RdbErrorKind};

use super::{LoadError, LoadOutcome};
use crate::data_plane::base::{LogLevel, Outbox};
use crate::data_plane::persistence::aof::{AofLoadError, AofOutcome};

/// The opcode that precedes the checksum.
const END_OPCODE: u8 = 0xff;
const FOOTER_LEN: usize = 1 + size_of::<u64>();

/// A second reading of a file whose load has failed.
#[derive(Debug)]
pub(crate) struct FooterCheck {
    failure: LoadOutcome,
    /// The checksum of all bytes before `tail`.
    checksum: Crc64,
    /// The last bytes that were read, up to [`FOOTER_LEN`].
    tail: Vec<u8>,
    len: u64,
}

impl FooterCheck {
    pub(super) fn new(failure: LoadOutcome) -> Self {
        Self {
            failure,
            checksum: Crc64::new(),
            tail: Vec::new(),
            len: 0,
        }
    }

    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.len += bytes.len() as u64;
        self.tail.extend_from_slice(bytes);
        let body_len = self.tail.len().saturating_sub(FOOTER_LEN);
        self.checksum.update(&self.tail[..body_len]);
        self.tail.drain(..body_len);
    }

    /// Returns the first failure, unless the file has a checksum that is wrong.
    pub(crate) fn finish(mut self, path: &str, outbox: &mut Outbox) -> LoadOutcome {
        let Some(([END_OPCODE], footer)) = self.tail.split_last_chunk() else {
            return self.failure;
        };
        self.checksum.update(&[END_OPCODE]);
        let (found, computed) = (u64::from_le_bytes(*footer), self.checksum.value());
        // A file that was saved with `rdbchecksum no` has zero.
        if found == 0 || found == computed {
            return self.failure;
        }
        if let Some(cause) = self.failure.rdb_error() {
            let text = format!("{path}: {}", cause.redacted(outbox.redaction));
            outbox.log(LogLevel::Warning, text);
        }
        let error = LoadError::Damaged(RdbError {
            kind: RdbErrorKind::WrongChecksum { found, computed },
            offset: self.len - footer.len() as u64,
        });
        match self.failure {
            LoadOutcome::Aof(_) => {
                LoadOutcome::Aof(AofOutcome::from(AofLoadError::Snapshot(error)))
            }
            _ => LoadOutcome::Damaged(error),
        }
    }
}
