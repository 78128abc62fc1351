//! The Rust side of the Lua `redis` table, and the native helpers that `prelude.lua` uses.

use core::cell::Cell;
use std::rc::Rc;

use mlua::{LightUserData, Lua, MultiValue, Result, Table, Value};
use shoal_resp::Version;

use crate::digest::sha1_hex;
use crate::engine::memory::function;
use crate::engine::raise::{
    bad_argument, error_table, fail, fail_reply, unwrap_error, with_code, wrong_type,
};
use crate::engine::random::Random;
use crate::engine::register;
use crate::engine::return_value::truncate_to_i64;
use crate::engine::stack::{Item, Outcome, Stack, add_bytes, counted_function, library_function};
use crate::engine::vm::{Purpose, RunState, Shared};

/// Maximum size in bytes of the source that a script may pass to `load` or `loadstring`. A larger
/// source could overflow counters in Lua's parser.
const SOURCE_MAX: usize = 512 * 1024 * 1024;

/// A request from Lua to the server, other than `redis.call`.
///
/// All requests go through one Lua function, the host function (see `invoke.rs`). Its first
/// argument selects the operation and is a light userdata, which scripts cannot forge.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[repr(usize)]
pub(crate) enum Operation {
    /// Runs a command and returns its error instead of raising it.
    Pcall = 1,
    /// Writes a line to the server log.
    Log,
    /// Checks whether the ACL user may run a command.
    Allowed,
    /// Returns the value of `os.clock()`.
    Clock,
}

impl Operation {
    const ALL: [Self; 4] = [Self::Pcall, Self::Log, Self::Allowed, Self::Clock];

    pub(crate) const fn tag(self) -> LightUserData {
        LightUserData(core::ptr::without_provenance_mut(self as usize))
    }

    pub(crate) fn of(item: Item<'_>) -> Option<Self> {
        let Item::LightUserData(address) = item else {
            return None;
        };
        Self::ALL.into_iter().find(|it| *it as usize == address)
    }
}

/// Builds the table of native functions and constants that is passed to `prelude.lua`.
pub(crate) fn natives(
    lua: &Lua,
    shared: &Rc<Shared>,
    purpose: Purpose,
    redis_version: &str,
) -> Result<Table> {
    let native = lua.create_table()?;
    native.set("source_max", SOURCE_MAX)?;
    native.set("for_functions", purpose == Purpose::Functions)?;
    native.set("operations", operations(lua)?)?;
    native.set("is_append", library_function(lua, is_append)?)?;
    add_error_helpers(lua, &native, shared)?;
    add_constants(&native, redis_version)?;
    add_replies(lua, &native)?;
    add_settings(lua, &native, shared)?;
    add_random(lua, &native, shared)?;
    let own = Rc::clone(shared);
    native.set(
        "register_function",
        counted_function(lua, move |lua, args| register::register(lua, &own, &args))?,
    )?;
    Ok(native)
}

fn operations(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    table.set("pcall", Value::LightUserData(Operation::Pcall.tag()))?;
    table.set("log", Value::LightUserData(Operation::Log.tag()))?;
    table.set("allowed", Value::LightUserData(Operation::Allowed.tag()))?;
    table.set("clock", Value::LightUserData(Operation::Clock.tag()))?;
    Ok(table)
}

/// Returns to Lua whether the arguments of `table.insert` are one value and a table without a
/// metatable, which cannot be a read-only proxy.
fn is_append(args: &mut Stack) -> Outcome {
    let is_append = args.len() == 2 && {
        args.pop();
        args.last() == Item::Table && !args.push_metatable()
    };
    args.clear();
    args.push_boolean(is_append);
    Ok(())
}

fn add_error_helpers(lua: &Lua, native: &Table, shared: &Rc<Shared>) -> Result<()> {
    native.set(
        "unwrap_error",
        function(lua, |lua, object: Value| unwrap_error(lua, &object))?,
    )?;
    native.set(
        "script_location",
        function(lua, |lua, ()| Ok(script_location(lua)))?,
    )?;
    let own = Rc::clone(shared);
    native.set(
        "check_not_killed",
        function(lua, move |_, ()| own.check_not_killed())?,
    )
}

