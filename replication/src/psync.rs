//! Parsing and encoding of `PSYNC`, its replies and the snapshot payload header.
//!
//! Lines from the primary are untrusted. IDs must have exactly 40 characters and numbers must fit
//! in an `i64`; anything else is a [`LineError`].

use alloc::vec::Vec;
use core::fmt;

use nom::IResult;
use nom::Parser;
use nom::branch::alt;
use nom::bytes::complete::{tag, take};
use nom::character::complete::{digit1, space1};
use nom::combinator::{all_consuming, map_opt, map_res, opt};
use nom::sequence::preceded;
use rand_core::Rng;
use shoal_resp::{Args, write_command};
use shoal_slots::{ReplId, ReplOffset};

use crate::error::{LineError, PsyncError};
use crate::event::History;

/// Length in bytes of replication IDs and EOF markers.
pub(crate) const MARK_LEN: usize = 40;

/// The 40-byte marker that ends a diskless snapshot transfer, whose length is not known in advance.
/// A received marker may consist of any bytes, and may also occur inside the snapshot.
#[derive(Clone, Copy, Eq, PartialEq)]
pub struct EofMark([u8; MARK_LEN]);

impl EofMark {
    /// Creates a marker from its bytes.
    #[must_use]
    pub const fn new(bytes: [u8; MARK_LEN]) -> Self {
        Self(bytes)
    }

    /// Generates a marker of 40 random hexadecimal digits.
    #[must_use]
    pub fn random<R: Rng + ?Sized>(rng: &mut R) -> Self {
        Self(*ReplId::random(rng).as_bytes())
    }

    /// Returns the marker's bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; MARK_LEN] {
        &self.0
    }
}

impl fmt::Debug for EofMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EofMark({})", self.0.escape_ascii())
    }
}

/// The arguments of a `PSYNC` command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PsyncRequest {
    /// The replica's replication ID, or `None` for `?` or an invalid ID.
    pub replid: Option<ReplId>,
    /// The offset of the next byte that the replica needs (its own offset plus one), or -1.
    pub next: i64,
    /// Whether the sender is handing over the primary role to the receiver (`FAILOVER`).
    pub failover: bool,
}

impl PsyncRequest {
    /// Creates a request to resume from `history`, or for a full resync if it is `None`.
    #[must_use]
    pub fn new(history: Option<History>) -> Self {
        match history {
            Some(History { replid, offset }) => Self {
                replid: Some(replid),
                next: i64::try_from(offset.0).map_or(i64::MAX, |offset| offset.saturating_add(1)),
                failover: false,
            },
            None => Self {
                replid: None,
                next: -1,
                failover: false,
            },
        }
    }

    /// Parses the arguments after the command name. The ID is lowercased, because IDs are compared
    /// case-insensitively.
    ///
    /// # Errors
    /// [`PsyncError::NotANumber`], or [`PsyncError::Syntax`] with fewer than two arguments.
    pub fn parse(args: Args<'_>) -> Result<Self, PsyncError> {
        let (Some(id), Some(next)) = (args.get(0), args.get(1)) else {
            return Err(PsyncError::Syntax);
        };
        let next = signed(next).ok_or(PsyncError::NotANumber)?;
        let failover = args
            .get(2)
            .is_some_and(|word| word.eq_ignore_ascii_case(b"failover"));
        Ok(Self {
            replid: ReplId::parse(&id.to_ascii_lowercase()).ok(),
            next,
            failover,
        })
    }

    /// Appends the encoded command to `out`.
    pub fn write(&self, out: &mut Vec<u8>) {
        let mut number = itoa::Buffer::new();
        let next = number.format(self.next).as_bytes();
        let id: &[u8] = match &self.replid {
            Some(id) => id.as_bytes(),
            None => b"?",
        };
        if self.failover {
            write_command(out, &[b"PSYNC", id, next, b"FAILOVER"]);
        } else {
            write_command(out, &[b"PSYNC", id, next]);
        }
    }

    /// Returns the replica's current offset, which is `next - 1`, or `None` if `next` is not
    /// positive.
    #[must_use]
    pub fn offset(&self) -> Option<ReplOffset> {
        u64::try_from(self.next)
            .ok()
            .and_then(|next| next.checked_sub(1))
            .map(ReplOffset)
    }
}

/// A primary's reply to `PSYNC`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PsyncReply {
    /// An empty keepalive line. The actual reply follows later.
    KeepWaiting,
    /// `+FULLRESYNC <id> <offset>`: the primary starts a full resync, and an RDB snapshot follows.
    FullResync(History),
    /// `+CONTINUE [<id>]`: the primary accepts a partial resync, and the command stream follows.
    Continue {
        /// The primary's replication ID, if sent.
        replid: Option<ReplId>,
    },
    /// `-NOMASTERLINK …`, `-LOADING …` or `-BUSY …`: a temporary error.
    TryLater,
    /// An error other than `-NOMASTERLINK` or `-LOADING`. The primary may be too old to support
    /// `PSYNC`, so the replica can fall back to `SYNC`.
    NotSupported,
}

