//! A [`Ring`] that cannot be constructed, for systems without io_uring.

use std::io;

pub(super) enum Ring {}

impl Ring {
    pub(super) fn new() -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn read(&mut self, _: impl Iterator, _: &mut [usize]) {
        match *self {}
    }

    pub(super) fn write(&mut self, _: impl Iterator, _: &mut [usize]) {
        match *self {}
    }
}
