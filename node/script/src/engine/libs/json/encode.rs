//! The JSON serializer behind `cjson.encode`.

use super::ARRAY_MARK;
use super::settings::{Invalid, Settings};
use crate::engine::libs::arguments::fail;
use crate::engine::memory::is_oversized;
use crate::engine::numbers::push_general;
use crate::engine::stack::{Failure, Item, Outcome, Stack, TABLE_LEN_MAX};

/// Hard limit on nesting, regardless of `encode_max_depth`, because the encoder is recursive. Each
/// level also takes two of the 8000 values that fit on the Lua stack.
const DEPTH_MAX: i64 = 1_000;

/// Hard limit on the length of an array, regardless of `encode_sparse_array`, because each gap is
/// written as `null`. The array part and the hash part of a table cannot hold more entries.
const ARRAY_LEN_MAX: i32 = 2 * TABLE_LEN_MAX as i32;

/// Whether each byte needs an escape sequence in a string.
static IS_ESCAPED: [bool; 256] = {
    let (mut table, mut byte) = ([false; 256], 0);
    while byte < table.len() {
        table[byte] = matches!(byte as u8, 0..=31 | b'"' | b'/' | b'\\' | 127);
        byte += 1;
    }
    table
};

/// Encodes the only value on the stack.
pub(super) fn encode(stack: &mut Stack, settings: Settings) -> Outcome<Vec<u8>> {
    let mut writer = Writer {
        settings,
        out: Vec::with_capacity(256),
    };
    writer.value(stack, 0)?;
    Ok(writer.out)
}

/// An encoder whose methods read the value on top of the Lua stack.
struct Writer {
    settings: Settings,
    out: Vec<u8>,
}

impl Writer {
    fn value(&mut self, stack: &mut Stack, depth: i64) -> Outcome {
        if is_oversized(self.out.len()) {
            return Err(Failure::NO_MEMORY);
        }
        match stack.last() {
            Item::Text(text) => self.string(text),
            Item::Number(number) => self.number(number)?,
            Item::Boolean(true) => self.out.extend_from_slice(b"true"),
            Item::Boolean(false) => self.out.extend_from_slice(b"false"),
            Item::Nil | Item::LightUserData(0) => self.out.extend_from_slice(b"null"),
            Item::Table => self.table(stack, depth + 1)?,
            other => return Err(refuse(other.type_name(), "type not supported")),
        }
        Ok(())
    }

    fn table(&mut self, stack: &mut Stack, depth: i64) -> Outcome {
        if depth > self.settings.encode_depth.min(DEPTH_MAX) {
            return Err(fail(&format!(
                "Cannot serialise, excessive nesting ({depth})"
            )));
        }
        if stack.has_metafield(ARRAY_MARK) {
            let len = stack.table_len();
            return self.array(stack, len, depth);
        }
        match self.array_len(stack)? {
            Some(len @ 1..) => self.array(stack, len, depth),
            _ => self.object(stack, depth),
        }
    }

    /// Returns the length of the table if it encodes as an array, or `None` for an object.
    fn array_len(&self, stack: &mut Stack) -> Outcome<Option<i32>> {
        let (mut max, mut items, mut is_array) = (0i64, 0i64, true);
        stack.for_each_pair(|key, _| {
            match key {
                // As in Redis, a key beyond 32 bits makes the table an object.
                Item::Number(key) if key >= 1.0 && f64::from(key as i32) == key => {
                    max = max.max(key as i64);
                }
                _ => is_array = false,
            }
            items += 1;
            Ok(is_array)
        })?;
        if !is_array {
            return Ok(None);
        }
        let Settings {
            sparse_ratio,
            sparse_safe,
            sparse_convert,
            ..
        } = self.settings;
        if sparse_ratio > 0 && max > items.saturating_mul(sparse_ratio) && max > sparse_safe {
            if !sparse_convert {
                return Err(refuse("table", "excessively sparse array"));
            }
            return Ok(None);
        }
        Ok(i32::try_from(max).ok())
    }

    fn array(&mut self, stack: &mut Stack, len: i32, depth: i64) -> Outcome {
        if len > ARRAY_LEN_MAX {
            return Err(refuse("table", "excessively sparse array"));
        }
        self.out.push(b'[');
        for index in 1..=len {
            if index > 1 {
                self.out.push(b',');
            }
            stack.push_element(index);
            self.value(stack, depth)?;
            stack.pop();
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, stack: &mut Stack, depth: i64) -> Outcome {
        self.out.push(b'{');
        let mut first = true;
        stack.for_each_pair(|key, stack| {
            if !core::mem::take(&mut first) {
                self.out.push(b',');
            }
            match key {
                Item::Text(text) => self.string(text),
                Item::Number(number) => {
                    self.out.push(b'"');
                    self.number(number)?;
                    self.out.push(b'"');
                }
                other => {
                    let reason = "table key must be a number or string";
                    return Err(refuse(other.type_name(), reason));
                }
            }
            self.out.push(b':');
            self.value(stack, depth)?;
            Ok(true)
        })?;
        self.out.push(b'}');
        Ok(())
    }

    fn string(&mut self, text: &[u8]) {
        self.out.reserve(text.len() + 2);
        self.out.push(b'"');
        let mut rest = text;
        loop {
            let plain = rest
                .iter()
                .take_while(|&&byte| !IS_ESCAPED[usize::from(byte)]);
            let plain = rest.split_off(..plain.count()).unwrap_or_default();
            self.out.extend_from_slice(plain);
            let Some(&byte) = rest.split_off_first() else {
                break;
            };
            match byte {
                b'"' => self.out.extend_from_slice(b"\\\""),
                b'\\' => self.out.extend_from_slice(b"\\\\"),
                b'/' => self.out.extend_from_slice(b"\\/"),
                8 => self.out.extend_from_slice(b"\\b"),
                b'\t' => self.out.extend_from_slice(b"\\t"),
                b'\n' => self.out.extend_from_slice(b"\\n"),
                12 => self.out.extend_from_slice(b"\\f"),
                b'\r' => self.out.extend_from_slice(b"\\r"),
                _ => {
                    let escape = format!("\\u{byte:04x}");
                    self.out.extend_from_slice(escape.as_bytes());
                }
            }
        }
        self.out.push(b'"');
    }

    fn number(&mut self, number: f64) -> Outcome {
        if !number.is_finite() {
            match self.settings.encode_invalid {
                Invalid::Refuse => {
                    return Err(refuse("number", "must not be NaN or Inf"));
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
}

fn refuse(kind: &str, reason: &str) -> Failure {
    fail(&format!("Cannot serialise {kind}: {reason}"))
}
