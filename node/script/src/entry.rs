//! Entry points for calling a script, a function or the top-level code of a library.

use core::cell::RefCell;
use std::rc::{Rc, Weak};

use mlua::{RegistryKey, Result, Table};

use crate::memory::is_over_limit;
use crate::script_args::ScriptArgs;
use crate::stack::{Item, Stack};

/// A calling convention for entering Lua.
#[derive(Debug)]
pub(crate) enum Entry {
    /// A call through a wrapper function in `prelude.lua`. The wrapper takes the host function
    /// (which implements `redis.call`), the callee, the keys and the arguments, and returns a
    /// success flag and the result.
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

    /// Makes the call and leaves the result or the error on top of the stack. Returns whether the
    /// call succeeded, or `None` if the wrapper in `prelude.lua` itself failed.
    pub(crate) fn call(&self, stack: &mut Stack) -> Option<bool> {
        match self {
            Self::Script(_) => Some(stack.call_with_handler()),
            Self::Prelude(_) => stack
                .call(2)
                .then(|| stack.items().next() == Some(Item::Boolean(true))),
        }
    }
}

/// The values from `prelude.lua` that are needed to call a script directly.
#[derive(Debug)]
pub(crate) struct ScriptEntry {
    globals: RegistryKey,
    environment: RegistryKey,
    /// The error handler.
    report: RegistryKey,
    /// A Lua function that installs its argument as `redis.call` in the sandbox.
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
