//! What a script may ask of the server that runs it.

use core::time::Duration;

use shoal_resp::{Args, Version};

/// The server, as a running script sees it.
pub trait ScriptHost {
    /// Executes a command for the script and appends its reply, in the version that the call says.
    ///
    /// # Errors
    /// [`Refused`] if the command may not run; nothing is appended then.
    fn call(&mut self, call: &HostCall<'_>, reply: &mut Vec<u8>) -> Result<(), Refused>;

    /// Asked after each command: whether its answer comes later. The script stands still then:
    /// [`Execution::resume`](crate::Execution::resume) returns, and is to be called again after
    /// [`Execution::answer`](crate::Execution::answer).
    fn waits(&mut self) -> bool {
        false
    }

    /// Writes a line into the server's log, if that is as talkative.
    fn log(&mut self, level: LogLevel, text: &[u8]);

    /// Whether the user may run this command; `None` if there is no such command.
    fn is_allowed(&mut self, args: Args<'_>) -> Option<bool>;

    /// Asked from time to time while a script runs.
    fn tick(&mut self) -> Tick;

    /// Returns the value of `os.clock()`: the time since an arbitrary, fixed moment. The default
    /// implementation always returns zero.
    fn clock(&mut self) -> Duration {
        Duration::ZERO
    }
}

/// A command of a script.
#[derive(Clone, Copy, Debug)]
pub struct HostCall<'a> {
    /// The command.
    pub args: Args<'a>,
    /// The same as a client would send it.
    pub encoded: &'a [u8],
    /// What the script wants to get.
    pub version: Version,
    /// Whether replicas are to be told of its effects.
    pub to_replicas: bool,
    /// Whether the append-only file is to be told of its effects.
    pub to_log: bool,
}

/// Why a command was not executed: a text with or without a code. `-CODE text` has one, others get `ERR`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Refused(pub Vec<u8>);

impl Refused {
    /// With this text.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(text.as_bytes().to_vec())
    }
}

/// How much a line of the log matters.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum LogLevel {
    /// `redis.LOG_DEBUG`
    Debug,
    /// `redis.LOG_VERBOSE`
    Verbose,
    /// `redis.LOG_NOTICE`
    Notice,
    /// `redis.LOG_WARNING`
    Warning,
}

/// What a running script is to do next.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Tick {
    /// Go on.
    Continue,
    /// Stand still: [`Execution::resume`](crate::Execution::resume) returns, and the next call of it goes on.
    Pause,
    /// End with this error, whatever the script does to catch it.
    Kill(&'static str),
}
