//! What subcommands have in common that a person at a terminal starts, or a script: what they say, and how they end.

use std::io::Write;
use std::process::ExitCode;

use tokio::runtime::Builder;

/// Writes a line for the user.
pub(crate) fn say(text: &str) {
    // The reader may be gone; the work goes on.
    let _ = writeln!(std::io::stdout(), "{text}");
}

/// Writes `text` to standard output without a line ending.
pub(crate) fn raw(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

/// Writes `reason` to standard error and returns a failure code.
#[allow(clippy::print_stderr, reason = "tools have no log")]
pub(crate) fn refuse(reason: &str) -> ExitCode {
    eprintln!("{reason}");
    ExitCode::FAILURE
}

/// Runs a subcommand to its end. Why it failed goes to the standard error.
pub(crate) fn run(work: impl Future<Output = Result<(), String>>) -> ExitCode {
    run_to(
        async { work.await.map(|()| ExitCode::SUCCESS) },
        ExitCode::FAILURE,
    )
}

/// The same for one whose exit code says more.
pub(crate) fn run_to(
    work: impl Future<Output = Result<ExitCode, String>>,
    failure: ExitCode,
) -> ExitCode {
    let runtime = match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return refuse(&error.to_string()),
    };
    let result = runtime.block_on(work);
    // A name may be looked up for half a minute more.
    runtime.shutdown_background();
    match result {
        Ok(code) => code,
        Err(reason) => {
            refuse(&reason);
            failure
        }
    }
}
