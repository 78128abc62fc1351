//! The parts of `shoal-testkit`, and the helpers that need the `shoal` binary or a cluster.

pub(crate) mod application_user;
pub(crate) mod cli;
pub(crate) mod cluster;
pub(crate) mod dataset;
pub(crate) mod faults;
pub(crate) mod javascript;
pub(crate) mod load;
pub(crate) mod local;
pub(crate) mod netns;

use std::ops::{Deref, DerefMut};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub(crate) use shoal_testkit::*;
use tempfile::TempDir;

/// The options of every cluster node that is started from the command line.
pub(crate) const NODE_OPTIONS: [&str; 4] =
    ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000"];

/// A [`shoal_testkit::Server`] that runs Shoal by default, and honors `SHOAL_IO_THREADS`.
pub(crate) struct Server(shoal_testkit::Server);

impl Server {
    /// Starts Shoal on a free port.
    pub(crate) fn start(args: &[&str]) -> Self {
        Self::start_program(&shoal(), args)
    }

    /// Starts Shoal in cluster mode.
    pub(crate) fn start_node(args: &[&str]) -> Self {
        Self::start(&[&NODE_OPTIONS, args].concat())
    }

    /// Starts a server and waits until it accepts commands.
    pub(crate) fn start_program(program: &Path, args: &[&str]) -> Self {
        let mut server = Self::start_without_waiting(program, args);
        server.wait_until_ready();
        server
    }

    /// Starts a server in a copy of the directory `files`, and waits until it accepts commands.
    pub(crate) fn start_on(program: &Path, args: &[&str], files: &Path) -> Self {
        let mut server = Self::start_on_without_waiting(program, args, files);
        server.wait_until_ready();
        server
    }

    /// Starts a Sentinel that monitors the port `primary`, with `more` in its configuration.
    pub(crate) fn start_sentinel(program: &Path, primary: u16, more: &str) -> Self {
        let files = tempfile::tempdir().unwrap();
        let conf = format!("sentinel monitor mymaster 127.0.0.1 {primary} 2\n{more}\n");
        std::fs::write(files.path().join("sentinel.conf"), conf).unwrap();
        Self::start_on(program, &["sentinel.conf", "--sentinel"], files.path())
    }

    pub(crate) fn start_on_without_waiting(program: &Path, args: &[&str], files: &Path) -> Self {
        let home = copy_of(files);
        let _ = std::fs::remove_file(home.path().join("log.txt"));
        Self::start_in(program, args, home)
    }

    pub(crate) fn start_without_waiting(program: &Path, args: &[&str]) -> Self {
        Self::start_in(program, args, tempfile::tempdir().unwrap())
    }

    /// Returns `127.0.0.1:port`.
    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Sends a command that must be answered with `OK`, over a new connection.
    #[track_caller]
    pub(crate) fn ok(&self, args: &[&str]) {
        self.client().ok(args);
    }

    /// Sends a command over a new connection, and returns the reply as text.
    pub(crate) fn text(&self, args: &[&str]) -> String {
        self.client().text(args)
    }

    /// Repeats a command until its reply contains `part`.
    pub(crate) fn wait_for_text(&self, args: &[&str], part: &str) {
        self.client().wait_for_text(args, part);
    }

    fn start_in(program: &Path, args: &[&str], home: TempDir) -> Self {
        let mut command = Command::new(program);
        command.args(args).stderr(Stdio::null());
        if !args.contains(&"--io-threads") {
            command.args(thread_options(program));
        }
        Self(shoal_testkit::Server::launch_in(command, home))
    }
}

impl Deref for Server {
    type Target = shoal_testkit::Server;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

/// Returns the options that enable I/O threads if `SHOAL_IO_THREADS` is set and `program` is Shoal.
fn thread_options(program: &Path) -> Vec<String> {
    let count = std::env::var("SHOAL_IO_THREADS").ok();
    let options = count.filter(|_| program == shoal()).map(|count| {
        ["--io-threads", &count, "--io-threads-always-active", "yes"].map(str::to_owned)
    });
    options.into_iter().flatten().collect()
}

/// Copies the contents of a directory to a temporary one.
pub(crate) fn copy_of(files: &Path) -> TempDir {
    let (copy, mut command) = (tempfile::tempdir().unwrap(), Command::new("cp"));
    command.arg("-r").arg(files.join(".")).arg(copy.path());
    assert!(command.status().unwrap().success());
    copy
}

pub(crate) fn shoal() -> PathBuf {
    env!("CARGO_BIN_EXE_shoal").into()
}

/// Returns a `shoal` command that does not inherit the user's password.
pub(crate) fn shoal_command(args: &[&str]) -> Command {
    let mut command = Command::new(shoal());
    command.args(args).env_remove("REDISCLI_AUTH");
    command.env_remove("SHOAL_CLUSTER_SECRET");
    command
}

/// Runs a subcommand. Returns whether it succeeded, and its output.
pub(crate) fn run_shoal(args: &[&str]) -> (bool, String) {
    run_shoal_with(args, &[])
}

/// Like [`run_shoal`], with environment variables. By default, the state directory is a new one.
pub(crate) fn run_shoal_with(args: &[&str], environment: &[(&str, &str)]) -> (bool, String) {
    let (mut command, state) = (shoal_command(args), tempfile::tempdir().unwrap());
    command.env("XDG_STATE_HOME", state.path());
    command.envs(environment.iter().copied());
    cluster::run_to_end(command)
}

/// Asserts that a subcommand has succeeded, and returns its output.
#[track_caller]
pub(crate) fn expect_success((succeeded, output): (bool, String)) -> String {
    assert!(succeeded, "{output}");
    output
}

/// Asserts that a subcommand has failed with `reason` in its output, and returns the output.
#[track_caller]
pub(crate) fn expect_failure((succeeded, output): (bool, String), reason: &str) -> String {
    assert!(!succeeded && output.contains(reason), "{output}");
    output
}

/// Parses output in which every line must be JSON.
pub(crate) fn json_lines(output: &str) -> Vec<serde_json::Value> {
    output.lines().map(|line| line.parse().unwrap()).collect()
}

/// Splits a command line at spaces.
pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub(crate) fn path_of(directory: &TempDir) -> &str {
    directory.path().to_str().unwrap()
}

pub(crate) fn mode_of(file: &Path) -> u32 {
    file.metadata().unwrap().permissions().mode()
}

/// Assigns all slots to the client's node, and waits until it serves them.
pub(crate) fn serve_all_slots(client: &mut Client) {
    client.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    client.wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
}

/// Runs `test` with Redis 7, Redis 8 and Valkey 9, each on a thread that is named after the server.
pub(crate) fn with_each_peer(test: fn(&Path)) {
    std::thread::scope(|scope| {
        for peer in peers() {
            let thread = std::thread::Builder::new().name(peer.name.to_owned());
            thread
                .spawn_scoped(scope, move || test(&peer.program))
                .unwrap();
        }
    });
}

/// Requires Valkey 9, and returns its path.
pub(crate) fn valkey() -> &'static Path {
    VALKEY_9.require()
}

/// Runs redis-cli and returns its output.
pub(crate) fn redis_cli(port: u16, args: &[&str]) -> String {
    let output = run(
        &tool("redis-cli"),
        &[&["-p", &port.to_string()], args].concat(),
    );
    output_text(&output).trim_end().to_owned()
}
