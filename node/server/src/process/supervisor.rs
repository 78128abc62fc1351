//! What the program that started us wants to hear: systemd (`Type=notify`) or upstart, as `supervised` says.

use std::env;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use shoal_config::{Config, Supervised};
use shoal_platform::system_text;

use crate::log;

/// Where systemd listens; a name that begins with `@` is no file.
const SYSTEMD: &str = "NOTIFY_SOCKET";
const UPSTART: &str = "UPSTART_JOB";

/// Who watches this process.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Supervisor {
    None,
    Systemd,
    Upstart,
}

impl Supervisor {
    /// The supervisor that the option names, if the environment knows of it.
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

    /// As INFO calls him.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::None => "no",
            Self::Systemd => "systemd",
            Self::Upstart => "upstart",
        }
    }

    /// Clients are served from now on.
    pub(crate) fn ready(self, is_replica: bool) {
        match self {
            Self::None => {}
            Self::Systemd if is_replica => tell_systemd(
                "STATUS=Ready to accept connections in read-only mode. Waiting for MASTER <-> REPLICA sync\nREADY=1\n",
            ),
            Self::Systemd => tell_systemd("STATUS=Ready to accept connections\nREADY=1\n"),
            Self::Upstart => {
                log::notice("Supervised by upstart, will stop to signal readiness.");
                // It lets us go on when it has seen that.
                let _ = rustix::process::kill_process(
                    rustix::process::getpid(),
                    rustix::process::Signal::STOP,
                );
            }
        }
    }

    /// The end has begun.
    pub(crate) fn stopping(self) {
        if self == Self::Systemd {
            tell_systemd("STOPPING=1\n");
        }
    }
}

fn tell_systemd(text: &str) {
    if let Err(error) = send(text) {
        let reason = system_text(&error);
        log::warning(&format!("Cannot tell systemd how we are: {reason}"));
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
