//! Parsing of the incoming replication stream, and offset accounting.
//!
//! The input buffer has three consecutive regions: processed bytes that have not yet been forwarded
//! to sub-replicas, the current command or transaction, and unparsed bytes. The offset advances
//! only past a whole command or transaction, so a partial resync always resumes at a valid
//! boundary.
//!
//! A part of the [`Input`] holds whole commands, which are either all processed or all unprocessed.

use bytes::{Bytes, BytesMut};
use shoal_resp::{Args, Limits, Progress, RequestParser};
use shoal_slots::{Epoch, ReplOffset, ShardId};

use super::input::{Input, StreamPart};
use crate::comparison::ComparisonMessage;
use crate::error::StreamError;

/// A command from the primary, to be applied unchanged.
#[derive(Clone, Copy, Debug)]
pub struct StreamCommand<'a> {
    /// The command's name and arguments.
    pub args: Args<'a>,
    /// The command's bytes as received.
    pub raw: &'a [u8],
    /// The database that the command applies to.
    pub db: u32,
    /// Whether the command is part of a transaction, whose partial effects clients should not see.
    /// This is also `true` for the last command; see [`crate::Replica::next_in_transaction`].
    pub in_transaction: bool,
}

/// A command from the primary with its surroundings, from [`crate::Received::next_in_context`].
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct CommandContext<'a> {
    /// The command.
    pub command: StreamCommand<'a>,
    /// The input from the start of the command, up to the end of `part` if there is one.
    pub input: &'a [u8],
    /// In a long transaction, the shareable buffer that contains the command.
    pub part: Option<&'a Bytes>,
    /// The bytes from the start of the command to the end of its transaction, or else its length.
    pub remaining_len: usize,
}

/// How far [`Stream::advance`] searches for the next command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Scope {
    /// To the end of the input.
    Input,
    /// To the end of the transaction whose commands are being returned.
    Transaction,
}

/// The result of [`Stream::advance`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Advance {
    Command,
    /// The primary sent `REPLCONF GETACK`.
    GetAck,
    /// The primary sent `REPLCONF COMPARE`, which is now in [`Stream::comparison`] if it was valid.
    Comparison,
    Nothing,
}

#[derive(Clone, Copy, Debug)]
enum Transaction {
    None,
    /// MULTI has arrived, but EXEC has not. `body` is the buffer position of the transaction's
    /// first command, and `scanned` is the position that the search for EXEC has reached.
    Open {
        body: usize,
        scanned: usize,
    },
    /// The whole transaction has arrived and ends at buffer position `end`. Its commands are now
    /// being returned to the caller one by one.
    Complete {
        end: usize,
    },
}

/// The classification of a command in the replication stream. Only a `Command` is returned to the
/// caller to be applied to the dataset. The replication code handles all other kinds internally.
enum CommandKind {
    Multi,
    Exec,
    Discard,
    Select(u32),
    GetAck,
    /// The marker of synchronous replication, with the commit offset.
    Commit {
        offset: ReplOffset,
        releases_lease: bool,
    },
    /// `REPLCONF PRIMARY-EPOCH`.
    Epoch(ShardId, Epoch),
    /// `REPLCONF COMPARE`, which is meant for this replica alone, and does not advance the offset.
    Comparison,
    /// Input that is not applied, such as a PING. It only advances the replication offset.
    Nothing,
    Command,
}

#[derive(Debug)]
pub(super) struct Stream {
    parser: RequestParser,
    input: Input,
    /// Number of processed bytes at the front of `input`.
    processed: usize,
    /// Position of the next command in `input`.
    next: usize,
    /// Length of the command that has been returned but not yet applied.
    current: Option<usize>,
    transaction: Transaction,
    db: u32,
    offset: ReplOffset,
    starved: bool,
    /// The offset after the last applied command, or the offset of the initial data.
    pub(super) write_end: ReplOffset,
    /// The offset in the last `REPLCONF COMMIT`.
    pub(super) committed: Option<ReplOffset>,
    /// Whether that marker has released the primary's read lease.
    pub(super) is_lease_released: bool,
    /// The arguments of the last `REPLCONF PRIMARY-EPOCH`.
    pub(super) epoch: Option<(ShardId, Epoch)>,
    pub(super) comparison: Option<ComparisonMessage>,
}

