//! INCREX, which increments a counter with optional bounds and a TTL.

use shoal_resp::{ReplyWriter, Version};

use crate::commands::{Outcome, int_of, is_word, text_of};
use crate::ctx::Ctx;
use crate::entry::{Entry, Payload};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::long_double::LongDouble;
use crate::times::{SetOptions, Target};

/// Implements `INCREX key [NX | XX] [BYINT number | BYFLOAT number] [LBOUND number] [UBOUND number]
/// [SATURATE] [EX seconds | PX milliseconds | EXAT time | PXAT time | PERSIST] [ENX]`.
pub(crate) fn increx(ctx: &mut Ctx<'_>) -> Outcome {
    Request::parse(ctx).and_then(|request| match request.by {
        (by, false) => request.run::<i64>(ctx, by),
        (by, true) => request.run::<LongDouble>(ctx, by),
    })
}

struct Request<'a> {
    /// The increment, and whether it was given with BYFLOAT.
    by: (&'a [u8], bool),
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturate: bool,
    only_new: bool,
    only_existing: bool,
    /// Whether to set the TTL only if the key has none (ENX).
    only_first_expiry: bool,
    expiry: SetOptions<'a>,
}

impl<'a> Request<'a> {
    fn parse(ctx: &Ctx<'a>) -> Result<Self, ErrorReply> {
        let mut request = Self {
            by: (b"1", false),
            lower: None,
            upper: None,
            saturate: false,
            only_new: false,
            only_existing: false,
            only_first_expiry: false,
            expiry: SetOptions::default(),
        };
        let (mut args, mut by) = (ctx.args.iter().skip(2), None);
        while let Some(word) = args.next() {
            let is = |name| is_word(word, name);
            if (is("BYINT") || is("BYFLOAT")) && by.is_none() {
                by = Some((args.next().ok_or(ErrorReply::Syntax)?, is("BYFLOAT")));
            } else if is("LBOUND") {
                request.lower = Some(args.next().ok_or(ErrorReply::Syntax)?);
            } else if is("UBOUND") {
                request.upper = Some(args.next().ok_or(ErrorReply::Syntax)?);
            } else if is("SATURATE") {
                request.saturate = true;
            } else if is("NX") {
                request.only_new = true;
            } else if is("XX") {
                request.only_existing = true;
            } else if is("ENX") {
                request.only_first_expiry = true;
            } else if !request.expiry.take(word, &mut args, Target::Get)? {
                return Err(ErrorReply::Syntax);
            }
        }
        request.by = by.unwrap_or(request.by);
        let (enx, expiry) = (request.only_first_expiry, &request.expiry);
        if (request.only_new && request.only_existing) || (enx && expiry.persist) {
            return Err(ErrorReply::Syntax);
        }
        if enx && !expiry.has_time() {
            return Err(ErrorReply::Text("ERR ENX flag requires an expiration"));
        }
        Ok(request)
    }

