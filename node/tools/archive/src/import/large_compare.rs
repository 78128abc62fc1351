//! Compares the values that arrive in pieces with the target, by their digests.

use std::collections::BTreeSet;

use bytes::Bytes;
use shoal_resp::Frame;

use super::compare::{TTL_SLACK_MS, is_same_ttl};
use super::copy;
use super::entry::{Entry, time_to_live};
use super::plan::Existing;
use super::scan::Budget;
use super::source::Source;
use super::{Import, PassStats};
use crate::piece::{Digest, PIECE_LEN, Piece, RangeError, RangeReader, pieces_of};
use crate::writer::{Command, is_forbidden};

/// The state of one pass.
#[derive(Default)]
pub(super) struct LargeComparison {
    /// The digests of the current key in the source and the target.
    digests: Option<[Digest; 2]>,
    /// The databases and names of the keys to copy again.
    stale: BTreeSet<(u32, Vec<u8>)>,
    pub(super) equal: u64,
}

impl LargeComparison {
    /// Handles the next entry that is a piece.
    pub(super) async fn add(
        &mut self,
        import: &mut Import,
        entry: Entry,
        budget: Budget,
        stats: &mut PassStats,
    ) -> Result<(), String> {
        let is_shadowed = import
            .names
            .as_ref()
            .is_some_and(|it| it.is_shadowed(&entry));
        let Some(piece) = Piece::parse(&entry.payload).filter(|_| !is_shadowed) else {
            return import.store(vec![entry], stats).await;
        };
        if piece.number == 0 {
            let empty = Digest::new(import.io.unix().0);
            self.digests = Some([empty.clone(), empty]);
        }
        if let Some([source, _]) = &mut self.digests {
            source.add(piece);
        }
        let Some([source, mut target]) = self.digests.take_if(|_| piece.is_last) else {
            return Ok(());
        };
        let placed = import.placed(&entry)?;
        let is_read = read(import, &placed, budget, &mut target).await?;
        let there = call(import, &placed, &["PTTL".into(), placed.key.clone()]).await?;
        let (there, left) = (there.as_integer(), time_to_live(&entry, import.io.unix().0));
        let is_same = is_read && source.matches(&target, import.io.unix().0 + TTL_SLACK_MS);
        match (there, left) {
            (_, None) | (Some(-2), Some(1..TTL_SLACK_MS)) => self.equal += 1,
            (Some(-2), _) if is_same => self.equal += 1,
            (Some(there), Some(left)) if is_same && is_same_ttl(there, left) => {
                self.equal += 1;
                stats.samples.add(&placed);
            }
            (Some(-1..), _) if import.existing != Existing::Replace => {
                stats.taken += 1;
                import.report_kept(&placed);
            }
            _ => _ = self.stale.insert((entry.database, entry.key.to_vec())),
        }
        Ok(())
    }

    /// Copies the keys that differed. That takes another pass, because their pieces are gone.
    /// The progress stays at `done` keys.
    pub(super) async fn finish(
        self,
        import: &mut Import,
        source: &mut Source,
        done: u64,
        stats: &mut PassStats,
    ) -> Result<(), String> {
        if self.stale.is_empty() {
            return Ok(());
        }
        stats.resharded |= !import.rewind(source).await?;
        while let Some(mut batch) = copy::read(&import.io, source, done).await? {
            batch
                .entries
                .retain(|it| self.stale.contains(&(it.database, it.key.to_vec())));
            import.store(batch.entries, stats).await?;
        }
        Ok(())
    }
}

/// Adds the target's value to `digest`. Returns `false` if it is that of a module, or has changed.
async fn read(
    import: &mut Import,
    entry: &Entry,
    budget: Budget,
    digest: &mut Digest,
) -> Result<bool, String> {
    let mut reader = RangeReader::new(entry.key.clone(), budget.range_len(), PIECE_LEN);
    let empty = digest.clone();
    while let Some(request) = reader.request() {
        let reply = call(import, entry, &request).await?;
        match reader.handle(&reply, import.io.unix().0) {
            Ok(()) => {}
            Err(RangeError::Reply(error)) if is_forbidden(&error) => {
                *digest = empty;
                return read_whole(import, entry, digest).await;
            }
            Err(_) => return Ok(false),
        }
        while let Some(piece) = reader.pop().as_deref().and_then(Piece::parse) {
            digest.add(piece);
        }
    }
    Ok(true)
}

/// Like [`read`], for a user who may only run `DUMP`.
async fn read_whole(
    import: &mut Import,
    entry: &Entry,
    digest: &mut Digest,
) -> Result<bool, String> {
    let reply = call(import, entry, &["DUMP".into(), entry.key.clone()]).await?;
    import.unread += u64::from(super::compare::is_refused_read(&reply));
    if reply == Frame::Null {
        return Ok(true);
    }
    let Some(mut pieces) = reply.as_bytes().and_then(|it| pieces_of(it, PIECE_LEN)) else {
        return Ok(false);
    };
    Ok(pieces.all(|payload| {
        let piece = payload.as_deref().ok().and_then(Piece::parse);
        piece.map(|it| digest.add(it)).is_some()
    }))
}

async fn call(import: &mut Import, entry: &Entry, args: &[Bytes]) -> Result<Frame, String> {
    let command = [Command::new(entry.database, &entry.key, args)];
    Ok(import
        .write(async |it| it.query(&command).await)
        .await?
        .remove(0))
}
