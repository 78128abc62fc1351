//! `hide-user-data-from-log`: keeps keys, values, arguments and names out of the server log.

use shoal_config::{Config, options};

/// The text that replaces user data, as in Redis 8 and Valkey.
const REDACTED: &str = "*redacted*";

/// The error codes that stay visible. Any other first word of an error may come from a script.
const ERROR_CODES: [&str; 14] = [
    "BUSY",
    "BUSYGROUP",
    "BUSYKEY",
    "CLUSTERDOWN",
    "ERR",
    "LOADING",
    "NOAUTH",
    "NOGROUP",
    "NOMASTERLINK",
    "NOPERM",
    "NOSCRIPT",
    "OOM",
    "WRONGPASS",
    "WRONGTYPE",
];

/// The treatment of user data in log messages. Every key, value, argument, client name, user name
/// and error reply in a message must pass through one of the methods.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Redaction {
    Off,
    On,
}

impl Redaction {
    pub(crate) fn of(config: &Config) -> Self {
        if config.read(options::HIDE_USER_DATA_FROM_LOG) {
            Self::On
        } else {
            Self::Off
        }
    }

    /// Returns `data`, or a placeholder.
    pub(crate) fn text(self, data: impl ToString) -> String {
        match self {
            Self::Off => data.to_string(),
            Self::On => REDACTED.to_owned(),
        }
    }

    /// Returns an error reply, or only its code and a placeholder. Errors can quote arguments.
    pub(crate) fn error(self, reply: impl ToString) -> String {
        let reply = reply.to_string();
        match reply.split_once(' ') {
            Some((code, rest)) if ERROR_CODES.contains(&code.trim_start_matches('-')) => {
                format!("{code} {}", self.text(rest))
            }
            _ => self.text(reply),
        }
    }
}
