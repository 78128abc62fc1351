//! The `name:value` lines of `INFO`, which each component produces for its own state.

use std::borrow::Cow;

/// The `name:value` lines of a section.
pub(crate) type Lines = Vec<(Cow<'static, str>, String)>;

/// Builds [`Lines`] from values that implement `Display`.
macro_rules! lines {
    ($($name:literal: $value:expr),* $(,)?) => {
        vec![$((std::borrow::Cow::Borrowed($name), $value.to_string())),*]
    };
}
pub(crate) use lines;
