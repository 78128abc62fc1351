//! The connection from Lua code to the server's [`ScriptHost`]. Lua code either calls the host
//! directly, or yields a request from its coroutine. `HostLink` hides the difference.
//!
//! The command and reply buffers are moved to the host and back. This avoids a copy and an
//! allocation for each command.

use core::time::Duration;

use shoal_resp::Version;

use crate::engine::arguments::Request;
use crate::host::{HostCall, LogLevel, Refused, ScriptHost, Tick};

#[derive(Clone, Copy)]
pub(crate) struct CallOptions {
    pub(crate) version: Version,
    pub(crate) to_replicas: bool,
    pub(crate) to_log: bool,
}

/// A script's connection to its host. The methods mirror those of [`ScriptHost`].
pub(crate) trait HostLink {
    fn call(
        &mut self,
        request: &mut Request,
        reply: &mut Vec<u8>,
        options: CallOptions,
    ) -> Result<(), Refused>;

    fn log(&mut self, level: LogLevel, text: &[u8]);

    fn is_allowed(&mut self, request: &mut Request) -> Option<bool>;

    fn tick(&mut self) -> Tick;

    fn clock(&mut self) -> Duration;
}

/// Calls the host directly, on the current stack.
impl HostLink for &mut dyn ScriptHost {
    fn call(
        &mut self,
        request: &mut Request,
        reply: &mut Vec<u8>,
        options: CallOptions,
    ) -> Result<(), Refused> {
        let call = HostCall {
            args: request.args(),
            encoded: request.encoded(),
            version: options.version,
            to_replicas: options.to_replicas,
            to_log: options.to_log,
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
