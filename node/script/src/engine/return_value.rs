//! Conversion of a script's return value to a RESP reply.
//!
//! Tables can be deeply nested or cyclic, so the encoder uses an explicit stack instead of
//! recursion. Aggregate headers are inserted in a final pass, when all lengths are known.

use mlua::{Function, Result, Table, Value};
use shoal_resp::{ReplyWriter, Version};

use crate::engine::api::plain_number;
use crate::engine::stack::{Item, Stack};

/// Maximum nesting depth of tables, close to the depth at which Redis runs out of Lua stack.
const DEPTH_MAX: usize = 7_900;
/// Maximum nesting depth for [`PlainEncoder`], which is recursive.
const PLAIN_DEPTH_MAX: usize = 4;
/// The length of the shortest aggregate header, such as `*0\r\n`.
const HEADER_LEN_MIN: usize = 4;

pub(crate) struct ReplyEncoder<'a> {
    /// The RESP version of the client.
    client: Version,
    /// The RESP version set by `redis.setresp`, which determines how booleans are encoded.
    script: Version,
    /// Lua's `next` function, used to iterate over the tables of maps and sets.
    next: &'a Function,
    body: Vec<u8>,
    headers: Vec<Header>,
    open: Vec<Open>,
}

/// An aggregate header, to be inserted at byte offset `at` of the body.
struct Header {
    at: usize,
    kind: Kind,
    len: usize,
}

#[derive(Clone, Copy)]
enum Kind {
    Array,
    Map,
    Set,
}

/// A partially encoded table.
struct Open {
    header: usize,
    table: Table,
    /// The most recently encoded key of a map or set.
    key: Value,
    /// The map value to encode after the current key.
    value: Option<Value>,
}

impl<'a> ReplyEncoder<'a> {
    pub(crate) fn new(client: Version, script: Version, next: &'a Function) -> Self {
        Self {
            client,
            script,
            next,
            body: Vec::new(),
            headers: Vec::new(),
            open: Vec::new(),
        }
    }

    /// Appends the RESP encoding of `value` to `out`. Stops early if the encoding exceeds `limit`
    /// bytes. Passes the number of encoded values to `take_steps`, whose error ends the encoding.
    ///
    /// Returns `true` if `value` is an error reply that `INFO errorstats` has already counted.
    pub(crate) fn write(
        mut self,
        value: Value,
        limit: usize,
        out: &mut Vec<u8>,
        take_steps: impl Fn(usize) -> Result<()>,
    ) -> Result<bool> {
        const BATCH: usize = 64;
        let counted = self.put(value)?;
        let mut values = 0usize;
        while self.body.len() + self.headers.len() * HEADER_LEN_MIN <= limit
            && let Some(value) = self.advance()?
        {
            self.put(value)?;
            values += 1;
            if values.is_multiple_of(BATCH) {
                take_steps(BATCH)?;
            }
        }
        self.join(out);
        Ok(counted)
    }

    /// Returns the next value to encode from the innermost partially encoded table. Pops tables
    /// that have no values left, and returns `None` when no table remains.
    fn advance(&mut self) -> Result<Option<Value>> {
        while let Some(open) = self.open.last_mut() {
            let Some(header) = self.headers.get_mut(open.header) else {
                break;
            };
            if let Some(value) = open.value.take() {
                return Ok(Some(value));
            }
            let next = match header.kind {
                Kind::Array => {
                    let value: Value = open.table.raw_get(header.len + 1)?;
                    Some(value).filter(|value| !value.is_nil())
                }
                Kind::Map | Kind::Set => {
                    let last = core::mem::replace(&mut open.key, Value::Nil);
                    let (key, value): (Value, Value) = self.next.call((&open.table, last))?;
                    open.key = key.clone();
                    open.value = matches!(header.kind, Kind::Map).then_some(value);
                    Some(key).filter(|key| !key.is_nil())
                }
            };
            if let Some(value) = next {
                header.len += 1;
                return Ok(Some(value));
            }
            self.open.pop();
        }
        Ok(None)
    }

