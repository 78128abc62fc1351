//! Arguments of library functions, checked as Lua's own library of C helpers checks them.

use mlua::{Lua, MultiValue, Result, Value};

use crate::api::{number_of, text_of};
use crate::raise::wrong_type;
use crate::return_value::whole;

/// Argument `index` (from 0) as a string; numbers are strings too.
pub(crate) fn string(lua: &Lua, args: &MultiValue, index: usize) -> Result<Vec<u8>> {
    let given = args.get(index);
    given
        .and_then(text_of)
        .ok_or_else(|| wrong_type(lua, index + 1, "string", given))
}

/// Argument `index` as a number; strings that spell one are numbers too.
pub(crate) fn number(lua: &Lua, args: &MultiValue, index: usize) -> Result<f64> {
    let given = args.get(index);
    given
        .and_then(number_of)
        .ok_or_else(|| wrong_type(lua, index + 1, "number", given))
}

/// Argument `index` as an integer, or this one if it is missing.
pub(crate) fn integer_or(lua: &Lua, args: &MultiValue, index: usize, default: i64) -> Result<i64> {
    match args.get(index) {
        None | Some(Value::Nil) => Ok(default),
        Some(_) => number(lua, args, index).map(whole),
    }
}
