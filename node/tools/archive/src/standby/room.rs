//! Writes keys to a standby, and deletes leftovers as the keys need their room.

use core::time::Duration;

use super::leftovers::Leftovers;
use super::{memory, refusal};
use crate::error::{Error, Result};
use crate::mark::slot_of;
use crate::piece::Piece;
use crate::target::Target;
use crate::writer::{Command, Entry, Outcome, Writer};

/// The pause in which a node frees memory, and the greatest number of them without progress.
const PAUSE: Duration = Duration::from_secs(1);
pub(super) const PAUSES_MAX: u32 = 3;
/// The number of leftovers that are deleted for room at first. It doubles until there is room.
const DELETIONS_MIN: usize = 16;

pub(super) struct Room<'a> {
    pub(super) target: &'a mut Target,
    leftovers: Leftovers,
    /// The usage of each primary above which leftovers are deleted.
    ceilings: Vec<u64>,
    /// Builds the large values.
    pub(super) writer: Writer,
    /// The last error for lack of memory.
    pub(super) refusal: Option<Error>,
}

impl<'a> Room<'a> {
    pub(super) async fn new(target: &'a mut Target, leftovers: Leftovers) -> Result<Self> {
        let usage = memory::usage(target).await?.into_iter();
        Ok(Self {
            ceilings: usage
                .map(|it| it.used.clamp(it.limit / 4 * 3, it.limit))
                .collect(),
            writer: Writer::for_standby(target),
            refusal: None,
            target,
            leftovers,
        })
    }

    /// Frees memory ahead of any refusal, because a node first slows writes for a long time.
    pub(super) async fn make(&mut self) -> Result<()> {
        let mut count = DELETIONS_MIN;
        while !self.leftovers.is_done() {
            let mut usage = memory::usage(self.target)
                .await?
                .into_iter()
                .zip(&self.ceilings);
            if usage.all(|(it, max)| it.used <= it.limit.min(*max)) {
                break;
            }
            self.leftovers.delete(self.target, count).await?;
            count *= 2;
        }
        Ok(())
    }

    /// Writes keys of one database, or one piece. Returns the entries that do not fit even without
    /// any leftovers.
    pub(super) async fn write(&mut self, mut entries: Vec<Entry>) -> Result<Vec<Entry>> {
        let mut count = DELETIONS_MIN;
        loop {
            entries = self.send(entries).await?;
            if entries.is_empty() || self.leftovers.is_done() {
                return Ok(entries);
            }
            self.leftovers.delete(self.target, count).await?;
            count *= 2;
        }
    }

    pub(super) async fn pause(&mut self) -> Result<()> {
        let io = self.target.io().clone();
        let pause = async {
            io.sleep(PAUSE).await;
            Ok(())
        };
        self.target.keep_alive(pause).await
    }

    /// Deletes the remaining leftovers.
    pub(super) async fn finish(mut self) -> Result<()> {
        self.leftovers.delete(self.target, usize::MAX).await?;
        self.target.select(0).await
    }

    /// Returns the entries for which the standby has no room.
    async fn send(&mut self, entries: Vec<Entry>) -> Result<Vec<Entry>> {
        let mut errors = Vec::new();
        if Piece::parse(&entries[0].payload).is_some() {
            let put = async |writer: &mut Writer| writer.put(&entries, true).await;
            let result = self.writer.using(self.target, put).await;
            if let Ok([Outcome::Rejected(why)]) = result.as_deref() {
                // The writer has given up the value, so even a lack of memory is final.
                return Err(self.classify(&entries[0], why.as_bytes()));
            }
            errors.push(result.err());
        } else {
            let commands = Vec::from_iter(entries.iter().map(Command::restore));
            self.target.select(entries[0].database).await?;
            for (entry, reply) in entries.iter().zip(self.target.exchange(&commands).await?) {
                errors.push(reply.as_error().map(|error| self.classify(entry, error)));
            }
        }
        let mut refused = Vec::new();
        for (entry, error) in entries.into_iter().zip(errors) {
            match error {
                None => continue,
                Some(full @ Error::Full(..)) => self.refusal = Some(full),
                Some(error) => return Err(error),
            }
            refused.push(entry);
        }
        Ok(refused)
    }

    fn classify(&self, entry: &Entry, error: &[u8]) -> Error {
        let slot = slot_of(self.target.unsharded, entry.database, &entry.key);
        refusal(self.target, slot, error)
    }
}
