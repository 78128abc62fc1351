//! The MessagePack decoder.

use mlua::{Lua, Result, Value};

use crate::raise::{fail, fail_without_location};

/// Maximum nesting depth, which bounds the recursion of the decoder.
const DEPTH_MAX: usize = 1_000;

pub(super) struct Cursor<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    depth: usize,
}

impl<'a> Cursor<'a> {
    pub(super) const fn new(lua: &'a Lua, input: &'a [u8]) -> Self {
        Self {
            lua,
            rest: input,
            depth: 0,
        }
    }

    pub(super) const fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) const fn left(&self) -> usize {
        self.rest.len()
    }

    pub(super) fn value(&mut self) -> Result<Value> {
        let [kind] = self.take()?;
        Ok(match kind {
            0x00..=0x7f => Value::Integer(i64::from(kind)),
            0x80..=0x8f => self.map(usize::from(kind & 15))?,
            0x90..=0x9f => self.array(usize::from(kind & 15))?,
            0xa0..=0xbf => self.string(usize::from(kind & 31))?,
            0xc0 => Value::Nil,
            0xc2 => Value::Boolean(false),
            0xc3 => Value::Boolean(true),
            0xca => Value::Number(f64::from(f32::from_be_bytes(self.take()?))),
            0xcb => Value::Number(f64::from_be_bytes(self.take()?)),
            0xcc => Value::Integer(i64::from(u8::from_be_bytes(self.take()?))),
            0xcd => Value::Integer(i64::from(u16::from_be_bytes(self.take()?))),
            0xce => Value::Integer(i64::from(u32::from_be_bytes(self.take()?))),
            // Like Redis, read a uint64 as signed, so values of 2^63 or more become negative.
            0xcf => Value::Number(i64::from_be_bytes(self.take()?) as f64),
            0xd0 => Value::Integer(i64::from(i8::from_be_bytes(self.take()?))),
            0xd1 => Value::Integer(i64::from(i16::from_be_bytes(self.take()?))),
            0xd2 => Value::Integer(i64::from(i32::from_be_bytes(self.take()?))),
            0xd3 => Value::Number(i64::from_be_bytes(self.take()?) as f64),
            0xd9 => {
                let len = u8::from_be_bytes(self.take()?);
                self.string(usize::from(len))?
            }
            0xda => {
                let len = u16::from_be_bytes(self.take()?);
                self.string(usize::from(len))?
            }
            0xdb => {
                let len = u32::from_be_bytes(self.take()?);
                self.string(len as usize)?
            }
            0xdc => {
                let len = u16::from_be_bytes(self.take()?);
                self.array(usize::from(len))?
            }
            0xdd => {
                let len = u32::from_be_bytes(self.take()?);
                self.array(len as usize)?
            }
            0xde => {
                let len = u16::from_be_bytes(self.take()?);
                self.map(usize::from(len))?
            }
            0xdf => {
                let len = u32::from_be_bytes(self.take()?);
                self.map(len as usize)?
            }
            0xe0..=0xff => Value::Integer(i64::from(kind.cast_signed())),
            _ => return Err(fail(self.lua, "Bad data format in input.")),
        })
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (taken, rest) = self
            .rest
            .split_first_chunk()
            .ok_or_else(|| self.missing())?;
        self.rest = rest;
        Ok(*taken)
    }

    fn string(&mut self, len: usize) -> Result<Value> {
        let (text, rest) = self
            .rest
            .split_at_checked(len)
            .ok_or_else(|| self.missing())?;
        self.rest = rest;
        Ok(Value::String(self.lua.create_string(text)?))
    }

    fn array(&mut self, len: usize) -> Result<Value> {
        self.descend()?;
        let table = self.lua.create_table()?;
        for index in 1..=len {
            let value = self.value()?;
            table.raw_seti(index, value)?;
        }
        self.depth -= 1;
        Ok(Value::Table(table))
    }

    fn map(&mut self, len: usize) -> Result<Value> {
        self.descend()?;
        let table = self.lua.create_table()?;
        for _ in 0..len {
            let (key, value) = (self.value()?, self.value()?);
            match &key {
                Value::Nil => return Err(fail_without_location("table index is nil")),
                Value::Number(number) if number.is_nan() => {
                    return Err(fail_without_location("table index is NaN"));
                }
                _ => table.raw_set(key, value)?,
            }
        }
        self.depth -= 1;
        Ok(Value::Table(table))
    }

    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth <= DEPTH_MAX {
            return Ok(());
        }
        let text = "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)";
        Err(fail(self.lua, text))
    }

    fn missing(&self) -> mlua::Error {
        fail(self.lua, "Missing bytes in input.")
    }
}
