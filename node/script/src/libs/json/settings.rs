//! The settings of `cjson`. As in Redis, a change made by one script affects all scripts.

use core::cell::Cell;
use std::rc::Rc;

use mlua::{Lua, MultiValue, Result, Table, Value};

use super::super::arguments::{integer_or, string};
use crate::memory::function;
use crate::raise::bad_argument;

/// The policy for encoding NaN and infinity, which JSON cannot represent.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Invalid {
    Refuse,
    Write,
    Null,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) sparse_convert: bool,
    pub(super) sparse_ratio: i64,
    pub(super) sparse_safe: i64,
    pub(super) encode_depth: i64,
    pub(super) decode_depth: i64,
    pub(super) precision: i64,
    pub(super) keep_buffer: bool,
    pub(super) encode_invalid: Invalid,
    pub(super) decode_invalid: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth: 1000,
            decode_depth: 1000,
            precision: 14,
            keep_buffer: true,
            encode_invalid: Invalid::Refuse,
            decode_invalid: true,
        }
    }
}

const INT_MAX: i64 = i32::MAX as i64;

pub(super) fn add_functions(lua: &Lua, table: &Table, settings: &Rc<Cell<Settings>>) -> Result<()> {
    add(
        lua,
        table,
        settings,
        "encode_sparse_array",
        3,
        |lua, args, it| {
            it.sparse_convert = switch(lua, args, it.sparse_convert)?;
            it.sparse_ratio = integer(lua, args, 1, it.sparse_ratio, 0, INT_MAX)?;
            it.sparse_safe = integer(lua, args, 2, it.sparse_safe, 0, INT_MAX)?;
            Ok(vec![
                Value::Boolean(it.sparse_convert),
                Value::Integer(it.sparse_ratio),
                Value::Integer(it.sparse_safe),
            ])
        },
    )?;
    add(
        lua,
        table,
        settings,
        "encode_max_depth",
        1,
        |lua, args, it| {
            it.encode_depth = integer(lua, args, 0, it.encode_depth, 1, INT_MAX)?;
            Ok(vec![Value::Integer(it.encode_depth)])
        },
    )?;
    add(
        lua,
        table,
        settings,
        "decode_max_depth",
        1,
        |lua, args, it| {
            it.decode_depth = integer(lua, args, 0, it.decode_depth, 1, INT_MAX)?;
            Ok(vec![Value::Integer(it.decode_depth)])
        },
    )?;
    add(
        lua,
        table,
        settings,
        "encode_number_precision",
        1,
        |lua, args, it| {
            it.precision = integer(lua, args, 0, it.precision, 1, 14)?;
            Ok(vec![Value::Integer(it.precision)])
        },
    )?;
    add(
        lua,
        table,
        settings,
        "encode_keep_buffer",
        1,
        |lua, args, it| {
            it.keep_buffer = switch(lua, args, it.keep_buffer)?;
            Ok(vec![Value::Boolean(it.keep_buffer)])
        },
    )?;
    add(
        lua,
        table,
        settings,
        "encode_invalid_numbers",
        1,
        |lua, args, it| {
            it.encode_invalid = invalid(lua, args, it.encode_invalid)?;
            Ok(vec![match it.encode_invalid {
                Invalid::Refuse => Value::Boolean(false),
                Invalid::Write => Value::Boolean(true),
                Invalid::Null => Value::String(lua.create_string("null")?),
            }])
        },
    )?;
    add(
        lua,
        table,
        settings,
        "decode_invalid_numbers",
        1,
        |lua, args, it| {
            it.decode_invalid = switch(lua, args, it.decode_invalid)?;
            Ok(vec![Value::Boolean(it.decode_invalid)])
        },
    )
}

type Change = fn(&Lua, &MultiValue, &mut Settings) -> Result<Vec<Value>>;

fn add(
    lua: &Lua,
    table: &Table,
    settings: &Rc<Cell<Settings>>,
    name: &str,
    arguments: usize,
    change: Change,
) -> Result<()> {
    let settings = Rc::clone(settings);
    let function = function(lua, move |lua, args: MultiValue| {
        if args.len() > arguments {
            return Err(bad_argument(lua, arguments + 1, "found too many arguments"));
        }
        let mut changed = settings.get();
        let shown = change(lua, &args, &mut changed);
        settings.set(changed);
        Ok(MultiValue::from_vec(shown?))
    })?;
    table.set(name, function)
}

fn integer(
    lua: &Lua,
    args: &MultiValue,
    index: usize,
    current: i64,
    min: i64,
    max: i64,
) -> Result<i64> {
    if matches!(args.get(index), None | Some(Value::Nil)) {
        return Ok(current);
    }
    // Wrap like a cast to a C `int`.
    let wanted = i64::from(integer_or(lua, args, index, current)? as i32);
    if (min..=max).contains(&wanted) {
        return Ok(wanted);
    }
    let text = format!("expected integer between {min} and {max}");
    Err(bad_argument(lua, 1, &text))
}

fn switch(lua: &Lua, args: &MultiValue, current: bool) -> Result<bool> {
    match args.front() {
        None | Some(Value::Nil) => Ok(current),
        Some(Value::Boolean(value)) => Ok(*value),
        Some(_) => Ok(option_index(lua, args, &["off", "on"])? == 1),
    }
}

fn invalid(lua: &Lua, args: &MultiValue, current: Invalid) -> Result<Invalid> {
    match args.front() {
        None | Some(Value::Nil) => Ok(current),
        Some(Value::Boolean(true)) => Ok(Invalid::Write),
        Some(Value::Boolean(false)) => Ok(Invalid::Refuse),
        Some(_) => Ok(match option_index(lua, args, &["off", "on", "null"])? {
            0 => Invalid::Refuse,
            1 => Invalid::Write,
            _ => Invalid::Null,
        }),
    }
}

/// Returns the index of the first argument in `options`, like `luaL_checkoption`.
fn option_index(lua: &Lua, args: &MultiValue, options: &[&str]) -> Result<usize> {
    let given = string(lua, args, 0)?;
    let known = options.iter().position(|word| word.as_bytes() == given);
    known.ok_or_else(|| {
        let text = format!("invalid option '{}'", String::from_utf8_lossy(&given));
        bad_argument(lua, 1, &text)
    })
}
