//! The modes of the files that we make. What Redis gives to files and directories, less the umask, is the most that there is; a
//! file that takes the place of another one is open to no more users of the system than that one was.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

/// The mode of new files, before the umask.
pub const FILE_MODE: u32 = 0o644;
/// The mode of new directories, before the umask.
const DIRECTORY_MODE: u32 = 0o755;
const OWNER: u32 = 0o600;
const GROUP: u32 = 0o040;
const OTHERS: u32 = 0o004;

/// Makes a directory, `with_parents` also those above it; then it is no error if it is there.
pub fn make_directories(path: &Path, with_parents: bool) -> io::Result<()> {
    let mut how = DirBuilder::new();
    how.mode(DIRECTORY_MODE)
        .recursive(with_parents)
        .create(path)
}

/// Makes a file that will be renamed to `replaced`. What is left there of an earlier attempt goes.
pub fn create_to_replace(path: &Path, replaced: &Path) -> io::Result<File> {
    let create = |mode| {
        let mut how = OpenOptions::new();
        how.write(true).create_new(true).mode(mode);
        match how.open(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                std::fs::remove_file(path)?;
                how.open(path)
            }
            opened => opened,
        }
    };
    let Ok(old) = std::fs::metadata(replaced) else {
        return create(FILE_MODE);
    };
    let file = create(OWNER | old.mode() & OTHERS)?;
    if old.mode() & GROUP != 0 {
        let new = file.metadata()?;
        // Our own group must not read what only another one could.
        if new.gid() == old.gid() || fchown(&file, None, Some(old.gid())).is_ok() {
            file.set_permissions(Permissions::from_mode(new.mode() & 0o777 | GROUP))?;
        }
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_open_to_no_more_users_than_the_one_that_it_replaces() {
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
