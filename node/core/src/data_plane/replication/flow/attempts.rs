//! Decides for which replicas writes wait, and at which rate they pass during a full resync.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_replication::ReplicaKey;

use super::FlowContext;
use super::forecast::{Forecast, Need};
use super::penalties::Penalties;
use crate::data_plane::base::LogLevel;
use crate::data_plane::clients::{client_of, replica_name};

#[derive(Debug, Default)]
pub(super) struct Attempts {
    running: BTreeMap<ReplicaKey, Attempt>,
    penalties: Penalties,
}

/// One connection of a replica.
#[derive(Debug)]
struct Attempt {
    name: String,
    forecast: Forecast,
    /// The time for which writes have waited since the replica last kept up.
    cost: Duration,
    is_penalized: bool,
    has_warned: bool,
}

impl Attempts {
    /// Returns the bytes per second that keep the lag of each full resync below `target`, if writes
    /// must be limited. `have_waited` is whether they spent the `passed` time waiting for a replica.
    pub(super) fn update(
        &mut self,
        target: u64,
        passed: Duration,
        have_waited: bool,
        cx: &mut FlowContext<'_>,
    ) -> Option<u64> {
        self.penalize_departed(cx);
        let (primary, now) = (&mut *cx.primary, cx.outbox.now);
        let limit = super::hard_limit(primary);
        let keep_up = !primary.is_near_lag_limit() || primary.can_resume_writers(now);
        let slowest = (primary.slowest_receiver()).filter(|it| it.1 > 0 && cx.pause.for_snapshot());
        let mut lowest = None;
        for lag in Vec::from_iter(primary.lags(now)) {
            let attempt = self.running.entry(lag.key).or_insert_with(|| {
                let name = replica_name(primary, cx.clients, client_of(lag.key));
                Attempt {
                    is_penalized: self.penalties.applies_to(&name, now.instant),
                    name,
                    forecast: Forecast::new(now.instant),
                    cost: Duration::ZERO,
                    has_warned: false,
                }
            });
            let need =
                (attempt.forecast).need(lag, (target, limit), (cx.keyspace, primary), now.instant);
            let is_behind = lag.len > target / 3;
            // Pacing that began with a nearly full buffer would almost stop the writes.
            attempt.is_penalized &=
                is_behind || self.penalties.applies_to(&attempt.name, now.instant);
            primary.set_may_delay_writes(lag.key, !attempt.is_penalized && need != Need::TooMuch);
            let is_awaited = lag.is_awaited && !attempt.is_penalized;
            if is_awaited && keep_up && !lag.is_resyncing {
                attempt.cost = Duration::ZERO;
            } else if is_awaited && is_behind && have_waited
                || slowest.is_some_and(|it| it.0 == lag.key)
            {
                attempt.cost += passed;
            }
            match need {
                Need::Rate(rate) if is_awaited => lowest = Some(rate.min(lowest.unwrap_or(rate))),
                Need::TooMuch if is_awaited && !attempt.has_warned => {
                    attempt.has_warned = true;
                    let text = format!(
                        "Not slowing writes for replica {}: its full resync is too slow to end \
                         within its buffer limit. Check its network and disk.",
                        attempt.name
                    );
                    cx.outbox.log(LogLevel::Warning, text);
                }
                _ => {}
            }
        }
        lowest
    }

    fn penalize_departed(&mut self, cx: &mut FlowContext<'_>) {
        self.running.retain(|key, Attempt { name, cost, .. }| {
            let stays = cx.primary.is_replica(*key);
            if !stays && let Some(time) = self.penalties.add(name, *cost, cx.outbox.now.instant) {
                let text = format!(
                    "Not slowing writes for replica {name} for {} seconds: it has disconnected \
                     without catching up. Check its log.",
                    time.as_secs()
                );
                cx.outbox.log(LogLevel::Warning, text);
            }
            stays
        });
    }
}
