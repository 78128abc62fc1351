//! The manifest, which lists the files of a multi-part AOF in order.

mod error;
mod fingerprint;
mod parse;
mod write;

use alloc::string::String;
use alloc::vec::Vec;

use crate::{BaseFormat, Names};

pub use error::{ManifestError, ManifestErrorKind};
pub use fingerprint::Fingerprint;

/// The role of a file in a multi-part AOF.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FileKind {
    /// The base file: the whole dataset at one point in time.
    Base,
    /// An incremental file: the writes made since the previous file.
    Increment,
    /// A file that a rewrite has superseded and that may be deleted.
    History,
}

impl FileKind {
    const fn letter(self) -> char {
        match self {
            Self::Base => 'b',
            Self::Increment => 'i',
            Self::History => 'h',
        }
    }
}

/// One file listed in a manifest.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FileInfo {
    /// The file name within the AOF directory.
    pub name: String,
    /// The nonzero sequence number. Base and incremental files are numbered separately.
    pub seq: i64,
    /// The role of the file.
    pub kind: FileKind,
}

/// The list of files that make up an AOF. The default is empty.
///
/// ```
/// use shoal_aof::Manifest;
///
/// let manifest: Manifest = "file appendonly.aof.1.incr.aof seq 1 type i\n".parse().unwrap();
/// assert!(manifest.base().is_none());
/// assert_eq!(manifest.increments().len(), 1);
/// ```
#[derive(Clone, Debug, Default)]
pub struct Manifest {
    base: Option<FileInfo>,
    /// The digest of the base file's [`Fingerprint`].
    base_digest: Option<u64>,
    /// Files that a rewrite has superseded, newest first, which is their order in the manifest.
    history: Vec<FileInfo>,
    /// The incremental files, oldest first.
    increments: Vec<FileInfo>,
    /// The highest sequence numbers assigned so far, to base files and to incremental files.
    base_seq: i64,
    increment_seq: i64,
}

/// Compares the listed files only, ignoring the sequence counters.
impl PartialEq for Manifest {
    fn eq(&self, other: &Self) -> bool {
        let files = |manifest: &Self| {
            let Self {
                base,
                history,
                increments,
                ..
            } = manifest.clone();
            (base, history, increments)
        };
        files(self) == files(other)
    }
}

impl Eq for Manifest {}

impl Manifest {
    /// Returns the base file, if any.
    #[must_use]
    pub const fn base(&self) -> Option<&FileInfo> {
        self.base.as_ref()
    }

    /// Returns the incremental files, oldest first.
    #[must_use]
    pub fn increments(&self) -> &[FileInfo] {
        &self.increments
    }

    /// Returns the superseded files, which are no longer loaded.
    #[must_use]
    pub fn history(&self) -> &[FileInfo] {
        &self.history
    }

    /// Returns the files to load, in order: the base file, then the incremental files.
    pub fn files(&self) -> impl Iterator<Item = &FileInfo> {
        self.base.iter().chain(&self.increments)
    }

