//! What SCAN and its relatives have in common: cursor and options.

use shoal_rdb::listpack::Element;
use shoal_resp::{Args, ReplyWriter};

use super::{bulk_item, is_word};
use crate::entry::Entry;
use crate::numbers::parse_int;
use crate::refusal::Refusal;
use crate::table::{END, Table, mirrored};
use crate::value::Kind;
use shoal_commands::Glob;

/// How many elements a scan looks at unless told otherwise.
const COUNT: usize = 10;

/// A cursor as the client sent it back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor(pub(crate) u64);

impl Cursor {
    /// What a client gets when there is no more, and what it begins with.
    pub(crate) const END: Self = Self(0);

    /// Reads a cursor as C's `strtoul` does, without its spaces. A cursor we never gave out means the end.
    pub(crate) fn parse(arg: &[u8]) -> Result<Self, Refusal> {
        let (negative, digits) = match arg {
            [b'-', digits @ ..] => (true, digits),
            [b'+', digits @ ..] => (false, digits),
            digits => (false, digits),
        };
        if digits.is_empty() && !arg.is_empty() {
            return Err(Refusal::Cursor);
        }
        let value = digits.iter().try_fold(0u64, |sum, &digit| {
            let digit = digit.is_ascii_digit().then(|| u64::from(digit - b'0'))?;
            sum.checked_mul(10)?.checked_add(digit)
        });
        let value = value.ok_or(Refusal::Cursor)?;
        Ok(Self(if negative {
            value.wrapping_neg()
        } else {
            value
        }))
    }
}

/// What is scanned.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Scanned {
    Keys,
    Set,
    Hash,
    SortedSet,
}

/// MATCH, COUNT, TYPE, NOVALUES and NOSCORES.
#[derive(Clone, Debug)]
pub(crate) struct ScanOptions<'a> {
    pub(crate) count: usize,
    /// Only fields or members, without what belongs to them.
    pub(crate) names_only: bool,
    pattern: Option<Glob<'a>>,
    kind: Option<&'a [u8]>,
}

impl<'a> ScanOptions<'a> {
    pub(crate) fn parse(args: Args<'a>, scanned: Scanned) -> Result<Self, Refusal> {
        let mut options = Self {
            count: COUNT,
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
                    .ok_or(Refusal::Text(text))?;
                continue;
            }
            if is_word(word, "NOSCORES") {
                let text = "ERR NOSCORES option can only be used in ZSCAN";
                options.names_only = scanned == Scanned::SortedSet;
                options
                    .names_only
                    .then_some(())
                    .ok_or(Refusal::Text(text))?;
                continue;
            }
            let value = args.next().ok_or(Refusal::Syntax)?;
            if is_word(word, "COUNT") {
                let count = parse_int(value).ok_or(Refusal::NotInteger)?;
                options.count = usize::try_from(count)
                    .ok()
                    .filter(|&count| count > 0)
                    .ok_or(Refusal::Syntax)?;
            } else if is_word(word, "MATCH") {
                options.pattern = Some(Glob::new(value));
            } else if is_word(word, "TYPE") && scanned == Scanned::Keys {
                options.kind = Some(value);
            } else {
                return Err(Refusal::Syntax);
            }
        }
        Ok(options)
    }

    /// How many values a reply has for each element that has two.
    pub(crate) const fn parts(&self) -> usize {
        if self.names_only { 1 } else { 2 }
    }

    /// Whether a key or field matches the pattern.
    pub(crate) fn wants(&self, text: &[u8]) -> bool {
        self.pattern
            .as_ref()
            .is_none_or(|pattern| pattern.matches(text))
    }

    /// Whether a type is the wanted one. An unknown type matches nothing.
    pub(crate) fn wants_kind(&self, kind: Kind) -> bool {
        self.kind
            .is_none_or(|wanted| wanted.eq_ignore_ascii_case(kind.name().as_bytes()))
    }
}

/// Visits entries of a table from a cursor on, about as many as were asked for, and returns the cursor to go
/// on with.
pub(crate) fn scan_table<'t>(
    table: &'t Table,
    cursor: Cursor,
    options: &ScanOptions<'_>,
    visit: &mut dyn FnMut(&'t Entry),
) -> Cursor {
    let mut position = match cursor.0 {
        known @ 0..END => mirrored(known),
        _ => END,
    };
    let mut examined = 0;
    while examined < options.count && position < END {
        examined += 1;
        position = table.scan(position, &mut |entry| {
            examined += 1;
            visit(entry);
        });
    }
    if position < END {
        Cursor(mirrored(position))
    } else {
        Cursor::END
    }
}

/// The reply to HSCAN and SSCAN.
pub(crate) fn reply_page(reply: &mut ReplyWriter<'_>, next: Cursor, found: &[Element<'_>]) {
    reply.array(2);
    reply.bulk(itoa::Buffer::new().format(next.0).as_bytes());
    reply.array(found.len());
    for &element in found {
        bulk_item(reply, element);
    }
}
