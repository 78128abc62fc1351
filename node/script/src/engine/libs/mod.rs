//! The Lua libraries that Redis adds to the standard ones: `bit`, `cjson`, `cmsgpack` and `struct`.

mod arguments;
mod bits;
mod json;
mod msgpack;
mod structs;

use mlua::{Lua, Result, Table};

use crate::engine::user_state::UserState;
pub(crate) use json::Settings as JsonSettings;

pub(crate) fn add(lua: &Lua, native: &Table, user: &UserState) -> Result<()> {
    native.set("bit", bits::library(lua)?)?;
    native.set("cjson", json::library(lua, &user.json)?)?;
    native.set("cmsgpack", msgpack::library(lua)?)?;
    native.set("struct", structs::library(lua)?)
}
