//! Cursors and options shared by SCAN, HSCAN, SSCAN and ZSCAN.

use shoal_rdb::listpack::Element;
use shoal_resp::{Args, ReplyWriter};

use super::{bulk_item, is_word};
use crate::Keyspace;
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;
use crate::room::{ELEMENT_BYTES, Room};
use crate::table::{END, Table, reverse_cursor_bits};
use shoal_commands::Glob;

/// Default for the COUNT option.
const COUNT: usize = 10;

/// A scan cursor as exchanged with the client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor(pub(crate) u64);

impl Cursor {
    /// The cursor that starts a scan, and that is returned when the scan is complete.
    pub(crate) const END: Self = Self(0);

    /// Parses a cursor argument as C's `strtoul` would, except that leading whitespace is rejected.
    ///
    /// Any 64-bit value is accepted. A cursor that is not a valid scan position ends the scan.
    pub(crate) fn parse(arg: &[u8]) -> Result<Self, ErrorReply> {
        let (negative, digits) = match arg {
            [b'-', digits @ ..] => (true, digits),
            [b'+', digits @ ..] => (false, digits),
            digits => (false, digits),
        };
        if digits.is_empty() && !arg.is_empty() {
            return Err(ErrorReply::Cursor);
        }
        let value = digits.iter().try_fold(0u64, |sum, &digit| {
            let digit = digit.is_ascii_digit().then(|| u64::from(digit - b'0'))?;
            sum.checked_mul(10)?.checked_add(digit)
        });
        let value = value.ok_or(ErrorReply::Cursor)?;
        Ok(Self(if negative {
            value.wrapping_neg()
        } else {
            value
        }))
    }
}

/// A step of `HSCAN`, `SSCAN` or `ZSCAN`, whose previous step may have run on another node.
///
/// A position is meaningful only with the hash seed that produced it. From its lowest bit, a checked
/// cursor therefore has a fingerprint of that seed, the number of restarts, and the position.
pub(crate) struct MemberScan {
    /// The position at which this step begins.
    pub(crate) start: Cursor,
    /// `None` if cursors are bare positions.
    fingerprint: Option<u64>,
    restarts: u64,
}

impl MemberScan {
    /// These leave 33 bits for the position in a JavaScript number.
    const FINGERPRINT_BITS: u32 = 17;
    const RESTART_BITS: u32 = 3;

    pub(crate) fn resume(keyspace: &Keyspace, arg: &[u8]) -> Result<Self, ErrorReply> {
        let (mut start, mut restarts) = (Cursor::parse(arg)?, 0);
        let fingerprint = (keyspace.options().checks_cursors)
            .then(|| keyspace.hasher().hash(b"") % (1 << Self::FINGERPRINT_BITS));
        if let Some(own) = fingerprint.filter(|_| start.0 != 0) {
            let is_foreign = start.0 % (1 << Self::FINGERPRINT_BITS) != own;
            let rest = start.0 >> Self::FINGERPRINT_BITS;
            restarts = rest % (1 << Self::RESTART_BITS) + u64::from(is_foreign);
            start.0 = if is_foreign {
                0
            } else {
                rest >> Self::RESTART_BITS
            };
        }
        Ok(Self {
            start,
            fingerprint,
            restarts,
        })
    }

    /// Returns the client's cursor for the position `next`. Fails after too many restarts, because a
    /// client that spreads its reads over replicas would never finish.
    pub(crate) fn cursor(&self, next: Cursor) -> Result<Cursor, ErrorReply> {
        let Some(fingerprint) = self.fingerprint.filter(|_| next.0 != 0) else {
            return Ok(next);
        };
        if self.restarts >= 1 << Self::RESTART_BITS {
            return Err(ErrorReply::Text(
                "ERR The scan has changed its node too often. Start it again on one node, or give \
                 all nodes the same hash-seed",
            ));
        }
        let rest = next.0 << Self::RESTART_BITS | self.restarts;
        Ok(Cursor(rest << Self::FINGERPRINT_BITS | fingerprint))
    }
}

/// The kind of collection that a command scans.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Scanned {
    Keys,
    Set,
    Hash,
    SortedSet,
}

