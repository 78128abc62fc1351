//! The entry point for a process that is a single node, with the command line of redis-server.

use std::io::Read;
use std::process::ExitCode;
use std::sync::OnceLock;

use shoal_config::{CommandLine, Commit, FatalError, hide_url_secrets};
use shoal_keyspace::Extensions;

use crate::process::{Supervisor, daemon};
use crate::working_dir::WorkingDir;
use crate::{Builder, Exit, ProcessControl, log};

static COMMIT: OnceLock<Commit> = OnceLock::new();

/// Like [`main`], but reports `commit` as the source of the binary, in the log and in `INFO`.
pub fn main_with_commit(args: &[Vec<u8>], commit: Commit) -> ExitCode {
    main_with_extensions(args, commit, Extensions::default())
}

/// Returns the commit of this binary, which is unknown unless the entry point was given one.
pub(crate) fn commit() -> Commit {
    COMMIT.get().copied().unwrap_or_default()
}

/// Runs a node as redis-server does. `args` are the command-line arguments after the program name.
///
/// The node runs with [`ProcessControl::all`], so it may change every process-wide setting. In
/// addition, `dir` changes the working directory of the process, and `daemonize` and `supervised`
/// take effect. Call this from `main` before starting any thread, and return its result.
pub fn main(args: &[Vec<u8>]) -> ExitCode {
    main_with_commit(args, Commit::default())
}

/// Like [`main_with_commit`], for a node with [extensions](Builder::extensions). The default commit
/// is "unknown".
///
/// This runs only the node. `shoal_node::main` adds the subcommands, `--help` and the allocator.
#[allow(clippy::print_stderr, reason = "an invalid configuration has no log")]
pub fn main_with_extensions(args: &[Vec<u8>], commit: Commit, extensions: Extensions) -> ExitCode {
    COMMIT.get_or_init(|| commit);
    let line = CommandLine::parse(args);
    let mut stdin = Vec::new();
    if line.stdin {
        log::notice("Reading config from stdin");
        // An unreadable standard input counts as empty.
        let _ = std::io::stdin().read_to_end(&mut stdin);
    }
    let mut builder = match Builder::load(&line, &stdin, WorkingDir::Process) {
        Ok(builder) => builder
            .process_control(ProcessControl::all())
            .extensions(extensions),
        // Like Redis, write a failure to open the configuration file to the log, and other
        // configuration errors to standard error.
        Err(error @ FatalError::CannotOpen { .. }) => {
            let args = args.iter().map(|arg| String::from_utf8_lossy(arg));
            log::warning(&hide_url_secrets(&error.to_string(), args));
            return ExitCode::FAILURE;
        }
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::FAILURE;
        }
    };
    if args.is_empty() {
        builder.warnings = None;
    }
    builder.supervisor = Supervisor::find(&builder.config);
    let supervised = builder.supervisor != Supervisor::None;
    if builder.config.daemonize() && !supervised && !daemon::is_background() {
        return daemon::start(&builder.launch.directory, &stdin);
    }
    match builder.run() {
        Ok(Exit::Shutdown) => ExitCode::SUCCESS,
        // The node has logged the reason.
        _ => ExitCode::FAILURE,
    }
}
