//! The stages of an export.

use shoal_slots::Instant;

use crate::timer::ContactTimer;

/// The progress of an export. Stages are entered in the order of their declaration.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Stage {
    Connecting,
    Authenticating,
    Establishing,
    /// The snapshot waits for the target's `CAPA`.
    Negotiating {
        until: Instant,
    },
    Snapshotting,
    Streaming,
    WaitingToPause,
    Paused {
        until: Instant,
        /// Whether `REQUEST-FAILOVER` has arrived.
        requested: bool,
    },
    /// The target may own the slots, so a timeout alone must not resume writes. They resume only if
    /// the target promises not to take over, or after `Fencing`.
    Granted {
        /// The time at which the grant is revoked. `None` once that has happened.
        revoke_at: Option<Instant>,
        timer: ContactTimer,
    },
    /// The source takes a config epoch that outranks any claim that the target can have made.
    Fencing,
    Ended {
        close_at: Instant,
    },
}

impl Stage {
    /// Returns Valkey's name for the stage, or `None` if the export has ended.
    pub(super) const fn name(self) -> Option<&'static str> {
        Some(match self {
            Self::Connecting => "connecting",
            Self::Authenticating => "reading-auth-response",
            Self::Establishing => "reading-establish-response",
            Self::Negotiating { .. } => "waiting-to-snapshot",
            Self::Snapshotting => "snapshotting",
            Self::Streaming => "replicating",
            Self::WaitingToPause => "waiting-to-pause",
            Self::Paused { .. } => "failover-paused",
            Self::Granted { .. } | Self::Fencing => "failover-granted",
            Self::Ended { .. } => return None,
        })
    }
}
