//! The errors that end a capture.

use alloc::format;
use alloc::string::{String, ToString};

use bytes::Bytes;
use shoal_rdb::RdbError;
use shoal_replication::DisconnectReason;

/// An error that ends a [`Capture`](crate::Capture). Close the connection.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CaptureError {
    /// The server replied with this error. `LOADING` and `NOMASTERLINK` are temporary. `NOAUTH`,
    /// `WRONGPASS` and `NOPERM` mean that [`Config::credentials`](crate::Config::credentials) is
    /// missing or wrong.
    #[error("the server refused to replicate: {0}")]
    Refused(String),
    /// The server sent nothing for [`Config::timeout`](crate::Config::timeout).
    #[error("the server sent nothing within the timeout; reconnect")]
    Timeout,
    /// The server rejected `PSYNC` but accepted `SYNC`, which provides no positions.
    #[error("the server rejected PSYNC; allow the command for this user")]
    PsyncRejected,
    /// The server's reply or command stream is malformed.
    #[error("the server violated the replication protocol: {0}")]
    Protocol(String),
    /// The snapshot is corrupt or has an unknown format.
    #[error("cannot read the server's snapshot {0}")]
    Snapshot(#[from] RdbError),
    /// A key or a transaction is larger than
    /// [`Config::change_len_max`](crate::Config::change_len_max).
    #[error("{} exceeds {max} bytes; raise `change_len_max`", describe(.key.as_ref()))]
    TooLarge {
        /// The key, if the change is a key of the snapshot and the key is known.
        key: Option<Bytes>,
        /// The limit in bytes.
        max: usize,
    },
}

impl CaptureError {
    pub(crate) fn of_disconnect(reason: DisconnectReason) -> Self {
        match reason {
            DisconnectReason::Timeout
            | DisconnectReason::HandshakeTimeout
            | DisconnectReason::PayloadTimeout => Self::Timeout,
            DisconnectReason::Refused(line)
            | DisconnectReason::AuthRefused(line)
            | DisconnectReason::Aborted(line) => {
                let text = line.strip_prefix(b"-").unwrap_or(&line);
                Self::Refused(String::from_utf8_lossy(text).into_owned())
            }
            DisconnectReason::Line(error) => Self::Protocol(error.to_string()),
            DisconnectReason::Stream(error) => Self::Protocol(error.to_string()),
            other => Self::Protocol(format!("{other:?}")),
        }
    }
}

fn describe(key: Option<&Bytes>) -> String {
    match key {
        Some(key) => format!("the value of key '{}'", key.escape_ascii()),
        None => "a key or transaction".to_string(),
    }
}