    /// Encodes one Lua value. For an array, map or set, only pushes the table onto `self.open`, so
    /// that its elements are encoded next.
    ///
    /// Returns `true` if `value` is an error reply that `INFO errorstats` has already counted.
    fn put(&mut self, value: Value) -> Result<bool> {
        let reply_version = self.client;
        let mut reply = ReplyWriter::new(&mut self.body, reply_version);
        match value {
            Value::String(text) => reply.bulk(&text.as_bytes()),
            Value::Boolean(value) => boolean(&mut reply, self.script, value),
            Value::Integer(number) => reply.integer(number),
            Value::Number(number) => reply.integer(truncate_to_i64(number)),
            Value::Table(table) => return self.put_table(table),
            _ => reply.null(),
        }
        Ok(false)
    }

    fn put_table(&mut self, table: Table) -> Result<bool> {
        let mut reply = ReplyWriter::new(&mut self.body, self.client);
        if self.open.len() >= DEPTH_MAX {
            reply.error("ERR reached lua stack limit");
            return Ok(false);
        }
        if let Value::String(text) = table.raw_get("err")? {
            reply.error_bytes(one_line(&text.as_bytes()));
            return table
                .raw_get::<Value>("ignore_error_stats_update")
                .map(|it| it == Value::Boolean(true));
        }
        if let Value::String(text) = table.raw_get("ok")? {
            status(&mut reply, &text.as_bytes());
            return Ok(false);
        }
        if let Some(number) = plain_number(&table.raw_get("double")?) {
            reply.double(number);
            return Ok(false);
        }
        if let Value::String(text) = table.raw_get("big_number")? {
            big_number(&mut reply, &text.as_bytes());
            return Ok(false);
        }
        if let Value::Table(inner) = table.raw_get("verbatim_string")?
            && let Value::String(format) = inner.raw_get("format")?
            && let Value::String(text) = inner.raw_get("string")?
        {
            verbatim(&mut reply, &format.as_bytes(), &text.as_bytes());
            return Ok(false);
        }
        if let Value::Table(map) = table.raw_get("map")? {
            self.begin(Kind::Map, map);
        } else if let Value::Table(set) = table.raw_get("set")? {
            self.begin(Kind::Set, set);
        } else {
            self.begin(Kind::Array, table);
        }
        Ok(false)
    }

    fn begin(&mut self, kind: Kind, table: Table) {
        let header = self.headers.len();
        self.headers.push(Header {
            at: self.body.len(),
            kind,
            len: 0,
        });
        self.open.push(Open {
            header,
            table,
            key: Value::Nil,
            value: None,
        });
    }

    /// Appends the encoded values in `self.body` to `out`, and inserts the header of each array,
    /// map and set at its recorded offset.
    fn join(self, out: &mut Vec<u8>) {
        if self.headers.is_empty() && out.is_empty() {
            *out = self.body;
            return;
        }
        let mut from = 0;
        for header in &self.headers {
            out.extend_from_slice(self.body.get(from..header.at).unwrap_or_default());
            from = header.at;
            let mut reply = ReplyWriter::new(out, self.client);
            match header.kind {
                Kind::Array => reply.array(header.len),
                Kind::Map => reply.map(header.len),
                Kind::Set => reply.set(header.len),
            }
        }
        out.extend_from_slice(self.body.get(from..).unwrap_or_default());
    }
}

/// An encoder for the values that most scripts return: strings, numbers, booleans, status replies,
/// and arrays of these. It is several times faster than [`ReplyEncoder`].
pub(crate) struct PlainEncoder {
    /// The RESP version of the client.
    pub(crate) client: Version,
    /// The RESP version set by `redis.setresp`.
    pub(crate) script: Version,
    /// The maximum length of the reply in bytes.
    pub(crate) limit: usize,
}

impl PlainEncoder {
    /// Replaces `out` with the encoding of the value on top of the Lua stack. Returns `false` for
    /// any other kind of table, and for a table that exceeds the limit.
    pub(crate) fn encode(&self, stack: &mut Stack, out: &mut Vec<u8>) -> bool {
        *out = Vec::with_capacity(256);
        let mut reply = ReplyWriter::new(out, self.client);
        match stack.last() {
            Item::Text(text) => reply.bulk(text),
            Item::Number(number) => reply.integer(truncate_to_i64(number)),
            Item::Boolean(value) => boolean(&mut reply, self.script, value),
            Item::Table => return self.push(stack, PLAIN_DEPTH_MAX, out),
            _ => reply.null(),
        }
        true
    }

