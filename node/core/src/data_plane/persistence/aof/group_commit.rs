//! Group commit for `appendfsync always`: replies wait until the log is synced, and one sync serves many clients.
//!
//! When a sync ends, the clients that it made safe are answered, and soon come with their next writes; others came during
//! the sync and wait already. A sync that began at once would be only for these, and the two groups would take turns for
//! ever, each waiting for the sync of the other. So the next sync waits for clients that were just answered, but for no
//! more than a part of what a sync usually takes, and after that was in vain not every time.
//!
//! Where a sync is quick none of this pays: it is over before clients that were answered could be back.

use core::time::Duration;

use shoal_slots::Instant;

/// What part of the time of a sync is waited at most.
const PART: u32 = 4;
/// Syncs that the usual time of one is an average of, roughly: a disk is quick many times and then slow once.
const REMEMBERED: u32 = 8;
/// A sync that takes less is quick. A command may take that long too.
const QUICK: Duration = Duration::from_millis(1);
/// How long is waited at most.
const WAIT_MAX: Duration = Duration::from_millis(1);
/// After waits in vain, two to the power of their number of syncs do not wait; this is the largest power.
const VAIN_MAX: u32 = 6;

/// Whether the next sync waits for more clients.
#[derive(Debug, Default)]
pub(super) struct GroupCommit {
    /// What a sync usually takes, once there was one.
    usual: Option<Duration>,
    /// Until when.
    until: Option<Instant>,
    /// How many clients are waited for.
    expected: usize,
    /// How often in a row that was in vain.
    vain: u32,
    /// So many syncs do not wait.
    pass: u32,
}

impl GroupCommit {
    pub(super) const fn sync_began(&mut self) {
        self.until = None;
    }

    /// How long the disk took for a sync.
    pub(super) fn sync_took(&mut self, took: Duration) {
        let usual = self.usual.unwrap_or(took);
        self.usual = Some((usual * (REMEMBERED - 1) + took) / REMEMBERED);
    }

    /// Whether a sync is usually quick.
    pub(super) fn is_quick(&self) -> bool {
        self.usual.is_some_and(|usual| usual < QUICK)
    }

    /// A sync has ended: so many clients were waiting for it, or wait for the next one.
    pub(super) fn sync_ended(&mut self, now: Instant, clients: usize) {
        if self.is_quick() {
            return;
        }
        if self.pass > 0 {
            self.pass -= 1;
            return;
        }
        self.expected = clients;
        let usual = self.usual.unwrap_or_default();
        self.until = Some(now + (usual / PART).min(WAIT_MAX));
    }

    /// Whether the next sync waits for more clients than these.
    pub(super) fn is_waiting(&mut self, now: Instant, waiting: usize) -> bool {
        let Some(until) = self.until else {
            return false;
        };
        if waiting >= self.expected {
            self.vain = 0;
        } else if now < until {
            return true;
        } else {
            self.vain = (self.vain + 1).min(VAIN_MAX);
            self.pass = 1 << self.vain;
        }
        self.until = None;
        false
    }

    /// When it does not wait any longer.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_millis(2);

    fn after(group: &mut GroupCommit, now: &mut Instant, clients: usize) {
        group.sync_began();
        *now += SYNC;
        group.sync_took(SYNC);
        group.sync_ended(*now, clients);
    }

    #[test]
    fn clients_that_were_answered_are_waited_for_until_they_are_back() {
        let (mut group, mut now) = (GroupCommit::default(), Instant::default());
        after(&mut group, &mut now, 50);
        assert!(group.is_waiting(now, 30));
        assert!(group.is_waiting(now, 49));
        assert!(!group.is_waiting(now, 50));
        // A client that is alone never waits.
        after(&mut group, &mut now, 1);
        assert!(!group.is_waiting(now, 1));
    }

    #[test]
    fn no_client_is_waited_for_where_syncs_are_quick() {
        let (mut group, mut now) = (GroupCommit::default(), Instant::default());
        assert!(!group.is_quick(), "it is not known yet");
        for _ in 0..40 {
            group.sync_took(QUICK / 5);
        }
        assert!(group.is_quick());
        group.sync_ended(now, 25);
        assert!(!group.is_waiting(now, 5));
        // A disk that is busy with something else is noticed at once.
        group.sync_took(QUICK * 20);
        assert!(!group.is_quick());
        after(&mut group, &mut now, 25);
        assert!(group.is_waiting(now, 5));
    }

    #[test]
    fn waiting_has_an_end_and_becomes_rare_when_no_client_comes() {
        let (mut group, mut now) = (GroupCommit::default(), Instant::default());
        let mut waits = 0;
        for _ in 0..1000 {
            after(&mut group, &mut now, 2);
            if group.is_waiting(now, 1) {
                waits += 1;
                now = group.deadline().unwrap();
                assert!(!group.is_waiting(now, 1));
            }
        }
        assert!(waits < 30, "{waits}");
        assert!(waits > 10, "{waits}");
    }
}
