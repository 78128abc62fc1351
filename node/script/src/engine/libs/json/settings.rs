//! The settings of `cjson`. A change affects the later scripts of the same user.

use core::cell::Cell;
use std::rc::Rc;

use mlua::{Lua, Result, Table};

use crate::engine::libs::arguments::{bad_argument, integer_or, string};
use crate::engine::stack::{Item, Outcome, Stack, library_function};

/// The policy for encoding NaN and infinity, which JSON cannot represent.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Invalid {
    Refuse,
    Write,
    Null,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Settings {
    pub(super) sparse_convert: bool,
    pub(super) sparse_ratio: i64,
    pub(super) sparse_safe: i64,
    pub(super) encode_depth: i64,
    pub(super) decode_depth: i64,
    pub(super) precision: i64,
    pub(super) keep_buffer: bool,
    pub(super) encode_invalid: Invalid,
    pub(super) decode_invalid: bool,
    /// `decode_array_with_array_mt`.
    pub(super) mark_arrays: bool,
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
            mark_arrays: false,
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
        |args, it| {
            it.sparse_convert = switch(args, it.sparse_convert)?;
            it.sparse_ratio = integer(args, 1, it.sparse_ratio, 0, INT_MAX)?;
            it.sparse_safe = integer(args, 2, it.sparse_safe, 0, INT_MAX)?;
            Ok(vec![
                Item::Boolean(it.sparse_convert),
                Item::Number(it.sparse_ratio as f64),
                Item::Number(it.sparse_safe as f64),
            ])
        },
    )?;
    add(lua, table, settings, "encode_max_depth", 1, |args, it| {
        it.encode_depth = integer(args, 0, it.encode_depth, 1, INT_MAX)?;
        Ok(vec![Item::Number(it.encode_depth as f64)])
    })?;
    add(lua, table, settings, "decode_max_depth", 1, |args, it| {
        it.decode_depth = integer(args, 0, it.decode_depth, 1, INT_MAX)?;
        Ok(vec![Item::Number(it.decode_depth as f64)])
    })?;
    add(
        lua,
        table,
        settings,
        "encode_number_precision",
        1,
        |args, it| {
            it.precision = integer(args, 0, it.precision, 1, 14)?;
            Ok(vec![Item::Number(it.precision as f64)])
        },
    )?;
    add(
        lua,
        table,
        settings,
        "decode_array_with_array_mt",
        1,
        |args, it| {
            it.mark_arrays = switch(args, it.mark_arrays)?;
            Ok(vec![Item::Boolean(it.mark_arrays)])
        },
    )?;
    add(lua, table, settings, "encode_keep_buffer", 1, |args, it| {
        it.keep_buffer = switch(args, it.keep_buffer)?;
        Ok(vec![Item::Boolean(it.keep_buffer)])
    })?;
    add(
        lua,
        table,
        settings,
        "encode_invalid_numbers",
        1,
        |args, it| {
            it.encode_invalid = invalid(args, it.encode_invalid)?;
            Ok(vec![match it.encode_invalid {
                Invalid::Refuse => Item::Boolean(false),
                Invalid::Write => Item::Boolean(true),
                Invalid::Null => Item::Text(b"null"),
            }])
        },
    )?;
    add(
        lua,
        table,
        settings,
        "decode_invalid_numbers",
        1,
        |args, it| {
            it.decode_invalid = switch(args, it.decode_invalid)?;
            Ok(vec![Item::Boolean(it.decode_invalid)])
        },
    )
}

type Change = fn(&Stack, &mut Settings) -> Outcome<Vec<Item<'static>>>;

fn add(
    lua: &Lua,
    table: &Table,
    settings: &Rc<Cell<Settings>>,
    name: &str,
    arguments: usize,
    change: Change,
) -> Result<()> {
    let settings = Rc::clone(settings);
    let function = library_function(lua, move |args| {
        if args.len() > arguments {
            return Err(bad_argument(arguments + 1, "found too many arguments"));
        }
        let mut changed = settings.get();
        let shown = change(args, &mut changed);
        settings.set(changed);
        args.clear();
        for item in shown? {
            match item {
                Item::Boolean(value) => args.push_boolean(value),
                Item::Number(number) => args.push_number(number),
                Item::Text(text) => args.push_text(text),
                _ => args.push_nil(),
            }
        }
        Ok(())
    })?;
    table.set(name, function)
}

fn integer(args: &Stack, index: usize, current: i64, min: i64, max: i64) -> Outcome<i64> {
    if matches!(args.get(index), None | Some(Item::Nil)) {
        return Ok(current);
    }
    // Wrap like a cast to a C `int`.
    let wanted = i64::from(integer_or(args, index, current)? as i32);
    if (min..=max).contains(&wanted) {
        return Ok(wanted);
    }
    let text = format!("expected integer between {min} and {max}");
    Err(bad_argument(1, &text))
}

fn switch(args: &Stack, current: bool) -> Outcome<bool> {
    match args.get(0) {
        None | Some(Item::Nil) => Ok(current),
        Some(Item::Boolean(value)) => Ok(value),
        Some(_) => Ok(option_index(args, &["off", "on"])? == 1),
    }
}

fn invalid(args: &Stack, current: Invalid) -> Outcome<Invalid> {
    match args.get(0) {
        None | Some(Item::Nil) => Ok(current),
        Some(Item::Boolean(true)) => Ok(Invalid::Write),
        Some(Item::Boolean(false)) => Ok(Invalid::Refuse),
        Some(_) => Ok(match option_index(args, &["off", "on", "null"])? {
            0 => Invalid::Refuse,
            1 => Invalid::Write,
            _ => Invalid::Null,
        }),
    }
}

/// Returns the index of the first argument in `options`, like `luaL_checkoption`.
fn option_index(args: &Stack, options: &[&str]) -> Outcome<usize> {
    let given = string(args, 0)?;
    let known = options.iter().position(|word| word.as_bytes() == &*given);
    known.ok_or_else(|| {
        let text = format!("invalid option '{}'", String::from_utf8_lossy(&given));
        bad_argument(1, &text)
    })
}
