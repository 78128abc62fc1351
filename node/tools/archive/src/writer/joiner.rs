//! Turns pieces back into a `DUMP` payload.

use shoal_keyspace::Extensions;

use crate::error::{Error, Result};
use crate::io::Io;
use crate::piece::Piece;
use crate::replica::Replica;

/// The default `proto-max-bulk-len`.
const LEN_MAX: usize = 512 << 20;
const KEY: &[u8] = b"value";

/// Holds one value in memory.
pub(crate) struct Joiner {
    replica: Replica,
    len: usize,
}

impl Joiner {
    pub(crate) fn new(io: &Io) -> Result<Self> {
        Ok(Self {
            replica: Replica::new(0, &Extensions::default(), io.random(), io.unix())?,
            len: 0,
        })
    }

    /// Adds the next piece. Returns the payload after the last one.
    pub(crate) fn add(&mut self, piece: Piece<'_>) -> Result<Option<Vec<u8>>> {
        let unfit = || Error::Unsuitable("the value does not fit into one RESTORE".into());
        self.len += piece.body.len();
        if self.len > LEN_MAX {
            return Err(unfit());
        } else if piece.is_last {
            return self.replica.payload(0, KEY).map(Some).ok_or_else(unfit);
        }
        self.replica
            .append(0, KEY, piece.kind, piece.body)
            .map(|()| None)
    }
}
