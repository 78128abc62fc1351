//! Runs servers under Valgrind, which writes one profile for each call of `epoll_wait`, and so for
//! each wake-up of a thread.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use std::{fs, io, thread};

use shoal_testkit::{Connection, find_program};
use tempfile::TempDir;

use crate::program::Program;
use crate::server::Server;

/// Long enough for every node to write its profile, and to wait for the next request.
const PAUSE: Duration = Duration::from_millis(15);

pub(super) struct Callgrind {
    valgrind: PathBuf,
    directory: TempDir,
}

impl Callgrind {
    pub(super) fn new() -> Result<Self, Box<dyn Error>> {
        let missing = "this benchmark needs Valgrind: install it with `apt-get install valgrind`";
        Ok(Self {
            valgrind: find_program("valgrind").ok_or(missing)?,
            directory: tempfile::tempdir()?,
        })
    }

    /// Returns the command that runs `program`, which records nothing until [`Self::start`].
    pub(super) fn command(&self, program: Program, demangles: bool) -> Command {
        let (inner, mut command) = (program.command(), Command::new(&self.valgrind));
        command.args(["--quiet", "--tool=callgrind", "--fair-sched=yes"]);
        command.args(["--instr-atstart=no", "--dump-before=epoll_wait"]);
        command.args([
            "--separate-threads=yes",
            "--dump-instr=yes",
            "--dump-line=no",
        ]);
        command.args(["--compress-pos=no", "--compress-strings=no"]);
        command.args((!demangles).then_some("--demangle=no"));
        let directory = self.directory.path().display();
        command.arg(format!("--callgrind-out-file={directory}/%p"));
        command.envs(
            inner
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        );
        command.arg(inner.get_program());
        command
    }

    pub(super) fn start(&self, servers: &[Server]) -> Result<(), Box<dyn Error>> {
        for server in servers {
            let args = [&format!("--pid={}", server.pid()), "instrumentation", "on"];
            let output = Command::new("vgdb").args(args).output()?;
            if !output.status.success() {
                return Err(String::from_utf8_lossy(&output.stderr).into());
            }
        }
        Ok(())
    }

    /// Sends a request `count` times, and returns the profiles that were written meanwhile.
    pub(super) fn repeat(
        &self,
        port: u16,
        request: &[&str],
        count: usize,
    ) -> io::Result<Vec<PathBuf>> {
        let mut connection = Connection::open(port)?;
        let before = self.profiles()?;
        for _ in 0..count {
            connection.run_all(&[request])?;
            thread::sleep(PAUSE);
        }
        Ok(self.profiles()?.difference(&before).cloned().collect())
    }

    pub(super) fn profiles(&self) -> io::Result<BTreeSet<PathBuf>> {
        let entries = fs::read_dir(self.directory.path())?;
        entries.map(|entry| Ok(entry?.path())).collect()
    }
}
