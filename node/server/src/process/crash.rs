//! Crash reports and abnormal process exit.

use std::sync::atomic::{AtomicBool, Ordering};

use shoal_config::Config;

use super::fatal_signals;
use crate::{Exit, ProcessControl, context, log};

pub(super) const REPORT_START: &str =
    "=== SHOAL BUG REPORT START: Cut & paste starting from here ===";
pub(super) const REPORT_END: &str = "=== SHOAL BUG REPORT END ===";

static WITH_CORE: AtomicBool = AtomicBool::new(true);

/// Installs a panic hook that applies `crash-log-enabled` and `use-exit-on-panic`.
///
/// A panic may leave the dataset or the cluster state inconsistent, so the hook terminates the
/// process. The cluster tolerates a dead node, but not a corrupt one.
pub(crate) fn install_panic_hook(config: &Config) {
    if !context::controls(ProcessControl::EXIT) {
        return;
    }
    let node = context::current();
    let full_report = config.crash_log_enabled();
    fatal_signals::set_full_report(full_report);
    WITH_CORE.store(!config.use_exit_on_panic(), Ordering::Relaxed);
    std::panic::set_hook(Box::new(move |panic| {
        // Switch to the node's context, so that the report goes to the node's log even if the
        // panicking thread does not belong to the node.
        context::enter(node.clone());
        let place = panic
            .location()
            .map(ToString::to_string)
            .unwrap_or_default();
        let panic = format!(
            "panicked at {place}:\n{}",
            node.log.panic_message(panic.payload())
        );
        if full_report {
            let trace = std::backtrace::Backtrace::force_capture();
            log::warning_lines(&format!("{REPORT_START}\n{panic}\n{trace}"));
            log::warning(REPORT_END);
        } else {
            log::warning_lines(&panic);
        }
        abort();
    }));
}

/// Exits or re-executes the process without any cleanup.
pub(crate) fn exit(exit: &Exit) -> ! {
    match exit {
        Exit::Restart(delay) => log::warning(&context::current().launch.exec(*delay)),
        Exit::Crashed(_) => {}
        _ => {
            log::flush();
            std::process::exit(1)
        }
    }
    abort()
}

/// Aborts, which may dump core, or exits with status 1 under `use-exit-on-panic`.
fn abort() -> ! {
    log::flush();
    if WITH_CORE.load(Ordering::Relaxed) {
        fatal_signals::expect_abort();
        std::process::abort()
    } else {
        std::process::exit(1)
    }
}
