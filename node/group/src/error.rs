//! The errors of a [`TcpGroup`](crate::TcpGroup).

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use shoal_group::StartError;

/// The reason why a process cannot start or continue.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration or the content of the state file is invalid.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The address cannot be bound.
    #[error("cannot listen on {address}: {cause}; choose a free port on this machine")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// [`TcpGroup::bind`](crate::TcpGroup::bind) was given an address such as `0.0.0.0:7101`.
    #[error(
        "other members cannot connect to {0}; give an address that they can reach, and use \
         TcpGroup::with_listener to listen on all interfaces"
    )]
    UnspecifiedAddress(SocketAddr),
    /// The state file cannot be read or written.
    #[error("cannot use the state file {path:?}: {cause}; check its directory and disk")]
    StateFile {
        /// The state file.
        path: PathBuf,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// Another process has locked the state file.
    #[error("the state file {0:?} is in use; give each process its own")]
    StateInUse(PathBuf),
    /// The operating system has not supplied a random seed.
    #[error("cannot read a random seed: {0}")]
    Random(io::Error),
    /// An earlier call has failed to save the state.
    #[error(
        "this member has stopped, because it could not save its state; drop it, and start it again"
    )]
    Stopped,
}

impl Error {
    pub(crate) fn state_file(path: &Path, cause: impl Into<io::Error>) -> Self {
        Self::StateFile {
            path: path.into(),
            cause: cause.into(),
        }
    }
}
