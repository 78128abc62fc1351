//! Process-wide settings. A node changes them only if its [`ProcessControl`] flags permit it.

mod affinity;
mod crash;
pub(crate) mod daemon;
mod fatal_signals;
mod group;
mod oom;
mod restart;
mod startup_pages;
mod supervisor;
mod title;
pub(crate) mod usage;

use std::path::Path;

use shoal_config::Config;
use shoal_platform::error_text;

pub(crate) use affinity::{pin, save_affinity};
pub(crate) use crash::{exit, install_panic_hook};
pub(crate) use group::group_id;
pub(crate) use restart::Launch;
pub(crate) use startup_pages::release_startup_pages;
pub(crate) use supervisor::Supervisor;
pub use title::hide_secret_arguments;
pub(crate) use title::show_title;

use crate::context::{self, controls};
use crate::{allocator, log};

bitflags::bitflags! {
    /// The process-wide settings that a node may change. Give each flag to at most one node of a
    /// process.
    ///
    /// If a flag is not set, the options listed in its documentation are accepted but have no
    /// effect.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct ProcessControl: u32 {
        /// Shut down on SIGTERM and SIGINT (`shutdown-on-sigterm`, `shutdown-on-sigint`), and
        /// ignore SIGHUP. Together with [`Self::EXIT`], also log a crash report on SIGSEGV, SIGBUS,
        /// SIGFPE, SIGILL and SIGABRT. The handlers stay installed after the node exits.
        const SIGNALS = 1;
        /// Count all memory of the process for `used_memory` and `maxmemory`, and control the
        /// allocator (`jemalloc-bg-thread`, `MEMORY PURGE`).
        ///
        /// With the `jemalloc` feature, jemalloc must be the global allocator, optionally wrapped
        /// in `shoal_slab::SlabAllocator`. Without the feature, this flag adds `used_memory_rss`,
        /// but `used_memory` remains the node's own accounting.
        const ALLOCATOR = 1 << 1;
        /// Set the title that `ps` shows (`set-proc-title`). This works only on Linux, and only if
        /// [`Builder::run`](crate::Builder::run) is called while the process has a single thread.
        const TITLE = 1 << 2;
        /// Raise the limit on open files for `maxclients`, and apply `oom-score-adj` and
        /// `disable-thp`.
        const LIMITS = 1 << 3;
        /// Let the node end the process:
        ///
        /// - A fatal error or any panic exits or aborts it (`crash-log-enabled`,
        ///   `use-exit-on-panic`).
        /// - `DEBUG RESTART` re-executes the binary.
        ///
        /// With this flag, a node that shuts down neither frees its memory nor joins its threads.
        /// The caller is expected to exit the process, which is faster than freeing each key.
        const EXIT = 1 << 4;
    }
}

/// Installs the process title. Must be called before the node starts any thread, as the first line of
/// its log does.
pub(crate) fn install_title(config: &Config) {
    title::init(config);
}

/// Applies the other process-wide options.
pub(crate) fn configure(config: &Config, file: Option<&Path>) {
    install_panic_hook(config);
    if config.disable_thp() && controls(ProcessControl::LIMITS) {
        disable_huge_pages();
    }
    show_title(config, file);
    if controls(ProcessControl::SIGNALS | ProcessControl::EXIT) {
        fatal_signals::install();
    }
    allocator::work_in_background(config.jemalloc_bg_thread());
    // A failure is logged and does not prevent the start.
    let _ = change_role(config, config.replicaof().is_some());
}

/// Updates the role letter in log lines and the OOM score after the node becomes a primary or a
/// replica. On failure, returns the error text for the `CONFIG SET` reply.
pub(crate) fn change_role(config: &Config, is_replica: bool) -> Result<(), String> {
    context::current()
        .log
        .set_role(if is_replica { b'S' } else { b'M' });
    if !controls(ProcessControl::LIMITS) {
        return Ok(());
    }
    oom::set_score(config.oom_scores(), is_replica).map_err(|error| {
        let reason = error_text(&error);
        log::warning(&format!("Unable to write oom_score_adj: {reason}"));
        "Failed to set current oom_score_adj. Check server logs.".to_owned()
    })
}

#[cfg(target_os = "linux")]
fn disable_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        let reason = error_text(&error.into());
        log::warning(&format!("Cannot disable transparent huge pages: {reason}"));
    }
}

#[cfg(not(target_os = "linux"))]
fn disable_huge_pages() {}
