//! Deprecated items, kept so that existing programs compile.

use alloc::vec::Vec;

use shoal_slots::UnixMillis;

use crate::{AofReader, AofWriter, Manifest};

#[doc(hidden)]
#[deprecated = "renamed to `AofEntry`"]
pub use crate::AofEntry as LogItem;

#[doc(hidden)]
#[deprecated = "renamed to `AofError`"]
pub type LogError = crate::AofError;

#[doc(hidden)]
#[deprecated = "renamed to `AofErrorKind`"]
pub use crate::AofErrorKind as LogErrorKind;

#[doc(hidden)]
#[deprecated = "renamed to `AofLimits`"]
pub type LogLimits = crate::AofLimits;

#[doc(hidden)]
#[deprecated = "renamed to `AofReader`"]
pub type LogReader = crate::AofReader;

#[doc(hidden)]
#[deprecated = "renamed to `AofWriter`"]
pub type LogWriter = crate::AofWriter;

#[doc(hidden)]
#[deprecated = "renamed to `TruncatedAof`"]
pub type Torn = crate::TruncatedAof;

#[doc(hidden)]
#[deprecated = "renamed to `TruncationKind`"]
pub use crate::TruncationKind as TornKind;

#[doc(hidden)]
#[deprecated = "renamed to `TransactionPosition`"]
pub use crate::TransactionPosition as Place;

#[doc(hidden)]
#[deprecated = "renamed to `FileFormat`"]
pub use crate::FileFormat as Form;

#[doc(hidden)]
#[deprecated = "renamed to `BaseFormat`"]
pub use crate::BaseFormat as BaseForm;

impl AofReader {
    #[doc(hidden)]
    #[deprecated = "renamed to `valid_len`"]
    #[must_use]
    pub fn sound_up_to(&self) -> u64 {
        self.valid_len()
    }
}

impl AofWriter {
    #[doc(hidden)]
    #[deprecated = "renamed to `multi_or_exec`"]
    #[inline]
    pub fn frame(&mut self, out: &mut Vec<u8>, now: UnixMillis, command: &[u8]) {
        self.multi_or_exec(out, now, command);
    }
}

impl Manifest {
    #[doc(hidden)]
    #[deprecated = "renamed to `reserve_seqs_of`"]
    pub fn outnumber(&mut self, other: &Self) {
        self.reserve_seqs_of(other);
    }
}
