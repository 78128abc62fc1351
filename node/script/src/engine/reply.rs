//! Conversion of a command's RESP reply to a Lua value.

use crate::engine::memory::{has_room, is_over_limit};
use crate::engine::raise::with_code;
use crate::engine::stack::{Stack, TABLE_LEN_MAX};

/// Maximum nesting depth of a reply. No command comes close to this.
const DEPTH_MAX: usize = 64;

/// Size of one array element of a Lua table, in bytes.
const ELEMENT_SIZE: usize = 16;

/// An error indicating that a reply does not fit in the remaining memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoMemory;

/// A decoder from RESP to Lua values. Each conversion method pushes one value onto the stack.
pub(crate) struct ReplyDecoder<'a> {
    stack: &'a mut Stack,
    rest: &'a [u8],
}

impl<'a> ReplyDecoder<'a> {
    pub(crate) const fn new(stack: &'a mut Stack, reply: &'a [u8]) -> Self {
        Self { stack, rest: reply }
    }

    /// Pushes the next value of the reply, or nil if the input is malformed.
    pub(crate) fn push(&mut self) -> Result<(), NoMemory> {
        self.nested(0)
    }

    fn nested(&mut self, depth: usize) -> Result<(), NoMemory> {
        let Some((kind, line)) = self.line().filter(|_| depth < DEPTH_MAX) else {
            self.stack.push_nil();
            return Ok(());
        };
        match (kind, length(line)) {
            (b'$', Some(len)) => self.string(len)?,
            (b':', Some(number)) => self
                .stack
                .push_number(i64::try_from(number).unwrap_or(0) as f64),
            (b'*', Some(len)) => self.array(len, depth)?,
            _ => self.other(kind, line, depth)?,
        }
        (!is_over_limit()).then_some(()).ok_or(NoMemory)
    }

    /// Converts the less common types.
    #[inline(never)]
    fn other(&mut self, kind: u8, line: &[u8], depth: usize) -> Result<(), NoMemory> {
        match (kind, length(line)) {
            (b'>', Some(len)) => self.array(len, depth)?,
            (b'$' | b'*' | b'>', None) => self.stack.push_boolean(false),
            (b'+', _) => self.tagged("ok", line),
            (b'-', _) => self.error(line),
            (b':', _) => self
                .stack
                .push_number(parse::<i64>(line).unwrap_or(0) as f64),
            (b'%', len) => self.pairs("map", len.unwrap_or(0), depth, Self::nested)?,
            (b'~', len) => self.pairs("set", len.unwrap_or(0), depth, Self::member)?,
            (b'|', len) => self.attribute(len.unwrap_or(0), depth)?,
            (b'#', _) => self.stack.push_boolean(line == b"t"),
            (b',', _) => self.double(line),
            (b'(', _) => self.tagged("big_number", line),
            (b'=', len) => self.verbatim(len.unwrap_or(0)),
            (b'!', len) => {
                let text = self.payload(len.unwrap_or(0));
                self.error(text);
            }
            _ => self.stack.push_nil(),
        }
        Ok(())
    }

    fn string(&mut self, len: usize) -> Result<(), NoMemory> {
        let payload = self.payload(len);
        check_memory(payload.len())?;
        self.stack.push_text(payload);
        Ok(())
    }

    fn tagged(&mut self, name: &str, text: &[u8]) {
        self.stack.push_table(0, 1);
        self.stack.push_text(text);
        self.stack.set_field(name);
    }

    fn error(&mut self, text: &[u8]) {
        push_error(self.stack, &with_code(&[b"-", text].concat()), true);
    }

    fn array(&mut self, len: usize, depth: usize) -> Result<(), NoMemory> {
        let len = len.min(self.rest.len());
        check_memory(len * ELEMENT_SIZE)?;
        self.stack.push_table(len, 0);
        for position in 1..=len {
            self.nested(depth + 1)?;
            self.stack.set_element(position);
        }
        Ok(())
    }