impl Default for Stream {
    fn default() -> Self {
        Self {
            parser: RequestParser::new(Limits::primary_link()),
            input: Input::default(),
            processed: 0,
            next: 0,
            current: None,
            transaction: Transaction::None,
            db: 0,
            offset: ReplOffset(0),
            starved: true,
            write_end: ReplOffset(0),
            committed: None,
            is_lease_released: false,
            epoch: None,
            comparison: None,
        }
    }
}

impl Stream {
    /// Copies the replication offset and selected database from `other`. This initializes the empty
    /// placeholder that stands in for the real stream during `Replica::lend_received`.
    pub(super) const fn copy_position(&mut self, other: &Self) {
        self.offset = other.offset;
        self.db = other.db;
    }

    pub(super) const fn offset(&self) -> ReplOffset {
        self.offset
    }

    pub(super) fn buffered(&self) -> usize {
        self.input.len() - self.processed
    }

    /// Returns `true` if parsing cannot continue without more input.
    pub(super) const fn is_starved(&self) -> bool {
        self.starved
    }

    pub(super) const fn selected(&self) -> u32 {
        self.db
    }

    pub(super) fn select(&mut self, db: u32) {
        self.db = db;
    }

    /// Moves all of `bytes` into the input buffer. No data is copied if that buffer is empty.
    pub(super) fn push(&mut self, bytes: &mut BytesMut) {
        self.starved = false;
        self.input.push(bytes);
    }

