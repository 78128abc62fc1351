//! Decides when clients may switch to the target.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_capture::ReplId;
use shoal_observer::Info;
use shoal_slots::Instant;

use super::replay::{Replay, Scope};

/// The interval between probes of a silent source while a cut-over is requested.
const PROBE_INTERVAL: Duration = Duration::from_millis(25);
/// The time to answer a probe beyond which the source is taken to have stalled.
const STALL_THRESHOLD: Duration = Duration::from_millis(100);
/// The time that clients get to reconnect and retry after an interruption.
const RECOVERY_PERIOD: Duration = Duration::from_secs(2);

/// Detects that clients have stopped writing to the source.
///
/// A silent stream is not sufficient, because the source may postpone or refuse writes. The quiet
/// period therefore ends with a *probe*, which queries all primaries for such an interruption.
#[derive(Debug)]
pub(super) struct WriteWatch {
    /// The time without client writes after which a cut-over is attempted.
    quiet_period: Duration,
    writes: u64,
    /// The start of the quiet period, which is in the future after an interruption.
    quiet_from: Instant,
    /// The start of the last probe.
    probed: Option<Instant>,
    probe_at: Instant,
    /// The last interruption, until a client writes again.
    interruption: Option<String>,
}

impl WriteWatch {
    pub(super) const fn new(now: Instant, quiet_period: Duration) -> Self {
        Self {
            quiet_period,
            writes: 0,
            quiet_from: now,
            probed: None,
            probe_at: now,
            interruption: None,
        }
    }

    /// Returns `false` for a quiet period of zero, which permits a cut-over during writes.
    pub(super) const fn waits_for_writers(&self) -> bool {
        !self.quiet_period.is_zero()
    }

    /// Records the total number of client writes so far.
    pub(super) fn handle_writes(&mut self, now: Instant, writes: u64) {
        if writes != self.writes && self.waits_for_writers() {
            (self.writes, self.quiet_from) = (writes, self.quiet_from.max(now));
            self.probe_at = now + PROBE_INTERVAL.min(self.quiet_period);
            self.interruption.take_if(|_| now >= self.quiet_from);
        }
    }

    /// Restarts the quiet period, because clients may have been unable to write.
    pub(super) fn handle_interruption(&mut self, now: Instant, reason: String) {
        (self.quiet_from, self.interruption) = (now + RECOVERY_PERIOD, Some(reason));
    }

    /// Records a probe from `began` to `now`, in which the slowest primary took `latency` to reply.
    pub(super) fn handle_probe(&mut self, began: Instant, now: Instant, latency: Duration) {
        self.quiet_from += latency.saturating_sub(STALL_THRESHOLD);
        (self.probed, self.probe_at) = (Some(began), now + PROBE_INTERVAL);
    }

    pub(super) fn is_probe_due(&self, now: Instant) -> bool {
        now >= self.probe_at && !self.is_quiet()
    }

    /// Returns whether the source had been quiet for the whole period at the last probe.
    pub(super) fn is_quiet(&self) -> bool {
        self.probed >= Some(self.quiet_from + self.quiet_period)
    }

    /// Describes the event that a requested cut-over is waiting for.
    pub(super) fn describe(&self) -> String {
        match &self.interruption {
            _ if self.is_quiet() => "completing the cut-over".into(),
            Some(reason) => format!("waiting for the source to recover. {reason}"),
            None => "waiting for the writes to stop".into(),
        }
    }
}

/// The replication offset and the key counts of a source primary at one moment.
#[derive(Debug)]
pub(super) struct Checkpoint {
    replid: ReplId,
    pub(super) offset: u64,
    keys: Vec<(u32, u64)>,
}

impl Checkpoint {
    /// Parses a reply to `INFO`. Returns `None` unless the server is a primary.
    pub(super) fn of(info: &Info) -> Option<Self> {
        info.get("role").filter(|role| *role == "master")?;
        Some(Self {
            replid: ReplId::parse(info.get("master_replid")?.as_bytes()).ok()?,
            offset: info.number("master_repl_offset")?,
            keys: info.databases().collect(),
        })
    }

    /// Returns whether the offsets of this checkpoint and of `replay` refer to the same stream.
    pub(super) fn belongs_to(&self, replay: &Replay) -> bool {
        (replay.position()).is_some_and(|(replid, _)| replid == self.replid)
    }

    pub(super) fn is_reached_by(&self, replay: &Replay) -> bool {
        self.belongs_to(replay) && replay.lag(self.offset) == Some(0)
    }
}

