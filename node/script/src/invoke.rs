//! The one function through which a running script reaches its host.

use std::rc::Rc;

use mlua::{Lua, RegistryKey};

use crate::api::Operation;
use crate::arguments::Request;
use crate::host::{LogLevel, Tick};
use crate::host_link::{How, Reach};
use crate::raise::with_code;
use crate::reply::{NoMemory, Replies, push_error};
use crate::stack::{Item, Raise, Stack, lend_function};
use crate::vm::Shared;

/// How much memory is kept for the next reply.
const KEPT_MAX: usize = 64 * 1024;

/// Calls `run` with a function through which Lua reaches a host, for as long as that takes.
pub(crate) fn with_host<R>(
    lua: &Lua,
    shared: &Shared,
    host: &mut dyn Reach,
    run: impl FnOnce(&Rc<RegistryKey>) -> R,
) -> mlua::Result<R> {
    let mut invocation = Invocation {
        host,
        shared,
        request: Request::default(),
        reply: Vec::new(),
    };
    lend_function(lua, &mut |stack| invocation.perform(stack), |reach| {
        Ok(run(&Rc::new(lua.create_registry_value(reach)?)))
    })?
}

/// A script's way to its host, with memory that its calls share.
struct Invocation<'a> {
    host: &'a mut dyn Reach,
    shared: &'a Shared,
    request: Request,
    reply: Vec<u8>,
}

impl Invocation<'_> {
    /// A command, or what the first argument says instead.
    fn perform(&mut self, stack: &mut Stack) -> Result<(), Raise> {
        let operation = stack.items().next().and_then(Operation::of);
        match operation {
            None => return self.call(stack, 0, true),
            Some(Operation::Pcall) => return self.call(stack, 1, false),
            Some(Operation::Allowed) => return self.is_allowed(stack),
            Some(Operation::Clock) => {
                stack.clear();
                stack.push_number(self.host.clock().as_secs_f64());
                return Ok(());
            }
            Some(Operation::Log) => self.log(stack),
            Some(Operation::Tick) => {
                if let Tick::Kill(text) = self.host.tick() {
                    self.shared.kill(text);
                }
            }
        }
        stack.clear();
        stack.push_nil();
        Ok(())
    }

    /// Executes a command. `raises`: its error ends the script unless it is caught.
    fn call(&mut self, stack: &mut Stack, skip: usize, raises: bool) -> Result<(), Raise> {
        let failed = if raises { Err(Raise) } else { Ok(()) };
        if self.take_arguments(stack, skip).is_err() {
            return failed;
        }
        let run = self.shared.run.get();
        let how = How {
            version: run.version,
            to_replicas: run.to_replicas,
            to_log: run.to_log,
        };
        let Self { request, reply, .. } = self;
        reply.clear();
        reply.shrink_to(KEPT_MAX);
        let text = match self.host.call(request, reply, how) {
            Err(refused) => with_code(&refused.0),
            Ok(()) if raises && reply.first() == Some(&b'-') => with_code(reply),
            Ok(()) => {
                return Replies::new(stack, reply).push().map_err(|NoMemory| {
                    stack.clear();
                    stack.push_text(b"not enough memory");
                    Raise
                });
            }
        };
        push_error(stack, &text, true);
        failed
    }

    /// Moves the arguments from the stack into the request. If they are none of a command, an error takes their place.
    fn take_arguments(&mut self, stack: &mut Stack, skip: usize) -> Result<(), Raise> {
        let has_any = stack.len() > skip;
        let are_fine = has_any && self.request.fill(stack.items().skip(skip));
        stack.clear();
        let text: &[u8] = match (are_fine, has_any) {
            (true, _) => return Ok(()),
            (false, true) => b"Lua redis lib command arguments must be strings or integers",
            (false, false) => b"Please specify at least one argument for this redis lib call",
        };
        push_error(stack, &with_code(text), false);
        Err(Raise)
    }

    /// The prelude has checked the level, and joined the words.
    fn log(&mut self, stack: &Stack) {
        let mut items = stack.items().skip(1);
        let level = match items.next() {
            Some(Item::Number(0.0)) => LogLevel::Debug,
            Some(Item::Number(1.0)) => LogLevel::Verbose,
            Some(Item::Number(2.0)) => LogLevel::Notice,
            _ => LogLevel::Warning,
        };
        if let Some(Item::Text(text)) = items.next() {
            self.host.log(level, text);
        }
    }

    fn is_allowed(&mut self, stack: &mut Stack) -> Result<(), Raise> {
        self.take_arguments(stack, 1)?;
        let Some(allowed) = self.host.is_allowed(&mut self.request) else {
            let text = with_code(b"Invalid command passed to redis.acl_check_cmd()");
            push_error(stack, &text, false);
            return Err(Raise);
        };
        stack.push_boolean(allowed);
        Ok(())
    }
}
