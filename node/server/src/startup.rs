//! Startup steps: the first log lines, checks of system settings, and the pid file.

use std::path::PathBuf;

use shoal_config::{Config, REDIS_VERSION};
use shoal_platform::{error_text, fs};

use crate::context::controls;
use crate::working_dir::resolve;
use crate::{ProcessControl, descriptors, log};

/// Logs the startup banner with the version, followed by the `warnings` that reading the
/// configuration produced. `warnings` is `None` if the server was started without any
/// configuration.
pub(crate) fn log_banner(warnings: Option<&[String]>) {
    let (version, pid) = (env!("CARGO_PKG_VERSION"), std::process::id());
    log::notice("oO0OoO0OoO0Oo Shoal is starting oO0OoO0OoO0Oo");
    let (bits, commit) = (usize::BITS, crate::cli::commit());
    log::notice(&format!(
        "Redis version={REDIS_VERSION}, shoal={version}, bits={bits}, commit={}, modified={}, \
         pid={pid}, just started",
        commit.id,
        u8::from(commit.is_dirty)
    ));
    if warnings.is_none() {
        log::warning(
            "Warning: no config file specified, using the default config. \
             In order to specify a config file use shoal /path/to/redis.conf",
        );
    } else {
        log::notice("Configuration loaded");
    }
    for warning in warnings.unwrap_or_default() {
        log::warning(warning);
    }
}

/// Lowers `maxclients` to fit the limit on open files, as Redis does.
pub(crate) fn fit_maxclients(config: &mut Config) {
    let wanted = config.maxclients();
    if let Err(shortage) = descriptors::raise_limit(config) {
        let possible = shortage.maxclients;
        log::warning(&format!(
            "You requested maxclients of {wanted} requiring at least {} max file descriptors.",
            shortage.required
        ));
        log::warning(&format!(
            "Current maximum open files limits maxclients to {possible}."
        ));
        let value = possible.to_string();
        // The update cannot fail, because the value is a number within the bounds of `maxclients`.
        let _ = config.update(
            &[(b"maxclients", value.as_bytes())],
            shoal_config::SetContext::default(),
        );
    }
}

/// Logs a warning if `somaxconn` is lower than `tcp-backlog`.
pub(crate) fn check_backlog(config: &Config) {
    let possible = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap_or_default();
    let wanted = config.tcp_backlog();
    let possible = possible.trim().parse::<u32>().ok();
    if let Some(possible) = possible.filter(|possible| *possible < wanted) {
        log::warning(&format!(
            "WARNING: 'tcp-backlog' is {wanted}, but the kernel limits the listen backlog to \
             {possible}. Raise net.core.somaxconn."
        ));
    }
}

/// Logs a warning if snapshots are configured but the directory is not writable. The node starts
/// anyway, as Redis does, because some users run a pure cache on a read-only file system.
pub(crate) fn check_directory(config: &Config) {
    let directory = config.dir();
    let Err(error) = rustix::fs::access(resolve("."), rustix::fs::Access::WRITE_OK) else {
        return;
    };
    if !config.save_points().is_empty() {
        log::warning(&format!(
            "WARNING: The working directory {directory} cannot be written to: {}. \
             RDB snapshots ('save') will fail, and write commands will then be rejected unless \
             'stop-writes-on-bgsave-error' is 'no'.",
            error_text(&error.into())
        ));
    }
}

/// Returns the path of the pid file, if the node has one.
pub(crate) fn pidfile(config: &Config) -> Option<PathBuf> {
    let is_daemon = config.daemonize() && controls(ProcessControl::EXIT);
    let default = is_daemon.then(|| "/var/run/redis.pid".into());
    config.pidfile().or(default).map(resolve)
}

/// Writes the pid file. It is called after the ports are bound, so that a second server started by
/// mistake fails before it overwrites the first one's file.
pub(crate) fn write_pidfile(config: &Config) {
    let Some(path) = pidfile(config) else {
        return;
    };
    let text = format!("{}\n", std::process::id());
    if let Err(error) = fs::replace_public(&path, text.as_bytes()) {
        log::warning(&format!("Failed to write PID file: {}", error_text(&error)));
    }
}
