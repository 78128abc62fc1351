#![doc = include_str!("../README.md")]
#![deny(unsafe_code)]

mod answer;
mod api;
mod arguments;
mod compat;
mod entry;
mod execution;
mod host;
mod invoke;
mod libraries;
mod libs;
mod memory;
mod numbers;
mod raise;
mod random;
mod reach;
mod register;
mod reply;
mod run;
mod scripts;
mod shebang;
mod stack;
mod thread_bound;
mod vm;
mod words;

pub use api::sha1_hex;
#[expect(deprecated, reason = "it still works")]
pub use compat::ScriptLogLevel;
pub use execution::{Execution, Finished, ParkedExecution, StartError};
pub use host::{HostCall, LogLevel, Refused, ScriptHost, Tick};
pub use libraries::{Function, Libraries, Library, LoadLibraryError};
pub use run::{Outcome, Run};
pub use scripts::{CompileError, Scripts};
pub use shebang::ScriptFlags;
