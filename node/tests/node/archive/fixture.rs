//! An archive, and the processes that write and read it.

use std::path::PathBuf;
use std::process::Command;

use jiff::Timestamp;
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};

use crate::harness::cluster::{run_to_end, wait_long};
use crate::harness::{Process, expect_success, json_lines, path_of, shoal_command};
use crate::object_storage::seaweed::Seaweed;

pub(super) struct Archive<'a> {
    pub(super) location: String,
    s3: Option<&'a Seaweed>,
    _home: Option<TempDir>,
}

impl<'a> Archive<'a> {
    pub(super) fn in_directory() -> Self {
        let home = tempfile::tempdir().unwrap();
        Self {
            location: format!("{}/archive", path_of(&home)),
            s3: None,
            _home: Some(home),
        }
    }

    pub(super) fn in_bucket(s3: &'a Seaweed) -> Self {
        Self {
            location: "s3://bucket/archive".into(),
            s3: Some(s3),
            _home: None,
        }
    }

    /// Starts `shoal backup --follow`.
    pub(super) fn record(&self, node: &str, more: &[&str]) -> Daemon {
        Daemon::start(self.command(&["backup", node, &self.location], more))
    }

    /// Starts `shoal restore --follow`.
    pub(super) fn follow(&self, node: &str, more: &[&str]) -> Daemon {
        Daemon::start(self.command(&["restore", &self.location, node], more))
    }

    pub(super) fn restore(&self, node: &str, more: &[&str]) -> (bool, String) {
        run_to_end(self.command(&["restore", &self.location, node], more))
    }

    pub(super) fn restore_until(&self, node: &str, time: Timestamp) -> (bool, String) {
        self.restore(node, &["--until", &time.to_string()])
    }

    /// Returns the time `field` of each `event` that `--list` prints.
    pub(super) fn list(&self, event: &str, field: &str) -> Vec<Timestamp> {
        let command = self.command(&["backup", "--list", &self.location], &["--json"]);
        times(
            &json_lines(&expect_success(run_to_end(command))),
            event,
            field,
        )
    }

    /// Waits until a second after the present is restorable, and returns that second.
    pub(super) fn checkpoint(&self, archiver: &mut Daemon) -> Timestamp {
        // A restore may lack the writes of its last second.
        let least = Timestamp::from_second(Timestamp::now().as_second() + 2).unwrap();
        archiver.wait_for_position(least);
        wait_long("a restorable second", || {
            self.list("period", "to").pop().filter(|it| *it >= least)
        })
    }

    /// Returns the archive's directory, and all directories and files in it.
    pub(super) fn paths(&self) -> Vec<PathBuf> {
        let (mut paths, mut pending) = (Vec::new(), vec![PathBuf::from(&self.location)]);
        while let Some(path) = pending.pop() {
            pending.extend(
                path.read_dir()
                    .into_iter()
                    .flatten()
                    .map(|it| it.unwrap().path()),
            );
            paths.push(path);
        }
        paths
    }

    pub(super) fn command(&self, args: &[&str], more: &[&str]) -> Command {
        let args = [args, more, &["--yes"]].concat();
        self.s3
            .map_or_else(|| shoal_command(&args), |s3| s3.shoal(&args))
    }
}

/// An archiver or a follower. Dropping it sends SIGKILL.
pub(crate) struct Daemon {
    pub(super) process: Process,
    output: NamedTempFile,
}

impl Daemon {
    pub(crate) fn start(mut command: Command) -> Self {
        let output = NamedTempFile::new().unwrap();
        let file = || output.as_file().try_clone().unwrap();
        command
            .args(["--follow", "--json"])
            .stdout(file())
            .stderr(file());
        Self {
            process: Process::spawn(&mut command),
            output,
        }
    }

    pub(crate) fn output(&self) -> String {
        std::fs::read_to_string(&self.output).unwrap()
    }

    /// Waits until all earlier writes are archived or applied.
    pub(crate) fn catch_up(&mut self) {
        self.wait_for_position(Timestamp::now() + std::time::Duration::from_secs(1));
    }

    pub(super) fn wait_for_position(&mut self, least: Timestamp) {
        wait_long(&format!("the position {least}"), || {
            assert_eq!(self.process.try_wait().unwrap(), None);
            let events = Vec::from_iter(self.output().lines().flat_map(str::parse));
            times(&events, "position", "time").pop() >= Some(least)
        });
    }
}

impl Drop for Daemon {
    #[allow(clippy::print_stderr, reason = "the output explains a failure")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.output());
        }
    }
}

fn times(events: &[Value], event: &str, field: &str) -> Vec<Timestamp> {
    let selected = events.iter().filter(|it| it["event"] == event);
    Vec::from_iter(selected.map(|it| it[field].as_str().unwrap().parse().unwrap()))
}