    fn push(&self, stack: &mut Stack, depth_max: usize, out: &mut Vec<u8>) -> bool {
        let (start, mut len, mut is_plain, mut is_status) = (out.len(), 0, depth_max > 0, false);
        let visited = stack.for_each_pair(|key, stack| {
            len += 1;
            let mut reply = ReplyWriter::new(out, self.client);
            match stack.last() {
                Item::Text(text) if len == 1 && key == Item::Text(b"ok") => {
                    is_status = true;
                    status(&mut reply, text);
                }
                _ if is_status || key != Item::Number(len as f64) => is_plain = false,
                Item::Text(text) => reply.bulk(text),
                Item::Number(number) => reply.integer(truncate_to_i64(number)),
                Item::Boolean(value) => boolean(&mut reply, self.script, value),
                Item::Table if is_plain => is_plain = self.push(stack, depth_max - 1, out),
                _ => is_plain = false,
            }
            is_plain &= out.len() <= self.limit;
            Ok(is_plain)
        });
        is_plain &= visited.is_ok();
        if is_plain && !is_status {
            let body_len = out.len() - start;
            ReplyWriter::new(out, self.client).array(len);
            out[start..].rotate_left(body_len);
        }
        is_plain
    }
}

/// Truncates to an integer. NaN and out-of-range values give `i64::MIN`, as in Redis on x86-64.
pub(crate) fn truncate_to_i64(number: f64) -> i64 {
    const LIMIT: f64 = 9_223_372_036_854_775_808.0;
    if (-LIMIT..LIMIT).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

/// Truncates `text` at the first NUL byte, as C string functions do.
pub(crate) fn until_nul(text: &[u8]) -> &[u8] {
    text.split(|&byte| byte == 0).next().unwrap_or_default()
}

/// Truncates an error message at the first NUL byte and strips trailing line breaks.
fn one_line(text: &[u8]) -> &[u8] {
    let mut text = until_nul(text);
    while let [rest @ .., b'\r' | b'\n'] = text {
        text = rest;
    }
    text
}

/// Writes a boolean of a script that has selected the RESP version `script`.
fn boolean(reply: &mut ReplyWriter<'_>, script: Version, value: bool) {
    match script {
        Version::Resp3 => reply.boolean(value),
        Version::Resp2 if value => reply.integer(1),
        Version::Resp2 => reply.null(),
    }
}

fn status(reply: &mut ReplyWriter<'_>, text: &[u8]) {
    let mut line = Vec::with_capacity(text.len() + "+\r\n".len());
    line.push(b'+');
    line.extend(until_nul(text).iter().map(without_line_break));
    line.extend_from_slice(b"\r\n");
    reply.raw(&line);
}

fn big_number(reply: &mut ReplyWriter<'_>, text: &[u8]) {
    let digits: Vec<u8> = text.iter().map(without_line_break).collect();
    match reply.version() {
        Version::Resp2 => reply.bulk(&digits),
        Version::Resp3 => reply.raw(&[b"(", &digits[..], b"\r\n"].concat()),
    }
}

fn verbatim(reply: &mut ReplyWriter<'_>, format: &[u8], text: &[u8]) {
    // As in Redis, truncate or pad the format to exactly three bytes.
    let mut three = [b' '; 3];
    for (slot, byte) in three.iter_mut().zip(until_nul(format)) {
        *slot = *byte;
    }
    reply.verbatim(&three, text);
}

fn without_line_break(byte: &u8) -> u8 {
    match byte {
        b'\r' | b'\n' => b' ',
        other => *other,
    }
}

#[cfg(test)]
mod tests {
    use super::truncate_to_i64;

    #[test]
    fn lua_number_is_truncated_to_an_integer_reply_like_a_c_cast() {
        for (number, integer) in [
            (3.99, 3),
            (-3.99, -3),
            (f64::NAN, i64::MIN),
            (f64::INFINITY, i64::MIN),
            (1e300, i64::MIN),
            (-1e300, i64::MIN),
            (9e18, 9_000_000_000_000_000_000),
        ] {
            assert_eq!(truncate_to_i64(number), integer, "{number}");
        }
    }
}
