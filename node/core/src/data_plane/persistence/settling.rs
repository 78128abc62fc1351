//! Finds the writes that are too old for an ordinary failover to lose.

use core::time::Duration;

use shoal_slots::ReplOffset;

/// Ages one write at a time, so each write settles after one to two periods.
#[derive(Debug, Default)]
pub(crate) struct Settling {
    /// The node's count of changes at the last call.
    changes: Option<u64>,
    /// The offset after the latest change, until it begins to age.
    newest: Option<ReplOffset>,
    aging: Option<(ReplOffset, Duration)>,
}

impl Settling {
    /// Records that the shard has served for a further `time`, and that the data has reached `offset`.
    /// Returns an offset that has just settled. Without a change, such as for a `PING`, none does.
    pub(crate) fn advance(
        &mut self,
        time: Duration,
        period: Duration,
        changes: u64,
        offset: ReplOffset,
    ) -> Option<ReplOffset> {
        if self.changes.replace(changes) != Some(changes) {
            self.newest = Some(offset);
        }
        self.aging = match self.aging {
            Some((offset, age)) => Some((offset, age + time)),
            None => self.newest.take().map(|it| (it, Duration::ZERO)),
        };
        self.aging.take_if(|it| it.1 >= period).map(|it| it.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_offsets_of_changes_settle_and_none_before_the_period() {
        let (mut settling, [tick, period]) = (Settling::default(), [1, 3].map(Duration::from_secs));
        let settled = (0..20).filter_map(|now| {
            Some((
                now,
                settling
                    .advance(tick, period, now.min(2), ReplOffset(now))?
                    .0,
            ))
        });
        assert_eq!(Vec::from_iter(settled), [(3, 0), (7, 2)]);
    }
}
