//! How a running script reaches its host, wherever that is.
//!
//! The memory of a command and of its reply is handed over and comes back, so that nothing is copied on the way to a host on
//! another stack, and nothing is allocated for the next command.

use core::time::Duration;

use shoal_resp::Version;

use crate::arguments::Request;
use crate::host::{HostCall, LogLevel, Refused, ScriptHost, Tick};

/// How a command is to be called.
#[derive(Clone, Copy)]
pub(crate) struct How {
    pub(crate) version: Version,
    pub(crate) to_replicas: bool,
    pub(crate) to_log: bool,
}

/// The way of a script to its host. What can be asked is what [`ScriptHost`] answers.
pub(crate) trait Reach {
    fn call(&mut self, request: &mut Request, reply: &mut Vec<u8>, how: How)
    -> Result<(), Refused>;

    fn log(&mut self, level: LogLevel, text: &[u8]);

    fn is_allowed(&mut self, request: &mut Request) -> Option<bool>;

    fn tick(&mut self) -> Tick;

    fn clock(&mut self) -> Duration;
}

/// A host on the same stack.
impl Reach for &mut dyn ScriptHost {
    fn call(
        &mut self,
        request: &mut Request,
        reply: &mut Vec<u8>,
        how: How,
    ) -> Result<(), Refused> {
        let call = HostCall {
            args: request.args(),
            encoded: request.encoded(),
            version: how.version,
            to_replicas: how.to_replicas,
            to_log: how.to_log,
        };
        (**self).call(&call, reply)
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        (**self).log(level, text);
    }

    fn is_allowed(&mut self, request: &mut Request) -> Option<bool> {
        (**self).is_allowed(request.args())
    }

    fn tick(&mut self) -> Tick {
        (**self).tick()
    }

    fn clock(&mut self) -> Duration {
        (**self).clock()
    }
}
