//! Starting the binary again in the place of this process: `DEBUG RESTART`, `DEBUG CRASH-AND-RECOVER`.

use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use shoal_platform::system_text;

/// The binary of this process, even if it has no name any more. Only Linux has this path; elsewhere nothing is there.
const THIS_VERY_BINARY: &str = "/proc/self/exe";

/// How this process was started.
#[derive(Clone, Debug, Default)]
pub(crate) struct Launch {
    /// The binary by its name, so that an upgrade takes effect. Once the file is replaced the system knows only the old one.
    program: PathBuf,
    /// Relative paths of the command line are meant from here.
    pub(crate) directory: PathBuf,
}

impl Launch {
    /// Takes down how that was. To be asked before anything changes the working directory.
    pub(crate) fn note() -> Self {
        let directory = std::env::current_dir().unwrap_or_default();
        let called = std::env::args_os().next().unwrap_or_default();
        // A name without a slash was found in PATH.
        let named = called.as_bytes().contains(&b'/');
        let named = named.then(|| directory.join(&called));
        let program = match named.filter(|program| program.is_file()) {
            Some(program) => program,
            None => std::env::current_exe().unwrap_or_default(),
        };
        Self { program, directory }
    }

    /// Starts the binary with the same command line. Sockets and files are closed by the system, locks included.
    ///
    /// Returns only if that fails, with the reason.
    pub(crate) fn exec(&self, pause: Duration) -> String {
        std::thread::sleep(pause);
        let exec = |program: &Path| {
            Command::new(program)
                .arg0(&self.program)
                .args(std::env::args_os().skip(1))
                .current_dir(&self.directory)
                .exec()
        };
        let error = exec(&self.program);
        // It was removed, perhaps, and nothing took its place.
        exec(Path::new(THIS_VERY_BINARY));
        format!("Can't restart: {}", system_text(&error))
    }
}
