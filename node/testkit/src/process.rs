//! Child processes.

use std::io::{BufRead, BufReader, Write};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{self, Receiver};

use crate::wait_for;

/// A child process that is killed on drop.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a command.
    pub fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    /// Starts a command whose standard input and output are pipes.
    pub fn piped(command: &mut Command) -> Self {
        Self::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))
    }

    /// Returns the lines of the piped standard output. A thread reads them as they arrive, so the
    /// process never blocks on a full pipe.
    pub fn lines(&mut self) -> Receiver<String> {
        let output = BufReader::new(self.stdout.take().unwrap());
        let (sender, receiver) = mpsc::channel();
        let mut lines = output.lines().map_while(Result::ok);
        std::thread::spawn(move || lines.try_for_each(|line| sender.send(line)));
        receiver
    }

    /// Writes a line to the piped standard input.
    pub fn enter(&mut self, line: &str) {
        writeln!(self.stdin.as_ref().unwrap(), "{line}").unwrap();
    }

    /// Sends a signal such as `TERM`.
    pub fn signal(&self, signal: &str) {
        // The shell has a built-in `kill`, whereas the program of that name may not be installed.
        let script = format!("kill -s {signal} {}", self.id());
        succeeded(&run(Path::new("sh"), &["-c", &script]));
    }

    /// Waits for the process to exit by itself.
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        wait_for("the process to exit", || self.try_wait().unwrap())
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
        let _ = self.wait();
    }
}

/// Runs a program to completion.
pub fn run(program: &Path, args: &[&str]) -> Output {
    Command::new(program).args(args).output().unwrap()
}

/// Runs a command to completion with `input` as its standard input.
pub fn run_with_input(command: &mut Command, input: &str) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    // The write may fail if the program exits without reading.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    child.wait_with_output().unwrap()
}

/// Returns the standard output of a process, followed by its standard error.
pub fn output_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Asserts that a process has succeeded, and returns its [`output_text`].
#[track_caller]
pub fn succeeded(output: &Output) -> String {
    let text = output_text(output);
    assert!(output.status.success(), "{}: {text}", output.status);
    text
}
