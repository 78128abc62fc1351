//! From the value that a script returns to the reply of its client.
//!
//! Tables may nest deeply and may even contain themselves, so nothing here recurses: open tables are kept in a list,
//! and headers whose lengths are known only at the end of a table are put in afterwards, all at once.

use mlua::{Function, Result, Table, Value};
use shoal_resp::{ReplyWriter, Version};

use crate::api::plain_number;

/// How deep tables may nest; the reference server's stack ends near there.
const DEPTH_MAX: usize = 7_900;
/// The length of the shortest aggregate header, such as `*0\r\n`.
const HEADER_LEN_MIN: usize = 4;

/// What a script answers.
pub(crate) struct Answers<'a> {
    /// The version of the client.
    client: Version,
    /// What the script itself asked for decides what booleans are.
    script: Version,
    /// Lua's `next`.
    next: &'a Function,
    body: Vec<u8>,
    headers: Vec<Header>,
    open: Vec<Open>,
}

/// The header of a table, written when its length is known.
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

/// A table of which only a part is written.
struct Open {
    header: usize,
    table: Table,
    /// The last key of a map or set.
    key: Value,
    /// The value of a map's key that is being written.
    value: Option<Value>,
}

impl<'a> Answers<'a> {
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

    /// Appends the reply to `out`, stopping once it is longer than `limit` bytes. Returns whether
    /// the reply is an error that was already counted.
    pub(crate) fn write(mut self, value: Value, limit: usize, out: &mut Vec<u8>) -> Result<bool> {
        let counted = self.put(value)?;
        while self.body.len() + self.headers.len() * HEADER_LEN_MIN <= limit
            && let Some(value) = self.advance()?
        {
            self.put(value)?;
        }
        self.join(out);
        Ok(counted)
    }

    /// The next value inside of the innermost open table; tables that end are closed.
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

    /// Writes a value, or opens it if it is a table with something in it.
    fn put(&mut self, value: Value) -> Result<bool> {
        let reply_version = self.client;
        let mut reply = ReplyWriter::new(&mut self.body, reply_version);
        match value {
            Value::String(text) => reply.bulk(&text.as_bytes()),
            Value::Boolean(value) => match self.script {
                Version::Resp3 => reply.boolean(value),
                Version::Resp2 if value => reply.integer(1),
                Version::Resp2 => reply.null(),
            },
            Value::Integer(number) => reply.integer(number),
            Value::Number(number) => reply.integer(whole(number)),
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

    /// Puts the headers in.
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

/// A number as an integer reply: cut off, and what does not fit is what the reference server's processor makes of it.
pub(crate) fn whole(number: f64) -> i64 {
    const LIMIT: f64 = 9_223_372_036_854_775_808.0;
    if (-LIMIT..LIMIT).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

/// Texts of C end at a zero byte.
pub(crate) fn until_zero(text: &[u8]) -> &[u8] {
    text.split(|&byte| byte == 0).next().unwrap_or_default()
}

/// An error ends before its line breaks.
fn one_line(text: &[u8]) -> &[u8] {
    let mut text = until_zero(text);
    while let [rest @ .., b'\r' | b'\n'] = text {
        text = rest;
    }
    text
}

fn status(reply: &mut ReplyWriter<'_>, text: &[u8]) {
    let mut line = vec![b'+'];
    line.extend(until_zero(text).iter().map(without_line_break));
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
    // Three bytes, whatever the script says; the reference server pads with nothing else either.
    let mut three = [b' '; 3];
    for (place, byte) in three.iter_mut().zip(until_zero(format)) {
        *place = *byte;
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
    use super::whole;

    #[test]
    fn numbers_are_cut_off() {
        for (number, integer) in [
            (3.99, 3),
            (-3.99, -3),
            (f64::NAN, i64::MIN),
            (f64::INFINITY, i64::MIN),
            (1e300, i64::MIN),
            (-1e300, i64::MIN),
            (9e18, 9_000_000_000_000_000_000),
        ] {
            assert_eq!(whole(number), integer, "{number}");
        }
    }
}
