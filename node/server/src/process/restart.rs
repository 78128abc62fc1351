//! Re-executes the binary, for `DEBUG RESTART` and `DEBUG CRASH-AND-RECOVER`.

use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use shoal_platform::error_text;

/// A path to the running binary that works even after the file has been deleted. Linux only.
const RUNNING_BINARY: &str = "/proc/self/exe";

/// The binary's path and the working directory at process startup, which `DEBUG RESTART` needs to
/// re-execute the binary.
#[derive(Clone, Debug, Default)]
pub(crate) struct Launch {
    /// The binary's path, saved at startup so that a restart picks up an upgraded file.
    program: PathBuf,
    /// The initial working directory, against which command-line paths are resolved.
    pub(crate) directory: PathBuf,
}

impl Launch {
    /// Captures the binary's path and the working directory. Call before the directory changes.
    pub(crate) fn capture() -> Self {
        let directory = std::env::current_dir().unwrap_or_default();
        let called = std::env::args_os().next().unwrap_or_default();
        // If `argv[0]` contains a slash, it is a path to the binary, possibly relative to the
        // working directory. A name without a slash was found through `PATH`, so use `current_exe`
        // instead.
        let named = called.as_bytes().contains(&b'/');
        let named = named.then(|| directory.join(&called));
        let program = match named.filter(|program| program.is_file()) {
            Some(program) => program,
            None => std::env::current_exe().unwrap_or_default(),
        };
        Self { program, directory }
    }

    /// Sleeps for `pause`, and then re-executes the binary with the same arguments. The `exec`
    /// closes all sockets and releases all file locks. Returns only on failure, with the reason.
    pub(crate) fn exec(&self, pause: Duration) -> String {
        crate::log::flush();
        std::thread::sleep(pause);
        let exec = |program: &Path| {
            Command::new(program)
                .arg0(&self.program)
                .args(std::env::args_os().skip(1))
                .current_dir(&self.directory)
                .exec()
        };
        let error = exec(&self.program);
        // The binary may have been deleted from its path. Fall back to the running executable.
        exec(Path::new(RUNNING_BINARY));
        format!("Can't restart: {}", error_text(&error))
    }
}
