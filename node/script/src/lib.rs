#![doc = include_str!("../README.md")]
#![deny(unsafe_code)]

mod api;
mod arguments;
mod compat;
mod entry;
mod execution;
mod host;
mod host_link;
mod invoke;
mod libraries;
mod libs;
mod memory;
mod numbers;
mod raise;
mod random;
mod register;
mod reply;
mod return_value;
mod run;
mod script_args;
mod scripts;
mod shebang;
mod stack;
mod thread_bound;
mod vm;

pub use api::sha1_hex;
#[expect(deprecated, reason = "re-exported for compatibility")]
pub use compat::ScriptLogLevel;
pub use execution::{Execution, Finished, ParkedExecution, StartError};
pub use host::{HostCall, LogLevel, Refused, ScriptHost, Tick};
pub use libraries::{Function, Libraries, Library, LoadLibraryError};
pub use run::{Outcome, Run};
pub use scripts::{CompileError, Scripts};
pub use shebang::ScriptFlags;

// The crates that appear in the public API, and their most used types.
pub use shoal_resp::{self, Args, Version};
