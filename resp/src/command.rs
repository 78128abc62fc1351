//! Request encoding, used by clients and for the replication stream.

use alloc::vec::Vec;

use crate::Args;
use crate::push::{push_bulk, push_header};

/// Writes `args` as an array of bulk strings.
pub fn write_command(out: &mut Vec<u8>, args: &[&[u8]]) {
    write_args(out, Args::from_slices(args));
}

/// Like [`write_command`], but takes [`Args`].
pub fn write_args(out: &mut Vec<u8>, args: Args<'_>) {
    push_header(out, b'*', args.len());
    for argument in args {
        push_bulk(out, argument);
    }
}
