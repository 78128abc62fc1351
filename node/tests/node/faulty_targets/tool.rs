//! The commands that copy data.

use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use tempfile::TempDir;

use crate::harness::{Process, shoal_command, words};

const TIMEOUT: Duration = Duration::from_secs(240);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Mode {
    ImportServer,
    ImportFile,
    ImportFollow,
    RestoreBackup,
    RestoreUntil,
    /// A follower, and a promotion that takes over from it.
    Standby,
}

/// The processes of one copy.
pub(super) struct Tool {
    mode: Mode,
    operands: [String; 2],
    processes: Vec<Process>,
    home: TempDir,
    started: Instant,
}

impl Tool {
    pub(super) fn start(mode: Mode, source: &str, target: &str) -> Self {
        let mut tool = Self {
            mode,
            operands: [source, target].map(String::from),
            processes: Vec::new(),
            home: tempfile::tempdir().unwrap(),
            started: Instant::now(),
        };
        tool.spawn(match mode {
            Mode::ImportServer | Mode::ImportFile => "import",
            Mode::ImportFollow => "import --follow --auto-cut-over",
            Mode::RestoreBackup => "restore --yes",
            Mode::RestoreUntil => "restore --yes --until latest",
            Mode::Standby => "restore --yes --follow",
        });
        tool
    }

    /// Returns the status of the mode's last command, once that has exited.
    pub(super) fn poll(&mut self, may_promote: bool) -> Option<ExitStatus> {
        assert!(self.started.elapsed() < TIMEOUT, "the copy does not end");
        let status = self.processes.last_mut()?.try_wait().unwrap();
        if self.mode != Mode::Standby || self.processes.len() > 1 {
            return status;
        }
        if may_promote || status.is_some() || self.output().contains("Waiting for the target") {
            self.spawn("restore --yes --promote");
        }
        None
    }

    pub(super) fn output(&self) -> String {
        fs::read_to_string(self.home.path().join("output")).unwrap()
    }

    fn spawn(&mut self, line: &str) {
        let path = self.home.path().join("output");
        let output = || {
            fs::File::options()
                .create(true)
                .append(true)
                .open(&path)
                .unwrap()
        };
        let mut command = shoal_command(&words(line));
        command
            .args(&self.operands)
            .env("XDG_STATE_HOME", self.home.path());
        command
            .stdin(Stdio::piped())
            .stdout(output())
            .stderr(output());
        self.processes.push(Process::spawn(&mut command));
    }
}

impl Drop for Tool {
    #[allow(clippy::print_stderr, reason = "the output explains a failure")]
    fn drop(&mut self) {
        if let Some(row) = thread::current().name().filter(|_| thread::panicking()) {
            eprintln!("output of {row}:\n{}", self.output());
        }
    }
}
