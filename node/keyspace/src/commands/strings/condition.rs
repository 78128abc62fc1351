//! Conditions on a string's current value (IFEQ, IFNE, IFDEQ and IFDNE), as used by SET, DELEX and
//! DELIFEQ. Also implements the DIGEST command.

use core::mem;

use xxhash_rust::xxh3::xxh3_64;

use crate::access::Location;
use crate::commands::{Outcome, is_word, text_of};
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

/// An IFEQ, IFNE, IFDEQ or IFDNE option with its operand.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Condition<'a> {
    operand: Operand<'a>,
    /// Whether the value must equal the operand (IFEQ, IFDEQ) or differ from it.
    equal: bool,
}

#[derive(Clone, Copy, Debug)]
enum Operand<'a> {
    Text(&'a [u8]),
    /// The unparsed hexadecimal digest, which is validated only if the key holds a string.
    Digest(&'a [u8]),
}

impl<'a> Condition<'a> {
    /// Parses an IFEQ, IFNE, IFDEQ or IFDNE option, taking its operand from `next`. Returns `None`
    /// if `word` is none of these keywords.
    pub(crate) fn parse(
        word: &[u8],
        next: &mut impl Iterator<Item = &'a [u8]>,
    ) -> Result<Option<Self>, ErrorReply> {
        let forms = [
            ("IFEQ", true, false),
            ("IFNE", false, false),
            ("IFDEQ", true, true),
            ("IFDNE", false, true),
        ];
        let form = forms.into_iter().find(|(name, ..)| is_word(word, name));
        let Some((_, equal, by_digest)) = form else {
            return Ok(None);
        };
        let value = next.next().ok_or(ErrorReply::Syntax)?;
        let operand = if by_digest {
            Operand::Digest(value)
        } else {
            Operand::Text(value)
        };
        Ok(Some(Self { operand, equal }))
    }

    /// Returns whether both conditions use the same keyword.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        let same_kind = mem::discriminant(&self.operand) == mem::discriminant(&other.operand);
        same_kind && self.equal == other.equal
    }

    /// Evaluates the condition on a key's value. For a missing key (`None`), IFEQ and IFDEQ are
    /// false, and IFNE and IFDNE are true.
    fn holds(&self, text: Option<&[u8]>) -> Result<bool, ErrorReply> {
        let matches = match (text, self.operand) {
            (None, _) => false,
            (Some(text), Operand::Text(operand)) => text == operand,
            (Some(text), Operand::Digest(operand)) => xxh3_64(text) == parse_digest(operand)?,
        };
        Ok(matches == self.equal)
    }

    /// Evaluates the condition on the string at `location`.
    pub(crate) fn holds_at(&self, ctx: &Ctx<'_>, location: Location) -> Result<bool, ErrorReply> {
        let mut digits = itoa::Buffer::new();
        let entry = ctx.keyspace.entry(location);
        let text = entry.map(|entry| text_of(entry, &mut digits)).transpose()?;
        self.holds(text)
    }
}

fn parse_digest(text: &[u8]) -> Result<u64, ErrorReply> {
    let digits = str::from_utf8(text)
        .ok()
        .filter(|text| text.len() == 16 && text.bytes().all(|digit| digit.is_ascii_hexdigit()));
    digits
        .and_then(|digits| u64::from_str_radix(digits, 16).ok())
        .ok_or(ErrorReply::Text(
            "ERR must be exactly 16 hexadecimal characters",
        ))
}

/// Implements `DIGEST key`.
pub(crate) fn digest(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, mut digits) = (ctx.access(), itoa::Buffer::new());
    match ctx.keyspace.read(access, ctx.arg(1), ctx.effects) {
        Some(entry) => {
            let digest = xxh3_64(text_of(entry, &mut digits)?);
            ctx.reply.bulk(format!("{digest:016x}").as_bytes());
        }
        None => ctx.reply.null(),
    }
    Ok(())
}

/// Implements `DELIFEQ key value`.
pub(crate) fn delifeq(ctx: &mut Ctx<'_>) -> Outcome {
    let condition = Condition {
        operand: Operand::Text(ctx.arg(2)),
        equal: true,
    };
    let location = ctx.keyspace.find(ctx.access(), ctx.arg(1), ctx.effects);
    let meets = condition.holds_at(ctx, location)?;
    delete_if(ctx, location, meets);
    Ok(())
}

/// Implements `DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]`.
pub(crate) fn delex(ctx: &mut Ctx<'_>) -> Outcome {
    let conditional = match ctx.args.len() {
        2 => false,
        4 => true,
        _ => return Err(ErrorReply::Arity("delex")),
    };
    let location = ctx.keyspace.find(ctx.access(), ctx.arg(1), ctx.effects);
    // Parse the condition only if the key exists and holds a string. An invalid condition is
    // therefore not an error for a missing key.
    let meets = if conditional && let Some(entry) = ctx.keyspace.entry(location) {
        let text = "ERR Key should be of string type if conditions are specified";
        text_of(entry, &mut itoa::Buffer::new()).map_err(|_| ErrorReply::Text(text))?;
        let condition = Condition::parse(ctx.arg(2), &mut ctx.args.iter().skip(3))?;
        let text = "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE";
        condition
            .ok_or(ErrorReply::Text(text))?
            .holds_at(ctx, location)?
    } else {
        true
    };
    delete_if(ctx, location, meets);
    Ok(())
}

fn delete_if(ctx: &mut Ctx<'_>, location: Location, meets: bool) {
    let key = ctx.arg(1);
    let deleted = meets && ctx.keyspace.delete(location);
    if deleted {
        ctx.notify(EventClass::GENERIC, "del", key);
        ctx.effects.changed(1);
        // Propagate a plain DEL, because a replica may be an older server without DELEX and
        // DELIFEQ.
        ctx.effects.instead(&[b"DEL", key]);
    }
    ctx.reply.integer(deleted.into());
}
