//! How this process ends when something is wrong with it.

use std::sync::atomic::{AtomicBool, Ordering};

use shoal_config::Config;

use crate::{Exit, ProcessControl, context, log};

static WITH_CORE: AtomicBool = AtomicBool::new(true);

/// Follows `crash-log-enabled` and `use-exit-on-panic`.
///
/// A panic is a bug in us. What the planes hold may be half changed, so the process must not go on: the
/// cluster knows how to do without a dead node, not with a confused one.
pub(crate) fn describe_crashes(config: &Config) {
    if !context::controls(ProcessControl::EXIT) {
        return;
    }
    let node = context::current();
    let at_length = config.crash_log_enabled();
    WITH_CORE.store(!config.use_exit_on_panic(), Ordering::Relaxed);
    std::panic::set_hook(Box::new(move |panic| {
        // The panic may be on a thread that does not belong to the node.
        context::enter(node.clone());
        if at_length {
            let trace = std::backtrace::Backtrace::force_capture();
            log::warning_lines(&format!(
                "=== SHOAL BUG REPORT START: Cut & paste starting from here ===\n{panic}\n{trace}"
            ));
            log::warning("=== SHOAL BUG REPORT END ===");
        } else {
            log::warning_lines(&panic.to_string());
        }
        abort();
    }));
}

/// Ends or replaces the process without any cleanup.
pub(crate) fn exit(exit: &Exit) -> ! {
    match exit {
        Exit::Restart(delay) => log::warning(&context::current().launch.exec(*delay)),
        Exit::Crashed(_) => {}
        _ => std::process::exit(1),
    }
    abort()
}

/// Ends the process at once, with a core file if the system keeps them.
fn abort() -> ! {
    match WITH_CORE.load(Ordering::Relaxed) {
        true => std::process::abort(),
        false => std::process::exit(1),
    }
}
