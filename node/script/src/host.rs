//! The interface between a running script and the server.

use core::time::Duration;

use shoal_resp::{Args, Version};

/// The services that a server provides to a running script.
pub trait ScriptHost {
    /// Executes a command and appends its reply to `reply`, in the RESP version `call.version`.
    ///
    /// # Errors
    /// Returns [`Refused`] and appends nothing if the command is not allowed to run.
    fn call(&mut self, call: &HostCall<'_>, reply: &mut Vec<u8>) -> Result<(), Refused>;

    /// Returns `true` if the reply to the script's last command is not available yet. Called after
    /// each command.
    ///
    /// On `true`, the script pauses and [`Execution::resume`](crate::Execution::resume) returns.
    /// Supply the reply later with [`Execution::answer`](crate::Execution::answer), then resume the
    /// script. A host that has already appended the reply may also return `true`, only to pause
    /// the script.
    fn waits(&mut self) -> bool {
        false
    }

    /// Writes a line to the server log, unless the configured log level filters it out.
    fn log(&mut self, level: LogLevel, text: &[u8]);

    /// Returns whether the ACL user may run the command, or `None` if the command does not exist.
    fn is_allowed(&mut self, args: Args<'_>) -> Option<bool>;

    /// Decides whether the script continues. Called after about 100,000 Lua instructions or similar
    /// work, and whenever [`is_overdue`](Self::is_overdue) returns `true`.
    fn tick(&mut self) -> Tick;

    /// Returns `true` to have [`tick`](Self::tick) called at once. A host that limits scripts by
    /// time reads its clock here. The default implementation always returns `false`.
    ///
    /// Called after about 5,000 Lua instructions or similar work. That includes the end of every
    /// operation on a large value, and the inside of the functions that could run without end.
    fn is_overdue(&mut self) -> bool {
        false
    }

    /// Returns the value of `os.clock()`: the time since an arbitrary, fixed moment. The default
    /// implementation always returns zero.
    fn clock(&mut self) -> Duration {
        Duration::ZERO
    }
}

/// A command called by a script.
#[derive(Clone, Copy, Debug)]
pub struct HostCall<'a> {
    /// The command name and its arguments.
    pub args: Args<'a>,
    /// The command encoded in RESP, as a client would send it.
    pub encoded: &'a [u8],
    /// The RESP version in which the script expects the reply.
    pub version: Version,
    /// Whether the command's effects are propagated to replicas.
    pub to_replicas: bool,
    /// Whether the command's effects are written to the AOF.
    pub to_log: bool,
}

/// The error message for a rejected command. A message of the form `-CODE text` keeps its error
/// code; any other gets `ERR`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Refused(pub Vec<u8>);

impl Refused {
    /// Creates an error with the given message.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(text.as_bytes().to_vec())
    }
}

/// The severity of a `redis.log` message.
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

/// The host's decision about a running script, returned by [`ScriptHost::tick`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Tick {
    /// Continues the script.
    Continue,
    /// Pauses the script until the next call to [`Execution::resume`](crate::Execution::resume).
    Pause,
    /// Terminates the script with this error, which `pcall` cannot suppress.
    Kill(&'static str),
}
