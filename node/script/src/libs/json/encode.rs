//! The JSON serializer behind `cjson.encode`.

use mlua::{Lua, Result, Table, Value};

use super::settings::{Invalid, Settings};
use crate::api::number_of;
use crate::numbers::push_general;
use crate::raise::{fail, type_name};

/// Hard limit on nesting, regardless of `encode_max_depth`, because the encoder is recursive.
const DEPTH_MAX: i64 = 1_000;

pub(super) fn encode(lua: &Lua, settings: Settings, value: &Value) -> Result<Vec<u8>> {
    let mut writer = Writer {
        lua,
        settings,
        out: Vec::new(),
    };
    writer.value(value, 0)?;
    Ok(writer.out)
}

struct Writer<'a> {
    lua: &'a Lua,
    settings: Settings,
    out: Vec<u8>,
}

impl Writer<'_> {
    fn value(&mut self, value: &Value, depth: i64) -> Result<()> {
        match value {
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Integer(number) => self.number(*number as f64)?,
            Value::Number(number) => self.number(*number)?,
            Value::Boolean(true) => self.out.extend_from_slice(b"true"),
            Value::Boolean(false) => self.out.extend_from_slice(b"false"),
            Value::Nil => self.out.extend_from_slice(b"null"),
            value if value.is_null() => self.out.extend_from_slice(b"null"),
            Value::Table(table) => self.table(table, depth + 1)?,
            other => return Err(self.refuse(other, "type not supported")),
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: i64) -> Result<()> {
        if depth > self.settings.encode_depth.min(DEPTH_MAX) {
            let text = format!("Cannot serialise, excessive nesting ({depth})");
            return Err(fail(self.lua, &text));
        }
        match self.array_len(table)? {
            Some(len @ 1..) => self.array(table, len, depth),
            _ => self.object(table, depth),
        }
    }

    /// Returns the length of the table if it encodes as an array, or `None` for an object.
    fn array_len(&self, table: &Table) -> Result<Option<i64>> {
        let (mut max, mut items) = (0i64, 0i64);
        for pair in table.pairs::<Value, Value>() {
            let (key, value) = pair?;
            let index = match key {
                Value::Integer(index @ 1..) => index,
                Value::Number(number) if number >= 1.0 && number.floor() == number => i64::MAX,
                _ => return Ok(None),
            };
            max = max.max(index);
            items += 1;
            drop(value);
        }
        let Settings {
            sparse_ratio,
            sparse_safe,
            sparse_convert,
            ..
        } = self.settings;
        if sparse_ratio > 0 && max > items.saturating_mul(sparse_ratio) && max > sparse_safe {
            if !sparse_convert {
                return Err(self.refuse_named("table", "excessively sparse array"));
            }
            return Ok(None);
        }
        // The array length is the table's largest index, capped at `i32::MAX`. Only a sparse table
        // can have a larger index.
        Ok(Some(max.min(i64::from(i32::MAX))))
    }

    fn array(&mut self, table: &Table, len: i64, depth: i64) -> Result<()> {
        self.out.push(b'[');
        for index in 1..=len {
            if index > 1 {
                self.out.push(b',');
            }
            let value: Value = table.raw_get(index)?;
            self.value(&value, depth)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: i64) -> Result<()> {
        self.out.push(b'{');
        let mut first = true;
        for pair in table.pairs::<Value, Value>() {
            let (key, value) = pair?;
            if !core::mem::take(&mut first) {
                self.out.push(b',');
            }
            match &key {
                Value::String(text) => self.string(&text.as_bytes()),
                Value::Integer(_) | Value::Number(_) => {
                    self.out.push(b'"');
                    self.number(number_of(&key).unwrap_or(0.0))?;
                    self.out.push(b'"');
                }
                other => {
                    return Err(self.refuse(other, "table key must be a number or string"));
                }
            }
            self.out.push(b':');
            self.value(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn string(&mut self, text: &[u8]) {
        self.out.reserve(text.len() + 2);
        self.out.push(b'"');
        for &byte in text {
            match byte {
                b'"' => self.out.extend_from_slice(b"\\\""),
                b'\\' => self.out.extend_from_slice(b"\\\\"),
                b'/' => self.out.extend_from_slice(b"\\/"),
                8 => self.out.extend_from_slice(b"\\b"),
                b'\t' => self.out.extend_from_slice(b"\\t"),
                b'\n' => self.out.extend_from_slice(b"\\n"),
                12 => self.out.extend_from_slice(b"\\f"),
                b'\r' => self.out.extend_from_slice(b"\\r"),
                0..=31 | 127 => {
                    let escape = format!("\\u{byte:04x}");
                    self.out.extend_from_slice(escape.as_bytes());
                }
                other => self.out.push(other),
            }
        }
        self.out.push(b'"');
    }

    fn number(&mut self, number: f64) -> Result<()> {
        if !number.is_finite() {
            match self.settings.encode_invalid {
                Invalid::Refuse => {
                    return Err(self.refuse_named("number", "must not be NaN or Inf"));
                }
                Invalid::Null => {
                    self.out.extend_from_slice(b"null");
                    return Ok(());
                }
                Invalid::Write if number.is_nan() => {
                    self.out.extend_from_slice(b"nan");
                    return Ok(());
                }
                Invalid::Write => {}
            }
        }
        let precision = usize::try_from(self.settings.precision).unwrap_or(14);
        push_general(&mut self.out, number, precision);
        Ok(())
    }

    fn refuse(&self, value: &Value, reason: &str) -> mlua::Error {
        self.refuse_named(type_name(value), reason)
    }

    fn refuse_named(&self, kind: &str, reason: &str) -> mlua::Error {
        fail(self.lua, &format!("Cannot serialise {kind}: {reason}"))
    }
}
