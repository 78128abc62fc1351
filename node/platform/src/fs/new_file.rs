//! Creation of files and directories that only their owner can access.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The mode of files that can contain data or credentials.
pub const FILE_MODE: u32 = 0o600;
/// The mode of the server log and the pid file before the umask. Other users' programs read them.
pub const PUBLIC_FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o700;
const GROUP_AND_OTHERS: u32 = 0o077;

/// Creates a directory. With `with_parents`, behaves like `mkdir -p`.
pub fn make_directories(path: &Path, with_parents: bool) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    builder
        .mode(DIRECTORY_MODE)
        .recursive(with_parents)
        .create(path)
}

/// Creates an empty file with [`FILE_MODE`]. Any file at `path` is unlinked instead of truncated,
/// because it may have another name.
pub fn create(path: &Path) -> io::Result<File> {
    create_with_mode(path, FILE_MODE)
}

pub(super) fn create_with_mode(path: &Path, mode: u32) -> io::Result<File> {
    let mut builder = OpenOptions::new();
    builder.write(true).create_new(true).mode(mode);
    match builder.open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            fs::remove_file(path)?;
            builder.open(path)
        }
        opened => opened,
    }
}

/// Removes all permissions of the group and of others from a regular file or a directory that this
/// process's user owns. Returns whether the mode has changed.
pub fn make_private(path: &Path) -> io::Result<bool> {
    let metadata = fs::metadata(path)?;
    let is_exposed = metadata.mode() & GROUP_AND_OTHERS != 0
        && metadata.uid() == rustix::process::geteuid().as_raw()
        && (metadata.is_file() || metadata.is_dir());
    if is_exposed {
        let mode = metadata.mode() & !GROUP_AND_OTHERS;
        fs::set_permissions(path, Permissions::from_mode(mode))?;
    }
    Ok(is_exposed)
}
