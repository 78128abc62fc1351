//! The handlers of the `BF.*` commands.

pub(crate) mod add;
pub(crate) mod chunks;
pub(crate) mod create;
pub(crate) mod exists;
pub(crate) mod info;

use shoal_keyspace::extension::{Call, Error};

use crate::limits::BYTES_MAX;

/// Returns the size to which the command may grow a filter. A replayed command has already
/// succeeded on a primary, which may be Redis and have no such limit.
fn bytes_max(call: &Call<'_>) -> u64 {
    if call.is_replay() {
        u64::MAX
    } else {
        BYTES_MAX
    }
}

fn not_found() -> Error {
    Error::new("ERR not found")
}

/// Returns the arity error for the cases that the command's syntax does not detect.
fn wrong_arity(command: &str) -> Error {
    Error::new(format!(
        "ERR wrong number of arguments for '{command}' command"
    ))
}
