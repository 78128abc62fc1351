//! Replaces the keys of a standby, even if the old and the new ones do not fit together.
//!
//! New keys first get the room of leftovers. A key that is still refused is deferred to another
//! pass, because later values may shrink. A large value can also get the room of its old version.

use core::time::Duration;

use bytes::Bytes;

use super::leftovers::{Leftovers, unlink};
use super::{memory, refusal};
use crate::error::{Error, Result};
use crate::format::Record;
use crate::io::Io;
use crate::mark::slot_of;
use crate::piece::{PIECE_LEN, Piece, staging_name};
use crate::restore::{Spool, Spooled};
use crate::target::Target;
use crate::writer::{Command, Entry};

/// The pause between passes, in which a node frees memory, and the number of them without progress.
const PAUSE: Duration = Duration::from_secs(1);
const FUTILE_PASSES_MAX: u32 = 3;
/// The number of keys between two measurements of the memory.
const STEP_LEN: usize = 1000;
/// The number of leftovers that are deleted for room at first. It doubles until there is room.
const DELETIONS_MIN: usize = 16;
/// The divisor of a node's limit for the size of a value that its margin can hold a second time.
const SPARE_DIVISOR: u64 = 64;
/// The least such size, because a part of the margin does not depend on the limit.
const SPARE_MIN: u64 = 2 << 20;

/// Writes all `keys`, and then deletes the remaining `leftovers`.
pub(super) async fn run(
    io: &Io,
    target: &mut Target,
    mut keys: Spool,
    mut leftovers: Leftovers,
) -> Result<()> {
    let (owner, mut futile, mut is_first) = (io.random(), 0, true);
    let usage = memory::usage(target).await?;
    let ceilings = Vec::from_iter(
        usage
            .iter()
            .map(|it| it.used.clamp(it.limit / 4 * 3, it.limit)),
    );
    loop {
        let mut pass = Pass {
            target,
            leftovers: &mut leftovers,
            ceilings: &ceilings,
            owner,
            may_displace: !core::mem::take(&mut is_first),
            deferred: Spool::new(io, PIECE_LEN),
            is_deferring_value: false,
            has_written: false,
            refusal: None,
        };
        for chunk in 0..keys.chunks() {
            io.progress("Rebuilding", chunk as u64, keys.chunks() as u64);
            pass.write_chunk(&keys.read(chunk).await?.into()).await?;
        }
        futile = if pass.has_written { 0 } else { futile + 1 };
        match pass.refusal.filter(|_| !pass.deferred.is_empty()) {
            None => break,
            Some(error) if futile == FUTILE_PASSES_MAX => return Err(error),
            Some(_) => {
                core::mem::replace(&mut keys, pass.deferred)
                    .delete()
                    .await?
            }
        }
        let pause = async {
            io.sleep(PAUSE).await;
            Ok(())
        };
        target.keep_alive(pause).await?;
    }
    leftovers.delete(target, usize::MAX).await?;
    target.select(0).await
}

struct Pass<'a> {
    target: &'a mut Target,
    leftovers: &'a mut Leftovers,
    /// The usage of each primary above which leftovers are deleted.
    ceilings: &'a [u64],
    /// Distinguishes the temporary names from those among the leftovers.
    owner: u64,
    /// Whether the refusal of a piece deletes the old value.
    may_displace: bool,
    deferred: Spool,
    /// Whether an earlier piece of the current value is deferred.
    is_deferring_value: bool,
    has_written: bool,
    /// The last error for lack of memory.
    refusal: Option<Error>,
}

impl Pass<'_> {
    async fn write_chunk(&mut self, chunk: &Bytes) -> Result<()> {
        let is_whole = |it: &Entry| Piece::parse(&it.payload).is_none();
        let entries = Spooled::parse(chunk)?;
        for run in entries.chunk_by(|a, b| a.database == b.database && is_whole(a) && is_whole(b)) {
            for step in run.chunks(STEP_LEN) {
                self.make_room(&step[0]).await?;
                self.write(step.to_vec()).await?;
            }
        }
        Ok(())
    }

    /// Frees memory ahead of any refusal, because a node first slows writes for a long time.
    async fn make_room(&mut self, next: &Entry) -> Result<()> {
        let mut count = DELETIONS_MIN;
        while !self.leftovers.is_done() {
            let usage = memory::usage(self.target).await?;
            if usage
                .iter()
                .zip(self.ceilings)
                .all(|(it, max)| it.used <= it.limit.min(*max))
            {
                return Ok(());
            }
            self.leftovers.delete(self.target, count).await?;
            count *= 2;
        }
        if let Some(piece) =
            Piece::parse(&next.payload).filter(|it| !it.is_last && !self.is_deferring_value)
        {
            let owner = self
                .target
                .owner(slot_of(self.target.unsharded, next.database, &next.key));
            let memory::Usage { used, limit } =
                memory::usage(self.target).await?.swap_remove(owner);
            // The archiver chooses the size of the pieces.
            let staged = piece.number.saturating_mul(piece.body.len() as u64);
            if used > limit && staged > (limit / SPARE_DIVISOR).max(SPARE_MIN) {
                unlink(self.target, &[(next.database, next.key.clone())]).await?;
            }
        }
        Ok(())
    }

    /// Writes or defers either whole keys of one database, or one piece.
    async fn write(&mut self, mut entries: Vec<Entry>) -> Result<()> {
        let name = [(entries[0].database, entries[0].key.clone())];
        let is_unfinished = !Piece::ends_key(&entries[0].payload);
        let (mut count, mut may_displace) = (DELETIONS_MIN, self.may_displace && is_unfinished);
        while !self.is_deferring_value {
            entries = self.send(entries).await?;
            if entries.is_empty() {
                break;
            } else if !self.leftovers.is_done() {
                self.leftovers.delete(self.target, count).await?;
                count *= 2;
            } else if core::mem::take(&mut may_displace) {
                unlink(self.target, &name).await?;
            } else {
                break;
            }
        }
        self.is_deferring_value = is_unfinished && !entries.is_empty();
        for it in entries {
            Record::write_key(
                it.database,
                &it.key,
                it.expires,
                &it.payload,
                &mut self.deferred.tail,
            );
        }
        self.target.keep_alive(self.deferred.spill()).await
    }

    /// Returns the entries for which the standby has no room.
    async fn send(&mut self, entries: Vec<Entry>) -> Result<Vec<Entry>> {
        let commands = Vec::from_iter(entries.iter().map(|entry| {
            let Some(piece) = Piece::parse(&entry.payload) else {
                return Command::restore(entry);
            };
            let (staging, mut all) = (staging_name(self.owner, &entry.key), Vec::new());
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
                self.has_written = true;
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
