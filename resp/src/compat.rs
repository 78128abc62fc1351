//! Deprecated items, kept so that existing programs compile.

use alloc::vec::Vec;

#[doc(hidden)]
#[deprecated = "renamed to `split_args`"]
#[must_use]
pub fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    crate::split_args(line)
}
