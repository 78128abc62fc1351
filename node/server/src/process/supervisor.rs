//! Status notifications to systemd (`Type=notify`) or upstart, as selected by `supervised`.

use std::env;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::rc::Rc;
use std::time::Duration;

use shoal_config::{Config, Supervised};
use shoal_platform::error_text;

use crate::data::Data;
use crate::log;

/// The variable that names systemd's socket. A leading `@` denotes an abstract socket.
const SYSTEMD: &str = "NOTIFY_SOCKET";
const UPSTART: &str = "UPSTART_JOB";

/// The service manager that supervises this process.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Supervisor {
    None,
    Systemd,
    Upstart,
}

impl Supervisor {
    /// Returns the supervisor that `supervised` selects, provided that the supervisor's environment
    /// variable (`NOTIFY_SOCKET` or `UPSTART_JOB`) is set.
    pub(crate) fn find(config: &Config) -> Self {
        let (systemd, upstart) = (
            env::var_os(SYSTEMD).is_some(),
            env::var_os(UPSTART).is_some(),
        );
        match config.supervised() {
            Supervised::Upstart | Supervised::Auto if upstart => Self::Upstart,
            Supervised::Systemd | Supervised::Auto if systemd => Self::Systemd,
            Supervised::Upstart => {
                log::warning("Upstart supervision requested, but UPSTART_JOB not found!");
                Self::None
            }
            Supervised::Systemd => {
                log::warning("Systemd supervision requested, but NOTIFY_SOCKET not found!");
                Self::None
            }
            Supervised::Auto | Supervised::No => Self::None,
        }
    }

    /// Returns the name that INFO reports.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::None => "no",
            Self::Systemd => "systemd",
            Self::Upstart => "upstart",
        }
    }

    /// Notifies the supervisor that the node accepts clients.
    pub(crate) fn ready(self, is_replica: bool) {
        match self {
            Self::None => {}
            Self::Systemd if is_replica => notify_systemd(
                "STATUS=Ready to accept connections in read-only mode. Waiting for MASTER <-> REPLICA sync\nREADY=1\n",
            ),
            Self::Systemd => notify_systemd("STATUS=Ready to accept connections\nREADY=1\n"),
            Self::Upstart => {
                log::notice("Supervised by upstart, will stop to signal readiness.");
                // Signal readiness to upstart by sending SIGSTOP to this process. upstart then
                // resumes it.
                let _ = rustix::process::kill_process(
                    rustix::process::getpid(),
                    rustix::process::Signal::STOP,
                );
            }
        }
    }

    /// Notifies systemd that the node runs, but waits for its cluster because of damaged files.
    ///
    /// That wait has no limit, and can depend on nodes that an operator starts after this one, so it
    /// must not block the start job. upstart is skipped, because it expects only one SIGSTOP.
    pub(crate) fn awaiting_repair(self) {
        if self == Self::Systemd {
            notify_systemd("STATUS=Not serving because of damaged files. See the log\nREADY=1\n");
        }
    }

    /// Keeps systemd from killing the node during a shutdown, whose final save can take longer than
    /// any `TimeoutStopSec`. Runs until the node stops.
    pub(crate) async fn extend_stop_timeout(self, data: Rc<Data>) {
        const INTERVAL: Duration = Duration::from_secs(1);
        const EXTENSION: Duration = Duration::from_secs(120);
        if self != Self::Systemd {
            return;
        }
        loop {
            tokio::time::sleep(INTERVAL).await;
            if data.plane.lock().is_shutting_down() {
                notify_systemd(&format!("EXTEND_TIMEOUT_USEC={}\n", EXTENSION.as_micros()));
            }
        }
    }

    /// Notifies the supervisor that the node is shutting down.
    pub(crate) fn stopping(self) {
        if self == Self::Systemd {
            notify_systemd("STOPPING=1\n");
        }
    }
}

fn notify_systemd(text: &str) {
    if let Err(error) = send(text) {
        let reason = error_text(&error);
        log::warning(&format!(
            "Cannot send a status notification to systemd: {reason}"
        ));
    }
}

fn send(text: &str) -> io::Result<()> {
    let name = env::var_os(SYSTEMD).unwrap_or_default();
    let address = match name.as_bytes().strip_prefix(b"@") {
        Some(name) => abstract_address(name)?,
        None => SocketAddr::from_pathname(&name)?,
    };
    UnixDatagram::unbound()?
        .send_to_addr(text.as_bytes(), &address)
        .map(drop)
}

#[cfg(target_os = "linux")]
fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    use std::os::linux::net::SocketAddrExt;
    SocketAddr::from_abstract_name(name)
}

#[cfg(not(target_os = "linux"))]
fn abstract_address(_: &[u8]) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}
