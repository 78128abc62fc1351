//! How a script, a function or a library is called.

use core::cell::RefCell;
use std::rc::{Rc, Weak};

use mlua::{RegistryKey, Result, Table};

use crate::memory::is_over_limit;
use crate::script_args::Words;
use crate::stack::{Item, Stack};

/// A way into Lua.
#[derive(Debug)]
pub(crate) enum Entry {
    /// A function of the prelude. It gets the host, what is to be called, keys and arguments, and returns whether that went well,
    /// and its value.
    Prelude(RegistryKey),
    /// Straight into a script, whose keys and arguments are globals.
    Script(ScriptEntry),
}

impl Entry {
    /// Puts all that a call needs on an empty stack.
    pub(crate) fn prepare(
        &self,
        stack: &mut Stack,
        reach: &Rc<RegistryKey>,
        called: &RegistryKey,
        words: &mut Words,
    ) -> Result<()> {
        match self {
            Self::Script(entry) => return entry.prepare(stack, reach, called, words),
            Self::Prelude(entry) => {
                for kept in [entry, reach, called] {
                    stack.push_kept(kept);
                }
                words.move_to(stack, |_, _| ());
            }
        }
        Ok(())
    }

    /// Lets go of the keys and arguments of the last call, which else stay until the next one.
    pub(crate) fn forget_words(&self, stack: &mut Stack) {
        if let Self::Script(entry) = self {
            stack.push_kept(&entry.globals);
            Words::default().move_to(stack, Stack::set_field);
        }
    }

    /// Makes the call, and leaves its value or its error on top. Whether it went well; `None` if the prelude itself has failed.
    pub(crate) fn call(&self, stack: &mut Stack) -> Option<bool> {
        match self {
            Self::Script(_) => Some(stack.call_with_handler()),
            Self::Prelude(_) => stack
                .call(2)
                .then(|| stack.items().next() == Some(Item::Boolean(true))),
        }
    }
}

/// What the prelude has for scripts.
#[derive(Debug)]
pub(crate) struct ScriptEntry {
    globals: RegistryKey,
    environment: RegistryKey,
    /// The handler of errors.
    report: RegistryKey,
    /// Tells the prelude which function reaches the host.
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

    /// Leaves the handler of errors and the script on the stack.
    fn prepare(
        &self,
        stack: &mut Stack,
        reach: &Rc<RegistryKey>,
        script: &RegistryKey,
        words: &mut Words,
    ) -> Result<()> {
        stack.push_kept(&self.globals);
        words.move_to(stack, Stack::set_field);
        stack.clear();
        if self.attached.borrow().as_ptr() != Rc::as_ptr(reach) {
            stack.push_kept(&self.attach);
            stack.push_kept(reach);
            if is_over_limit() || !stack.call(0) {
                return Err(no_memory());
            }
            self.attached.replace(Rc::downgrade(reach));
        }
        // Whatever it did to its environment when it ran before: the next caller may be another user.
        for kept in [&self.report, script, &self.environment] {
            stack.push_kept(kept);
        }
        stack.set_environment();
        Ok(())
    }
}

pub(crate) fn no_memory() -> mlua::Error {
    mlua::Error::MemoryError("not enough memory".to_owned())
}
