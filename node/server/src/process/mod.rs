//! What the system knows of this process, and is told: its title, its processors, how dear it is, how it crashes.

mod affinity;
mod crash;
mod oom;
mod title;
pub(crate) mod usage;

use std::path::Path;

use shoal_config::Config;
use shoal_platform::system_text;

pub(crate) use affinity::pin;
pub(crate) use crash::{abort, describe_crashes};
pub(crate) use title::show_title;

use crate::{allocator, log};

/// Tells the system at the start, before there is any other thread.
pub(crate) fn begin(config: &Config, file: Option<&Path>) {
    describe_crashes(config);
    if config.disable_thp() {
        disable_huge_pages();
    }
    title::make_room(config);
    show_title(config, file);
    allocator::work_in_background(config.jemalloc_bg_thread());
    // Why it cannot be is logged, and no reason not to start.
    let _ = change_role(config, config.replicaof().is_some());
}

/// The node is a primary, or a replica, from now on; or the configuration says something else about its kind.
///
/// # Errors
/// What the client is told who changed the configuration.
pub(crate) fn change_role(config: &Config, is_replica: bool) -> Result<(), String> {
    log::set_role(if is_replica { b'S' } else { b'M' });
    oom::set_score(config.oom_scores(), is_replica).map_err(|error| {
        let reason = system_text(&error);
        log::warning(&format!("Unable to write oom_score_adj: {reason}"));
        "Failed to set current oom_score_adj. Check server logs.".to_owned()
    })
}

#[cfg(target_os = "linux")]
fn disable_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        let reason = system_text(&error.into());
        log::warning(&format!("Cannot do without huge pages: {reason}"));
    }
}

#[cfg(not(target_os = "linux"))]
fn disable_huge_pages() {}