/// The MATCH, COUNT, TYPE, NOVALUES and NOSCORES options.
#[derive(Clone, Debug)]
pub(crate) struct ScanOptions<'a> {
    pub(crate) count: usize,
    /// The bytes of elements after which a step ends early.
    bytes_max: usize,
    /// Whether to omit hash values (NOVALUES) or scores (NOSCORES).
    pub(crate) names_only: bool,
    pattern: Option<Glob<'a>>,
    kind: Option<&'a [u8]>,
}

impl<'a> ScanOptions<'a> {
    pub(crate) fn parse(args: Args<'a>, scanned: Scanned, room: Room) -> Result<Self, ErrorReply> {
        let mut options = Self {
            count: COUNT,
            // The elements are collected and then copied to the reply, in buffers that double.
            bytes_max: room.total() / 4,
            names_only: false,
            pattern: None,
            kind: None,
        };
        let mut args = args.iter();
        while let Some(word) = args.next() {
            if is_word(word, "NOVALUES") {
                let text = "ERR NOVALUES option can only be used in HSCAN";
                options.names_only = scanned == Scanned::Hash;
                options
                    .names_only
                    .then_some(())
                    .ok_or(ErrorReply::Text(text))?;
                continue;
            }
            if is_word(word, "NOSCORES") {
                let text = "ERR NOSCORES option can only be used in ZSCAN";
                options.names_only = scanned == Scanned::SortedSet;
                options
                    .names_only
                    .then_some(())
                    .ok_or(ErrorReply::Text(text))?;
                continue;
            }
            let value = args.next().ok_or(ErrorReply::Syntax)?;
            if is_word(word, "COUNT") {
                let count = parse_int(value).ok_or(ErrorReply::NotInteger)?;
                options.count = usize::try_from(count)
                    .ok()
                    .filter(|&count| count > 0)
                    .ok_or(ErrorReply::Syntax)?;
            } else if is_word(word, "MATCH") {
                options.pattern = Some(Glob::new(value));
            } else if is_word(word, "TYPE") && scanned == Scanned::Keys {
                options.kind = Some(value);
            } else {
                return Err(ErrorReply::Syntax);
            }
        }
        Ok(options)
    }

    /// Returns whether a step goes on after it has `examined` items, and found `bytes` of elements.
    pub(crate) const fn wants_more(&self, examined: usize, bytes: usize) -> bool {
        examined < self.count && bytes <= self.bytes_max
    }

    /// Returns the number of reply elements per hash field or sorted set member: one with NOVALUES
    /// or NOSCORES, and otherwise two.
    pub(crate) const fn elements_per_item(&self) -> usize {
        if self.names_only { 1 } else { 2 }
    }

    /// Returns whether a key, field or member passes the MATCH filter.
    pub(crate) fn matches_pattern(&self, text: &[u8]) -> bool {
        self.pattern
            .as_ref()
            .is_none_or(|pattern| pattern.matches(text))
    }

    /// Returns whether the type `name` passes the TYPE filter. An unknown type name matches nothing.
    pub(crate) fn matches_type(&self, name: &str) -> bool {
        self.kind
            .is_none_or(|wanted| wanted.eq_ignore_ascii_case(name.as_bytes()))
    }
}

/// Performs one scan step on a hash table: calls `f` for roughly COUNT entries, starting at
/// `cursor`. Returns the next cursor. `f` returns whether it keeps the entry.
pub(crate) fn scan_table<'t>(
    table: &'t Table,
    cursor: Cursor,
    options: &ScanOptions<'_>,
    f: &mut dyn FnMut(&'t Entry) -> bool,
) -> Cursor {
    let mut position = match cursor.0 {
        known @ 0..END => reverse_cursor_bits(known),
        _ => END,
    };
    let (mut examined, mut bytes) = (0, 0);
    while options.wants_more(examined, bytes) && position < END {
        examined += 1;
        position = table.scan(position, &mut |entry| {
            examined += 1;
            if f(entry) {
                bytes += entry.memory() + ELEMENT_BYTES;
            }
        });
    }
    if position < END {
        Cursor(reverse_cursor_bits(position))
    } else {
        Cursor::END
    }
}

/// Writes an HSCAN or SSCAN reply.
pub(crate) fn reply_page(reply: &mut ReplyWriter<'_>, next: Cursor, found: &[Element<'_>]) {
    reply.array(2);
    reply.bulk(itoa::Buffer::new().format(next.0).as_bytes());
    reply.array(found.len());
    for &element in found {
        bulk_item(reply, element);
    }
}
