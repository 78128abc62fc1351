//! Argument checks for library functions, equivalent to Lua's `luaL_check*` helpers.

use mlua::{Lua, MultiValue, Result, Value};

use crate::api::{number_of, text_of};
use crate::raise::wrong_type;
use crate::return_value::truncate_to_i64;

/// Returns the argument at the zero-based `index` as a string, coercing numbers.
pub(crate) fn string(lua: &Lua, args: &MultiValue, index: usize) -> Result<Vec<u8>> {
    let given = args.get(index);
    given
        .and_then(text_of)
        .ok_or_else(|| wrong_type(lua, index + 1, "string", given))
}

/// Returns the argument at `index` as a number, coercing numeric strings.
pub(crate) fn number(lua: &Lua, args: &MultiValue, index: usize) -> Result<f64> {
    let given = args.get(index);
    given
        .and_then(number_of)
        .ok_or_else(|| wrong_type(lua, index + 1, "number", given))
}

/// Returns the argument at `index` as an integer, or `default` if it is missing or nil.
pub(crate) fn integer_or(lua: &Lua, args: &MultiValue, index: usize, default: i64) -> Result<i64> {
    match args.get(index) {
        None | Some(Value::Nil) => Ok(default),
        Some(_) => number(lua, args, index).map(truncate_to_i64),
    }
}