    /// Copies `bytes` to the end of the input buffer.
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.starved = false;
        self.input.extend(bytes);
    }

    /// Frees the input buffer if it is empty.
    pub(super) fn shrink(&mut self) {
        self.input.shrink();
    }

    /// Sets the replication offset after a resync. Bytes that are already buffered are kept, and
    /// count as the first bytes after that offset.
    pub(super) fn restart(&mut self, offset: ReplOffset) {
        self.offset = offset;
    }

    /// Drops the unprocessed input after a disconnection. The processed bytes are kept, because
    /// they still have to be forwarded to sub-replicas through `take_processed`.
    pub(super) fn interrupt(&mut self) {
        self.input.truncate(self.processed);
        self.shrink();
        self.next = self.processed;
        self.current = None;
        self.transaction = Transaction::None;
        self.parser = RequestParser::new(Limits::primary_link());
        self.starved = true;
    }

    pub(super) fn clear(&mut self) {
        self.processed = 0;
        self.interrupt();
    }

    /// Parses input until it reaches a command that the caller must handle, or runs out of bytes.
    /// Repeated calls stop at the same command until [`Stream::applied`] is called.
    ///
    /// The commands of a transaction move into a part once they are `part_len` bytes long.
    pub(super) fn advance(
        &mut self,
        scope: Scope,
        part_len: usize,
    ) -> Result<Advance, StreamError> {
        loop {
            self.check_invariants();
            if self.current.is_some() {
                return Ok(Advance::Command);
            }
            if scope == Scope::Transaction
                && !matches!(self.transaction, Transaction::Complete { .. })
            {
                return Ok(Advance::Nothing);
            }
            let at = self.position();
            let rest = self.input.contiguous(at);
            let (len, request) = match self
                .parser
                .parse(rest)
                .map_err(|_| StreamError::NotACommand)?
            {
                Progress::Incomplete => {
                    self.seal_scanned(part_len);
                    self.starved = true;
                    return Ok(Advance::Nothing);
                }
                Progress::Skipped { consumed } => (consumed, false),
                Progress::Request { consumed } => (consumed, true),
            };
            if self
                .offset
                .0
                .saturating_add((at + len - self.processed) as u64)
                > i64::MAX as u64
            {
                return Err(StreamError::OffsetExhausted(self.offset));
            }
            let kind = if request {
                kind(self.parser.args(rest))?
            } else {
                CommandKind::Nothing
            };
            if matches!(kind, CommandKind::Exec) {
                self.seal_scanned(part_len);
            }
            if let Some(stop) = self.step(at, len, kind) {
                return Ok(stop);
            }
        }
    }

    /// Moves the scanned commands of an open transaction into a part, if they fill one.
    #[inline]
    fn seal_scanned(&mut self, part_len: usize) {
        if let Transaction::Open { scanned, .. } = self.transaction
            && scanned - self.processed.max(self.input.parts_len()) >= part_len
        {
            // The processed bytes are forwarded without waiting for the transaction.
            self.input.seal(self.processed);
            self.input.seal(scanned);
        }
    }

    /// Returns the command for which [`Stream::advance`] returned [`Advance::Command`].
    #[inline]
    pub(super) fn current(&self) -> Option<CommandContext<'_>> {
        let len = self.current?;
        let input = self.input.contiguous(self.next);
        let end = match self.transaction {
            Transaction::Complete { end } => Some(end),
            _ => None,
        };
        Some(CommandContext {
            command: StreamCommand {
                args: self.parser.args(input),
                raw: input.get(..len)?,
                db: self.db,
                in_transaction: end.is_some(),
            },
            input,
            part: self.input.part(self.next).map(|(part, _)| part),
            remaining_len: end.map_or(len, |end| end - self.next),
        })
    }

    /// Calls `f` with the database and the arguments of the current command and of the rest of its
    /// transaction, until `f` returns `Some`.
    pub(super) fn find_ahead<T>(&self, mut f: impl FnMut(u32, Args<'_>) -> Option<T>) -> Option<T> {
        let current = self.current()?.command;
        let Transaction::Complete { end } = self.transaction else {
            return f(current.db, current.args);
        };
        let mut parser = RequestParser::new(Limits::primary_link());
        let (mut at, mut db) = (self.next, self.db);
        while at < end {
            let rest = self.input.contiguous(at);
            let len = match parser.parse(rest).ok()? {
                Progress::Incomplete => return None,
                Progress::Skipped { consumed } => consumed,
                Progress::Request { consumed } => {
                    let args = parser.args(rest);
                    match kind(args).ok()? {
                        CommandKind::Select(selected) => db = selected,
                        CommandKind::Command => {
                            if let Some(found) = f(db, args) {
                                return Some(found);
                            }
                        }
                        _ => {}
                    }
                    consumed
                }
            };
            at += len;
        }
        None
    }

    pub(super) fn applied(&mut self) {
        if let Some(len) = self.current.take() {
            let end = match self.transaction {
                Transaction::Complete { end } => end,
                _ => self.next + len,
            };
            self.write_end = self.offset.advance((end - self.processed) as u64);
            self.consume_to(self.next + len);
        }
    }

    /// Removes the oldest processed bytes that are contiguous.
    pub(super) fn take_processed(&mut self) -> Option<StreamPart> {
        if self.processed == 0 {
            return None;
        }
        let part = self.input.take(self.processed);
        let taken = part.bytes.len();
        self.processed -= taken;
        self.next -= taken;
        match &mut self.transaction {
            Transaction::None => {}
            Transaction::Open { body, scanned } => {
                *body -= taken;
                *scanned -= taken;
            }
            Transaction::Complete { end } => *end -= taken,
        }
        Some(part)
    }

    fn position(&self) -> usize {
        match self.transaction {
            Transaction::Open { scanned, .. } => scanned,
            _ => self.next,
        }
    }

    /// Handles the `len`-byte command at buffer position `at`.
    ///
    /// Returns `Some` if parsing must stop so that the caller can apply the command or reply to it.
    /// Returns `None` if parsing can continue with the next command.
    fn step(&mut self, at: usize, len: usize, kind: CommandKind) -> Option<Advance> {
        let end = at + len;
        if let Transaction::Open { body, .. } = self.transaction {
            match kind {
                CommandKind::Exec => {
                    self.next = body;
                    self.transaction = Transaction::Complete { end };
                }
                CommandKind::Discard => {
                    self.transaction = Transaction::None;
                    self.consume_to(end);
                }
                _ => self.transaction = Transaction::Open { body, scanned: end },
            }
            return None;
        }
        match kind {
            CommandKind::Multi if matches!(self.transaction, Transaction::None) => {
                self.transaction = Transaction::Open {
                    body: end,
                    scanned: end,
                };
                return None;
            }
            CommandKind::Command | CommandKind::GetAck => {
                self.current = Some(len);
                let get_ack = matches!(kind, CommandKind::GetAck);
                return Some(if get_ack {
                    Advance::GetAck
                } else {
                    Advance::Command
                });
            }
            CommandKind::Comparison if matches!(self.transaction, Transaction::None) => {
                self.take_comparison(len);
                return Some(Advance::Comparison);
            }
            CommandKind::Select(db) => self.db = db,
            CommandKind::Commit {
                offset,
                releases_lease,
            } => (self.committed, self.is_lease_released) = (Some(offset), releases_lease),
            CommandKind::Epoch(shard, epoch) => self.epoch = Some((shard, epoch)),
            // As in Redis, a misplaced EXEC, DISCARD or MULTI has no effect.
            CommandKind::Multi
            | CommandKind::Exec
            | CommandKind::Discard
            | CommandKind::Comparison
            | CommandKind::Nothing => {}
        }
        self.consume_to(end);
        None
    }

    /// Removes the `len`-byte message after the processed bytes, so that it is not forwarded.
    #[cold]
    fn take_comparison(&mut self, len: usize) {
        let args = self.parser.args(self.input.contiguous(self.processed));
        self.comparison = ComparisonMessage::parse(args.slice(2..));
        self.input.remove(self.processed, len);
    }

    /// Marks the input up to buffer position `end` as consumed, and advances the replication
    /// offset. Inside a transaction, the offset advances only once the EXEC is consumed.
    fn consume_to(&mut self, end: usize) {
        self.next = end;
        match self.transaction {
            Transaction::Complete { end: last } if end < last => return,
            _ => self.transaction = Transaction::None,
        }
        self.offset = self.offset.advance((end - self.processed) as u64);
        self.processed = end;
    }

    /// In debug builds, panics if the positions in the input contradict each other.
    #[inline]
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        // The offset must not cover bytes that are unapplied, because a resync would skip them.
        let positions = [self.processed, self.next, self.position(), self.input.len()];
        assert!(positions.is_sorted());
        // Outside a complete transaction, a skipped byte would be missing from the offset.
        let is_applying = matches!(self.transaction, Transaction::Complete { .. });
        assert!(is_applying || self.next == self.processed);
    }
}

