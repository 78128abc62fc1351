//! Deprecated items, kept so that existing programs compile.

use crate::LogLevel;

/// The former name of [`LogLevel`].
#[deprecated = "it is called `LogLevel`"]
pub type ScriptLogLevel = LogLevel;
