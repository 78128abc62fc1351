//! Errors that functions of ours raise in a script.
//!
//! The bridge to Lua turns an error of a Rust function into an object that only we can read. The prelude shows it to
//! scripts as what the reference server would have raised: a text, or a table whose `err` holds one. The function that reaches
//! the host does not pass the bridge, and raises such a table itself.

use core::fmt;

use mlua::{Error, Lua, Table, Value};

/// What a function of ours raises.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Raised {
    /// A text, as Lua itself raises them.
    Text(Vec<u8>),
    /// A table whose `err` is this code and text.
    Reply(Vec<u8>),
}

impl fmt::Display for Raised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Text(text) | Self::Reply(text)) = self;
        f.write_str(&String::from_utf8_lossy(text))
    }
}

impl core::error::Error for Raised {}

/// Raises a text, with the place in the script that called the running function in front.
pub(crate) fn fail(lua: &Lua, text: &str) -> Error {
    fail_bytes(lua, text.as_bytes())
}

/// As [`fail`], for a text that quotes bytes of the script.
pub(crate) fn fail_bytes(lua: &Lua, text: &[u8]) -> Error {
    let mut raised = caller(lua).into_bytes();
    raised.extend_from_slice(text);
    Error::external(Raised::Text(raised))
}

/// Raises a text as it is.
pub(crate) fn fail_plainly(text: &str) -> Error {
    Error::external(Raised::Text(text.as_bytes().to_vec()))
}

/// Raises a text about an argument of the running function.
pub(crate) fn bad_argument(lua: &Lua, position: usize, text: &str) -> Error {
    let called = lua.inspect_stack(0, |frame| frame.names().name.map(|name| name.into_owned()));
    let called = called.flatten().unwrap_or_else(|| "?".to_owned());
    fail(
        lua,
        &format!("bad argument #{position} to '{called}' ({text})"),
    )
}

/// Raises that an argument is of the wrong type.
pub(crate) fn wrong_type(lua: &Lua, position: usize, wanted: &str, got: Option<&Value>) -> Error {
    let got = got.map_or("no value", type_name);
    bad_argument(lua, position, &format!("{wanted} expected, got {got}"))
}

/// Raises a table with an error in the form of [`with_code`].
pub(crate) fn fail_reply(text: &[u8]) -> Error {
    Error::external(Raised::Reply(with_code(text)))
}

/// The name of a value's type, as Lua has it.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::LightUserData(_) | Value::UserData(_) | Value::Error(_) => "userdata",
        Value::Integer(_) | Value::Number(_) => "number",
        other => other.type_name(),
    }
}

/// `-CODE text` without its dash, any other text with the code `ERR`. The text does not end in line breaks.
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

/// The table that stands for an error in a script.
pub(crate) fn error_table(lua: &Lua, text: &[u8]) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("err", lua.create_string(text)?)?;
    Ok(table)
}

/// What a script sees of an error object of the bridge.
pub(crate) fn reveal(lua: &Lua, object: &Value) -> mlua::Result<Value> {
    let Value::Error(error) = object else {
        return Ok(object.clone());
    };
    match error.downcast_ref::<Raised>() {
        Some(Raised::Text(text)) => Ok(Value::String(lua.create_string(text)?)),
        Some(Raised::Reply(text)) => Ok(Value::Table(error_table(lua, text)?)),
        None => Ok(Value::String(lua.create_string(plain_text(error))?)),
    }
}

/// What the bridge itself has to say: the memory is used up, too many values.
fn plain_text(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, .. } => plain_text(cause),
        Error::MemoryError(_) => "not enough memory".to_owned(),
        Error::StackError => "stack overflow".to_owned(),
        other => other.to_string(),
    }
}

/// `user_script:1: `, if a line is known. The running function is the one that was called.
fn caller(lua: &Lua) -> String {
    let place = lua.inspect_stack(1, |frame| {
        let line = frame.current_line()?;
        let source = frame.source().short_src?.into_owned();
        Some(format!("{source}:{line}: "))
    });
    place.flatten().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_has_a_code() {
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
