//! Configuration errors. The messages match those of Redis, because users search for them and the
//! Redis test suite matches on them.

use std::borrow::Cow;

/// The Redis version that this node reports.
///
/// The node behaves like Redis 7.2 and also has the commands of 7.4. It reports 7.4 because
/// redis-py and Jedis enable client-side caching only from that version. It does not report 8,
/// because clients would then expect vector sets, JSON and search.
pub const REDIS_VERSION: &str = "7.4.7";

/// The error message for an attempt to run this node as a Sentinel.
pub const NO_SENTINEL: &str = "Shoal has no Sentinel mode. Run the redis-sentinel of Redis or the valkey-sentinel of Valkey, which can \
     monitor Shoal servers, or set sentinel-port on the nodes of a cluster, which then answer Sentinel clients.";

/// A configuration error that prevents startup. `Display` matches the output of Redis.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum FatalError {
    /// A line is invalid. Reported on standard error.
    #[error("\n*** FATAL CONFIG FILE ERROR (Redis {REDIS_VERSION}) ***\n{}", at_line(*line, text, reason))]
    AtLine {
        /// The line number within its file, starting at 1.
        line: usize,
        /// The line, without surrounding whitespace and the parts that may be secret.
        text: String,
        /// The reason that the line is invalid.
        reason: String,
    },
    /// Options conflict with each other. Reported on standard error.
    #[error("\n*** FATAL CONFIG FILE ERROR (Redis {REDIS_VERSION}) ***\n{reason}")]
    Whole {
        /// A description of how the options conflict.
        reason: String,
    },
    /// A file cannot be read. Reported in the server log.
    #[error("Fatal error, can't open config file '{path}': {reason}")]
    CannotOpen {
        /// The path, as written in the configuration.
        path: String,
        /// The I/O or decoding error.
        reason: String,
    },
}

/// An error from CONFIG SET. `Display` is the error reply without the leading `-`.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum SetError {
    /// An option name has no value.
    #[error("ERR syntax error")]
    Syntax,
    /// The option does not exist.
    #[error("ERR Unknown option or number of arguments for CONFIG SET - '{0}'")]
    Unknown(String),
    /// The option cannot be set, or the value is invalid.
    #[error("ERR CONFIG SET failed (possibly related to argument '{argument}') - {reason}")]
    Refused {
        /// The name of the option. For an invalid value, the name is lowercase; for other errors,
        /// it is spelled as the client sent it.
        argument: String,
        /// The reason for the rejection.
        reason: String,
    },
    /// The option cannot be set while the dataset is loading.
    #[error("LOADING Redis is loading the dataset in memory")]
    Loading,
}

/// Formats the error message for an invalid configuration line.
///
/// As in Redis, `reason` normally follows the quoted line. If the line is so long that it must be
/// truncated, `reason` comes first so that it is not overlooked.
fn at_line(line: usize, text: &str, reason: &str) -> String {
    let location = format!("Reading the configuration file, at line {line}");
    match truncate(text) {
        Cow::Borrowed(text) => format!("{location}\n>>> '{text}'\n{reason}"),
        Cow::Owned(text) => format!("{reason}\n{location}\n>>> '{text}'"),
    }
}

/// Truncates `text` to 200 characters for a message. Borrows `text` if it already fits.
pub(crate) fn truncate(text: &str) -> Cow<'_, str> {
    const CHARS_MAX: usize = 200;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", text.get(..end).unwrap_or_default()).into(),
        None => text.into(),
    }
}

pub(crate) fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
