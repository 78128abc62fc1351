//! Command lookup errors, worded as in Redis.

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::fmt;

use shoal_resp::ReplyWriter;

/// An error in the command name or the argument count of a request.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum CommandError {
    /// The command does not exist.
    Unknown {
        /// The part of the error message that quotes the command name and its first arguments. The
        /// text is truncated, and is not necessarily valid UTF-8.
        shown: Vec<u8>,
    },
    /// A container command, such as `CONFIG`, has no subcommand with the requested name.
    UnknownSubcommand {
        /// The name of the container command.
        container: &'static str,
        /// The requested subcommand, truncated. Not necessarily valid UTF-8.
        shown: Vec<u8>,
    },
    /// Too few or too many arguments.
    WrongArity {
        /// The command's full name.
        name: &'static str,
    },
}

impl CommandError {
    /// Writes the error reply.
    #[cold]
    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        match self {
            Self::Unknown { shown } => {
                reply.error_bytes(&[b"ERR unknown command ", &shown[..]].concat())
            }
            Self::UnknownSubcommand { container, shown } => {
                let hint = format!("'. Try {} HELP.", container.to_ascii_uppercase());
                reply.error_bytes(
                    &[b"ERR unknown subcommand '", &shown[..], hint.as_bytes()].concat(),
                );
            }
            Self::WrongArity { .. } => reply.error(&self.to_string()),
        }
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown { shown } => write!(f, "ERR unknown command {}", shown.escape_ascii()),
            Self::UnknownSubcommand { container, shown } => {
                let container = container.to_ascii_uppercase();
                write!(
                    f,
                    "ERR unknown subcommand '{}'. Try {container} HELP.",
                    shown.escape_ascii()
                )
            }
            Self::WrongArity { name } => {
                write!(f, "ERR wrong number of arguments for '{name}' command")
            }
        }
    }
}

impl core::error::Error for CommandError {}
