//! Keeps the RDB file of a replica from advancing while a lifecycle command takes it out of its shard.
//!
//! The command pauses the replica's saves, lets the remaining nodes save, and then resets or moves the
//! replica, which deletes its file. A save in between would make that file the newest of the shard.

use core::time::Duration;

use shoal_slots::Instant;

use crate::messages::Ticket;

/// The time after which background saves resume, in case the lifecycle command was killed.
const PAUSE_MAX: Duration = Duration::from_secs(600);
const HAS_SAVED: &str = "ERR This replica has saved since BGSAVE PAUSE, so its RDB file may be the \
    newest of its shard. Let the other nodes save, and try again";

/// The state that `BGSAVE PAUSE` begins.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SavePause {
    Off,
    /// No save has begun since the pause, and no background save begins before this time.
    Until(Instant),
    /// A save has begun nevertheless, for example because of `SAVE`.
    Broken,
    /// The request with this ticket takes the node out of its shard. Only a shutdown saves the
    /// shard's data from now on.
    Leaving(Ticket),
}

impl SavePause {
    pub(crate) fn begin(now: Instant) -> Self {
        Self::Until(now + PAUSE_MAX)
    }

    pub(crate) fn stops_background_saves(self, now: Instant) -> bool {
        self.is_leaving() || matches!(self, Self::Until(end) if now < end)
    }

    pub(crate) const fn is_leaving(self) -> bool {
        matches!(self, Self::Leaving(_))
    }

    /// Records that the RDB file is about to be replaced.
    pub(crate) const fn note_save(&mut self) {
        if let Self::Until(_) = self {
            *self = Self::Broken;
        }
    }

    /// Checks a request to leave the shard.
    ///
    /// # Errors
    /// Returns the error reply if the pause is broken, and ends the pause.
    pub(crate) const fn leave(&mut self, ticket: Ticket) -> Result<(), &'static str> {
        match self {
            Self::Off => {}
            Self::Until(_) | Self::Leaving(_) => *self = Self::Leaving(ticket),
            Self::Broken => {
                *self = Self::Off;
                return Err(HAS_SAVED);
            }
        }
        Ok(())
    }

    /// Resumes the saves of a node that was leaving, and now has the data of its current shard.
    pub(crate) const fn end_leaving(&mut self) {
        if self.is_leaving() {
            *self = Self::Off;
        }
    }
}
