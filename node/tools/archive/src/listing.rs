//! Finds the restorable periods and the flushes.

use shoal_slots::UnixMillis;

use crate::archive::Archive;
use crate::chain::{Depth, find_breaks, lacks_index};
use crate::error::{Error, Result};
use crate::event::{Event, Listing};
use crate::format::{Index, PRECISION_MS, index_name};
use crate::io::Io;
use crate::store::Store;

/// Reports the recorded listing, without the times that a few requests show to be lost.
pub(crate) async fn run(io: Io) -> Result<()> {
    let archive = Archive::new(Store::new(&io));
    let (head, newest) = archive.readable_head().await?;
    let (mut listing, loss) = recorded(&archive, &head).await?;
    let mut losses = Vec::from_iter(loss);
    if newest > head.number {
        losses.push(archive.loss_of(newest).await);
    }
    let (mut start, mut end) = (UnixMillis(0), head.settled);
    let oldest = archive.oldest(&head).await?;
    if oldest > head.first {
        losses.push(Error::Missing(index_name(oldest - 1)));
        let is_affected = |it: &Index| it.needs < oldest || it.number == oldest;
        let last = archive
            .search(oldest..head.number + 1, &is_affected)
            .await?;
        start = last.map_or(start, |it| UnixMillis((it.time.secs() + 2) * 1000));
    }
    let depth = match lacks_index(&archive, &head).await? {
        true => Depth::Whole,
        false => Depth::Start,
    };
    for found in find_breaks(&archive, &head, head.tracks.clone(), depth).await? {
        end = end.min(UnixMillis(found.since.0 - 1000));
        losses.push(found.cause);
    }
    for period in &mut listing.periods {
        *period = start.max(*period.start())..=end.min(*period.end());
    }
    listing.periods.retain(|it| !it.is_empty());
    losses.dedup();
    losses.iter().for_each(|it| io.notice(it.to_string()));
    io.emit(Event::Listing(listing));
    Ok(())
}

/// Returns the listing in the indexes. If its earliest part is lost, also returns the cause.
pub(crate) async fn recorded(archive: &Archive, head: &Index) -> Result<(Listing, Option<Error>)> {
    let (mut all, mut next, mut loss) = (Listing::default(), Some(head.number), None);
    let mut limit = UnixMillis(i64::MAX);
    while let Some(number) = next.filter(|it| *it >= head.first) {
        let index = match archive.index(number).await {
            Err(error) if error.is_loss() => {
                loss = Some(error);
                break;
            }
            result => result?,
        };
        for period in index.listing.periods.iter().rev() {
            let (start, end) = (
                head.kept_from.max(*period.start()),
                limit.min(*period.end()),
            );
            // An empty period withdraws the seconds from its start on from all earlier entries.
            limit = limit.min(UnixMillis(period.start().0 - 1000));
            if start <= end {
                let later = all.periods.pop_if(|it| it.start().0 == end.0 + 1000);
                all.periods.push(start..=later.map_or(end, |it| *it.end()));
            }
        }
        all.flushes.extend(&index.listing.flushes);
        next = index.earlier_listing;
    }
    all.periods.reverse();
    all.flushes.retain(|it| it.time >= head.kept_from);
    // The shards' parts of one flush can be in two indexes.
    all.flushes.sort_unstable_by_key(|it| (it.db, it.time));
    all.flushes
        .dedup_by(|next, it| next.db == it.db && next.time.0 - it.time.0 < PRECISION_MS);
    all.flushes.sort_unstable();
    Ok((all, loss))
}
