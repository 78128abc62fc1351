//! A timer queue that finds the next node to wake without polling every node.

use std::collections::BTreeSet;

use shoal_simnet::HostId;
use shoal_slots::Instant;

#[derive(Debug, Default)]
pub(super) struct Schedule {
    wakes: BTreeSet<(Instant, HostId)>,
    /// The timeout of each host, indexed by host number.
    of_host: Vec<Option<Instant>>,
}

impl Schedule {
    /// Replaces the timeout of a host.
    pub(super) fn set(&mut self, host: HostId, at: Option<Instant>) {
        let index = host.0 as usize;
        if self.of_host.len() <= index {
            self.of_host.resize(index + 1, None);
        }
        let before = core::mem::replace(&mut self.of_host[index], at);
        if before == at {
            return;
        }
        if let Some(before) = before {
            self.wakes.remove(&(before, host));
        }
        if let Some(at) = at {
            self.wakes.insert((at, host));
        }
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.wakes.first().map(|(at, _)| *at)
    }

    pub(super) fn is_due(&self, host: HostId, now: Instant) -> bool {
        let at = self.of_host.get(host.0 as usize).copied().flatten();
        at.is_some_and(|at| at <= now)
    }

    /// Returns the hosts whose timeouts have expired, earliest first.
    pub(super) fn due(&self, now: Instant) -> Vec<HostId> {
        let due = self.wakes.iter().take_while(|(at, _)| *at <= now);
        due.map(|(_, host)| *host).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheduling_a_host_again_replaces_its_previous_deadline() {
        let at = |seconds: u64| Instant::from_micros(seconds * 1_000_000);
        let (one, other) = (HostId(1), HostId(2));
        let mut schedule = Schedule::default();
        schedule.set(one, Some(at(5)));
        schedule.set(other, Some(at(3)));
        assert_eq!(schedule.next(), Some(at(3)));
        schedule.set(other, Some(at(7)));
        assert_eq!(schedule.due(at(6)), [one]);
        assert!(!schedule.is_due(other, at(6)));
        schedule.set(one, None);
        assert_eq!(schedule.next(), Some(at(7)));
        assert_eq!(schedule.due(at(6)), []);
    }
}
