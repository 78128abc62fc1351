#![doc = include_str!("../README.md")]
#![deny(unsafe_code)]

mod compat;
mod digest;
#[cfg_attr(not(feature = "lua"), path = "no_engine.rs")]
mod engine;
mod host;
mod libraries;
mod run;
mod scripts;
mod shebang;

#[expect(deprecated, reason = "re-exported for compatibility")]
pub use compat::ScriptLogLevel;
pub use digest::sha1_hex;
pub use engine::{Execution, ParkedExecution};
pub use host::{HostCall, LogLevel, Refused, ScriptHost, Tick};
pub use libraries::{Function, Libraries, Library, LoadLibraryError};
pub use run::{Finished, Outcome, Run, StartError};
pub use scripts::{CompileError, Scripts};
pub use shebang::ScriptFlags;

// The crates that appear in the public API, and their most used types.
pub use shoal_resp::{self, Args, Version};
