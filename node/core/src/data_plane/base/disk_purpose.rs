//! Identifies the component and the step that wait for the result of a disk operation.
//!
//! Every request carries a [`DiskPurpose`] and completes exactly once.

use shoal_replication::ReplicaKey;
use shoal_slots::ReplOffset;

use crate::disk::{DiskDone, DiskError, FileKey};
use crate::messages::Ticket;

pub(crate) type DiskResult = Result<DiskDone, DiskError>;

/// Identifies the component and the step that requested a disk operation.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum DiskPurpose {
    /// Best-effort cleanup, whose result is ignored.
    Cleanup,
    /// An operation on the AOF.
    Aof(AofPurpose),
    /// A check for data files that were not loaded at startup.
    IgnoredFile(IgnoredFile),
    /// An operation on the ACL file.
    Acl {
        step: AclStep,
        /// Identifies the client request to answer when the operation completes.
        ticket: Ticket,
        /// Whether the file is `sentinel-aclfile`.
        is_sentinel_port: bool,
    },
    /// A step in writing a snapshot file.
    Snapshot { file: FileKey, step: SnapshotStep },
    /// The last step in creating the file that marks disputed data.
    DisputeFile,
    /// The last operation before the reply to a `CLUSTER RESET`.
    Reset(Ticket),
    /// The search for set-aside files.
    SetAsideList,
    /// The rename that sets the RDB file aside.
    SetAsideRename,
    /// The same rename on a node that stops being a replica. Nothing waits for it.
    UnloadedRename,
    /// A step in sending an RDB file to replicas.
    Transfer { file: FileKey, step: TransferStep },
    /// An operation on the file of the replication spool that is read as `file`.
    Spool { file: FileKey, step: SpoolStep },
    /// An operation on the incarnation file.
    Incarnation(FileStep),
    /// A step in loading a file.
    Load { file: FileKey, step: LoadStep },
}

/// The purpose of a disk operation on the AOF.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum AofPurpose {
    /// A write that appends commands to this file.
    Write(FileKey),
    /// A truncation that removes the partial data of a failed write from this file.
    Truncate(FileKey),
    Sync {
        file: FileKey,
        /// The AOF position up to which this fsync makes the data durable.
        target: u64,
    },
    /// One operation in a sequence that changes the set of AOF files (see [`chain`]). The `u64` is
    /// the sequence's generation number. If that number is outdated when the result arrives, the
    /// sequence was canceled.
    Step(u64),
    /// An operation that finds, checks or repairs the AOF files before they are loaded.
    Start(StartStep),
    /// Opening or growing the file that reserves disk space for the AOF.
    Reserve,
}

/// A disk operation that finds, checks or repairs the AOF files for loading.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum StartStep {
    /// Reading the manifest.
    Manifest,
    /// Checking for a single-file AOF from before Redis 7.0 in the working directory.
    OldFile,
    /// Checking whether the single-file AOF from before Redis 7.0 has already been moved into the
    /// AOF directory.
    MovedFile,
    /// Listing the AOF directory, which has no manifest.
    Unlisted,
    /// Getting the length of the first incremental file in that directory.
    UnlistedLength,
    /// Getting the length of the file at this index in the manifest.
    Length(usize),
    /// Reading the end of the base file, to compare it with the manifest's fingerprint.
    BaseEnd,
    /// Truncating the last file, to remove an incomplete command or transaction.
    Truncate,
}

/// A kind of data file that startup does not load because of the `appendonly` setting.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum IgnoredFile {
    /// The RDB file (`dbfilename`), which is ignored while the AOF is enabled.
    Snapshot,
    /// A multi-part AOF, which is ignored while the AOF is disabled.
    Aof,
    /// A single-file AOF from before Redis 7.0, which is ignored while the AOF is disabled.
    LegacyAof,
}

/// A disk operation of `ACL LOAD` or `ACL SAVE`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum AclStep {
    /// Gets the length of the file.
    Length,
    Read,
    /// Creates the temporary file.
    Create(FileKey),
    Write(FileKey),
    Sync(FileKey),
    Close,
    /// Renames the temporary file to the ACL file.
    Rename,
}

/// The kind of disk operation that has completed while a snapshot file is being written.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SnapshotStep {
    Created,
    /// A write of this many bytes.
    Written(usize),
    /// An incremental fsync.
    IncrementalSync,
    /// The fsync after the last write to the snapshot file.
    Synced,
    Closed,
    Renamed,
}

/// The kind of disk operation that has completed while an RDB file is being sent to replicas.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum TransferStep {
    Opened,
    Read,
}

/// The kind of disk operation that has completed on a file of the replication spool.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SpoolStep {
    /// The file was created, opened or unlinked.
    Prepared,
    Written,
    /// A read of the stream from this offset, for this replica.
    Read(ReplicaKey, ReplOffset),
}

/// A disk operation on the file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum FileStep {
    Read,
    /// Removes the old claim.
    Clear,
    /// Writes the new claim to a temporary file.
    Write,
    /// Installs the new claim.
    Rename,
}

/// The kind of disk operation that has completed while a file is being loaded.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LoadStep {
    Opened,
    Read,
}
