//! The input and the result of a single run of a script or function.

use shoal_resp::Version;

/// The input of a script or function call.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The key names, passed as `KEYS`.
    pub keys: &'a [&'a [u8]],
    /// The remaining arguments, passed as `ARGV`.
    pub argv: &'a [&'a [u8]],
    /// The RESP version in which the reply is encoded.
    pub version: Version,
}

/// Information about a finished run, in addition to its reply.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Outcome {
    /// Whether the reply is an error from one of the script's commands. `INFO errorstats` counted
    /// such an error when the command failed, so the server must not count it again.
    pub error_counted: bool,
}

/// The result of a finished script.
#[derive(Debug)]
pub struct Finished {
    /// The RESP-encoded reply for the client.
    pub reply: Vec<u8>,
    /// Whether the reply is an error that `INFO errorstats` has already counted.
    pub outcome: Outcome,
}

/// An error starting a script: memory ran out, or reloading it on another thread failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct StartError(pub String);

impl StartError {
    pub(crate) fn of(message: &[u8]) -> Self {
        Self(String::from_utf8_lossy(message).into_owned())
    }
}
