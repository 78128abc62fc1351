//! The directory against which a node resolves relative paths (`dir`).

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use rustix::io::Errno;
use shoal_config::Host;
use shoal_platform::error_text;

use crate::context::{self, lock};

/// The working directory of a node.
#[derive(Debug, Default)]
pub(crate) enum WorkingDir {
    /// The node uses and changes the working directory of the process.
    #[default]
    Process,
    /// The node has its own working directory, independent of the process's. The stored path is
    /// empty until `WorkingDir::change` first sets it to an absolute path.
    Private(Mutex<PathBuf>),
}

/// Resolves a path against the working directory of the current node.
pub(crate) fn resolve(path: impl AsRef<Path>) -> PathBuf {
    context::current().dir.base().join(path)
}

impl WorkingDir {
    pub(crate) fn private() -> Self {
        Self::Private(Mutex::default())
    }

    /// Returns the directory to prepend to relative paths. It is empty if the node uses the working
    /// directory of the process.
    pub(crate) fn base(&self) -> PathBuf {
        match self {
            Self::Process => PathBuf::new(),
            Self::Private(dir) => lock(dir).clone(),
        }
    }

    /// Returns the absolute path, as `getcwd` does.
    pub(crate) fn absolute(&self) -> Vec<u8> {
        let mut path = self.base();
        if path.is_relative() {
            path = std::env::current_dir().unwrap_or_default();
        }
        path.into_os_string().into_vec()
    }

    /// Changes the working directory. Fails in the same cases as `chdir`.
    pub(crate) fn change(&self, path: &Path) -> io::Result<()> {
        let Self::Private(dir) = self else {
            return std::env::set_current_dir(path);
        };
        if path.as_os_str().is_empty() {
            return Err(Errno::NOENT.into());
        }
        let new = self.base().join(path).canonicalize()?;
        // Fail as `chdir` would: looking up `.` succeeds only in a directory with search
        // permission.
        new.join(".").metadata()?;
        *lock(dir) = new;
        Ok(())
    }
}

impl Host for WorkingDir {
    fn read(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        shoal_platform::fs::read_included(&self.base(), path)
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        self.change(Path::new(OsStr::from_bytes(path)))
            .map_err(|error| error_text(&error))?;
        Ok(self.absolute())
    }

    fn knows_command(&self, name: &[u8]) -> bool {
        shoal_keyspace::command::lookup(name).is_some()
    }

    fn check_user(&self, args: &[Vec<u8>]) -> Result<(), (usize, String)> {
        // Skip `user` and the username.
        let rules: Vec<&[u8]> = args.iter().skip(2).map(Vec::as_slice).collect();
        shoal_acl::Users::check_rules(&rules)
            .map_err(|(index, error)| (index + 2, error.to_string()))
    }
}
