//! Detects that a source primary postpones or refuses writes.
//!
//! The stream of such a primary is silent although its clients have not stopped. `CLIENT PAUSE` is
//! no interruption, because operators use it to stop the writers for the cut-over. Postponed
//! clients are therefore no evidence either: Redis does not report which pause has postponed them.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_observer::Info;
use shoal_slots::Instant;

use crate::writer::Refusal;

/// The longest pause for `CLUSTER FAILOVER`, which a primary abandons after 5 seconds.
const MANUAL_FAILOVER_PAUSE: Duration = Duration::from_secs(6);

/// Compares successive reports of one primary.
#[derive(Debug, Default)]
pub(super) struct InterruptionDetector {
    /// The number of `CLUSTER FAILOVER` requests that the primary has received.
    failover_requests: u64,
    /// The latest time at which the pause for the last of those requests ends.
    failover_end: Option<Instant>,
    /// The number of replies with each error after which a client is likely to repeat its write.
    refusals: Option<BTreeMap<String, u64>>,
}

impl InterruptionDetector {
    /// Returns a phrase that describes the interruption, if there is one. `cluster` is the reply to
    /// `CLUSTER INFO`, or empty. Error replies count only if `counts_refusals` is set.
    pub(super) fn inspect(
        &mut self,
        now: Instant,
        info: &Info,
        cluster: &Info,
        counts_refusals: bool,
    ) -> Option<String> {
        let refusal = self.new_refusal(info);
        let may_fail_over = self.may_fail_over(now, cluster);
        let is_not = |name, normal| info.get(name).is_some_and(|value| value != normal);
        let migrations = cluster.number::<u64>("cluster_slot_migration_active_tasks");
        Some(match info.get("paused_reason") {
            _ if is_not("role", "master") => "is not a primary".into(),
            _ if is_not("loading", "0") => "is loading its data".into(),
            _ if is_not("master_failover_state", "no-failover") => "is running FAILOVER".into(),
            _ if info.get("shutdown_in_milliseconds").is_some() => "is shutting down".into(),
            _ if cluster.get("cluster_state") == Some("fail") => {
                "reports that its cluster is down".into()
            }
            Some("client_pause") => return None,
            Some(reason) if reason != "none" => {
                format!("has paused writes ({})", reason.escape_debug())
            }
            None if may_fail_over => "may have paused writes for CLUSTER FAILOVER".into(),
            None if migrations > Some(0) => "is migrating slots".into(),
            _ => format!(
                "refuses commands with {}",
                refusal.filter(|_| counts_refusals)?
            ),
        })
    }

    /// Returns whether a manual failover may be running. The requests in the first report have an
    /// unknown age, so they count as new.
    fn may_fail_over(&mut self, now: Instant, cluster: &Info) -> bool {
        if let Some(requests @ 1..) = cluster.number("cluster_stats_messages_mfstart_received")
            && requests != self.failover_requests
        {
            self.failover_requests = requests;
            self.failover_end = Some(now + MANUAL_FAILOVER_PAUSE);
        }
        self.failover_end.is_some_and(|end| now < end)
    }

    /// Returns an error code that the primary has sent since the previous report.
    fn new_refusal(&mut self, info: &Info) -> Option<String> {
        let counts = info.fields().filter_map(|(name, line)| {
            let code = name.strip_prefix("errorstat_")?;
            let count = Info::subfield(line, "count")?.parse().ok()?;
            Refusal::of(code.as_bytes())
                .may_pass()
                .then(|| (code.to_owned(), count))
        });
        let before = self.refusals.replace(counts.collect())?;
        let mut counts = self.refusals.iter().flatten();
        counts
            .find(|(code, count)| Some(*count) > before.get(*code))
            .map(|it| it.0.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether `fields`, which stand for both replies, show an interruption.
    fn detects(detector: &mut InterruptionDetector, seconds: u64, fields: &str) -> bool {
        let now = Instant::ORIGIN + Duration::from_secs(seconds);
        let info = Info::new(fields.replace(' ', "\r\n"));
        detector.inspect(now, &info, &info, true).is_some()
    }

    #[test]
    fn every_reported_pause_except_client_pause_is_an_interruption() {
        let detector = &mut InterruptionDetector::default();
        for fields in [
            "paused_reason:failover_in_progress",
            "paused_reason:slot_migration_in_progress",
            "paused_reason:aof_backlog",
            "paused_reason:client_pause master_failover_state:waiting-for-sync",
            "shutdown_in_milliseconds:900",
            "cluster_state:fail",
            "cluster_slot_migration_active_tasks:1",
            "role:slave",
            "loading:1",
        ] {
            assert!(detects(detector, 0, fields), "{fields}");
        }
        for fields in [
            "role:master loading:0 master_failover_state:no-failover blocked_clients:3",
            "cluster_state:ok cluster_slot_migration_active_tasks:0",
            "paused_reason:client_pause",
            "paused_reason:none cluster_stats_messages_mfstart_received:1",
        ] {
            assert!(!detects(detector, 0, fields), "{fields}");
        }
    }

    #[test]
    fn failover_request_without_paused_reason_is_an_interruption_until_it_times_out() {
        let detector = &mut InterruptionDetector::default();
        let [one, two] = [1, 2].map(|it| format!("cluster_stats_messages_mfstart_received:{it}"));
        assert!(detects(detector, 0, &one) && detects(detector, 5, &one));
        assert!(!detects(detector, 6, &one));
        assert!(detects(detector, 60, &two) && !detects(detector, 66, &two));
    }

    #[test]
    fn only_a_new_refusal_is_an_interruption() {
        let detector = &mut InterruptionDetector::default();
        assert!(!detects(detector, 0, "errorstat_OOM:count=4"));
        assert!(detects(detector, 1, "errorstat_OOM:count=5"));
        let others = "errorstat_OOM:count=5 errorstat_NOPERM:count=1 errorstat_MOVED:count=1";
        assert!(!detects(detector, 2, others));
        assert!(detects(detector, 3, "errorstat_NOSYNCREPLICAS:count=1"));
    }
}
