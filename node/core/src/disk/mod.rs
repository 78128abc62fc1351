//! The data plane's interface to the file system: requests and their results.
//!
//! The data plane decides what to write and in which order, and the driver or a simulator executes
//! the operations, usually on another thread. Each operation is a single file system step, so a
//! simulated crash can occur between any two.
//!
//! - Operations in one [`Lane`] run in request order. Lanes run concurrently, so an AOF fsync never
//!   waits for a snapshot.
//! - Each operation gets exactly one result, identified by its ticket, in the order of its lane.
//! - [`Lane::Now`] operations complete, and their results are delivered, before any more output is
//!   written to a client.
//! - Operations requested before a file is closed still run, in any lane.
//! - The driver never retries. The data plane handles errors.
//! - Paths include `dir` as it was at the time of the request, so a later `CONFIG SET dir` does not
//!   affect them.
//! - A [`FileKey`] keeps referring to the same open file, even if another file replaces its path.

mod memory;

use core::time::Duration;

use bytes::Bytes;

pub use memory::MemoryDisk;

/// A queue of disk operations. Operations in one lane run in order, and different lanes run
/// concurrently.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Lane {
    /// Runs the operation immediately on the data plane's thread, without queueing.
    ///
    /// Small writes use this lane, because they only reach the page cache. An fsync uses it if
    /// fsyncs are fast and all clients must wait for the result anyway.
    Now,
    /// The queue for AOF fsyncs, and for changes to the set of AOF files.
    Log,
    /// The queue for AOF writes that may block, because they are large or an fsync is running.
    Append,
    /// The queue for snapshots that are being saved or sent to replicas.
    Snapshot,
    /// The queue for files that are being loaded.
    Load,
}

/// A handle to an open file, chosen by the data plane.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct FileKey(pub u64);

/// The ID of a pending disk operation, chosen by the data plane.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct DiskTicket(pub u64);

/// A disk operation for the driver to execute.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DiskRequest {
    /// The queue in which the operation runs.
    pub lane: Lane,
    /// The ID to return in the [`DiskAnswer`].
    pub ticket: DiskTicket,
    /// The operation to execute.
    pub operation: DiskOperation,
}

/// A single file system operation.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum DiskOperation {
    /// Creates an empty file in place of any other at its path, and opens it for writing.
    Create {
        /// The handle by which later operations refer to the opened file.
        file: FileKey,
        /// The path of the file.
        path: String,
    },
    /// Opens a file for appending, and creates it if needed. Returns [`DiskDone::Opened`].
    OpenAppend {
        /// The handle by which later operations refer to the opened file.
        file: FileKey,
        /// The path of the file.
        path: String,
    },
    /// Appends all bytes to a file. After an error, the file may contain part of them.
    Write {
        /// The open file.
        file: FileKey,
        /// The bytes to append.
        bytes: Bytes,
    },
    /// Waits until all written data is durable (`fdatasync`).
    Sync {
        /// The open file.
        file: FileKey,
    },
    /// Truncates an open file.
    SetLen {
        /// The open file.
        file: FileKey,
        /// The new length in bytes.
        len: u64,
    },
    /// Closes a file without syncing it.
    Close {
        /// The open file.
        file: FileKey,
    },
    /// Renames a file, replacing any existing one, and syncs the destination directory.
    Rename {
        /// The old path.
        from: String,
        /// The new path.
        to: String,
    },
    /// Removes a file. Succeeds if the file does not exist.
    Remove {
        /// The path of the file.
        path: String,
    },
    /// Removes an unused file, without a long stall if it is large. Succeeds if the file does not
    /// exist.
    Discard {
        /// The path of the file.
        path: String,
    },
    /// Syncs the directory that contains a path, which makes the removal of that file durable.
    SyncDirectoryOf {
        /// The path of the file, which need not exist.
        path: String,
    },
    /// Creates a directory, unless it exists.
    MakeDirectory {
        /// The path of the directory.
        path: String,
    },
    /// Truncates and syncs a file that is not open. Other names of the file keep its content.
    Truncate {
        /// The path of the file.
        path: String,
        /// The new length in bytes.
        len: u64,
    },
    /// Opens a file for reading. Returns [`DiskDone::Opened`].
    OpenRead {
        /// The handle by which later operations refer to the opened file.
        file: FileKey,
        /// The path of the file.
        path: String,
    },
    /// Reads part of an open file, with the same result as [`DiskOperation::Read`].
    ReadAt {
        /// The open file.
        file: FileKey,
        /// The byte offset to start at.
        offset: u64,
        /// The maximum number of bytes to read.
        len: usize,
    },
    /// Reads part of a file. Returns [`DiskDone::Read`], which is short only at end of file.
    Read {
        /// The path of the file.
        path: String,
        /// The byte offset to start at.
        offset: u64,
        /// The maximum number of bytes to read.
        len: usize,
    },
    /// Gets the length of a file. Returns [`DiskDone::Length`].
    Length {
        /// The path of the file.
        path: String,
    },
    /// Lists a directory. Returns [`DiskDone::Read`] with the names, separated by NUL bytes.
    List {
        /// The path of the directory.
        path: String,
    },
}

impl DiskOperation {
    /// Returns the handle that the operation uses, if it acts on a file that is already open.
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

/// The result of a successful disk operation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DiskDone {
    /// The operation has no return value.
    Done,
    /// A file was opened.
    Opened {
        /// The length of the file in bytes.
        len: u64,
    },
    /// The result of a read.
    Read {
        /// The bytes read.
        bytes: Bytes,
    },
    /// The result of [`DiskOperation::Length`].
    Length {
        /// The length of the file in bytes.
        len: u64,
    },
}

/// The categories of disk errors that the data plane distinguishes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DiskErrorKind {
    /// The file or directory does not exist.
    NotFound,
    /// The disk is full, or the quota is exceeded.
    Full,
    /// Any other error.
    Other,
}

/// The error of a failed disk operation.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{text}")]
pub struct DiskError {
    /// The category of the error.
    pub kind: DiskErrorKind,
    /// The operating system's message, such as `No space left on device`.
    pub text: String,
}

/// The completion of a [`DiskRequest`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DiskAnswer {
    /// The ticket of the request.
    pub ticket: DiskTicket,
    /// The result of the operation.
    pub result: Result<DiskDone, DiskError>,
    /// The execution time, excluding the time spent in the queue.
    pub took: Duration,
}
