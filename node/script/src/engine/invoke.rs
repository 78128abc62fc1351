//! The host function: the single Lua function through which a script calls the server.

use std::rc::Rc;

use mlua::Lua;

use crate::engine::api::Operation;
use crate::engine::host_link::{HostLink, Service};
use crate::engine::memory::is_oversized;
use crate::engine::raise::with_code;
use crate::engine::reply::{NoMemory, ReplyDecoder, push_error};
use crate::engine::stack::{
    Item, Raise, STEPS_PER_CHECK, Scoped, ScopedFunction, Stack, scoped_function,
};
use crate::engine::vm::Shared;
use crate::host::{LogLevel, Tick};

/// The number of checks after which the host gets a tick, even if it is not overdue.
const CHECKS_PER_TICK: usize = 100_000 / STEPS_PER_CHECK;

/// Creates the Lua function through which a script sends commands to `host`, and passes it to
/// `run`. The Lua function is valid only until `run` returns.
pub(crate) fn with_host<'a, R>(
    lua: &Lua,
    shared: &'a Shared,
    host: HostLink<'a>,
    run: impl FnOnce(&Rc<ScopedFunction>) -> R,
) -> mlua::Result<R> {
    scoped_function(lua, &mut Invocation { host, shared }, run)
}

/// The state of the Lua function through which a script calls the server.
struct Invocation<'a> {
    host: HostLink<'a>,
    shared: &'a Shared,
}

impl Scoped for Invocation<'_> {
    fn call(&mut self, stack: &mut Stack) -> Result<(), Raise> {
        let result = self.perform(stack);
        // The buffers outlive the script, and the next command may never come.
        let exchange = &mut *self.host.exchange.borrow_mut();
        stack.add_bytes(exchange.request.encoded().len() + exchange.text.len());
        exchange.clear();
        result
    }

    fn check(&mut self) {
        let checks = &self.shared.checks;
        checks.update(|count| count + 1);
        if checks.get() >= CHECKS_PER_TICK || self.host.request(Service::IsOverdue).is_overdue {
            checks.set(0);
            if let Some(Tick::Kill(text)) = self.host.request(Service::Tick).tick {
                self.shared.kill(text);
            }
        }
    }
}

impl Invocation<'_> {
    /// Handles a call from Lua. If the first argument is an [`Operation`], performs that operation.
    /// Otherwise the call is `redis.call`, and all arguments form the command.
    #[inline(always)]
    fn perform(&mut self, stack: &mut Stack) -> Result<(), Raise> {
        let operation = stack.get(0).and_then(Operation::of);
        match operation {
            None => return self.command(stack, 0, true),
            Some(Operation::Pcall) => return self.command(stack, 1, false),
            Some(Operation::Allowed) => return self.is_allowed(stack),
            Some(Operation::Clock) => {
                stack.clear();
                stack.push_number(self.host.request(Service::Clock).clock.as_secs_f64());
                return Ok(());
            }
            Some(Operation::Log) => self.log(stack),
        }
        stack.clear();
        stack.push_nil();
        Ok(())
    }

    /// Executes a Redis command for the script. The command consists of the values on the Lua
    /// stack, except for the first `skip`.
    ///
    /// If `raises` is set, an error is raised, as in `redis.call`. If not, the error is returned to
    /// the script, as in `redis.pcall`.
    fn command(&mut self, stack: &mut Stack, skip: usize, raises: bool) -> Result<(), Raise> {
        let failed = if raises { Err(Raise) } else { Ok(()) };
        if self.take_arguments(stack, skip).is_err() {
            return failed;
        }
        self.host.exchange.borrow_mut().run = self.shared.run.get();
        let exchange = &mut *self.host.request(Service::Call);
        let reply = &exchange.text;
        let text = match exchange.refused.take() {
            Some(refused) => with_code(&refused.0),
            None if raises && reply.first() == Some(&b'-') => with_code(reply),
            None => {
                return ReplyDecoder::new(stack, reply).push().map_err(|NoMemory| {
                    stack.clear();
                    stack.push_text(b"not enough memory");
                    Raise
                });
            }
        };
        push_error(stack, &text, true);
        failed
    }

    /// Moves the command's arguments from the Lua stack into the exchange. If they are missing or
    /// invalid, pushes an error table and fails.
    fn take_arguments(&mut self, stack: &mut Stack, skip: usize) -> Result<(), Raise> {
        let request = &mut self.host.exchange.borrow_mut().request;
        let has_any = stack.len() > skip;
        let are_fine = has_any && request.fill(stack.items_from(skip));
        stack.clear();
        let text: &[u8] = match (are_fine, has_any) {
            (true, _) => return Ok(()),
            _ if is_oversized(request.encoded().len()) => b"not enough memory",
            (false, true) => b"Lua redis lib command arguments must be strings or integers",
            (false, false) => b"Please specify at least one argument for this redis lib call",
        };
        push_error(stack, &with_code(text), false);
        Err(Raise)
    }

    /// Implements `redis.log`. The wrapper in `prelude.lua` has already validated the level and
    /// joined the other arguments into one message.
    fn log(&mut self, stack: &Stack) {
        let mut items = stack.items().skip(1);
        let level = match items.next() {
            Some(Item::Number(0.0)) => LogLevel::Debug,
            Some(Item::Number(1.0)) => LogLevel::Verbose,
            Some(Item::Number(2.0)) => LogLevel::Notice,
            _ => LogLevel::Warning,
        };
        if let Some(Item::Text(text)) = items.next() {
            self.host.exchange.borrow_mut().text.extend_from_slice(text);
            self.host.request(Service::Log(level));
        }
    }

    fn is_allowed(&mut self, stack: &mut Stack) -> Result<(), Raise> {
        self.take_arguments(stack, 1)?;
        let Some(allowed) = self.host.request(Service::IsAllowed).is_allowed else {
            let text = with_code(b"Invalid command passed to redis.acl_check_cmd()");
            push_error(stack, &text, false);
            return Err(Raise);
        };
        stack.push_boolean(allowed);
        Ok(())
    }
}