/// Returns the source location to report for a script error, as Lua's debug fields
/// `(source, currentline, short_src)`.
///
/// The location is that of the innermost stack frame, skipping C functions and `prelude.lua`.
fn script_location(lua: &Lua) -> (Option<String>, Option<usize>, Option<String>) {
    // Skip this function (level 0) and the error handler that called it (level 1).
    for level in 2.. {
        let frame = lua.inspect_stack(level, |frame| {
            let source = frame.source();
            let known = source.what != "C" && source.source.as_deref() != Some("=(guard)");
            known.then(|| {
                let own = |text: Option<std::borrow::Cow<'_, str>>| text.map(|it| it.into_owned());
                (
                    own(source.source),
                    frame.current_line(),
                    own(source.short_src),
                )
            })
        });
        match frame {
            None => break,
            Some(Some((source, Some(line), short))) => return (source, Some(line), short),
            Some(_) => {}
        }
    }
    (None, None, None)
}

fn add_constants(native: &Table, redis_version: &str) -> Result<()> {
    for (name, level) in [
        ("LOG_DEBUG", 0),
        ("LOG_VERBOSE", 1),
        ("LOG_NOTICE", 2),
        ("LOG_WARNING", 3),
        ("REPL_NONE", 0),
        ("REPL_AOF", 1),
        ("REPL_SLAVE", 2),
        ("REPL_REPLICA", 2),
        ("REPL_ALL", 3),
    ] {
        native.set(name, level)?;
    }
    native.set("REDIS_VERSION", redis_version)?;
    let number = redis_version
        .split('.')
        .filter_map(|part| part.parse::<u32>().ok())
        .take(3)
        .fold(0u32, |number, part| number << 8 | part & 0xff);
    native.set("REDIS_VERSION_NUM", number)
}

fn add_replies(lua: &Lua, native: &Table) -> Result<()> {
    native.set(
        "sha1hex",
        function(lua, |lua, args: MultiValue| match args.len() {
            1 => {
                let text = args.front().and_then(text_of).unwrap_or_default();
                add_bytes(lua, text.len())?;
                lua.create_string(sha1_hex(&text))
            }
            _ => Err(fail_reply(b"wrong number of arguments")),
        })?,
    )?;
    native.set(
        "error_reply",
        function(lua, |lua, args: MultiValue| match only_string(&args) {
            Some(text) => {
                add_bytes(lua, text.len())?;
                let dash: &[u8] = if text.starts_with(b"-") { b"" } else { b"-" };
                error_table(lua, &with_code(&[dash, &text].concat()))
            }
            None => error_table(lua, b"ERR wrong number or type of arguments"),
        })?,
    )?;
    native.set(
        "status_reply",
        function(lua, |lua, args: MultiValue| match only_string(&args) {
            Some(text) => {
                let table = lua.create_table()?;
                table.raw_set("ok", lua.create_string(text)?)?;
                Ok(table)
            }
            None => error_table(lua, b"ERR wrong number or type of arguments"),
        })?,
    )
}

fn add_settings(lua: &Lua, native: &Table, shared: &Rc<Shared>) -> Result<()> {
    let own = Rc::clone(shared);
    native.set(
        "setresp",
        counted_function(lua, move |_, args| {
            let version = match (args.len(), args.front().and_then(number_of)) {
                (1, Some(number)) if truncate_to_i64(number) == 2 => Version::Resp2,
                (1, Some(number)) if truncate_to_i64(number) == 3 => Version::Resp3,
                (1, _) => return Err(fail_reply(b"RESP version must be 2 or 3.")),
                _ => return Err(fail_reply(b"redis.setresp() requires one argument.")),
            };
            own.run.set(RunState {
                version,
                ..own.run.get()
            });
            Ok(())
        })?,
    )?;
    let own = Rc::clone(shared);
    native.set(
        "set_repl",
        counted_function(lua, move |_, args| {
            if args.len() != 1 {
                return Err(fail_reply(b"redis.set_repl() requires one argument."));
            }
            let flags = truncate_to_i64(args.front().and_then(number_of).unwrap_or(0.0));
            if !(0..=3).contains(&flags) {
                return Err(fail_reply(
                    b"Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
                ));
            }
            own.run.set(RunState {
                to_log: flags & 1 != 0,
                to_replicas: flags & 2 != 0,
                ..own.run.get()
            });
            Ok(())
        })?,
    )?;
    native.set(
        "log_line",
        counted_function(lua, |lua, args| log_line(lua, &args))?,
    )
}

