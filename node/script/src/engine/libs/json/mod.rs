//! The Lua `cjson` library.
//!
//! Established JSON crates reject input that cjson accepts (`nan`, hexadecimal numbers, invalid
//! UTF-8), and scripts depend on cjson's error messages, so this module has its own codec.

mod decode;
mod encode;
mod settings;
mod token;

use core::cell::Cell;
use std::rc::Rc;

use mlua::{Lua, Result, Table, Value};

use super::arguments::{bad_argument, return_encoded, string};
use crate::engine::memory::function;
use crate::engine::stack::{Outcome, STEPS_PER_CHECK, Stack, add_steps, library_function};
pub(crate) use settings::Settings;

/// The metatable field that makes `cjson.encode` write a table as an array, even if it is empty.
const ARRAY_MARK: &str = "__is_cjson_array";

/// Creates an instance of the library that uses `settings`.
pub(super) fn library(lua: &Lua, settings: &Rc<Cell<Settings>>) -> Result<Table> {
    let table = lua.create_table()?;
    let own = Rc::clone(settings);
    table.set(
        "encode",
        library_function(lua, move |stack| {
            check_one_argument(stack)?;
            return_encoded(stack, |stack| encode::encode(stack, own.get()))
        })?,
    )?;
    let own = Rc::clone(settings);
    table.set(
        "decode",
        library_function(lua, move |stack| {
            check_one_argument(stack)?;
            let text = string(stack, 0)?.into_owned();
            stack.clear();
            decode::decode(stack, own.get(), &text)
        })?,
    )?;
    settings::add_functions(lua, &table, settings)?;
    let new = |lua: &Lua, ()| {
        add_steps(lua, STEPS_PER_CHECK)?;
        library(lua, &Rc::default())
    };
    table.set("new", function(lua, new)?)?;
    table.set("null", Value::NULL)?;
    table.set("_NAME", "cjson")?;
    table.set("_VERSION", "2.1.0")?;
    Ok(table)
}

fn check_one_argument(args: &Stack) -> Outcome {
    match args.len() {
        1 => Ok(()),
        _ => Err(bad_argument(1, "expected 1 argument")),
    }
}
