//! Entry points for calling a script, a function or the top-level code of a library.

use core::cell::RefCell;
use std::rc::{Rc, Weak};

use mlua::{RegistryKey, Result, Table};

use crate::engine::memory::is_over_limit;
use crate::engine::script_args::ScriptArgs;
use crate::engine::stack::{Item, ScopedFunction, Stack};
use crate::engine::vm::Purpose;

/// The Lua tables and helper functions that Rust needs to call a script or function without a Lua
/// wrapper. They are defined in `prelude.lua`.
#[derive(Debug)]
pub(crate) struct Entry {
    purpose: Purpose,
    globals: RegistryKey,
    environment: RegistryKey,
    /// The error handler.
    report: RegistryKey,
    /// A Lua helper that takes a function and makes it the sandbox's `redis.call`.
    attach: RegistryKey,
    attached: RefCell<Weak<ScopedFunction>>,
    /// A Lua helper that runs a library, and returns a success flag and the result.
    load: RegistryKey,
}

impl Entry {
    pub(crate) fn of(entries: &Table, purpose: Purpose) -> Result<Self> {
        Ok(Self {
            purpose,
            globals: entries.get("globals")?,
            environment: entries.get("environment")?,
            report: entries.get("report")?,
            attach: entries.get("attach")?,
            attached: RefCell::default(),
            load: entries.get("load")?,
        })
    }

    /// Calls a script or function on an empty stack. A script receives `args` in the globals `KEYS`
    /// and `ARGV`, and a function receives them as two arguments.
    #[inline]
    pub(crate) fn call(
        &self,
        stack: &mut Stack,
        host_fn: &Rc<ScopedFunction>,
        callee: &RegistryKey,
        args: &mut ScriptArgs,
    ) -> Ended {
        if self.attached.borrow().as_ptr() != Rc::as_ptr(host_fn) {
            stack.push_registry(&self.attach);
            stack.push_registry(&host_fn.key);
            if is_over_limit() || !stack.call(0) {
                args.clear();
                return Ended::NoMemory;
            }
            self.attached.replace(Rc::downgrade(host_fn));
        }
        stack.push_registry(&self.report);
        stack.push_registry(callee);
        match self.purpose {
            Purpose::Functions => args.push(stack),
            Purpose::Scripts => {
                // Reset the script's global environment. An earlier run of the same script, perhaps
                // by another user, may have replaced it with `setfenv`.
                stack.push_registry(&self.environment);
                stack.set_environment();
                self.set_globals(stack, args);
            }
        }
        args.clear();
        if is_over_limit() {
            Ended::NoMemory
        } else if stack.call_with_handler() {
            Ended::Returned
        } else {
            Ended::Raised
        }
    }

    /// Runs the top-level code of a library on an empty stack.
    pub(crate) fn load(
        &self,
        stack: &mut Stack,
        host_fn: &RegistryKey,
        library: &RegistryKey,
    ) -> Ended {
        // A kill can stop the helper before it has restored the sandbox, which `attach` repairs.
        self.attached.take();
        for key in [&self.load, host_fn, library] {
            stack.push_registry(key);
        }
        if is_over_limit() {
            Ended::NoMemory
        } else if !stack.call(2) {
            Ended::HelperFailed
        } else if stack.get(0) == Some(Item::Boolean(true)) {
            Ended::Returned
        } else {
            Ended::Raised
        }
    }

    /// Clears `KEYS` and `ARGV`, which otherwise stay alive until the next call.
    pub(crate) fn clear_args(&self, stack: &mut Stack) {
        if self.purpose == Purpose::Scripts {
            self.set_globals(stack, &ScriptArgs::default());
        }
    }

    fn set_globals(&self, stack: &mut Stack, args: &ScriptArgs) {
        stack.push_registry(&self.globals);
        args.set_fields(stack);
        stack.pop();
    }
}

/// The way in which a call ended. Its result or error is on top of the Lua stack.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Ended {
    Returned,
    Raised,
    /// The helper function in `prelude.lua` itself raised the error.
    HelperFailed,
    /// Memory ran out before the call, which therefore left no value.
    NoMemory,
}

pub(crate) fn no_memory() -> mlua::Error {
    mlua::Error::MemoryError("not enough memory".to_owned())
}
