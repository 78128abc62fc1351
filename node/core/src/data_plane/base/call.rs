//! The context of a command handler, and helpers for parsing arguments.

use std::borrow::Cow;

use shoal_keyspace::command::CommandSpec;
use shoal_resp::Args;
use shoal_slots::{Now, Slot};

use super::{ClientId, Settings};

pub(crate) use shoal_resp::canonical_integer as parse_i64;

pub(crate) const SYNTAX: &str = "ERR syntax error";
pub(crate) const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
pub(crate) const READ_ONLY: &str = "READONLY You can't write against a read only replica.";
/// The error reply of cluster commands in standalone mode.
pub(crate) const NO_CLUSTER: &str = "ERR This instance has cluster support disabled";
pub(crate) const INVALID_SLOT: &str = "ERR Invalid or out of range slot";

/// A command that has passed all checks, as passed to its handler.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) now: Now,
    pub(crate) client: ClientId,
    pub(crate) spec: &'static CommandSpec,
    /// All arguments, starting with the command name.
    pub(crate) args: Args<'a>,
}

impl<'a> Call<'a> {
    pub(crate) fn arg(&self, index: usize) -> Option<&'a [u8]> {
        self.args.get(index)
    }

    /// Returns whether argument `index` equals `word`, ignoring case.
    pub(crate) fn arg_is(&self, index: usize, word: &str) -> bool {
        self.arg(index).is_some_and(|arg| is_word(arg, word))
    }

    /// Looks up argument `index` among the keywords in `choices`, ignoring case, and returns the
    /// value paired with it.
    pub(crate) fn arg_choice<T: Copy>(&self, index: usize, choices: &[(&str, T)]) -> Option<T> {
        let found = choices.iter().find(|(word, _)| self.arg_is(index, word));
        found.map(|(_, value)| *value)
    }

    /// Returns argument `index` as text for an error reply.
    pub(crate) fn arg_lossy(&self, index: usize) -> Cow<'a, str> {
        String::from_utf8_lossy(self.arg(index).unwrap_or_default())
    }

    pub(crate) fn arg_i64(&self, index: usize) -> Option<i64> {
        self.arg(index).and_then(parse_i64)
    }

    /// Parses argument `index` as an integer. Returns `None` if the argument is missing.
    pub(crate) fn optional_i64(&self, index: usize) -> Result<Option<i64>, &'static str> {
        let parse = |arg| parse_i64(arg).ok_or(NOT_AN_INTEGER);
        self.arg(index).map(parse).transpose()
    }

    pub(crate) fn arg_slot(&self, index: usize) -> Option<Slot> {
        Slot::new(u16::try_from(self.arg_i64(index)?).ok()?)
    }

    /// Returns the error reply for a subcommand whose arguments match none of its forms.
    pub(crate) fn usage_error(&self) -> String {
        let container = self.spec.name.split('|').next().unwrap_or_default();
        format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
            self.arg_lossy(1),
            container.to_ascii_uppercase()
        )
    }
}

/// How to continue with a client's input after one of its commands.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Flow {
    /// Continue with the next request.
    Next,
    /// Consume the request and stop, because the client has blocked or is closing.
    Stop,
    /// Keep the request and retry it later, because it was not executed.
    Hold,
}

/// Returns whether `arg` equals `word`, ignoring ASCII case.
pub(crate) fn is_word(arg: &[u8], word: &str) -> bool {
    arg.eq_ignore_ascii_case(word.as_bytes())
}

/// Returns the database that the arguments of `SELECT` name.
///
/// # Errors
/// Returns the error reply if the index is not a number or there is no such database.
pub(crate) fn parse_database(settings: &Settings, args: Args<'_>) -> Result<usize, &'static str> {
    let index = args.get(1).and_then(parse_i64);
    let index = index.ok_or(NOT_AN_INTEGER)?;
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

/// Escapes non-printable bytes for a log line or an error message.
pub(crate) fn printable(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}
