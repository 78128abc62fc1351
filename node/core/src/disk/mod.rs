//! Files, as the data plane sees them: operations that it asks for, answers that come back.
//!
//! The plane decides what is written where and in which order; the shell (or a simulation) carries it out on another
//! thread. Every operation is one step of the system, so that a simulated crash can come between any two of them.
//!
//! - Operations of one [`Lane`] are carried out in the order in which they were asked for, those of different lanes
//!   side by side: an fsync of the log never waits for a snapshot.
//! - Each operation is answered once, by its ticket, in the order of its lane.
//! - [`Lane::Now`] is no queue: its operations are done, and answered, before anything more is written to a client.
//! - Whatever was asked for before a file is closed is still done, in whichever lane.
//! - Nothing is retried: after an error the plane decides.
//! - The plane gives whole paths, made of `dir` as it was when it asked; a later `CONFIG SET dir` moves nothing.
//! - Files are named by [`FileKey`] while they are open, so that what is being read stays the same file whatever takes
//!   its name.

mod memory;

use core::time::Duration;

use bytes::Bytes;

pub use memory::MemoryDisk;

/// A queue of operations that keep their order.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Lane {
    /// None: this is done at once, on the thread of the plane. For small writes, which the system only copies, and for
    /// syncs that are quick and that every client waits for.
    Now,
    /// Which append-only files there are, and their syncs.
    Log,
    /// What is appended to the log while it is being synced: the system may make such a write wait for the sync.
    Append,
    /// Snapshots on their way out.
    Snapshot,
    /// Files that are being loaded.
    Load,
}

/// The plane's name for a file that is open.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct FileKey(pub u64);

/// The plane's name for an operation that is under way.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct DiskTicket(pub u64);

/// An operation and where it belongs.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DiskRequest {
    /// Its queue.
    pub lane: Lane,
    /// To be echoed.
    pub ticket: DiskTicket,
    /// What is to be done.
    pub operation: DiskOperation,
}

/// One step of the file system.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum DiskOperation {
    /// Makes a file, or empties the one that is there, and opens it for writing.
    Create {
        /// Its name from now on.
        file: FileKey,
        /// Where it is.
        path: String,
    },
    /// As [`DiskOperation::Create`], for a file that is written aside and will be renamed: it is open to no more users of
    /// the system than the file whose place it takes.
    CreateToReplace {
        /// Its name from now on.
        file: FileKey,
        /// Where it is.
        path: String,
        /// The file that it will replace, if that exists.
        replaced: String,
    },
    /// Opens a file for writing at its end, making it if it is not there. Answered by [`DiskDone::Opened`].
    OpenAppend {
        /// Its name from now on.
        file: FileKey,
        /// Where it is.
        path: String,
    },
    /// Writes all of this at the end. After an error any part of it may be there.
    Write {
        /// Where to.
        file: FileKey,
        /// What.
        bytes: Bytes,
    },
    /// Waits until everything written is on the disk (`fdatasync`).
    Sync {
        /// Of this file.
        file: FileKey,
    },
    /// Cuts an open file to this length.
    SetLen {
        /// Which.
        file: FileKey,
        /// In bytes.
        len: u64,
    },
    /// Closes a file. What was not synced may not be on the disk.
    Close {
        /// Which.
        file: FileKey,
    },
    /// Gives a file another name, in the place of what had that name, and syncs the directory of the new name.
    Rename {
        /// The old name.
        from: String,
        /// The new name.
        to: String,
    },
    /// Removes a file. It is no error if there is none.
    Remove {
        /// Which.
        path: String,
    },
    /// Removes a file that is not read or written any more, piece by piece if it is large. It is no error if there is none.
    Discard {
        /// Where it is.
        path: String,
    },
    /// Makes a directory unless it is there.
    MakeDirectory {
        /// Which.
        path: String,
    },
    /// Cuts a file that is not open to this length and syncs it.
    Truncate {
        /// Which.
        path: String,
        /// In bytes.
        len: u64,
    },
    /// Opens a file for reading. Answered by [`DiskDone::Opened`].
    OpenRead {
        /// Its name from now on.
        file: FileKey,
        /// Where it is.
        path: String,
    },
    /// Reads a part of an open file. Answered as [`DiskOperation::Read`].
    ReadAt {
        /// Which.
        file: FileKey,
        /// From which byte on.
        offset: u64,
        /// At most so many bytes.
        len: usize,
    },
    /// Reads a part of a file. Answered by [`DiskDone::Read`]; fewer bytes than asked for mean that the file ends there.
    Read {
        /// Which.
        path: String,
        /// From which byte on.
        offset: u64,
        /// At most so many bytes.
        len: usize,
    },
    /// How long a file is. Answered by [`DiskDone::Length`].
    Length {
        /// Which.
        path: String,
    },
}

impl DiskOperation {
    /// The open file that this is about.
    #[must_use]
    pub const fn open_file(&self) -> Option<FileKey> {
        match self {
            Self::Write { file, .. }
            | Self::Sync { file }
            | Self::SetLen { file, .. }
            | Self::ReadAt { file, .. }
            | Self::Close { file } => Some(*file),
            _ => None,
        }
    }
}

/// What an operation led to.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DiskDone {
    /// It is done.
    Done,
    /// The file is open and has this many bytes.
    Opened {
        /// In bytes.
        len: u64,
    },
    /// What was read.
    Read {
        /// The bytes.
        bytes: Bytes,
    },
    /// The file's length.
    Length {
        /// In bytes.
        len: u64,
    },
}

/// What kind of failure it was, as far as the plane treats them differently.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DiskErrorKind {
    /// There is no such file or directory.
    NotFound,
    /// The disk, or the quota, is full.
    Full,
    /// Anything else.
    Other,
}

/// Why an operation failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{text}")]
pub struct DiskError {
    /// For decisions.
    pub kind: DiskErrorKind,
    /// For people, in the system's words: `No space left on device`.
    pub text: String,
}

/// The end of an operation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DiskAnswer {
    /// Which operation.
    pub ticket: DiskTicket,
    /// What came of it.
    pub result: Result<DiskDone, DiskError>,
    /// How long the disk took for it, without the time that it waited for others.
    pub took: Duration,
}
