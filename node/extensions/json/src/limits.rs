//! The limits on documents, paths and replies.
//!
//! Every limit is measured on the JSON text of a document, never on its layout in memory.

use shoal_keyspace::extension::{Error, Room};

/// The most containers that a client can nest, as in Redis, which refuses the 128th.
const MAX_DEPTH: usize = 127;
/// The most containers that a stored or replicated document can nest. Valkey allows more than
/// Redis. This limit bounds every recursion over a document.
const MAX_STORED_DEPTH: usize = 256;
/// The longest text of a document. A document must fit into one `RESTORE` payload.
const MAX_DOCUMENT_BYTES: usize = 500_000_000;
/// The most JSON text in one reply.
const MAX_REPLY_BYTES: usize = 512 << 20;
pub(crate) const MAX_PATH_BYTES: usize = 64 << 10;
const MAX_MATCHES: usize = 10_000_000;
/// The memory that a command needs for each match of a path, in lists that double.
const MATCH_BYTES: usize = 96;
/// The steps that every command may take. A step is about the work of visiting one value.
const BASE_STEPS: usize = 2_000_000;
/// The further steps for each byte of the command's documents and values.
const STEPS_PER_BYTE: usize = 8;
/// The densest text has a value in every two bytes, and each may be parsed or converted.
const OUTPUT_BYTES_PER_STEP: usize = 2;

/// The origin of a command or value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Source {
    /// A client. The limits and the syntax of Redis apply.
    Client,
    /// A primary, the AOF or a snapshot. Another server has accepted the input, so only nesting is
    /// limited, and the syntax of Valkey is valid too.
    Replay,
}

impl Source {
    pub(crate) fn max_depth(self) -> usize {
        match self {
            Self::Client => MAX_DEPTH,
            Self::Replay => MAX_STORED_DEPTH,
        }
    }

    pub(crate) fn check_depth(self, depth: usize) -> Result<(), Error> {
        ensure(depth <= self.max_depth(), "ERR recursion limit exceeded")
    }

    pub(crate) fn check_path(self, path: &[u8]) -> Result<(), Error> {
        ensure(
            self == Self::Replay || path.len() <= MAX_PATH_BYTES,
            "ERR JSON path is longer than 65536 bytes",
        )
    }

    /// Checks that a document may change from `old` to `new` bytes. A document that was loaded with
    /// more than the limit may still shrink.
    pub(crate) fn check_size(self, old: usize, new: usize) -> Result<(), Error> {
        ensure(
            self == Self::Replay || new <= old.max(MAX_DOCUMENT_BYTES),
            "ERR JSON document would exceed 500000000 bytes; split it into several keys",
        )
    }
}

/// The work, the reply size and the memory that remain for one command.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) source: Source,
    steps: usize,
    matches: usize,
    reply_bytes: usize,
    room: Room,
    /// The temporary memory so far, in bytes.
    memory: usize,
}

impl Budget {
    pub(crate) fn new(source: Source, room: Room) -> Self {
        let limit = |limit| match source {
            Source::Client => limit,
            Source::Replay => usize::MAX,
        };
        Self {
            source,
            steps: limit(BASE_STEPS),
            matches: limit(MAX_MATCHES),
            reply_bytes: limit(MAX_REPLY_BYTES),
            room,
            memory: 0,
        }
    }

    /// Adds the steps for a document or value of `bytes` bytes.
    pub(crate) fn allow_for(&mut self, bytes: usize) {
        let steps = bytes.saturating_mul(STEPS_PER_BYTE);
        self.steps = self.steps.saturating_add(steps);
    }

    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Error> {
        take(
            &mut self.steps,
            steps,
            "ERR JSON path exceeds the work limit; use a more specific path",
        )
    }

    /// Spends the steps for producing `bytes` of text, in a reply or in a document.
    #[inline]
    pub(crate) fn spend_output(&mut self, bytes: usize) -> Result<(), Error> {
        self.spend(bytes / OUTPUT_BYTES_PER_STEP)
    }

    #[inline]
    pub(crate) fn spend_match(&mut self) -> Result<(), Error> {
        // The number of further matches is unknown, so the next attempt asks for twice as much.
        self.spend_memory(MATCH_BYTES)
            .or_else(|_| self.spend_memory(self.memory))?;
        take(
            &mut self.matches,
            1,
            "ERR JSON path matches more than 10000000 values; use a more specific path",
        )
    }

    pub(crate) fn refund_matches(&mut self, count: usize) {
        self.matches += count;
        self.memory = self.memory.saturating_sub(count * MATCH_BYTES);
    }

    /// Accounts for `bytes` of temporary memory, before they are allocated.
    #[inline]
    pub(crate) fn spend_memory(&mut self, bytes: usize) -> Result<(), Error> {
        self.memory = self.memory.saturating_add(bytes);
        self.room.check_reply(self.memory)
    }

    #[inline]
    pub(crate) fn spend_reply(&mut self, bytes: usize) -> Result<(), Error> {
        take(
            &mut self.reply_bytes,
            bytes,
            "ERR JSON reply would exceed 512 MiB; select fewer values",
        )
    }
}

#[inline]
fn take(remaining: &mut usize, amount: usize, message: &'static str) -> Result<(), Error> {
    ensure(amount <= *remaining, message)?;
    *remaining -= amount;
    Ok(())
}

#[inline]
fn ensure(holds: bool, message: &'static str) -> Result<(), Error> {
    if holds {
        Ok(())
    } else {
        Err(Error::new(message))
    }
}
