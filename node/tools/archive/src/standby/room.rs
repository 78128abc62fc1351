//! Writes keys to a standby, and deletes leftovers as the keys need their room.

use core::time::Duration;

use super::leftovers::Leftovers;
use super::{memory, refusal};
use crate::error::{Error, Result};
use crate::mark::slot_of;
use crate::piece::{Piece, staging_name};
use crate::target::Target;
use crate::writer::{Command, Entry};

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
    /// Distinguishes the temporary names from those among the leftovers.
    owner: u64,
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
            owner: target.io().random(),
            refusal: None,
            target,
            leftovers,
        })
    }

    pub(super) fn staging_name(&self, key: &[u8]) -> Vec<u8> {
        staging_name(self.owner, key)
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

    /// Writes entries of one database. Returns those that do not fit even without any leftovers.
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
        let commands = Vec::from_iter(entries.iter().map(|entry| {
            let Some(piece) = Piece::parse(&entry.payload) else {
                return Command::restore(entry);
            };
            let (staging, mut all) = (self.staging_name(&entry.key), Vec::new());
            piece.commands(&staging, &entry.key, entry.expires, &mut |args| {
                all.push(Vec::from_iter(args.iter().map(<[u8]>::to_vec)));
            });
            Command::transaction(entry.database, &entry.key, all)
        }));
        let (target, mut refused) = (&mut *self.target, Vec::new());
        target.select(entries[0].database).await?;
        for (entry, reply) in entries.into_iter().zip(target.exchange(&commands).await?) {
            let mut replies = reply.as_items().into_iter().flatten().chain([&reply]);
            let Some(error) = replies.find_map(|it| it.as_error()) else {
                continue;
            };
            match refusal(
                target,
                slot_of(target.unsharded, entry.database, &entry.key),
                error,
            ) {
                // A piece that has failed halfway cannot be repeated.
                full @ Error::Full(..) if reply.as_error().is_some() => self.refusal = Some(full),
                error => return Err(error),
            }
            refused.push(entry);
        }
        Ok(refused)
    }
}
