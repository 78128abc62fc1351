//! Entry points for calling a script, a function or the top-level code of a library.

use core::cell::RefCell;
use std::rc::{Rc, Weak};

use mlua::{RegistryKey, Result, Table};

use crate::engine::memory::is_over_limit;
use crate::engine::script_args::ScriptArgs;
use crate::engine::stack::{Item, Stack};

/// A calling convention for entering Lua.
#[derive(Debug)]
pub(crate) enum Entry {
    /// An indirect call through a wrapper function in `prelude.lua`.
    ///
    /// The wrapper's arguments are the implementation of `redis.call`, the function to run, the
    /// keys and the other arguments. The wrapper returns a success flag and the result.
    Prelude(RegistryKey),
    /// A direct call of a script, with its keys and arguments in the globals `KEYS` and `ARGV`.
    Script(ScriptEntry),
}

impl Entry {
    /// Pushes the callee and its arguments onto an empty stack.
    pub(crate) fn prepare(
        &self,
        stack: &mut Stack,
        host_fn: &Rc<RegistryKey>,
        callee: &RegistryKey,
        args: &mut ScriptArgs,
    ) -> Result<()> {
        match self {
            Self::Script(entry) => return entry.prepare(stack, host_fn, callee, args),
            Self::Prelude(entry) => {
                for key in [entry, host_fn, callee] {
                    stack.push_registry(key);
                }
                args.move_to(stack, |_, _| ());
            }
        }
        Ok(())
    }

    /// Clears `KEYS` and `ARGV`, which otherwise stay alive until the next call.
    pub(crate) fn clear_args(&self, stack: &mut Stack) {
        if let Self::Script(entry) = self {
            stack.push_registry(&entry.globals);
            ScriptArgs::default().move_to(stack, Stack::set_field);
        }
    }

    /// Calls the script or function that `prepare` pushed, and leaves its result or error on top of
    /// the Lua stack.
    ///
    /// Returns `Some(true)` on success, and `Some(false)` if the called code raised an error.
    /// Returns `None` if the wrapper function in `prelude.lua` itself failed.
    pub(crate) fn call(&self, stack: &mut Stack) -> Option<bool> {
        match self {
            Self::Script(_) => Some(stack.call_with_handler()),
            Self::Prelude(_) => stack
                .call(2)
                .then(|| stack.items().next() == Some(Item::Boolean(true))),
        }
    }
}

/// The Lua tables and helper functions that Rust needs to call an `EVAL` script without a Lua
/// wrapper. They are defined in `prelude.lua`.
#[derive(Debug)]
pub(crate) struct ScriptEntry {
    globals: RegistryKey,
    environment: RegistryKey,
    /// The error handler.
    report: RegistryKey,
    /// A Lua helper that takes a function and makes it the sandbox's `redis.call`.
    attach: RegistryKey,
    attached: RefCell<Weak<RegistryKey>>,
}

impl ScriptEntry {
    pub(crate) fn of(entries: &Table) -> Result<Self> {
        Ok(Self {
            globals: entries.get("globals")?,
            environment: entries.get("environment")?,
            report: entries.get("report")?,
            attach: entries.get("attach")?,
            attached: RefCell::default(),
        })
    }

    /// Sets `KEYS` and `ARGV`, and pushes the error handler and the script.
    fn prepare(
        &self,
        stack: &mut Stack,
        host_fn: &Rc<RegistryKey>,
        script: &RegistryKey,
        args: &mut ScriptArgs,
    ) -> Result<()> {
        stack.push_registry(&self.globals);
        args.move_to(stack, Stack::set_field);
        stack.clear();
        if self.attached.borrow().as_ptr() != Rc::as_ptr(host_fn) {
            stack.push_registry(&self.attach);
            stack.push_registry(host_fn);
            if is_over_limit() || !stack.call(0) {
                return Err(no_memory());
            }
            self.attached.replace(Rc::downgrade(host_fn));
        }
        // Reset the script's global environment. An earlier run of the same script, perhaps by
        // another user, may have replaced it with `setfenv`.
        for key in [&self.report, script, &self.environment] {
            stack.push_registry(key);
        }
        stack.set_environment();
        Ok(())
    }
}

pub(crate) fn no_memory() -> mlua::Error {
    mlua::Error::MemoryError("not enough memory".to_owned())
}
