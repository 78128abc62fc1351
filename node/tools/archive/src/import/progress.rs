//! Keeps the state file from claiming more than the target safely has.

use core::time::Duration;

use shoal_slots::Instant;

use super::Import;
use super::report::plural;
use super::source::Position;
use crate::error::Error;
use crate::writer::{Checkpoint, Writer};

/// The minimum interval between saves while keys are being copied.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The unsaved progress of the pass that copies all keys.
pub(super) struct Progress {
    checked: Instant,
    /// A position and its number of keys, which the replicas did not have at the last check.
    pending: Option<(Checkpoint, Position, u64)>,
    /// Whether keys of this pass may be lost. Only the comparison writes them again.
    has_gaps: bool,
}

impl Progress {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            checked: now,
            pending: None,
            has_gaps: false,
        }
    }
}

impl Import {
    /// Notes that the `copied` keys before `position` are written. If a save is due, saves the last
    /// position that the replicas have too, without waiting for them.
    pub(super) async fn save_progress(
        &mut self,
        progress: &mut Progress,
        position: Position,
        copied: u64,
    ) -> Result<(), String> {
        if position != Position::End && self.io.now() - progress.checked < SAVE_INTERVAL {
            return Ok(());
        }
        let checkpoint = self.unless_lost(async |it| it.check().await).await?;
        progress.checked = self.io.now();
        progress.has_gaps |= checkpoint.is_none();
        let Some(checkpoint) = checkpoint.filter(|_| !progress.has_gaps) else {
            return Ok(());
        };
        let mut safe = None;
        for step in (progress.pending.take().into_iter()).chain([(checkpoint, position, copied)]) {
            if !self.target.writer.is_replicated(&step.0) {
                progress.pending = Some(step);
                break;
            }
            safe = Some(step);
        }
        safe.map_or(Ok(()), |(_, position, copied)| {
            self.journal.copied = copied;
            self.journal.record(position)
        })
    }

    /// Waits for the target's replicas. Returns `false` if writes may have been lost.
    pub(super) async fn confirm(&mut self) -> Result<bool, String> {
        let confirmed = self.unless_lost(async |it| it.confirm().await).await?;
        Ok(confirmed.is_some())
    }

    /// Runs a call of the writer.
    pub(super) async fn write<T>(
        &mut self,
        call: impl AsyncFnOnce(&mut Writer) -> Result<T, Error>,
    ) -> Result<T, String> {
        match self.target.run(call).await {
            Ok(output) => Ok(output),
            Err(error) => Err(self.handle_error(&error)?),
        }
    }

    /// Like [`Self::write`], but returns `None` if earlier writes may have been lost.
    pub(super) async fn unless_lost<T>(
        &mut self,
        call: impl AsyncFnOnce(&mut Writer) -> Result<T, Error>,
    ) -> Result<Option<T>, String> {
        match self.target.run(call).await {
            Ok(output) => Ok(Some(output)),
            Err(error @ Error::Lost(_)) => {
                let text = self.handle_error(&error)?;
                self.io
                    .notice(format!("{text}. The next comparison repeats them"));
                Ok(None)
            }
            Err(error) => Err(self.handle_error(&error)?),
        }
    }

    /// Withdraws the saved progress if keys may be gone. Returns the message for `error`.
    fn handle_error(&mut self, error: &Error) -> Result<String, String> {
        if matches!(error, Error::Evicted(_) | Error::Lost(_))
            && self.journal.position != Some(Position::Done)
        {
            self.journal.copied = 0;
            self.journal.record(Position::Start)?;
        }
        Ok(match error {
            Error::Evicted(keys) => format!(
                "The cluster evicted {} during the import, so the copy is incomplete. Raise its \
                 maxmemory, then run the same command again",
                plural(*keys, "key", "keys")
            ),
            Error::Full(_, reply) => format!(
                "The cluster is out of memory. Raise its maxmemory, then run the same command \
                 again: {reply}"
            ),
            Error::Unavailable(..) => {
                format!("Timed out retrying commands on the target cluster: {error}")
            }
            _ => error.to_string(),
        })
    }
}
