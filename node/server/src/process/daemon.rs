//! `daemonize yes`: the process starts a copy of itself in the background and exits.
//!
//! A multithreaded process cannot fork safely, so the child is spawned. An environment variable
//! keeps it from daemonizing again.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};

use crate::log;

/// The environment variable that marks the daemonized child process, so that it does not daemonize
/// again.
const CHILD_ENV: &str = "SHOAL_IN_BACKGROUND";

/// Returns whether this process is the daemonized child.
pub(crate) fn is_background() -> bool {
    std::env::var_os(CHILD_ENV).is_some()
}

/// Spawns the child and forwards `stdin`, the configuration read from standard input.
pub(crate) fn start(directory: &std::path::Path, stdin: &[u8]) -> ExitCode {
    let started = std::env::current_exe().and_then(|program| {
        let mut child = Command::new(program)
            .args(std::env::args_os().skip(1))
            .env(CHILD_ENV, "1")
            .current_dir(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        match child.stdin.take() {
            Some(mut pipe) => pipe.write_all(stdin),
            None => Ok(()),
        }
    });
    match started {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            log::warning(&format!("Cannot daemonize: {error}"));
            ExitCode::FAILURE
        }
    }
}