impl PsyncReply {
    /// Parses one line without its terminator.
    ///
    /// # Errors
    /// Returns a [`LineError`] if the line is not a valid reply.
    pub fn parse(line: &[u8]) -> Result<Self, LineError> {
        match line {
            [] => Ok(Self::KeepWaiting),
            [b'-', ..] if is_temporary(line) => Ok(Self::TryLater),
            [b'-', ..] => Ok(Self::NotSupported),
            _ if line.starts_with(b"+FULLRESYNC") => full_resync(line).map(Self::FullResync),
            _ if line.starts_with(b"+CONTINUE") => match all_consuming(continue_line).parse(line) {
                Ok((_, replid)) => Ok(Self::Continue { replid }),
                Err(_) => Err(LineError::BadContinue),
            },
            _ => Err(LineError::Unexpected),
        }
    }

    /// Appends the reply line and its terminator to `out`.
    ///
    /// Writes nothing for the error variants `TryLater` and `NotSupported`, because they do not
    /// store the error message. To send an error, format a [`PsyncError`] instead.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::KeepWaiting => out.push(b'\n'),
            Self::FullResync(History { replid, offset }) => {
                out.extend_from_slice(b"+FULLRESYNC ");
                out.extend_from_slice(replid.as_bytes());
                out.push(b' ');
                out.extend_from_slice(itoa::Buffer::new().format(offset.0).as_bytes());
                out.extend_from_slice(b"\r\n");
            }
            Self::Continue { replid } => {
                out.extend_from_slice(b"+CONTINUE");
                if let Some(replid) = replid {
                    out.push(b' ');
                    out.extend_from_slice(replid.as_bytes());
                }
                out.extend_from_slice(b"\r\n");
            }
            Self::TryLater | Self::NotSupported => {}
        }
    }
}

/// The line that precedes a snapshot payload.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PayloadHeader {
    /// An empty keepalive line, sent while the snapshot is being produced.
    KeepWaiting,
    /// `$<length>`: the payload has this length in bytes.
    Length(u64),
    /// `$EOF:<mark>`: the payload ends with this marker.
    Marked(EofMark),
    /// `-…`: the primary aborted the full resync.
    Aborted,
}

impl PayloadHeader {
    /// Parses one line without its terminator.
    ///
    /// # Errors
    /// Returns a [`LineError`] if the line is not a valid header.
    pub fn parse(line: &[u8]) -> Result<Self, LineError> {
        match line {
            [] => Ok(Self::KeepWaiting),
            [b'-', ..] => Ok(Self::Aborted),
            [b'$', rest @ ..] => payload_header(rest),
            _ => Err(LineError::Unexpected),
        }
    }

    /// Appends the line and its terminator to `out`, or nothing for [`PayloadHeader::Aborted`].
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::KeepWaiting => out.push(b'\n'),
            Self::Length(len) => {
                out.push(b'$');
                out.extend_from_slice(itoa::Buffer::new().format(*len).as_bytes());
                out.extend_from_slice(b"\r\n");
            }
            Self::Marked(mark) => {
                out.extend_from_slice(b"$EOF:");
                out.extend_from_slice(mark.as_bytes());
                out.extend_from_slice(b"\r\n");
            }
            Self::Aborted => {}
        }
    }
}

/// Parses a decimal integer that consists only of an optional minus sign and digits.
pub(crate) fn signed(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let plain = digits.first().is_some_and(u8::is_ascii_digit);
    plain
        .then(|| core::str::from_utf8(text).ok()?.parse().ok())
        .flatten()
}

fn is_temporary(line: &[u8]) -> bool {
    line.starts_with(b"-NOMASTERLINK")
        || line.starts_with(b"-LOADING")
        || line.starts_with(b"-BUSY ")
}

fn full_resync(line: &[u8]) -> Result<History, LineError> {
    let fields = (
        preceded((tag("+FULLRESYNC"), space1), replid),
        preceded(space1, digit1),
    );
    let Ok((_, (replid, digits))) = all_consuming(fields).parse(line) else {
        return Err(LineError::BadFullResync);
    };
    offset(digits).map(|offset| History {
        replid,
        offset: ReplOffset(offset),
    })
}

fn continue_line(line: &[u8]) -> IResult<&[u8], Option<ReplId>> {
    preceded(tag("+CONTINUE"), opt(preceded(space1, replid))).parse(line)
}

fn replid(text: &[u8]) -> IResult<&[u8], ReplId> {
    map_res(take(MARK_LEN), ReplId::parse).parse(text)
}

fn payload_header(text: &[u8]) -> Result<PayloadHeader, LineError> {
    match all_consuming(alt((marked, counted))).parse(text) {
        Ok((_, header)) => Ok(header),
        Err(_) => Err(LineError::BadPayloadHeader),
    }
}

fn marked(text: &[u8]) -> IResult<&[u8], PayloadHeader> {
    preceded(tag("EOF:"), map_opt(take(MARK_LEN), mark))
        .map(PayloadHeader::Marked)
        .parse(text)
}

fn counted(text: &[u8]) -> IResult<&[u8], PayloadHeader> {
    map_opt(digit1, |digits| offset(digits).ok())
        .map(PayloadHeader::Length)
        .parse(text)
}

fn mark(text: &[u8]) -> Option<EofMark> {
    text.try_into().ok().map(EofMark)
}

/// Parses a non-negative number that fits in an `i64`.
fn offset(digits: &[u8]) -> Result<u64, LineError> {
    signed(digits)
        .and_then(|number| u64::try_from(number).ok())
        .ok_or(LineError::OffsetOutOfRange)
}
