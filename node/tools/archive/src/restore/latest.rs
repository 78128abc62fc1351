//! Refuses the newest state of an archive if the source has lost its data before it.

use std::rc::Rc;

use shoal_slots::UnixMillis;

use super::config::RestoreConfig;
use crate::archive::{Archive, READ_AHEAD};
use crate::error::{Error, Result};
use crate::format::Index;
use crate::io::Io;
use crate::listing;
use crate::loss::{Loss, Search};

/// Fails with [`Error::FollowsLoss`] if the kept history up to `head` has a loss.
pub(super) async fn check(
    io: &Io,
    archive: &Archive,
    head: &Index,
    config: &RestoreConfig,
) -> Result<()> {
    let mut all_keys = RestoreConfig::new(config.node.clone());
    all_keys.extensions = config.extensions.clone();
    all_keys.partition_len = config.partition_len;
    let search = Search {
        io,
        archive,
        config: all_keys,
        head,
        standby: None,
    };
    let losses = find_losses(search).await?;
    let Some(last) = losses.last() else {
        return Ok(());
    };
    let periods = listing::recorded(archive, head).await?.0.periods;
    let mut before = Vec::from_iter(losses.iter().filter_map(|loss| {
        let second = UnixMillis((loss.time.0 - 1) / 1000 * 1000);
        let period = periods.iter().rfind(|period| *period.start() <= second)?;
        Some(second.min(*period.end()))
    }));
    before.dedup();
    let evidence = last.evidence.clone();
    Err(Error::FollowsLoss { evidence, before })
}

/// Returns the losses, oldest first.
async fn find_losses(mut search: Search<'_>) -> Result<Vec<Loss>> {
    let Search { archive, head, .. } = search;
    let mut next = match archive.index_before(head, head.kept_from).await? {
        Some(index) => index.number,
        None => archive.oldest(head).await?,
    };
    let mut previous: Option<Rc<Index>> = None;
    let mut losses = Vec::new();
    while next <= head.number {
        // An archive can have millions of indexes, so those that the restore itself does not read
        // are bisected for the next change.
        if let Some(known) = previous.clone() {
            let is_unchanged = |index: &Index| has_same_tracks(&known, index);
            if let Some(last) = archive.search(next..head.needs, &is_unchanged).await? {
                next = last.number + 1;
                previous = Some(last);
            }
        }
        let end = match next < head.needs {
            true => (next + READ_AHEAD as u64).min(head.number + 1),
            false => head.number + 1,
        };
        let mut indexes = archive.indexes(next..end);
        while let Some((_, index)) = indexes.next().await {
            let index = match index {
                Err(error) if error.is_loss() => continue,
                index => index?,
            };
            match search.between(previous.as_deref(), &index).await {
                // Damage to old objects must not make the newest state unavailable.
                Err(error) if error.is_break() => search.io.unverified(format!(
                    "Cannot check whether the source lost data when its replication history \
                     changed. {error}"
                )),
                loss => losses.extend(loss?),
            }
            previous = Some(index);
        }
        next = end;
    }
    Ok(losses)
}

/// Returns whether each slot that has a state in `earlier` has the same track in `later`, and no other
/// slot has gained one.
fn has_same_tracks(earlier: &Index, later: &Index) -> bool {
    earlier.latest.missing() == later.latest.missing()
        && earlier.latest.parts.iter().all(|old| {
            let mut parts = later.latest.parts.iter();
            parts.all(|new| old.point.track == new.point.track || !old.slots.intersects(&new.slots))
        })
}
