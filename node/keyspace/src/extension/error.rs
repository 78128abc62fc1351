//! The error of a handler, or of loading a value.

use std::borrow::Cow;

use shoal_rdb::ModuleReadError;

use crate::room::{NO_ROOM, Shortage};

/// An error reply, or the reason why a stored value cannot be loaded.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct Error(Cow<'static, str>, pub(super) Option<Shortage>);

impl Error {
    /// The key holds a value of another type.
    pub const WRONG_TYPE: Self =
        Self::from_static("WRONGTYPE Operation against a key holding the wrong kind of value");
    /// The arguments do not match the command's syntax.
    pub const SYNTAX: Self = Self::from_static("ERR syntax error");
    /// An argument is not a 64-bit integer.
    pub const NOT_INTEGER: Self = Self::from_static("ERR value is not an integer or out of range");

    /// Creates an error. By convention, `text` starts with an uppercase code such as `ERR`. In a
    /// reply, line breaks become spaces.
    #[must_use]
    pub fn new(text: impl Into<Cow<'static, str>>) -> Self {
        Self(text.into(), None)
    }

    /// Like [`Self::new`], for a constant.
    #[must_use]
    pub const fn from_static(text: &'static str) -> Self {
        Self(Cow::Borrowed(text), None)
    }

    pub(crate) const fn no_room(shortage: Shortage) -> Self {
        Self(Cow::Borrowed(NO_ROOM), Some(shortage))
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<ModuleReadError> for Error {
    fn from(error: ModuleReadError) -> Self {
        Self::new(error.to_string())
    }
}
