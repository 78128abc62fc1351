//! The time between two starts of a managed node with damaged files. See [`Manager::repair`].

use std::io;
use std::os::unix::fs::MetadataExt;

use shoal_config::Config;
use shoal_manager::Manager;
use shoal_platform::clock::Clock;
use shoal_platform::fs::sync_directory_of;
use tokio::signal::unix::{SignalKind, signal};

use crate::context::{self, controls};
use crate::tls::Tls;
use crate::working_dir::resolve;
use crate::{Exit, ProcessControl, StartError, StartErrorKind, log, manager};

/// Runs `manager` until it has moved the files aside, or the node has to exit.
pub(crate) fn run(manager: Manager, config: &Config, clock: Clock) -> Result<(), StartError> {
    let (tls, lifetime) = (Tls::default(), &context::current().lifetime);
    (tls.configure(config)).map_err(|reason| StartErrorKind::Tls.error(reason))?;
    let runtime =
        context::runtime().map_err(|error| StartError::cannot_start("the runtime", error))?;
    runtime.block_on(async {
        tokio::select! {
            biased;
            Ok(()) = termination(), if controls(ProcessControl::SIGNALS) => {
                lifetime.stop(Exit::Shutdown);
            }
            () = manager::run_alone(manager, clock, tls) => {}
            _ = lifetime.stopping() => {}
        }
    });
    context::shut_down(runtime);
    Ok(())
}

/// Returns `false` if an operator has placed a file on another disk, where a new one would not be.
pub(crate) fn can_rename_files(config: &Config) -> bool {
    let is_elsewhere = |name: &String| {
        let path = std::path::absolute(resolve(name)).ok()?;
        let (own, parent) = (
            path.symlink_metadata().ok()?,
            path.parent()?.metadata().ok()?,
        );
        Some(own.is_symlink() || own.is_dir() && own.dev() != parent.dev())
    };
    let names = [
        config.cluster_config_file(),
        config.dbfilename(),
        config.append_only().directory,
    ];
    names.iter().all(|it| is_elsewhere(it) != Some(true))
}

/// Performs [`Output::Rename`](shoal_manager::Output::Rename). Nothing else runs, so it may block.
pub(crate) fn rename(from: &str, to: &str) -> io::Result<()> {
    let (old, new) = (resolve(from), resolve(to));
    if old.try_exists()? {
        if new.symlink_metadata().is_ok() {
            return Err(rustix::io::Errno::EXIST.into());
        }
        std::fs::rename(old, &new)?;
        log::notice(&format!("Renamed {from} to {to}"));
    }
    sync_directory_of(&new)
}

/// Waits for SIGTERM or SIGINT, and ignores SIGHUP.
async fn termination() -> io::Result<()> {
    let mut term = signal(SignalKind::terminate())?;
    let mut int = signal(SignalKind::interrupt())?;
    let _hangup = signal(SignalKind::hangup());
    tokio::select! {
        _ = term.recv() => Ok(()),
        _ = int.recv() => Ok(()),
    }
}
