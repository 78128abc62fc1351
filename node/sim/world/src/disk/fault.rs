//! Disk faults that make operations fail.

use shoal_core::{DiskDone, DiskError, DiskErrorKind, DiskOperation, MemoryDisk};

/// A disk fault, which lasts until it is repaired.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DiskFault {
    /// The disk has limited space. A write that exceeds it stores a prefix and fails.
    Full {
        /// The remaining space, in bytes.
        room: usize,
    },
    /// Reads succeed, and all modifications fail with an I/O error.
    Broken,
}

impl DiskFault {
    pub(super) fn carry_out(
        &mut self,
        files: &mut MemoryDisk,
        operation: DiskOperation,
    ) -> Result<DiskDone, DiskError> {
        match (self, operation) {
            (Self::Full { room }, DiskOperation::Write { file, mut bytes }) => {
                let fits = bytes.len() <= *room;
                bytes.truncate(*room);
                *room -= bytes.len();
                let written = files.execute(DiskOperation::Write { file, bytes })?;
                fits.then_some(written).ok_or_else(no_space)
            }
            (Self::Broken, operation) if changes(&operation) => Err(broken()),
            (_, operation) => files.execute(operation),
        }
    }
}

const fn changes(operation: &DiskOperation) -> bool {
    !matches!(
        operation,
        DiskOperation::OpenRead { .. }
            | DiskOperation::ReadAt { .. }
            | DiskOperation::Read { .. }
            | DiskOperation::Length { .. }
            | DiskOperation::List { .. }
            | DiskOperation::Close { .. }
    )
}

/// Returns whether `error` is the result of a [`DiskFault`].
pub(crate) fn is_injected(error: &DiskError) -> bool {
    *error == no_space() || *error == broken()
}

fn no_space() -> DiskError {
    DiskError {
        kind: DiskErrorKind::Full,
        text: "No space left on device".to_owned(),
    }
}

fn broken() -> DiskError {
    DiskError {
        kind: DiskErrorKind::Other,
        text: "Input/output error".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use shoal_core::FileKey;

    use super::*;

    const FILE: FileKey = FileKey(1);

    fn write(fault: &mut DiskFault, files: &mut MemoryDisk) -> Result<DiskDone, DiskError> {
        let bytes = Bytes::from_static(b"four");
        fault.carry_out(files, DiskOperation::Write { file: FILE, bytes })
    }

    #[test]
    fn write_to_full_disk_stores_prefix_and_fails() {
        let mut files = MemoryDisk::default();
        let (file, path) = (FILE, "file".to_owned());
        let created = files.execute(DiskOperation::Create { file, path });
        assert_eq!(created, Ok(DiskDone::Done));
        let mut full = DiskFault::Full { room: 6 };
        assert_eq!(write(&mut full, &mut files), Ok(DiskDone::Done));
        assert_eq!(write(&mut full, &mut files), Err(no_space()));
        assert_eq!(write(&mut full, &mut files), Err(no_space()));
        assert_eq!(files.file("file"), Some(&b"fourfo"[..]));
        assert_eq!(write(&mut DiskFault::Broken, &mut files), Err(broken()));
        assert_eq!(files.file("file"), Some(&b"fourfo"[..]));
    }
}
