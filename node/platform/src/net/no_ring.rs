//! A [`Ring`] that cannot be constructed, for systems without io_uring.

use std::io;

/// The ring of one thread. This system has none.
#[derive(Debug)]
pub enum Ring {}

impl Ring {
    /// Always fails.
    pub fn new() -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Cannot be called.
    pub fn read(&mut self, _: impl Iterator, _: &mut [usize]) -> io::Result<()> {
        match *self {}
    }

    /// Cannot be called.
    pub fn write_vectored(&mut self, _: impl Iterator, _: &mut [usize]) -> io::Result<()> {
        match *self {}
    }

    /// Cannot be called.
    pub fn write(&mut self, _: impl Iterator, _: &mut [usize]) -> io::Result<()> {
        match *self {}
    }
}