/// Validates the arguments of `redis.log`, and returns the level and the joined message.
fn log_line(lua: &Lua, args: &MultiValue) -> Result<(i64, Value)> {
    if args.len() < 2 {
        return Err(fail_reply(b"redis.log() requires two arguments or more."));
    }
    let Some(level) = args.front().and_then(number_of).map(truncate_to_i64) else {
        return Err(fail_reply(b"First argument must be a number (log level)."));
    };
    if !(0..=3).contains(&level) {
        return Err(fail_reply(b"Invalid debug level."));
    }
    let words: Vec<Vec<u8>> = args.iter().skip(1).filter_map(text_of).collect();
    let text = lua.create_string(words.join(&b' '))?;
    Ok((level, Value::String(text)))
}

/// Adds `math.random` and `math.randomseed`, which give the same sequence on every platform.
fn add_random(lua: &Lua, native: &Table, shared: &Rc<Shared>) -> Result<()> {
    let unseeded = Cell::new(Random::default());
    let own = Rc::clone(shared);
    native.set(
        "random",
        counted_function(lua, move |lua, args| {
            let seeded = own.user.seeded.get();
            let mut random = seeded.unwrap_or(unseeded.get());
            let drawn = random.fraction();
            match seeded {
                Some(_) => own.user.seeded.set(Some(random)),
                None => unseeded.set(random),
            }
            match args.len() {
                0 => Ok(drawn),
                1 => {
                    let high = integer(lua, &args, 0)?;
                    if high < 1.0 {
                        return Err(bad_argument(lua, 1, "interval is empty"));
                    }
                    Ok((drawn * high).floor() + 1.0)
                }
                2 => {
                    let (low, high) = (integer(lua, &args, 0)?, integer(lua, &args, 1)?);
                    if low > high {
                        return Err(bad_argument(lua, 2, "interval is empty"));
                    }
                    Ok((drawn * (high - low + 1.0)).floor() + low)
                }
                _ => Err(fail(lua, "wrong number of arguments")),
            }
        })?,
    )?;
    let own = Rc::clone(shared);
    native.set(
        "randomseed",
        counted_function(lua, move |lua, args| {
            let seed = integer(lua, &args, 0)?;
            own.user.seeded.set(Some(Random::from_seed(seed as i32)));
            Ok(())
        })?,
    )
}

/// Converts an argument to a C `int`, truncating and wrapping.
fn integer(lua: &Lua, args: &MultiValue, index: usize) -> Result<f64> {
    match args.get(index).and_then(number_of) {
        Some(number) => Ok(f64::from(truncate_to_i64(number) as i32)),
        None => Err(wrong_type(lua, index + 1, "number", args.get(index))),
    }
}

pub(crate) fn number_of(value: &Value) -> Option<f64> {
    match value {
        Value::String(text) => parse_number(&text.as_bytes()),
        other => plain_number(other),
    }
}

/// Converts a string to a number, as Lua does for the arguments of library functions.
pub(crate) fn parse_number(text: &[u8]) -> Option<f64> {
    let text = core::str::from_utf8(text).ok()?.trim();
    match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(digits) => u64::from_str_radix(digits, 16).ok().map(|n| n as f64),
        None => text.parse().ok(),
    }
}

/// Returns the value if it is a number, without coercing strings.
pub(crate) const fn plain_number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Returns the bytes of a string, or a number formatted as Lua does.
pub(crate) fn text_of(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Integer(_) | Value::Number(_) => value.to_string().ok().map(String::into_bytes),
        _ => None,
    }
}

fn only_string(args: &MultiValue) -> Option<Vec<u8>> {
    match (args.len(), args.front()) {
        (1, Some(Value::String(text))) => Some(text.as_bytes().to_vec()),
        _ => None,
    }
}
