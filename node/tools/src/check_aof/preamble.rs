//! The snapshot that a file of the log may begin with.

use std::fs::File;

use super::{Unsound, say};
use crate::check_rdb;

/// Reads the snapshot at the beginning of a file to its end. Returns how long it is.
pub(super) fn check_preamble(name: &str, file: &mut File) -> Result<u64, Unsound> {
    match check_rdb::check(name, file) {
        Ok(len) => {
            say("RDB preamble is OK, proceeding with AOF tail...");
            Ok(len)
        }
        Err(check_rdb::Damaged) => Err(Unsound::because(
            "RDB preamble of AOF file is not sane, aborting.",
        )),
    }
}
