//! Command lookup errors, worded as in Redis.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use shoal_resp::ReplyWriter;

/// An error in the command name or the argument count of a request.
///
/// ```
/// use shoal_commands::{Args, TABLE};
///
/// let error = TABLE.resolve(Args::from_slices(&[b"CONFIG", b"FOO"])).unwrap_err();
/// assert_eq!(error.to_string(), "ERR unknown subcommand 'FOO'. Try CONFIG HELP.");
/// assert!(format!("{error:?}").contains("FOO"));
/// ```
#[derive(Clone, Eq, PartialEq)]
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

impl fmt::Debug for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown { shown } => f
                .debug_struct("Unknown")
                .field("shown", &String::from_utf8_lossy(shown))
                .finish(),
            Self::UnknownSubcommand { container, shown } => f
                .debug_struct("UnknownSubcommand")
                .field("container", container)
                .field("shown", &String::from_utf8_lossy(shown))
                .finish(),
            Self::WrongArity { name } => f.debug_struct("WrongArity").field("name", name).finish(),
        }
    }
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
