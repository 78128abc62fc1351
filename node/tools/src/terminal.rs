//! Arguments, output, signals and the runtime, shared by all commands.

use std::io::Write;
use std::process::ExitCode;

use clap::Parser;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

/// Parses the arguments after the name of the command. Exits if they are invalid.
pub(crate) fn options<T: Parser>() -> T {
    T::parse_from(std::env::args_os().skip(1))
}

/// Writes a line for the user.
pub(crate) fn say(text: &str) {
    // The reader may be gone; the work goes on.
    let _ = writeln!(std::io::stdout(), "{text}");
}

/// Writes `text` to standard output without a line ending, and flushes it.
pub(crate) fn raw(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
    let _ = std::io::stdout().flush();
}

/// Writes `reason` to standard error and returns a failure code.
#[allow(clippy::print_stderr, reason = "tools have no log")]
pub(crate) fn refuse(reason: &str) -> ExitCode {
    eprintln!("{reason}");
    ExitCode::FAILURE
}

/// Installs handlers for SIGINT and SIGTERM, and returns a future that waits for either.
pub(crate) fn stop_signal() -> Result<impl Future<Output = ()>, String> {
    let listen = |kind| signal(kind).map_err(|error| error.to_string());
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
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
