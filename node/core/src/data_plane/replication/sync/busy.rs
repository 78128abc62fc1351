//! Makes clients wait, instead of failing, for members that are *busy*: alive, but taking a large
//! write, waiting for room, or catching up with a burst.
//!
//! All replicas of a full shard become busy with the same write, so removing one does not help. A
//! notice affects neither the sync set nor what is committed.

use core::time::Duration;

use bytes::Bytes;
use shoal_slots::Instant;

use super::{Link, SyncReplication};
use crate::data_plane::base::{Call, DataEvent, Followup, Outbox};

/// Any primary ignores both an earlier offset and an unknown capability, and does not reply.
const NOTICE: &[u8] =
    b"*5\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$1\r\n0\r\n$4\r\ncapa\r\n$4\r\nbusy\r\n";
const NOTICE_INTERVAL: Duration = Duration::from_millis(100);
/// The time by which busy members can prolong a wait. A replica delays a write for at most this long.
const BUSY_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Busy {
    /// The time from which this replica may send another notice.
    next_notice: Instant,
    /// The time since which this primary has lacked responsive replicas.
    lacking_since: Option<Instant>,
    holds_commands: bool,
}

impl SyncReplication {
    /// Sends a notice to the primary, if one is due. The link must be up.
    pub(crate) fn announce_busy(&mut self, outbox: &mut Outbox) {
        if self.busy.next_notice <= outbox.now.instant {
            self.busy.next_notice = outbox.now.instant + NOTICE_INTERVAL;
            outbox.push(DataEvent::PrimaryLinkWrite(Bytes::from_static(NOTICE)));
        }
    }

    /// Records a `REPLCONF ACK`, if it is a notice.
    pub(crate) fn note_busy(&mut self, call: &Call<'_>) {
        if call.arg_is(4, "busy")
            && let Some(link) = self.links.iter_mut().find(|it| it.client == call.client)
        {
            link.busy_until = call.now.instant + self.hold_timeout;
        }
    }

    /// Returns whether commands must wait instead of getting [`Self::refusal`].
    pub(crate) const fn awaits_busy_members(&self) -> bool {
        self.busy.holds_commands
    }

    /// Begins or ends that wait.
    pub(super) fn review_busy_members(&mut self, outbox: &mut Outbox) {
        let (now, set) = (outbox.now.instant, self.node.set());
        let set = set.filter(|it| it.lacks_replicas() && it.is_complete());
        let since = self.busy.lacking_since.unwrap_or(now);
        self.busy.lacking_since = set.map(|_| since);
        let holds = set.is_some_and(|set| {
            let working = self.count_members(|it| now < it.busy_until.max(it.advancing_until));
            let alive = working.max(set.responsive_replicas() + self.busy_members(now));
            alive >= self.node.shard().min_replicas
                && now.since(since) < BUSY_TIME_MAX + self.hold_timeout
        });
        if core::mem::replace(&mut self.busy.holds_commands, holds) && !holds {
            outbox.then(Followup::ReleaseHeld);
        }
    }

    /// Returns the longest time for which output is withheld.
    pub(super) fn output_timeout(&self, now: Instant) -> Duration {
        match self.busy_members(now) {
            0 => self.hold_timeout,
            _ => self.hold_timeout + BUSY_TIME_MAX,
        }
    }

    fn busy_members(&self, now: Instant) -> usize {
        self.count_members(|it| now < it.busy_until)
    }

    fn count_members(&self, is_counted: impl Fn(&Link) -> bool) -> usize {
        let members = &self.node.shard().members;
        let is_member =
            |it: &&Link| members.get(&it.identity.node) == Some(&it.identity.incarnation);
        let links = self.links.iter().filter(is_member);
        links.filter(|it| is_counted(it)).count()
    }
}
