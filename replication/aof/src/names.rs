//! File names and paths of a multi-part AOF.

use alloc::format;
use alloc::string::String;

use crate::BaseFormat;

/// The `appenddirname` and `appendfilename` options, from which all AOF file names are derived.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Names {
    directory: String,
    file: String,
}

impl Names {
    /// Creates the naming scheme for files in `directory` whose names start with `file`.
    pub fn new(directory: impl Into<String>, file: impl Into<String>) -> Self {
        Self {
            directory: directory.into(),
            file: file.into(),
        }
    }

    /// Returns the directory as passed to [`new`](Self::new).
    #[must_use]
    pub fn directory(&self) -> &str {
        &self.directory
    }

    /// Returns the file name prefix, which is also the name of a single-file AOF before Redis 7.
    #[must_use]
    pub fn file(&self) -> &str {
        &self.file
    }

    /// Returns the path of the file `name` in the AOF directory.
    #[must_use]
    pub fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }

    /// Returns the file name of the manifest.
    #[must_use]
    pub fn manifest(&self) -> String {
        format!("{}.manifest", self.file)
    }

    /// Returns the temporary file name under which a new manifest is written.
    #[must_use]
    pub fn temporary_manifest(&self) -> String {
        format!("temp-{}.manifest", self.file)
    }

    /// Returns the name of the base file with sequence number `seq`.
    #[must_use]
    pub fn base(&self, seq: i64, form: BaseFormat) -> String {
        format!("{}.{seq}.base{}", self.file, form.suffix())
    }

    /// Returns the name of the incremental file with sequence number `seq`.
    #[must_use]
    pub fn increment(&self, seq: i64) -> String {
        format!("{}.{seq}.incr.aof", self.file)
    }

    /// Returns the temporary name of the first incremental file. The name is used after the AOF is
    /// enabled, until the first rewrite has produced a base file.
    #[must_use]
    pub fn temporary_increment(&self) -> String {
        format!("temp-{}.incr", self.file)
    }
}
