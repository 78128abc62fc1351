//! The Lua engine: the interpreter, its sandbox, and the `redis` API.
//!
//! Without the `lua` feature, `no_engine.rs` provides the items that this module exports.

mod api;
mod arguments;
mod entry;
mod execution;
mod finish;
mod functions;
mod host_link;
mod invoke;
mod libs;
mod memory;
mod numbers;
mod raise;
mod random;
mod register;
mod reply;
mod return_value;
mod script_args;
mod scripts;
mod spare_blocks;
mod stack;
mod thread_bound;
mod user_state;
mod vm;

pub use execution::{Execution, ParkedExecution};
pub(crate) use functions::{create_function_state, load_library, start_function};
pub(crate) use scripts::{compile_script, release_dropped, start_script};
pub(crate) use vm::{Compiled, LazyVm};
