//! The Lua `cmsgpack` library.

mod pack;
mod unpack;

use mlua::{Lua, MultiValue, Result, Table, Value};

use super::arguments::{integer_or, number, string};
use crate::memory::function;
use crate::raise::{bad_argument, fail};
use crate::return_value::truncate_to_i64;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    table.set(
        "pack",
        function(lua, |lua, args: MultiValue| {
            if args.is_empty() {
                return Err(bad_argument(lua, 0, "MessagePack pack needs input."));
            }
            let mut out = Vec::new();
            for value in &args {
                pack::pack(&mut out, value)?;
            }
            lua.create_string(out)
        })?,
    )?;
    table.set(
        "unpack",
        function(lua, |lua, args: MultiValue| unpack(lua, &args, 0, 0))?,
    )?;
    table.set(
        "unpack_one",
        function(lua, |lua, args: MultiValue| {
            let offset = integer_or(lua, &args, 1, 0)?;
            unpack(lua, &args, 1, offset)
        })?,
    )?;
    table.set(
        "unpack_limit",
        function(lua, |lua, args: MultiValue| {
            let limit = truncate_to_i64(number(lua, &args, 1)?);
            let offset = integer_or(lua, &args, 2, 0)?;
            unpack(lua, &args, limit, offset)
        })?,
    )?;
    table.set("_NAME", "cmsgpack")?;
    table.set("_VERSION", "lua-cmsgpack 0.4.0")?;
    table.set("_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo")?;
    table.set("_DESCRIPTION", "MessagePack C implementation for Lua")?;
    Ok(table)
}

/// Decodes at most `limit` MessagePack values, starting at byte `offset`.
///
/// The first Lua result is the offset of the next value, or -1 at the end of the input. The decoded
/// values follow.
///
/// As a special case, a `limit` and `offset` of 0 decode all values, and no offset is returned.
fn unpack(lua: &Lua, args: &MultiValue, limit: i64, offset: i64) -> Result<MultiValue> {
    let text = string(lua, args, 0)?;
    let all = limit == 0 && offset == 0;
    if offset < 0 || limit < 0 {
        let message = format!(
            "Invalid request to unpack with offset of {} and limit of {}.",
            offset as i32,
            text.len()
        );
        return Err(fail(lua, &message));
    }
    let start = usize::try_from(offset).unwrap_or(usize::MAX);
    let Some(input) = text.get(start..) else {
        let message = format!(
            "Start offset {} greater than input length {}.",
            offset as i32,
            text.len()
        );
        return Err(fail(lua, &message));
    };
    let limit = if all { i64::from(i32::MAX) } else { limit };
    let mut cursor = unpack::Cursor::new(lua, input);
    let mut values = Vec::new();
    let mut count = 0;
    while !cursor.is_at_end() && count < limit {
        values.push(cursor.value()?);
        count += 1;
    }
    if !all {
        let next = if cursor.is_at_end() {
            -1
        } else {
            i64::try_from(text.len() - cursor.left()).unwrap_or(-1)
        };
        values.insert(0, Value::Integer(next));
    }
    Ok(MultiValue::from_vec(values))
}