fn kind(args: Args<'_>) -> Result<CommandKind, StreamError> {
    let Some(name) = args.first() else {
        return Ok(CommandKind::Nothing);
    };
    // Fast path: every command name checked below has 4 to 8 bytes.
    if !matches!(name.len(), 4..=8) {
        return Ok(CommandKind::Command);
    }
    let is = |kind: &[u8]| name.eq_ignore_ascii_case(kind);
    Ok(if is(b"MULTI") {
        CommandKind::Multi
    } else if is(b"EXEC") {
        CommandKind::Exec
    } else if is(b"DISCARD") {
        CommandKind::Discard
    } else if is(b"PING") {
        CommandKind::Nothing
    } else if is(b"REPLCONF") {
        let option = args.get(1).unwrap_or_default();
        if option.eq_ignore_ascii_case(b"GETACK") {
            CommandKind::GetAck
        } else if option == b"COMPARE" {
            CommandKind::Comparison
        } else if option.eq_ignore_ascii_case(b"COMMIT")
            && let Some(offset) = args.get(2).and_then(crate::psync::signed)
            && let Ok(offset) = u64::try_from(offset)
        {
            CommandKind::Commit {
                offset: ReplOffset(offset),
                releases_lease: args.iter().skip(3).eq([b"LEASE".as_slice(), b"0"]),
            }
        } else if option.eq_ignore_ascii_case(b"PRIMARY-EPOCH")
            && let Some(Ok(shard)) = args.get(2).map(ShardId::parse)
            && let Some(Ok(epoch)) = args
                .get(3)
                .and_then(crate::psync::signed)
                .map(u64::try_from)
        {
            CommandKind::Epoch(shard, Epoch(epoch))
        } else {
            CommandKind::Nothing
        }
    } else if is(b"SELECT") {
        let db = args
            .get(1)
            .and_then(crate::psync::signed)
            .and_then(|db| u32::try_from(db).ok());
        CommandKind::Select(db.ok_or(StreamError::BadSelect)?)
    } else {
        CommandKind::Command
    })
}
