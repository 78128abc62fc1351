//! Errors that Rust callbacks raise in a script.
//!
//! mlua wraps a Rust error in an opaque userdata. `prelude.lua` converts that userdata to the value
//! that Redis would raise: a string, or a table with an `err` field. The function behind
//! `redis.call` (see `invoke.rs`) bypasses mlua and raises such a table directly.

use core::fmt;

use mlua::{Error, Lua, Table, Value};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Raised {
    /// An error that the script sees as a plain string, like the errors that Lua itself raises.
    Text(Vec<u8>),
    /// A table whose `err` field holds this error code and message.
    Reply(Vec<u8>),
}

impl fmt::Display for Raised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Text(text) | Self::Reply(text)) = self;
        f.write_str(&String::from_utf8_lossy(text))
    }
}

impl core::error::Error for Raised {}

/// Returns a string error, prefixed with the script location of the call.
pub(crate) fn fail(lua: &Lua, text: &str) -> Error {
    fail_bytes(lua, text.as_bytes())
}

pub(crate) fn fail_bytes(lua: &Lua, text: &[u8]) -> Error {
    let mut raised = caller(lua).into_bytes();
    raised.extend_from_slice(text);
    Error::external(Raised::Text(raised))
}

/// Returns Lua's standard `bad argument` error for the running function.
pub(crate) fn bad_argument(lua: &Lua, position: usize, text: &str) -> Error {
    let function = lua.inspect_stack(0, |frame| frame.names().name.map(|name| name.into_owned()));
    let function = function.flatten().unwrap_or_else(|| "?".to_owned());
    fail(
        lua,
        &format!("bad argument #{position} to '{function}' ({text})"),
    )
}

pub(crate) fn wrong_type(lua: &Lua, position: usize, wanted: &str, got: Option<&Value>) -> Error {
    let got = got.map_or("no value", type_name);
    bad_argument(lua, position, &format!("{wanted} expected, got {got}"))
}

/// Returns an error that scripts see as the table `{err = text}`. [`with_code`] normalizes the
/// text.
pub(crate) fn fail_reply(text: &[u8]) -> Error {
    Error::external(Raised::Reply(with_code(text)))
}

/// Returns the type name that Lua's `type` function would report.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::LightUserData(_) | Value::UserData(_) | Value::Error(_) => "userdata",
        Value::Integer(_) | Value::Number(_) => "number",
        other => other.type_name(),
    }
}

/// Normalizes an error to `CODE message`. `-CODE message` keeps its code; any other text gets
/// `ERR`. Line breaks around the message are removed.
pub(crate) fn with_code(text: &[u8]) -> Vec<u8> {
    let (code, message) = match text.strip_prefix(b"-") {
        None => (&b"ERR"[..], text),
        Some(text) => match text.iter().position(|&byte| byte == b' ') {
            None => (&b"ERR"[..], text),
            Some(space) => (
                text.get(..space).unwrap_or_default(),
                text.get(space + 1..).unwrap_or_default(),
            ),
        },
    };
    [code, b" ", trim_line_breaks(message)].concat()
}

fn trim_line_breaks(mut text: &[u8]) -> &[u8] {
    while let [b'\r' | b'\n', rest @ ..] | [rest @ .., b'\r' | b'\n'] = text {
        text = rest;
    }
    text
}

/// Creates the table `{err = text}`, which represents an error reply in Lua.
pub(crate) fn error_table(lua: &Lua, text: &[u8]) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("err", lua.create_string(text)?)?;
    Ok(table)
}

/// Converts an mlua error object to the value that scripts see. Other values are unchanged.
pub(crate) fn unwrap_error(lua: &Lua, object: &Value) -> mlua::Result<Value> {
    let Value::Error(error) = object else {
        return Ok(object.clone());
    };
    match error.downcast_ref::<Raised>() {
        Some(Raised::Text(text)) => Ok(Value::String(lua.create_string(text)?)),
        Some(Raised::Reply(text)) => Ok(Value::Table(error_table(lua, text)?)),
        None => Ok(Value::String(lua.create_string(plain_text(error))?)),
    }
}

/// Returns the message for an error of mlua itself, such as out of memory or stack overflow.
fn plain_text(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, .. } => plain_text(cause),
        Error::MemoryError(_) => "not enough memory".to_owned(),
        Error::StackError => "stack overflow".to_owned(),
        other => other.to_string(),
    }
}

/// Returns the location of the running function's caller, such as `user_script:1: `, if known.
fn caller(lua: &Lua) -> String {
    let location = lua.inspect_stack(1, |frame| {
        let line = frame.current_line()?;
        let source = frame.source().short_src?.into_owned();
        Some(format!("{source}:{line}: "))
    });
    location.flatten().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_message_keeps_its_error_code_or_gets_err_prefix() {
        for (given, shown) in [
            ("-WRONGTYPE Operation\r\n", "WRONGTYPE Operation"),
            ("plain words", "ERR plain words"),
            ("-ERR", "ERR ERR"),
            ("", "ERR "),
        ] {
            assert_eq!(with_code(given.as_bytes()), shown.as_bytes(), "{given:?}");
        }
    }
}
