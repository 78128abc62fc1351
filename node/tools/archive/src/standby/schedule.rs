//! Decides when a follower and a promotion compare the standby with the archive.

use core::time::Duration;

use shoal_slots::UnixMillis;

use super::comparison::{Comparison, Progress};
use super::follower::Follower;
use super::note::{Compared, Note};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::format::Index;
use crate::io::Io;

/// The longest wait of a follower before its first step, and after a failed connection.
const START_DELAY: Duration = Duration::from_secs(60);
/// The longest wait after a failure that would recur. Each attempt may read a whole snapshot.
const FAILURE_DELAY: Duration = Duration::from_secs(3600);
/// Keeps sums of times from overflowing.
const INTERVAL_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);
/// The limits of a promotion that need not compare: the bytes to replay, and the time.
const PROMOTION_LEN_MAX: u64 = 64 << 20;
const PROMOTION_TIME_MAX: Duration = Duration::from_secs(10);

/// The comparisons of a follower.
#[derive(Default)]
pub(super) struct Schedule {
    /// The earliest time of the next step, once the follower has advanced for the first time.
    due: Option<UnixMillis>,
    running: Option<Comparison>,
    last: Option<Compared>,
}

impl Schedule {
    /// Takes the next step of a comparison, if one is due.
    pub(super) async fn step(&mut self, follower: &mut Follower<'_>, head: &Index) -> Result<()> {
        let io = &follower.standby.io;
        let interval = follower.standby.config.compare_interval.min(INTERVAL_MAX);
        if interval.is_zero() {
            return Ok(());
        }
        let after = |delay: Duration| io.unix() + delay.min(interval);
        let stored = Note::COMPARED.read(&mut follower.target).await?;
        let stored = stored.as_deref().and_then(Compared::parse);
        if self.due.is_none() {
            let next = stored.map(|last| last.began.min(io.unix()) + interval);
            (self.due, self.last) = (next.max(Some(after(START_DELAY))), stored);
            if let Some(last) = stored {
                io.emit(Event::Compared(last.began));
            }
        } else if let Some(last) = self.last.filter(|last| stored != Some(*last)) {
            // A flush or a rebuild has deleted the note.
            (Note::COMPARED.set(&mut follower.target, &last.encode())).await?;
        }
        if self.due > Some(io.unix()) {
            return Ok(());
        }

        let comparison = (self.running).get_or_insert_with(|| Comparison::new(&follower.target));
        let progress = comparison.step(follower, head).await;
        let next = comparison.began + interval;
        match progress.inspect_err(|_| self.due = Some(after(START_DELAY)))? {
            Progress::Running => return Ok(()),
            Progress::Blocked => {}
            Progress::Failed(error) => {
                io.notice(format!(
                    "Cannot compare the standby with the archive, and will try again. {error}"
                ));
                self.due = Some(after(FAILURE_DELAY));
            }
            Progress::Complete => {
                let have_libraries_differed = follower.compare_libraries(head).await?;
                let last = Compared {
                    began: comparison.began,
                    has_differed: have_libraries_differed || !comparison.differing.is_empty(),
                };
                (self.running, self.last, self.due) = (None, Some(last), Some(next));
                io.emit(Event::Compared(last.began));
                return (Note::COMPARED.set(&mut follower.target, &last.encode())).await;
            }
        }
        // Slots that cannot be compared must not keep the others from their next turn.
        self.running.take_if(|_| next <= io.unix());
        Ok(())
    }

    /// Discards an unfinished comparison.
    pub(super) fn abandon(&mut self, io: &Io) {
        if let Some(comparison) = self.running.take() {
            comparison.abandon(io);
        }
    }
}

/// Compares a standby that has advanced to `head` for the last time, and rebuilds what differs.
/// Unless the operator has asked for it, a comparison that is slow or impossible is omitted. A slot that
/// is known to differ is never promoted. Returns whether the comparison was complete.
pub(super) async fn compare_finally(follower: &mut Follower<'_>, head: &Index) -> Result<bool> {
    let standby = follower.standby;
    let (io, is_required) = (&standby.io, standby.config.must_compare);
    let lens = head.latest.parts.iter().map(|part| {
        let (snapshot, end) = (&part.point.snapshot, part.point.mark.offset);
        (snapshot.len).saturating_add(end.saturating_sub(snapshot.offset))
    });
    let is_long = lens.fold(0, u64::saturating_add) > PROMOTION_LEN_MAX;
    let deadline = *(standby.comparison_deadline).get_or_init(|| io.now() + PROMOTION_TIME_MAX);
    let mut comparison = Comparison::new(&follower.target);
    let obstacle = loop {
        if !is_required && (is_long || deadline <= io.now()) {
            break Some(Error::Unsuitable("That would take too long".into()));
        }
        match comparison.step(follower, head).await? {
            Progress::Running => {}
            Progress::Blocked => break Some(Error::Gap(head.latest.missing())),
            Progress::Failed(error) => break Some(error),
            Progress::Complete => break None,
        }
    };
    let is_complete = obstacle.is_none();
    match obstacle {
        None => io.emit(Event::Compared(comparison.began)),
        Some(error) if is_required => return Err(error),
        Some(error) => {
            let stored = Note::COMPARED.read(&mut follower.target).await?;
            io.emit(Event::Uncompared {
                reason: error.to_string(),
                last: (stored.as_deref().and_then(Compared::parse)).map(|last| last.began),
            });
        }
    }
    if !comparison.differing.is_empty() {
        follower.advance(head, true).await?;
    }
    Ok(is_complete)
}
