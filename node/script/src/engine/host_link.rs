//! The connection from Lua code to the server's [`ScriptHost`].
//!
//! Lua code writes its input to an [`Exchange`], requests a [`Service`], and reads the result from
//! the exchange. Only the name of the service thus passes between a script's coroutine and the
//! server, and a command needs no allocation.

use core::cell::{RefCell, RefMut};
use core::time::Duration;

use crate::engine::arguments::Request;
use crate::engine::vm::RunState;
use crate::host::{HostCall, LogLevel, Refused, ScriptHost, Tick};

/// Maximum capacity of the text buffer that is retained between commands, in bytes.
const RETAINED_CAPACITY: usize = 64 * 1024;

/// A method of [`ScriptHost`].
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Service {
    Call,
    IsAllowed,
    Log(LogLevel),
    IsOverdue,
    Tick,
    Clock,
}

/// The inputs and results of the services.
#[derive(Default)]
pub(crate) struct Exchange {
    pub(crate) request: Request,
    /// The settings with which `request` runs.
    pub(crate) run: RunState,
    /// The reply to `request`, or the line to log.
    pub(crate) text: Vec<u8>,
    pub(crate) refused: Option<Refused>,
    pub(crate) is_allowed: Option<bool>,
    pub(crate) is_overdue: bool,
    pub(crate) tick: Option<Tick>,
    pub(crate) clock: Duration,
}

impl Exchange {
    /// Calls `host`, and stores the result.
    #[inline(always)]
    pub(crate) fn serve(&mut self, service: Service, host: &mut dyn ScriptHost) {
        match service {
            Service::Call => {
                let call = HostCall {
                    args: self.request.args(),
                    encoded: self.request.encoded(),
                    version: self.run.version,
                    to_replicas: self.run.to_replicas,
                    to_log: self.run.to_log,
                };
                if let Err(refused) = host.call(&call, &mut self.text) {
                    self.refused = Some(refused);
                }
            }
            Service::IsAllowed => self.is_allowed = host.is_allowed(self.request.args()),
            Service::Log(level) => host.log(level, &self.text),
            Service::IsOverdue => self.is_overdue = host.is_overdue(),
            Service::Tick => self.tick = Some(host.tick()),
            Service::Clock => self.clock = host.clock(),
        }
    }

    /// Empties the buffers, and frees them if they are large.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.request.clear();
        self.text.clear();
        self.text.shrink_to(RETAINED_CAPACITY);
    }
}

/// A script's connection to its host.
pub(crate) struct HostLink<'a> {
    pub(crate) exchange: &'a RefCell<Exchange>,
    /// Has [`Exchange::serve`] called, either directly or by yielding from the script's coroutine.
    pub(crate) serve: &'a mut dyn FnMut(Service),
}

impl<'a> HostLink<'a> {
    /// Requests a service, and returns the exchange with its result.
    #[inline]
    pub(crate) fn request(&mut self, service: Service) -> RefMut<'a, Exchange> {
        (self.serve)(service);
        self.exchange.borrow_mut()
    }
}
