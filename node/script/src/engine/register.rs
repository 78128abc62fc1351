//! `redis.register_function`, which a library calls while it is being loaded.

use std::collections::BTreeMap;

use mlua::{Lua, MultiValue, RegistryKey, Result, Table, Value};

use crate::engine::api::text_of;
use crate::engine::raise::fail_reply;
use crate::engine::stack::{STEPS_PER_CHECK, add_steps};
use crate::engine::vm::Shared;
use crate::shebang::{BAD_NAME, ScriptFlags, is_valid_name};

/// The functions of the library that is being loaded.
#[derive(Debug, Default)]
pub(crate) struct Registering {
    pub(crate) functions: BTreeMap<Vec<u8>, Registered>,
}

/// The arguments of one `redis.register_function` call, except for the name.
#[derive(Debug)]
pub(crate) struct Registered {
    pub(crate) callback: RegistryKey,
    pub(crate) description: Option<Vec<u8>>,
    pub(crate) flags: ScriptFlags,
}

/// Implements `redis.register_function`, with `(name, callback)` or a table of named arguments.
pub(crate) fn register(lua: &Lua, shared: &Shared, args: &MultiValue) -> Result<()> {
    let mut registering = shared.registering.borrow_mut();
    let Some(registering) = registering.as_mut() else {
        return Err(fail_reply(
            b"redis.register_function can only be called on FUNCTION LOAD command",
        ));
    };
    let (name, registered) = match args.len() {
        1 => named(lua, args.front())?,
        2 => positional(lua, args)?,
        _ => {
            return Err(fail_reply(
                b"wrong number of arguments to redis.register_function",
            ));
        }
    };
    if !is_valid_name(&name) {
        return Err(fail_reply(BAD_NAME.as_bytes()));
    }
    if registering.functions.contains_key(&name) {
        return Err(fail_reply(b"Function already exists in the library"));
    }
    registering.functions.insert(name, registered);
    Ok(())
}

fn positional(lua: &Lua, args: &MultiValue) -> Result<(Vec<u8>, Registered)> {
    let Some(name) = args.front().and_then(text_of) else {
        return Err(fail_reply(
            b"first argument to redis.register_function must be a string",
        ));
    };
    let Some(Value::Function(callback)) = args.get(1) else {
        return Err(fail_reply(
            b"second argument to redis.register_function must be a function",
        ));
    };
    let registered = Registered {
        callback: lua.create_registry_value(callback)?,
        description: None,
        flags: ScriptFlags::empty(),
    };
    Ok((name, registered))
}

fn named(lua: &Lua, argument: Option<&Value>) -> Result<(Vec<u8>, Registered)> {
    let Some(Value::Table(table)) = argument else {
        return Err(fail_reply(
            b"calling redis.register_function with a single argument is only applicable to Lua table (representing \
              named arguments).",
        ));
    };
    // The table may hold any amount of data.
    add_steps(lua, STEPS_PER_CHECK)?;
    let (mut name, mut description, mut callback) = (None, None, None);
    let mut flags = ScriptFlags::empty();
    for pair in table.pairs::<Value, Value>() {
        let (key, value) = pair?;
        let Some(key) = text_of(&key) else {
            return Err(fail_reply(
                b"named argument key given to redis.register_function is not a string",
            ));
        };
        match key.to_ascii_lowercase().as_slice() {
            b"function_name" => name = Some(text(&value, "function_name")?),
            b"description" => description = Some(text(&value, "description")?),
            b"callback" => match value {
                Value::Function(function) => callback = Some(function),
                _ => {
                    return Err(fail_reply(
                        b"callback argument given to redis.register_function must be a function",
                    ));
                }
            },
            b"flags" => flags = read_flags(&value)?,
            _ => {
                return Err(fail_reply(
                    b"unknown argument given to redis.register_function",
                ));
            }
        }
    }
    let name = name
        .ok_or_else(|| fail_reply(b"redis.register_function must get a function name argument"))?;
    let callback = callback
        .ok_or_else(|| fail_reply(b"redis.register_function must get a callback argument"))?;
    let registered = Registered {
        callback: lua.create_registry_value(callback)?,
        description,
        flags,
    };
    Ok((name, registered))
}

fn text(value: &Value, argument: &str) -> Result<Vec<u8>> {
    text_of(value).ok_or_else(|| {
        let text = format!("{argument} argument given to redis.register_function must be a string");
        fail_reply(text.as_bytes())
    })
}

fn read_flags(value: &Value) -> Result<ScriptFlags> {
    let Value::Table(table) = value else {
        return Err(fail_reply(
            b"flags argument to redis.register_function must be a table representing function flags",
        ));
    };
    flags_of(table)
}

fn flags_of(table: &Table) -> Result<ScriptFlags> {
    let mut flags = ScriptFlags::empty();
    for index in 1.. {
        let value: Value = table.raw_get(index)?;
        if value.is_nil() {
            break;
        }
        let name = text_of(&value).unwrap_or_default().to_ascii_lowercase();
        flags |=
            ScriptFlags::from_flag_name(&name).ok_or_else(|| fail_reply(b"unknown flag given"))?;
    }
    Ok(flags)
}
