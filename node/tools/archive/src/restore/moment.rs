//! Chooses the state of each slot that a restore asks for.

use std::rc::Rc;

use shoal_slots::UnixMillis;

use super::config::RestoreConfig;
use crate::archive::Archive;
use crate::command::{is, removed_slots};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::format::{Cut, Index, PRECISION_MS, Part, Point};
use crate::io::Io;
use crate::listing;
use crate::mark::Mark;
use crate::replay::{Place, Replay};

/// The time within which all shards execute the flush of a cluster.
const FLUSH_SPREAD_MS: i64 = 2000;

/// Returns a complete cut, the time that it stands for, and the head. Reports the stale slots.
pub(super) async fn choose(
    io: &Io,
    archive: &Archive,
    config: &RestoreConfig,
) -> Result<(Cut, UnixMillis, Rc<Index>)> {
    let ((head, newest), mut until) = (archive.readable_head().await?, config.until);
    if newest > head.number && until.is_none_or(|it| it > head.settled) {
        return Err(archive.loss_of(newest).await);
    }
    let cut = match until {
        _ if config.before_flush => {
            let flushes = listing::recorded(archive, &head).await?.0.flushes;
            let next = until.and_then(|time| flushes.iter().find(|it| it.time > time));
            let none = || Error::Unsuitable("The archive has no flush after that time".into());
            let time = UnixMillis(next.ok_or_else(none)?.time.0 - 1);
            until = Some(time);
            cut_before_flush(archive, &head, time).await?
        }
        Some(time) => cut_at(archive, &head, time, config.allows_stale).await?,
        None => head.latest.clone(),
    };
    let oldest = cut.time().ok_or(Error::Gap(cut.missing()))?;
    for Part { slots, point, .. } in &cut.parts {
        if !point.stands_for(until.unwrap_or(head.time).max(point.mark.time)) {
            let (slots, time) = (Box::new(slots.clone()), point.mark.asked);
            io.emit(Event::Stale { slots, time });
        }
    }
    Ok((cut, until.unwrap_or(oldest), head))
}

/// Returns the state at `time`, in which slots may be missing.
async fn cut_at(
    archive: &Archive,
    head: &Index,
    time: UnixMillis,
    allows_stale: bool,
) -> Result<Cut> {
    if !(head.kept_from..=head.settled).contains(&time) {
        return Err(Error::OutOfRange);
    }
    let before = archive.index_before(head, time).await?;
    let mut newest = before
        .as_ref()
        .map(|it| it.latest.clone())
        .unwrap_or_default();
    let (mut fresh, mut converted) = (Vec::new(), Cut::default());
    for number in before.map_or(head.first, |it| it.number + 1)..=head.number {
        let index = archive.index(number).await?;
        let mut points = index.points.clone();
        points.retain(|it| it.mark.time <= time);
        newest.advance_or_replace(&mut converted, &mut points);
        fresh.extend(points.into_iter().filter(|it| it.stands_for(time)));
        if index.settled >= time {
            break;
        }
    }
    Ok(match Cut::at(time, &fresh) {
        cut if cut.missing() > 0 && allows_stale => newest,
        cut => cut,
    })
}

/// Returns the newest state at `time`, with each shard's further writes up to its next flush.
async fn cut_before_flush(archive: &Archive, head: &Index, time: UnixMillis) -> Result<Cut> {
    let mut cut = cut_at(archive, head, time, true).await?;
    // The index after this one has the marks that follow the flush on all shards.
    let later = UnixMillis(time.0 + FLUSH_SPREAD_MS + PRECISION_MS);
    let is_early = |it: &Index| it.settled < later;
    let last = archive
        .search(archive.oldest(head).await?..head.number, &is_early)
        .await?;
    let after = archive
        .index(last.map_or(head.number, |it| it.number + 1))
        .await?;
    for Part { slots, point, .. } in cut.parts.iter_mut().filter(|it| it.importer.is_none()) {
        // Between two marks, the stream does not show where a slot has left the shard.
        let end = after.latest.parts.iter().find(|it| {
            it.point.track == point.track
                && it.importer.is_none()
                && slots.difference(&it.slots).is_empty()
        });
        let Some(Part { point: end, .. }) = end else {
            continue;
        };
        let at = |offset| Point {
            mark: Mark {
                asked: time,
                time,
                offset,
                ..point.mark.clone()
            },
            index: end.index,
            ..**point
        };
        let from = Place::in_stream(point.mark.offset, point.index);
        if let Some(offset) = next_flush(archive, from, &at(end.mark.offset)).await? {
            *point = Rc::new(at(offset - 1));
        }
    }
    Ok(cut)
}

/// Returns the offset after the first transaction with a flush, unless a slot is removed earlier.
async fn next_flush(archive: &Archive, from: Place, end: &Point) -> Result<Option<u64>> {
    let mut replay = Replay::new(archive, end, from).await?;
    while let Some(segment) = replay.next().await? {
        let mut records = segment.records();
        while let Some(record) = records.next()? {
            if record.offset <= from.offset {
                continue;
            } else if record.offset > end.mark.offset || removed_slots(record.args).is_some() {
                return Ok(None);
            } else if is(record.args, 0, "FLUSHALL") || is(record.args, 0, "FLUSHDB") {
                return Ok(Some(record.offset));
            }
        }
    }
    Ok(None)
}