/// Checks that each database of the target has as many keys as the source, apart from the refused
/// keys. Each replay must have stopped at its checkpoint. Returns the total number of keys.
///
/// Expired keys count on both sides, because only the source's stream deletes them.
pub(super) fn compare_counts<'a>(
    shards: impl Iterator<Item = (&'a Checkpoint, &'a Replay)>,
    target: &[(u32, u64)],
    scope: Scope,
) -> Result<u64, String> {
    let mut counts = BTreeMap::<u32, [u64; 2]>::new();
    for (checkpoint, replay) in shards {
        for &(db, keys) in checkpoint.keys.iter().filter(|it| scope.includes(it.0)) {
            counts.entry(db).or_default()[0] += keys;
        }
        for (db, _) in replay.refused() {
            let expected = &mut counts.entry(db).or_default()[0];
            *expected = expected.saturating_sub(1);
        }
    }
    for &(db, keys) in target {
        counts.entry(db).or_default()[1] += keys;
    }
    match counts.iter().find(|(_, [source, target])| source != target) {
        None => Ok(target.iter().map(|(_, keys)| keys).sum()),
        Some((db, [source, target])) => Err(format!(
            "Do not switch the clients: database {db} has {target} keys in the cluster, but should \
             have {source}. Stop all other clients of the cluster, then run the command again with \
             --flush"
        )),
    }
}

#[cfg(test)]
mod tests {
    use shoal_slots::SlotSet;

    use super::super::batch::Batch;
    use super::super::key::tests::key;
    use super::super::replay::Content;
    use super::super::slots::Slots;
    use super::*;

    fn checkpoint(role: &str) -> Option<Checkpoint> {
        Checkpoint::of(&Info::new(format!(
            "role:{role}\r\nmaster_replid:{}\r\nmaster_repl_offset:50\r\n\
             db0:keys=3,expires=0\r\ndb2:keys=1,expires=0",
            "a".repeat(40)
        )))
    }

    fn at(millis: u64) -> Instant {
        Instant::ORIGIN + Duration::from_millis(millis)
    }

    /// Records a probe that is answered at once, and returns whether the source is quiet.
    fn probe(watch: &mut WriteWatch, millis: u64) -> bool {
        watch.handle_probe(at(millis), at(millis), Duration::ZERO);
        watch.is_quiet()
    }

    #[test]
    fn each_client_write_restarts_the_quiet_period() {
        let watch = &mut WriteWatch::new(at(0), Duration::from_millis(200));
        assert!(!probe(watch, 199) && probe(watch, 200));
        watch.handle_writes(at(900), 1);
        assert!(!watch.is_quiet() && !probe(watch, 1099));
        watch.handle_writes(at(1099), 1);
        assert!(probe(watch, 1100));
    }

    #[test]
    fn quiet_period_excludes_interruptions_their_recovery_and_stalls() {
        let watch = &mut WriteWatch::new(at(0), Duration::from_millis(200));
        watch.handle_probe(at(50), at(1550), Duration::from_millis(1500));
        assert!(!watch.is_quiet() && !probe(watch, 1599) && probe(watch, 1600));
        watch.handle_interruption(at(5000), "Paused".into());
        watch.handle_writes(at(5100), 1);
        assert!(!probe(watch, 7199) && watch.describe().ends_with("Paused"));
        assert!(probe(watch, 7200) && !watch.describe().contains("waiting"));
    }

    #[test]
    fn checkpoint_is_reached_only_at_its_offset_of_the_same_primary() {
        assert!(checkpoint("slave").is_none());
        let checkpoint = checkpoint("master").unwrap();
        let mut replay = Replay::new(
            Slots::new(SlotSet::full(), Default::default()),
            Scope::OnlyDb0,
        );
        assert!(!checkpoint.is_reached_by(&replay));
        for (digit, offset, reached) in [("a", 49, false), ("b", 50, false), ("a", 50, true)] {
            let position = format!("{}:{offset}:0", digit.repeat(40));
            replay.handle_stream_start(position.parse().unwrap());
            assert_eq!(checkpoint.is_reached_by(&replay), reached, "{position}");
        }
    }

    #[test]
    fn key_counts_must_match_in_each_database_except_for_refused_keys() {
        let checkpoint = checkpoint("master").unwrap();
        let mut replay = Replay::new(
            Slots::new(SlotSet::full(), Default::default()),
            Scope::All(3),
        );
        let module = Content::Unsupported(String::new());
        (replay.handle_snapshot_key(key(0, "a"), module, &mut Batch::default())).unwrap();
        let compare = |target: &[(u32, u64)], scope| {
            compare_counts([(&checkpoint, &replay)].into_iter(), target, scope).ok()
        };
        assert_eq!(compare(&[(0, 1), (2, 1), (0, 1)], Scope::All(3)), Some(3));
        assert_eq!(compare(&[(0, 3)], Scope::All(3)), None);
        assert_eq!(compare(&[(0, 2)], Scope::OnlyDb0), Some(2));
        assert_eq!(compare(&[(0, 2), (1, 1)], Scope::OnlyDb0), None);
    }
}