    /// Converts a RESP3 map or set of `len` entries to the Lua table `{map = {...}}` or
    /// `{set = {...}}`. `name` is the name of that single field.
    ///
    /// The keys of the inner table are decoded from the reply. After each key, the callback `value`
    /// pushes the corresponding value.
    fn pairs(
        &mut self,
        name: &str,
        len: usize,
        depth: usize,
        value: fn(&mut Self, usize) -> Result<(), NoMemory>,
    ) -> Result<(), NoMemory> {
        if len >= TABLE_LEN_MAX {
            return Err(NoMemory);
        }
        self.stack.push_table(0, 1);
        self.stack.push_table(0, 0);
        for _ in 0..len {
            self.nested(depth + 1)?;
            value(self, depth + 1)?;
            self.stack.set_pair();
        }
        self.stack.set_field(name);
        Ok(())
    }

    /// Pushes `true` as the value for a set member. Lua represents a RESP3 set as a table that maps
    /// each member to `true`.
    fn member(&mut self, _depth: usize) -> Result<(), NoMemory> {
        self.stack.push_boolean(true);
        Ok(())
    }

    /// Discards a RESP3 attribute, which scripts do not see, and pushes the reply that follows.
    fn attribute(&mut self, len: usize, depth: usize) -> Result<(), NoMemory> {
        self.pairs("map", len, depth, Self::nested)?;
        self.stack.pop();
        self.nested(depth + 1)
    }

    fn double(&mut self, text: &[u8]) {
        self.stack.push_table(0, 1);
        self.stack.push_number(parse::<f64>(text).unwrap_or(0.0));
        self.stack.set_field("double");
    }

    fn verbatim(&mut self, len: usize) {
        let payload = self.payload(len);
        let (format, text) = payload.split_at_checked(4).unwrap_or((b"txt:", payload));
        self.stack.push_table(0, 1);
        self.tagged("string", text);
        self.stack.push_text(format.get(..3).unwrap_or_default());
        self.stack.set_field("format");
        self.stack.set_field("verbatim_string");
    }

    /// Consumes a line, and returns its type byte and its contents.
    fn line(&mut self) -> Option<(u8, &'a [u8])> {
        let (&kind, rest) = self.rest.split_first()?;
        let end = rest.iter().position(|byte| *byte == b'\r')?;
        let line = rest.get(..end)?;
        self.rest = rest.get(end + 2..).unwrap_or_default();
        Some((kind, line))
    }

    fn payload(&mut self, len: usize) -> &'a [u8] {
        let payload = self.rest.get(..len).unwrap_or_default();
        self.rest = self.rest.get(len.saturating_add(2)..).unwrap_or_default();
        payload
    }
}

/// Pushes the Lua error table `{err = text}`. Set `counted` if `INFO errorstats` has already
/// counted the error, so that it is not counted again when the script returns it.
pub(crate) fn push_error(stack: &mut Stack, text: &[u8], counted: bool) {
    stack.push_table(0, 0);
    stack.push_text(text);
    stack.set_field("err");
    if counted {
        stack.push_boolean(true);
        stack.set_field("ignore_error_stats_update");
    }
}

/// Checks that `bytes` can be allocated. Sizes below 1 MiB are assumed to fit.
fn check_memory(bytes: usize) -> Result<(), NoMemory> {
    const LARGE: usize = 1024 * 1024;
    (bytes < LARGE || has_room(bytes))
        .then_some(())
        .ok_or(NoMemory)
}

/// Parses a length. Returns `None` for the -1 of a null reply.
fn length(line: &[u8]) -> Option<usize> {
    line.iter().try_fold(0_usize, |len, digit| {
        let digit = char::from(*digit).to_digit(10)?;
        len.checked_mul(10)?.checked_add(digit as usize)
    })
}

fn parse<T: core::str::FromStr>(text: &[u8]) -> Option<T> {
    core::str::from_utf8(text).ok()?.parse().ok()
}
