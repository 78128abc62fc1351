//! The Lua `cmsgpack` library.

mod pack;
mod unpack;

use mlua::{Lua, Result, Table};

use super::arguments::{bad_argument, fail, integer_or, number, return_encoded, string};
use crate::engine::return_value::truncate_to_i64;
use crate::engine::stack::{Outcome, Stack, library_function};

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    let add = |name, function: fn(&mut Stack) -> Outcome| {
        table.set(name, library_function(lua, function)?)
    };
    add("pack", |args| {
        if args.len() == 0 {
            return Err(bad_argument(0, "MessagePack pack needs input."));
        }
        return_encoded(args, pack::pack)
    })?;
    add("unpack", |args| unpack(args, 0, 0))?;
    add("unpack_one", |args| {
        let offset = integer_or(args, 1, 0)?;
        unpack(args, 1, offset)
    })?;
    add("unpack_limit", |args| {
        let limit = truncate_to_i64(number(args, 1)?);
        let offset = integer_or(args, 2, 0)?;
        unpack(args, limit, offset)
    })?;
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
fn unpack(stack: &mut Stack, limit: i64, offset: i64) -> Outcome {
    let text = string(stack, 0)?.into_owned();
    let all = limit == 0 && offset == 0;
    if offset < 0 || limit < 0 {
        let message = format!(
            "Invalid request to unpack with offset of {} and limit of {}.",
            offset as i32,
            text.len()
        );
        return Err(fail(&message));
    }
    let start = usize::try_from(offset).unwrap_or(usize::MAX);
    let Some(input) = text.get(start..) else {
        let message = format!(
            "Start offset {} greater than input length {}.",
            offset as i32,
            text.len()
        );
        return Err(fail(&message));
    };
    let limit = if all { i64::from(i32::MAX) } else { limit };
    stack.clear();
    let mut cursor = unpack::Cursor::new(stack, input);
    let mut count = 0;
    while cursor.left() > 0 && count < limit {
        cursor.value()?;
        count += 1;
    }
    let left = cursor.left();
    if !all {
        stack.push_number(if left == 0 {
            -1.0
        } else {
            (text.len() - left) as f64
        });
        stack.move_to_bottom();
    }
    Ok(())
}
