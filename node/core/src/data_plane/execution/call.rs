//! One command on its way through the data plane, and small helpers to read its arguments.

use shoal_keyspace::command::CommandSpec;
use shoal_resp::Args;
use shoal_slots::Now;

use crate::data_plane::ClientId;
use crate::data_plane::settings::Settings;

pub(crate) use shoal_resp::canonical_integer as parse_i64;

/// A command that passed every check, for the handlers of this crate.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) now: Now,
    pub(crate) client: ClientId,
    pub(crate) spec: &'static CommandSpec,
    /// All arguments; the command's name is the first.
    pub(crate) args: Args<'a>,
}

impl<'a> Call<'a> {
    /// Argument `index`, or nothing.
    pub(crate) fn arg(&self, index: usize) -> Option<&'a [u8]> {
        self.args.get(index)
    }

    /// Whether argument `index` is this word, in any case.
    pub(crate) fn arg_is(&self, index: usize, word: &str) -> bool {
        self.arg(index).is_some_and(|arg| is_word(arg, word))
    }

    /// Argument `index` as a number.
    pub(crate) fn arg_i64(&self, index: usize) -> Option<i64> {
        self.arg(index).and_then(parse_i64)
    }
}

/// What the loop over a session's input does after a command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Flow {
    /// Go on with the next request.
    Next,
    /// The command is done with, but nothing more is executed now: the session blocked or ended.
    Stop,
    /// The command was not executed: keep its bytes and try again later.
    Hold,
}

/// Whether an argument is this word, in any case.
pub(crate) fn is_word(arg: &[u8], word: &str) -> bool {
    arg.eq_ignore_ascii_case(word.as_bytes())
}

/// Returns the database that the arguments of `SELECT` name.
///
/// # Errors
/// Returns the error reply if the index is not a number or there is no such database.
pub(crate) fn parse_database(settings: &Settings, args: Args<'_>) -> Result<usize, &'static str> {
    let index = args.get(1).and_then(parse_i64);
    let index = index.ok_or("ERR value is not an integer or out of range")?;
    if i32::try_from(index).is_err() {
        return Err("ERR value is out of range, value must between -2147483648 and 2147483647");
    }
    if settings.cluster_enabled && settings.databases == 1 && index != 0 {
        return Err("ERR SELECT is not allowed in cluster mode");
    }
    usize::try_from(index)
        .ok()
        .filter(|index| *index < settings.databases)
        .ok_or("ERR DB index is out of range")
}

/// Text for a log line or an error: bytes that are not printable become escapes.
pub(crate) fn printable(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}
