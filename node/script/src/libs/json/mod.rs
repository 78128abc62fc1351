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

use mlua::{Lua, MultiValue, Result, Table, Value};

use crate::memory::function;
use crate::raise::bad_argument;
use settings::Settings;

/// Creates an instance of the library with independent settings.
pub(super) fn library(lua: &Lua) -> Result<Table> {
    let settings = Rc::new(Cell::new(Settings::default()));
    let table = lua.create_table()?;
    let own = Rc::clone(&settings);
    table.set(
        "encode",
        function(lua, move |lua, args: MultiValue| {
            let value = only_argument(lua, &args)?;
            let text = encode::encode(lua, own.get(), value)?;
            lua.create_string(text)
        })?,
    )?;
    let own = Rc::clone(&settings);
    table.set(
        "decode",
        function(lua, move |lua, args: MultiValue| {
            only_argument(lua, &args)?;
            let text = super::arguments::string(lua, &args, 0)?;
            decode::decode(lua, own.get(), &text)
        })?,
    )?;
    settings::add_functions(lua, &table, &settings)?;
    table.set("new", function(lua, |lua, ()| library(lua))?)?;
    table.set("null", Value::NULL)?;
    table.set("_NAME", "cjson")?;
    table.set("_VERSION", "2.1.0")?;
    Ok(table)
}

fn only_argument<'a>(lua: &Lua, args: &'a MultiValue) -> Result<&'a Value> {
    match (args.len(), args.front()) {
        (1, Some(value)) => Ok(value),
        _ => Err(bad_argument(lua, 1, "expected 1 argument")),
    }
}
