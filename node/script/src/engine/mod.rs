//! The Lua engine: the interpreter, its sandbox, and the `redis` API.

pub(crate) mod api;
mod arguments;
mod entry;
pub(crate) mod execution;
mod host_link;
mod invoke;
mod libs;
mod memory;
mod numbers;
pub(crate) mod raise;
mod random;
pub(crate) mod register;
mod reply;
pub(crate) mod return_value;
mod script_args;
mod stack;
mod thread_bound;
pub(crate) mod vm;
