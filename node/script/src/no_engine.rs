//! The replacement for the Lua engine in a build without the `lua` feature.
//!
//! No script compiles, so no [`Execution`] can exist. A library loads without being run, so that a
//! server can keep its source.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::rc::Rc;

use crate::host::ScriptHost;
use crate::libraries::{Function, Library};
use crate::run::{Finished, Run, StartError};

const NO_LUA: &[u8] = b"shoal-script was built without its 'lua' feature";

/// Keeps code that compiles without the `lua` feature from relying on `Execution: Send`.
type NotSend = PhantomData<Rc<()>>;

/// A started script or function. Without the `lua` feature, no value of this type exists.
#[derive(Debug)]
pub struct Execution(Infallible, NotSend);

/// A paused [`Execution`]. Without the `lua` feature, no value of this type exists.
#[derive(Debug)]
pub struct ParkedExecution(Infallible);

impl Execution {
    /// Gives the script the library settings of `user`.
    pub fn set_user(&mut self, _user: &[u8]) {
        match self.0 {}
    }

    /// Limits the size of the script's reply.
    pub fn limit_reply(&mut self, _limit: usize) {
        match self.0 {}
    }

    /// Runs the script until it finishes or the host pauses it.
    pub fn resume(&mut self, _host: &mut dyn ScriptHost) -> Option<Finished> {
        match self.0 {}
    }

    /// Supplies the reply to the command that the paused script is waiting for.
    pub fn answer(&mut self, _answer: &[u8]) {
        match self.0 {}
    }

    /// Converts the execution into a `Send` handle.
    #[must_use]
    pub fn park(self) -> ParkedExecution {
        match self.0 {}
    }

    pub(crate) fn recycle(self) {
        match self.0 {}
    }
}

impl ParkedExecution {
    /// Returns the execution.
    #[must_use]
    pub fn unpark(self) -> Option<Execution> {
        match self.0 {}
    }
}

/// A compiled script or function.
#[derive(Clone, Debug)]
pub(crate) struct Compiled(Infallible);

impl Compiled {
    pub(crate) fn is_running(&self) -> bool {
        match self.0 {}
    }
}

/// A Lua state that is never created.
#[derive(Clone, Debug, Default)]
pub(crate) struct LazyVm;

impl LazyVm {
    pub(crate) fn new(_redis_version: &'static str) -> Self {
        Self
    }

    pub(crate) fn limit_memory(&mut self, _bytes: usize) {}

    pub(crate) fn enable_insecure_api(&mut self, _enabled: bool) {}

    pub(crate) fn memory(&self) -> usize {
        0
    }

    pub(crate) fn collect(&self, _is_forced: bool) {}

    pub(crate) fn discard(&mut self) {}
}

pub(crate) fn compile_script(_: &LazyVm, _code: &[u8]) -> Result<Compiled, Vec<u8>> {
    Err(NO_LUA.to_vec())
}

pub(crate) fn start_script(
    _: &LazyVm,
    _: &Compiled,
    _text: &[u8],
    _sha: &[u8; 40],
    _: &Run<'_>,
) -> Result<Execution, StartError> {
    Err(StartError::of(NO_LUA))
}

pub(crate) fn release_dropped(_: &LazyVm) {}

pub(crate) fn create_function_state(_: &LazyVm) {}

pub(crate) fn load_library(
    _: &LazyVm,
    _: &mut dyn ScriptHost,
    _code: &[u8],
) -> Result<BTreeMap<Vec<u8>, Function>, Vec<u8>> {
    Ok(BTreeMap::new())
}

pub(crate) fn start_function(
    _: &LazyVm,
    _: &Library,
    _name: &[u8],
    _: &Compiled,
    _: &Run<'_>,
) -> Result<Execution, StartError> {
    Err(StartError::of(NO_LUA))
}
