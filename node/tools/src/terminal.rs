//! Arguments, input, output, signals and the runtime, shared by all commands.

use std::io::{BufRead, IsTerminal, Write, stdin};
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use clap::Parser;
use indicatif::HumanCount;
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// The interval between checks for whether this process is in the foreground.
const FOREGROUND_POLL: Duration = Duration::from_millis(500);

/// Parses the arguments after the name of the command. Exits if they are invalid.
pub(crate) fn options<T: Parser>() -> T {
    T::try_parse_from(std::env::args_os().skip(1)).unwrap_or_else(|error| {
        let text = error.to_string();
        if without_url_secrets(&text) == text || !error.use_stderr() {
            error.exit();
        }
        let _ = print_error(text.trim_end());
        std::process::exit(error.exit_code())
    })
}

/// Returns `text` without the logins in this process's arguments.
pub(crate) fn without_url_secrets(text: &str) -> String {
    let args = std::env::args_os().map(|arg| arg.to_string_lossy().into_owned());
    shoal_config::hide_url_secrets(text, args)
}

/// Parses a number of milliseconds, or a duration with a unit such as `4s`. Returns milliseconds.
pub(crate) fn milliseconds(text: &str) -> Result<u32, String> {
    let with_unit = || {
        let duration = text.parse::<jiff::SignedDuration>().ok()?;
        let is_whole = duration.subsec_nanos() % 1_000_000 == 0;
        u32::try_from(duration.as_millis())
            .ok()
            .filter(|_| is_whole)
    };
    let parsed = text.parse().ok().or_else(with_unit);
    parsed.ok_or_else(|| "expected milliseconds, or a duration such as 500ms, 4s or 1m".into())
}

/// Writes a line to standard output.
pub(crate) fn print(text: &str) {
    // Unlike `println!`, keep running if the reader has closed the pipe.
    let _ = writeln!(std::io::stdout(), "{text}");
}

/// Writes `text` to standard output without a line ending, and flushes it.
pub(crate) fn print_raw(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
    let _ = std::io::stdout().flush();
}

/// Formats a count with the matching form of a noun, such as `1 key` or `2,000 keys`.
pub(crate) fn plural(count: u64, one: &str, many: &str) -> String {
    let noun = if count == 1 { one } else { many };
    format!("{} {noun}", HumanCount(count))
}

/// Writes `reason` to standard error and returns a failure code.
#[allow(clippy::print_stderr, reason = "tools have no log")]
pub(crate) fn print_error(reason: &str) -> ExitCode {
    eprintln!("{}", without_url_secrets(reason));
    ExitCode::FAILURE
}

/// Returns a channel of input lines, which closes at the end of input. A dedicated thread reads
/// them, because a read from a terminal cannot be canceled.
pub(crate) fn lines() -> UnboundedReceiver<String> {
    let (sender, receiver) = unbounded_channel();
    // If the thread cannot be spawned, the command still runs, without interactive input.
    let _ = thread::Builder::new().name("stdin".into()).spawn(move || {
        loop {
            wait_for_foreground();
            let mut line = String::new();
            let read = stdin().lock().read_line(&mut line);
            if !read.is_ok_and(|len| len > 0) || sender.send(line).is_err() {
                break;
            }
        }
    });
    receiver
}

/// Waits until this process is in the terminal's foreground. A background job (`shoal local &`)
/// that reads from the terminal would be stopped by SIGTTIN.
fn wait_for_foreground() {
    let input = stdin();
    while input.is_terminal()
        && tcgetpgrp(input.as_fd()).is_ok_and(|foreground| foreground != getpgrp())
    {
        thread::sleep(FOREGROUND_POLL);
    }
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

/// Returns a future that waits for SIGHUP, which the terminal sends when it closes.
///
/// A handler would undo `nohup`. The future therefore never completes if the system reports that
/// the signal is ignored, or reports nothing and the output is no terminal.
pub(crate) fn hang_up_signal() -> Result<impl Future<Output = ()>, String> {
    let kind = SignalKind::hangup();
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = (status.lines())
        .find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    let is_delivered = match ignored {
        Some(mask) => mask & (1 << (kind.as_raw_value() - 1)) == 0,
        None => std::io::stdout().is_terminal(),
    };
    let listener = is_delivered.then(|| signal(kind)).transpose();
    let listener = listener.map_err(|error| error.to_string())?;
    Ok(async move {
        match listener {
            Some(mut hang_up) => _ = hang_up.recv().await,
            None => std::future::pending().await,
        }
    })
}

/// Runs `work`, or fails with `message` on SIGINT or SIGTERM.
pub(crate) async fn interruptible<T>(
    message: &str,
    work: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let stopped = stop_signal()?;
    tokio::select! {
        result = work => result,
        () = stopped => Err(message.into()),
    }
}

/// Runs a subcommand on a new tokio runtime. Prints any error to standard error.
pub(crate) fn run(work: impl Future<Output = Result<(), String>>) -> ExitCode {
    run_with_exit_code(
        async { work.await.map(|()| ExitCode::SUCCESS) },
        ExitCode::FAILURE,
    )
}

/// Runs a subcommand on a new tokio runtime, and returns the exit code that the subcommand chose.
/// If the subcommand fails, prints the error to standard error and returns `failure`.
pub(crate) fn run_with_exit_code(
    work: impl Future<Output = Result<ExitCode, String>>,
    failure: ExitCode,
) -> ExitCode {
    let runtime = match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return print_error(&error.to_string()),
    };
    let result = runtime.block_on(work);
    // Do not wait for pending DNS lookups, which can take half a minute.
    runtime.shutdown_background();
    match result {
        Ok(code) => code,
        Err(reason) => {
            let _ = print_error(&reason);
            failure
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_with_or_without_a_unit_parses_as_milliseconds() {
        for (text, millis) in [("4000", 4000), ("4s", 4000), ("1.5s", 1500), ("1m", 60_000)] {
            assert_eq!(milliseconds(text), Ok(millis));
        }
        for text in ["", "s", "-4s", "1.5", "10us", "4 cats", "9999h"] {
            assert!(milliseconds(text).is_err(), "{text}");
        }
    }
}
