//! Decides when clients may switch to the target. Performs no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_capture::ReplId;
use shoal_observer::Info;
use shoal_slots::Instant;

use super::replay::{Replay, Scope};

/// Detects that clients have stopped writing to the source.
#[derive(Debug)]
pub(super) struct WriteWatch {
    /// The time without client writes after which a cut-over is attempted.
    quiet_period: Duration,
    writes: u64,
    last_write: Instant,
}

impl WriteWatch {
    pub(super) const fn new(now: Instant, quiet_period: Duration) -> Self {
        Self {
            quiet_period,
            writes: 0,
            last_write: now,
        }
    }

    /// Records the total number of client writes so far. Returns whether the number has been
    /// unchanged for the quiet period.
    pub(super) fn is_quiet(&mut self, now: Instant, writes: u64) -> bool {
        if writes != self.writes {
            (self.writes, self.last_write) = (writes, now);
        }
        now >= self.last_write + self.quiet_period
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

/// Returns the address of a replica that has not acknowledged `offset`, given the reply of its
/// primary to `INFO replication`.
pub(super) fn lagging_replica(info: &Info, offset: u64) -> Option<String> {
    info.fields().find_map(|(name, line)| {
        name.strip_prefix("slave")?.parse::<u32>().ok()?;
        let field = |name| Info::subfield(line, name).unwrap_or_default();
        let has_all =
            field("state") == "online" && field("offset").parse().is_ok_and(|it: u64| it >= offset);
        (!has_all).then(|| format!("{}:{}", field("ip"), field("port")))
    })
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
    use super::super::command::tests::key;
    use super::super::replay::Content;
    use super::*;

    fn checkpoint(role: &str) -> Option<Checkpoint> {
        Checkpoint::of(&Info::new(format!(
            "role:{role}\r\nmaster_replid:{}\r\nmaster_repl_offset:50\r\n\
             db0:keys=3,expires=0\r\ndb2:keys=1,expires=0",
            "a".repeat(40)
        )))
    }

    #[test]
    fn each_client_write_restarts_the_quiet_period() {
        let at = |millis| Instant::ORIGIN + Duration::from_millis(millis);
        let mut watch = WriteWatch::new(at(0), Duration::from_millis(200));
        assert!(!watch.is_quiet(at(199), 0) && watch.is_quiet(at(200), 0));
        assert!(!watch.is_quiet(at(900), 1) && !watch.is_quiet(at(1099), 1));
        assert!(watch.is_quiet(at(1100), 1));
    }

    #[test]
    fn checkpoint_is_reached_only_at_its_offset_of_the_same_primary() {
        assert!(checkpoint("slave").is_none());
        let checkpoint = checkpoint("master").unwrap();
        let mut replay = Replay::new(SlotSet::full(), Scope::OnlyDb0);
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
        let mut replay = Replay::new(SlotSet::full(), Scope::All(3));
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
