//! Runs `shoal local`.

use std::path::Path;
use std::sync::mpsc::Receiver;

use super::{Process, WAIT_TIMEOUT, shoal_command};

/// A `shoal local` process that is terminated on drop.
pub(crate) struct Local {
    pub(crate) process: Process,
    /// The lines that the process prints.
    pub(crate) output: Receiver<String>,
}

impl Local {
    /// Starts a cluster on ports from `first`, by default with six nodes.
    pub(crate) fn start(first: u16, home: &Path, args: &[&str]) -> Self {
        let mut command = shoal_command(&["local", "--base-port", &first.to_string()]);
        let mut process = Process::piped(command.arg("--dir").arg(home).args(args));
        let output = process.lines();
        Self { process, output }
    }

    /// Returns the next line that contains `part`.
    pub(crate) fn wait_for(&self, part: &str) -> String {
        self.lines_until(part).pop().unwrap()
    }

    /// Returns the next lines, up to and including one that contains `part`.
    pub(crate) fn lines_until(&self, part: &str) -> Vec<String> {
        let mut lines: Vec<String> = Vec::new();
        while !lines.last().is_some_and(|line| line.contains(part)) {
            let line = self.output.recv_timeout(WAIT_TIMEOUT * 2);
            lines.push(line.unwrap_or_else(|error| panic!("{part}: {error}: {lines:#?}")));
        }
        lines
    }

    /// Sends SIGINT, and expects a successful exit.
    pub(crate) fn interrupt(mut self) {
        self.process.signal("INT");
        let status = self.process.wait_for_exit();
        assert!(status.success(), "{status}");
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        if let Ok(None) = self.process.try_wait() {
            // Send SIGTERM, because SIGKILL would leave the nodes running.
            self.process.signal("TERM");
            let _ = self.process.wait();
        }
    }
}