    fn run<N: Number>(&self, ctx: &mut Ctx<'_>, by: &[u8]) -> Outcome {
        let by = N::parse(by)?;
        let lower = self
            .lower
            .map_or(Ok(N::LOWEST), |text| N::parse(text).map(Some))?;
        let upper = self
            .upper
            .map_or(Ok(N::HIGHEST), |text| N::parse(text).map(Some))?;
        if lower
            .zip(upper)
            .is_some_and(|(lower, upper)| upper.is_below(lower))
        {
            let text = "ERR LBOUND must not be greater than UBOUND";
            return Err(ErrorReply::Text(text));
        }
        let when = self.expiry.when(ctx.now, "increx")?;
        let (access, key) = (ctx.access(), ctx.arg(1));
        let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
        if (self.only_new && location.exists()) || (self.only_existing && !location.exists()) {
            ctx.reply.null();
            return Ok(());
        }
        let (old, old_expiry) = match ctx.keyspace.entry(location) {
            Some(entry) => {
                let old = N::parse(text_of(entry, &mut itoa::Buffer::new())?)?;
                (old, entry.expiry())
            }
            None => (N::ZERO, None),
        };
        let sum = old.plus(by);
        let bound = match sum {
            Some(sum) if lower.is_some_and(|lower| sum.is_below(lower)) => lower,
            Some(sum) if upper.is_some_and(|upper| upper.is_below(sum)) => upper,
            Some(_) => None,
            None if by.is_below(N::ZERO) => lower,
            None => upper,
        };
        let new = if sum.is_none() || bound.is_some() {
            bound.filter(|_| self.saturate)
        } else {
            sum
        };
        ctx.reply.array(2);
        let Some(new) = new else {
            old.write(&mut ctx.reply);
            N::ZERO.write(&mut ctx.reply);
            return Ok(());
        };
        new.write(&mut ctx.reply);
        new.minus(old).write(&mut ctx.reply);

        let expiry = match when {
            Some(when) if !self.only_first_expiry || old_expiry.is_none() => Some(when),
            None if self.expiry.persist => None,
            _ => old_expiry,
        };
        let text = new.text();
        if location.exists() {
            ctx.keyspace.edit(location, |entry| {
                drop(entry.replace(new.payload(&text), expiry))
            });
            ctx.keyspace.record_access(location, access.now);
        } else {
            ctx.insert(location, key, Entry::new(key, new.payload(&text), expiry));
        }
        ctx.notify(EventClass::STRING, N::EVENT, key);
        if expiry != old_expiry {
            let event = if expiry.is_some() {
                "expire"
            } else {
                "persist"
            };
            ctx.notify(EventClass::GENERIC, event, key);
        }
        ctx.effects.changed(1);
        match expiry {
            Some(expiry) => {
                let mut digits = itoa::Buffer::new();
                let expiry = digits.format(expiry).as_bytes();
                ctx.effects.instead(&[b"SET", key, &text, b"PXAT", expiry]);
            }
            None => ctx.effects.instead(&[b"SET", key, &text]),
        }
        Ok(())
    }
}

/// The numeric type of a counter: integer or floating point.
trait Number: Copy {
    const ZERO: Self;
    /// The default lower bound, or `None` if the type has none.
    const LOWEST: Option<Self>;
    const HIGHEST: Option<Self>;
    const EVENT: &'static str;

    fn parse(text: &[u8]) -> Result<Self, ErrorReply>;
    fn plus(self, other: Self) -> Option<Self>;
    fn minus(self, other: Self) -> Self;
    fn is_below(self, other: Self) -> bool;
    fn text(self) -> Vec<u8>;
    fn payload(self, text: &[u8]) -> Payload<'_>;
    fn write(self, reply: &mut ReplyWriter<'_>);
}

impl Number for i64 {
    const ZERO: Self = 0;
    const LOWEST: Option<Self> = Some(Self::MIN);
    const HIGHEST: Option<Self> = Some(Self::MAX);
    const EVENT: &'static str = "incrby";

    fn parse(text: &[u8]) -> Result<Self, ErrorReply> {
        int_of(text)
    }

    fn plus(self, other: Self) -> Option<Self> {
        self.checked_add(other)
    }

    fn minus(self, other: Self) -> Self {
        self.saturating_sub(other)
    }

    fn is_below(self, other: Self) -> bool {
        self < other
    }

    fn text(self) -> Vec<u8> {
        self.to_string().into_bytes()
    }

    fn payload(self, _text: &[u8]) -> Payload<'_> {
        Payload::Int(self)
    }

    fn write(self, reply: &mut ReplyWriter<'_>) {
        reply.integer(self);
    }
}

impl Number for LongDouble {
    const ZERO: Self = Self::ZERO;
    const LOWEST: Option<Self> = None;
    const HIGHEST: Option<Self> = None;
    const EVENT: &'static str = "incrbyfloat";

    fn parse(text: &[u8]) -> Result<Self, ErrorReply> {
        Self::parse(text).ok_or(ErrorReply::NotFloat)
    }

    fn plus(self, other: Self) -> Option<Self> {
        self.add(other)
    }

    fn minus(self, other: Self) -> Self {
        self.add(other.negated()).unwrap_or(Self::ZERO)
    }

    fn is_below(self, other: Self) -> bool {
        self.add(other.negated()).is_some_and(Self::is_negative)
    }

    fn text(self) -> Vec<u8> {
        self.to_text()
    }

    fn payload(self, text: &[u8]) -> Payload<'_> {
        Payload::Bytes(text)
    }

    fn write(self, reply: &mut ReplyWriter<'_>) {
        match reply.version() {
            Version::Resp2 => reply.bulk(&self.to_text()),
            Version::Resp3 => reply.raw(&[b",", &self.to_text()[..], b"\r\n"].concat()),
        }
    }
}
