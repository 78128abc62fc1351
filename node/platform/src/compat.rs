//! Deprecated items, kept so that existing programs compile.

use std::io;

#[doc(hidden)]
#[deprecated = "renamed to `error_text`"]
pub fn system_text(error: &io::Error) -> String {
    crate::error_text(error)
}
