//! Permissions of new files and directories.
//!
//! New files and directories get at most the permissions that Redis would give them, and the umask
//! applies. Replacing a file never makes it accessible to more users.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

/// The mode of new files, before the umask.
pub const FILE_MODE: u32 = 0o644;
/// The mode of new directories, before the umask.
const DIRECTORY_MODE: u32 = 0o755;
pub(super) const OWNER: u32 = 0o600;
const GROUP: u32 = 0o040;
const OTHERS: u32 = 0o004;

/// Creates a directory. With `with_parents`, behaves like `mkdir -p`.
pub fn make_directories(path: &Path, with_parents: bool) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    builder
        .mode(DIRECTORY_MODE)
        .recursive(with_parents)
        .create(path)
}

/// Creates a temporary file at `path`, which the caller will rename to `replaced`. The group and
/// other permissions of the new file are no wider than those of `replaced`. Removes any file that
/// an earlier attempt left at `path`.
pub fn create_to_replace(path: &Path, replaced: &Path) -> io::Result<File> {
    let Ok(old) = std::fs::metadata(replaced) else {
        return create(path, FILE_MODE);
    };
    let file = create(path, OWNER | old.mode() & OTHERS)?;
    if old.mode() & GROUP != 0 {
        let new = file.metadata()?;
        // Grant group access only if the new file has the same group as the old one.
        if new.gid() == old.gid() || fchown(&file, None, Some(old.gid())).is_ok() {
            file.set_permissions(Permissions::from_mode(new.mode() & 0o777 | GROUP))?;
        }
    }
    Ok(file)
}

/// Creates a file with `mode`, in place of any file at `path`.
pub(super) fn create(path: &Path, mode: u32) -> io::Result<File> {
    let mut builder = OpenOptions::new();
    builder.write(true).create_new(true).mode(mode);
    match builder.open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            std::fs::remove_file(path)?;
            builder.open(path)
        }
        opened => opened,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_file_gives_other_users_no_more_access_than_the_file_it_replaces() {
        let directory = tempfile::tempdir().unwrap();
        let (old, new) = (directory.path().join("old"), directory.path().join("new"));
        let mode = |path: &Path| std::fs::metadata(path).unwrap().mode() & 0o777;
        create_to_replace(&new, &old).unwrap();
        let fresh = mode(&new);
        assert_eq!(fresh & !FILE_MODE, 0);
        std::fs::write(&old, "secret").unwrap();
        for had in [0o600, 0o640, 0o644, 0o666, 0o400, 0o777] {
            std::fs::set_permissions(&old, Permissions::from_mode(had)).unwrap();
            create_to_replace(&new, &old).unwrap();
            assert_eq!(mode(&new), OWNER | had & (fresh | GROUP), "{had:o}");
        }
    }
}
