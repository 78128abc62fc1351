//! An output file that defers write errors until it is finished. The callbacks that write to it
//! cannot return errors.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

/// A buffered file, or the first error that writing to it returned.
pub(super) struct Output(io::Result<BufWriter<File>>);

impl Output {
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        Ok(Self(Ok(BufWriter::new(File::create(path)?))))
    }

    pub(super) fn write(&mut self, text: impl Display) {
        if let Ok(file) = &mut self.0
            && let Err(error) = write!(file, "{text}")
        {
            self.0 = Err(error);
        }
    }

    /// Flushes the file, or returns the first error.
    pub(super) fn finish(self) -> io::Result<()> {
        self.0?.flush()
    }
}