    /// Returns whether there are no files to load.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.base.is_none() && self.increments.is_empty()
    }

    /// Registers an existing single-file AOF (the format before Redis 7) as the base file. Returns
    /// its manifest entry.
    pub fn adopt(&mut self, names: &Names) -> &FileInfo {
        self.base_seq = 1;
        self.base_digest = None;
        self.base.insert(FileInfo {
            name: names.file().into(),
            seq: 1,
            kind: FileKind::Base,
        })
    }

    /// Adds a new base file and returns its entry. The previous base file moves to the history.
    pub fn replace_base(&mut self, names: &Names, form: BaseFormat) -> &FileInfo {
        if let Some(mut old) = self.base.take() {
            old.kind = FileKind::History;
            self.history.insert(0, old);
        }
        self.base_seq = self.base_seq.saturating_add(1);
        self.base_digest = None;
        self.base.insert(FileInfo {
            name: names.base(self.base_seq, form),
            seq: self.base_seq,
            kind: FileKind::Base,
        })
    }

    /// Records the fingerprint of the base file, which [`Self::with_checksums`] writes.
    pub fn set_base_fingerprint(&mut self, fingerprint: Fingerprint) {
        self.base_digest = Some(fingerprint.digest());
    }

    /// Returns whether the manifest has a fingerprint of its base file. Those of Redis have none.
    #[must_use]
    pub const fn has_base_fingerprint(&self) -> bool {
        self.base_digest.is_some()
    }

    /// Returns whether a file with this fingerprint can be the base file.
    #[must_use]
    pub fn matches_base(&self, fingerprint: Fingerprint) -> bool {
        (self.base_digest).is_none_or(|digest| digest == fingerprint.digest())
    }

    /// Appends a new incremental file and returns its name.
    pub fn add_increment(&mut self, names: &Names) -> String {
        self.increment_seq = self.increment_seq.saturating_add(1);
        let name = names.increment(self.increment_seq);
        self.increments.push(FileInfo {
            name: name.clone(),
            seq: self.increment_seq,
            kind: FileKind::Increment,
        });
        name
    }

    /// Marks the incremental files as history (superseded, and safe to delete). Call this once a
    /// new base file contains their writes. If `keep_last` is set, the newest one stays in use.
    pub fn retire_increments(&mut self, keep_last: bool) {
        let kept = if keep_last {
            self.increments.pop()
        } else {
            None
        };
        while let Some(mut old) = self.increments.pop() {
            old.kind = FileKind::History;
            self.history.insert(0, old);
        }
        self.increments.extend(kept);
    }

    /// Raises this manifest's sequence counters to at least those of `other`, so that new files do
    /// not reuse the sequence numbers of files in `other`.
    pub fn reserve_seqs_of(&mut self, other: &Self) {
        self.base_seq = self.base_seq.max(other.base_seq);
        self.increment_seq = self.increment_seq.max(other.increment_seq);
    }

    /// Removes and returns the history entries. The caller can delete those files.
    pub fn take_history(&mut self) -> Vec<FileInfo> {
        core::mem::take(&mut self.history)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn names() -> Names {
        Names::new("d", "a.aof")
    }

    #[test]
    fn manifest_after_two_rewrites_matches_redis() {
        let (names, mut manifest) = (names(), Manifest::default());
        manifest.replace_base(&names, BaseFormat::Rdb);
        manifest.add_increment(&names);
        for _ in 0..2 {
            manifest.add_increment(&names);
            manifest.replace_base(&names, BaseFormat::Rdb);
            manifest.retire_increments(true);
        }
        assert_eq!(
            manifest.to_string(),
            "file a.aof.3.base.rdb seq 3 type b\n\
             file a.aof.2.incr.aof seq 2 type h\n\
             file a.aof.2.base.rdb seq 2 type h\n\
             file a.aof.1.incr.aof seq 1 type h\n\
             file a.aof.1.base.rdb seq 1 type h\n\
             file a.aof.3.incr.aof seq 3 type i\n"
        );
        assert_eq!(manifest.take_history().len(), 4);
        assert_eq!(manifest.files().count(), 2);
    }

    #[test]
    fn new_aof_file_is_numbered_after_all_files_in_the_manifest_including_obsolete_ones() {
        let names = names();
        let text = b"file a.aof.2.base.rdb seq 2 type b\nfile a.aof.7.incr.aof seq 7 type h\n";
        let mut manifest = Manifest::parse(text).unwrap();
        assert_eq!(manifest.add_increment(&names), "a.aof.8.incr.aof");
        assert_eq!(manifest.replace_base(&names, BaseFormat::Commands).seq, 3);
    }

    #[test]
    fn pre_redis_7_single_file_aof_becomes_base_file() {
        let mut manifest = Manifest::default();
        assert!(manifest.is_empty());
        assert_eq!(manifest.adopt(&names()).name, "a.aof");
        assert_eq!(manifest.to_string(), "file a.aof seq 1 type b\n");
        manifest.add_increment(&names());
        manifest.retire_increments(false);
        assert_eq!(manifest.files().count(), 1);
    }
}
