//! Determines the primary from the replies of several Sentinels. Performs no I/O.
//!
//! A single Sentinel can be cut off together with a deposed primary, and keep naming it. The
//! highest configuration epoch therefore decides, and only a majority can confirm the result.

use crate::remote::Address;

/// One Sentinel's view of the monitored primary.
#[derive(Clone, Debug)]
pub(super) struct Report {
    /// The ID of the Sentinel, which can be known under several addresses.
    pub(super) id: String,
    pub(super) primary: Option<Address>,
    pub(super) epoch: u64,
    pub(super) is_down: bool,
    pub(super) is_failing_over: bool,
    /// The other Sentinels.
    pub(super) peers: Vec<Address>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub(super) primary: Option<Address>,
    epoch: u64,
    /// The highest number of Sentinels that a report has shown.
    sentinels: usize,
}

impl Tally {
    pub(super) const fn majority(&self) -> usize {
        self.sentinels / 2 + 1
    }

    /// Adopts the newest primary in `reports`, which are from distinct Sentinels.
    pub(super) fn update(&mut self, reports: &[Report]) {
        let sizes = reports.iter().map(|report| report.peers.len() + 1);
        self.sentinels = sizes.fold(self.sentinels, usize::max);
        let rank = |report: &&Report| {
            let votes = reports.iter().filter(|it| it.primary == report.primary);
            (report.epoch, votes.count(), report.primary == self.primary)
        };
        let current = reports
            .iter()
            .filter(|it| it.primary.is_some() && it.epoch >= self.epoch);
        if let Some(newest) = current.max_by_key(rank) {
            (self.primary, self.epoch) = (newest.primary.clone(), newest.epoch);
        }
    }

    /// Returns the primary, or the reason why `reports` do not rule out a failover.
    pub(super) fn confirm(&self, reports: &[Report]) -> Result<Address, String> {
        if reports.iter().any(|report| report.is_failing_over) {
            return Err("a failover is in progress".into());
        }
        let agreeing = reports
            .iter()
            .filter(|it| it.primary == self.primary && !it.is_down);
        match (&self.primary, agreeing.count()) {
            (Some(primary), votes) if votes >= self.majority() => Ok(primary.clone()),
            (Some(primary), votes) => Err(format!(
                "only {votes} of {} Sentinels report {primary} as a reachable primary",
                self.sentinels
            )),
            (None, _) => Err("no Sentinel reports a primary".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the report of one of three Sentinels.
    fn report(port: u16, epoch: u64) -> Report {
        Report {
            id: String::new(),
            primary: Some(Address::local(port)),
            epoch,
            is_down: false,
            is_failing_over: false,
            peers: vec![Address::local(26379); 2],
        }
    }

    /// Returns the port of the adopted primary, and whether it is confirmed.
    fn count(tally: &mut Tally, reports: &[Report]) -> (u16, bool) {
        tally.update(reports);
        let port = tally.primary.as_ref().map_or(0, |primary| primary.port);
        (port, tally.confirm(reports).is_ok())
    }

    #[test]
    fn sentinel_with_an_older_epoch_cannot_restore_a_deposed_primary() {
        let tally = &mut Tally::default();
        assert_eq!(count(tally, &[report(1, 0), report(1, 0)]), (1, true));
        assert_eq!(
            count(tally, &[report(1, 0), report(2, 1), report(1, 0)]),
            (2, false)
        );
        assert_eq!(count(tally, &[report(1, 0), report(1, 0)]), (2, false));
        assert_eq!(
            count(tally, &[report(1, 0), report(2, 1), report(2, 1)]),
            (2, true)
        );
    }

    #[test]
    fn sentinels_without_epochs_decide_by_majority() {
        let tally = &mut Tally::default();
        assert_eq!(count(tally, &[report(1, 0)]), (1, false));
        assert_eq!(count(tally, &[report(1, 0), report(2, 0)]), (1, false));
        assert_eq!(
            count(tally, &[report(2, 0), report(2, 0), report(1, 0)]),
            (2, true)
        );
    }

    #[test]
    fn primary_is_not_confirmed_while_it_is_down_or_one_sentinel_fails_over() {
        let tally = &mut Tally::default();
        let [mut down, mut leader, mut reset] = [(); 3].map(|()| report(1, 0));
        (down.is_down, leader.is_failing_over, reset.peers) = (true, true, Vec::new());
        assert_eq!(count(tally, &[report(1, 0), down]), (1, false));
        assert_eq!(
            count(tally, &[report(1, 0), report(1, 0), leader]),
            (1, false)
        );
        assert_eq!(count(tally, &[reset]), (1, false));
    }
}
