//! Atomic slot migrations, as `CLUSTER GETSLOTMIGRATIONS` reports them.

use std::collections::BTreeMap;

use serde::Serialize;
use shoal_resp::Frame;
use shoal_slots::{Slot, SlotSet};

use crate::member::ranges;
use crate::message::NodeId;
use crate::reply::field;

/// The number of seconds for which a failed migration is reported.
const FAILURE_AGE_MAX: u64 = 600;
/// The maximum number of rows in a reply that is cheap enough to request every second.
const SHORT_LOG_LEN: usize = 32;
/// The maximum number of characters that are kept of a text field.
const TEXT_LEN_MAX: usize = 600;
/// The number of seconds without progress after which a migration counts as stalled. Both nodes send
/// a keepalive every second.
const STALL_SECONDS: u64 = 5;
/// The growth of `bytes_done` between two replies that keepalives alone can cause.
const KEEPALIVE_BYTES_MAX: u64 = 512;
/// The beginning of the reason that a node reports if its peer has ended the migration.
const PEER_ENDED: &str = "Connection lost to";

/// The atomic slot migrations that are running, or that have failed in the last ten minutes and
/// have not been repeated.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Migrations {
    /// The timestamp in milliseconds.
    pub at: u64,
    /// The migrations, ordered by their slots.
    pub migrations: Vec<Migration>,
}

/// An atomic slot migration (`CLUSTER MIGRATESLOTS`).
///
/// Only Shoal reports the key and byte counts, and only a source estimates the remaining amounts.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Migration {
    /// The name of the migration, which is the same on the source and the target.
    pub name: String,
    /// The node that exports the slots.
    pub source: NodeId,
    /// The node that imports the slots.
    pub target: NodeId,
    /// The slots, as inclusive ranges.
    pub slots: Vec<(u16, u16)>,
    /// The state, such as `snapshotting`. `success`, `failed` and `cancelled` are final.
    pub state: String,
    /// The reason, if the migration has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The number of keys that have been transferred.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_done: Option<u64>,
    /// The number of keys that remain to be sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_remaining: Option<u64>,
    /// The number of bytes that have been transferred.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_done: Option<u64>,
    /// The number of bytes that remain to be sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_remaining: Option<u64>,
    /// The number of keys that the target has. `keys_done` also counts keys that are in transit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_received: Option<u64>,
    /// The seconds since a running migration began. Only an [`Observer`](crate::Observer) sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elapsed: Option<u64>,
    /// A lower bound of the seconds without progress, if a running migration has stalled. Only an
    /// [`Observer`](crate::Observer) sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stalled: Option<u64>,
    /// The time of creation, in Unix seconds on the reporting node's clock.
    #[serde(skip)]
    created: Option<u64>,
    /// The time of the first reply that showed the current state and counts, on the same clock.
    #[serde(skip)]
    progressed: u64,
    /// Whether the source reported this row.
    #[serde(skip)]
    is_export: bool,
    /// The time of the last state change, in Unix seconds on the reporting node's clock.
    #[serde(skip)]
    updated: u64,
    /// The time of the last message from the peer, which shows progress even without counts.
    #[serde(skip)]
    last_ack: u64,
}

impl Migration {
    /// Parses a reply to `CLUSTER GETSLOTMIGRATIONS`, which lists the newest migration first.
    ///
    /// Skips malformed rows, and the rows of replicas, which name neither source nor target.
    #[must_use]
    pub fn parse_all(reply: &Frame) -> Vec<Self> {
        let rows = reply.as_items().unwrap_or_default();
        rows.iter().filter_map(Self::parse).collect()
    }

    /// Returns `true` until the migration has succeeded, failed or been canceled.
    #[must_use]
    pub fn is_running(&self) -> bool {
        !matches!(self.state.as_str(), "success" | "failed" | "cancelled")
    }

    /// Returns the migrating slots.
    #[must_use]
    pub fn slot_set(&self) -> SlotSet {
        let slots = self.slots.iter().flat_map(|(first, last)| *first..=*last);
        slots.filter_map(Slot::new).collect()
    }

    /// Describes the phase and the known counts, such as
    /// `copying keys, 300 of 1200 keys, 1.5 of 6.0 MB`.
    #[must_use]
    pub fn progress(&self) -> String {
        let keys = |count: u64| count.to_string();
        let megabytes = |bytes: u64| format!("{:.1}", bytes as f64 / 1e6);
        let amounts = [
            amount(self.keys_done, self.keys_remaining, "keys", keys),
            amount(self.bytes_done, self.bytes_remaining, "MB", megabytes),
        ];
        let received = self.keys_received.filter(|it| Some(*it) < self.keys_done);
        let notes = [
            received.map(|keys| format!("the target has {keys} keys")),
            (self.stalled).map(|seconds| format!("stalled for at least {seconds} s")),
        ];
        let amounts = amounts.into_iter().chain(notes).flatten();
        amounts.fold(self.phase().into(), |text, amount| text + ", " + &amount)
    }

    /// Translates the state of the protocol, on Shoal or Valkey, for an operator.
    fn phase(&self) -> &str {
        match self.state.as_str() {
            "snapshotting" | "receiving-snapshot" => "copying keys",
            "replicating" | "waiting-for-replicas" => "copying recent writes",
            "waiting-to-pause" | "waiting-for-paused" | "cleaning-up" => "finishing",
            state if state.starts_with("failover-") => "finishing",
            _ if self.is_running() => "starting",
            state => state,
        }
    }

    /// Adds the details that only the target's row of the same migration has.
    pub fn merge_import(&mut self, import: &Self) {
        self.keys_done = self.keys_done.or(import.keys_done);
        self.bytes_done = self.bytes_done.or(import.bytes_done);
        self.keys_received = import.keys_received;
        // A source that only fills its buffers makes no progress, so the target's counts decide.
        if self.is_running() && import.is_running() && import.keys_done.is_some() {
            self.stalled = import.stalled;
        }
        if let (Some(own), Some(other)) = (&mut self.failure, &import.failure)
            && own.starts_with(PEER_ENDED)
            && !other.starts_with(PEER_ENDED)
        {
            own.clone_from(other);
        }
    }

    /// Sets the durations of a running migration. `before` is its row in the previous reply, and
    /// `now` is the node's clock in Unix seconds.
    fn measure(&mut self, before: Option<&Self>, now: u64) {
        let is_unchanged = |before: &&Self| {
            let bytes = self.bytes_done.zip(before.bytes_done);
            (&self.state, self.keys_done) == (&before.state, before.keys_done)
                && bytes.is_some_and(|(new, old)| new.saturating_sub(old) <= KEEPALIVE_BYTES_MAX)
        };
        self.progressed = before.filter(is_unchanged).map_or(now, |it| it.progressed);
        let last_ack = Some(self.last_ack).filter(|time| *time > 0);
        let idle = now.saturating_sub(self.progressed.min(last_ack.unwrap_or(now)));
        self.stalled = (idle >= STALL_SECONDS).then_some(idle);
        self.elapsed = self.created.map(|created| now.saturating_sub(created));
    }

    fn parse(row: &Frame) -> Option<Self> {
        let field = |name| field(row, name);
        let text = |name| field(name)?.as_bytes().map(printable);
        let number = |name| u64::try_from(field(name)?.as_integer()?).ok();
        let (state, is_export) = (text("state")?, text("operation")? == "EXPORT");
        Some(Self {
            name: text("name")?,
            source: text("source_node")?,
            target: text("target_node")?,
            slots: parse_ranges(field("slot_ranges")?.as_bytes()?)?,
            failure: (state == "failed").then(|| text("message").unwrap_or_default()),
            state,
            keys_done: number("keys_done"),
            keys_remaining: number("keys_remaining").filter(|_| is_export),
            bytes_done: number("bytes_done"),
            bytes_remaining: number("bytes_remaining").filter(|_| is_export),
            keys_received: number("keys_done").filter(|_| !is_export),
            elapsed: None,
            stalled: None,
            created: number("create_time"),
            progressed: 0,
            is_export,
            updated: number("last_update_time").unwrap_or(0),
            last_ack: number("last_ack_time").unwrap_or(0),
        })
    }
}

/// The relevant rows of one node's `CLUSTER GETSLOTMIGRATIONS` reply.
#[derive(Clone, Debug)]
pub(crate) struct MigrationLog {
    /// The running migrations, and the recent ones that no later migration has repeated.
    rows: Vec<Migration>,
    /// The names of the recent migrations that a later migration has repeated.
    repeated: Vec<String>,
    /// Whether the reply is long and lists no running migration.
    pub(crate) is_long_and_idle: bool,
}

impl MigrationLog {
    /// Reads a reply that the node sent at `now`, in Unix seconds on its own clock. `previous` is
    /// the node's reply before that.
    pub(crate) fn read(reply: &Frame, now: u64, previous: Option<&Self>) -> Self {
        let (mut rows, mut repeated, mut later) = (Vec::new(), Vec::new(), SlotSet::new());
        for mut row in Migration::parse_all(reply) {
            if row.is_running() {
                let mut before = previous.into_iter().flat_map(|log| &log.rows);
                row.measure(before.find(|it| it.name == row.name), now);
            }
            if !row.is_running() && now.saturating_sub(row.updated) > FAILURE_AGE_MAX {
                continue;
            }
            let slots = row.slot_set();
            if row.is_running() || !slots.intersects(&later) {
                rows.push(row);
            } else {
                repeated.push(row.name);
            }
            later.union_with(&slots);
        }
        let is_long = reply.as_items().unwrap_or_default().len() > SHORT_LOG_LEN;
        Self {
            is_long_and_idle: is_long && !rows.iter().any(Migration::is_running),
            rows,
            repeated,
        }
    }
}

/// Combines the rows of sources and targets, and returns the running and the failed migrations.
///
/// The source's row decides the state. The target's row is used alone if the source is unreachable
/// or has restarted.
pub(crate) fn merge<'a>(logs: impl Iterator<Item = &'a MigrationLog> + Clone) -> Vec<Migration> {
    let rows = logs.clone().flat_map(|log| &log.rows);
    let (exports, imports): (Vec<_>, Vec<_>) = rows.partition(|row| row.is_export);
    let mut by_name = BTreeMap::from_iter(exports.into_iter().map(|row| (&row.name, row.clone())));
    for import in imports {
        let entry = by_name.entry(&import.name);
        let entry = entry.and_modify(|export| export.merge_import(import));
        entry.or_insert_with(|| import.clone());
    }
    for name in logs.flat_map(|log| &log.repeated) {
        by_name.remove(name);
    }
    let mut migrations = Vec::from_iter(by_name.into_values());
    migrations.retain(|row| row.is_running() || row.failure.is_some());
    migrations.sort_by_key(|row| row.slots.first().copied());
    migrations
}

/// Formats an amount as `3 keys`, or as `3 of 12 keys` if the remaining amount is known.
fn amount(
    done: Option<u64>,
    remaining: Option<u64>,
    unit: &str,
    format: fn(u64) -> String,
) -> Option<String> {
    let done = done?;
    let total = remaining.map(|rest| format!(" of {}", format(done.saturating_add(rest))));
    Some(format!(
        "{}{} {unit}",
        format(done),
        total.unwrap_or_default()
    ))
}

/// Parses `0-9 20-20`, and returns the ranges in ascending order.
fn parse_ranges(text: &[u8]) -> Option<Vec<(u16, u16)>> {
    let slot = |text: &str| text.parse().ok().and_then(Slot::new).map(Slot::get);
    let mut slots = SlotSet::new();
    for range in str::from_utf8(text).ok()?.split_whitespace() {
        let (first, last) = range.split_once('-')?;
        slots.extend((slot(first)?..=slot(last)?).filter_map(Slot::new));
    }
    Some(ranges(&slots))
}

/// Converts a node's text to one line of bounded length, which is safe to print on a terminal.
fn printable(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let chars = text.chars().take(TEXT_LEN_MAX);
    chars
        .map(|it| if it.is_control() { ' ' } else { it })
        .collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a row for the slots 0-9 that was last updated at Unix time 1000. `state` may be
    /// followed by a colon and a message.
    pub(crate) fn row(name: &str, operation: &str, state: &str, counts: &[(&str, i64)]) -> Frame {
        let (state, message) = state.split_once(':').unwrap_or((state, ""));
        let (source, target) = ("1".repeat(40), "2".repeat(40));
        let texts = [
            ("name", name),
            ("operation", operation),
            ("slot_ranges", "0-9"),
            ("target_node", &target),
            ("source_node", &source),
            ("state", state),
            ("message", message),
        ];
        let text = |text: &str| Frame::bulk(text.to_owned());
        let texts = texts.map(|(name, value)| [text(name), text(value)]);
        let numbers = [&[("last_update_time", 1000)], counts].concat().into_iter();
        let numbers = numbers.map(|(name, value)| [text(name), Frame::Integer(value)]);
        Frame::array(texts.into_iter().chain(numbers).flatten())
    }

    fn merged(now: u64, source: &[Frame], target: &[Frame]) -> Vec<Migration> {
        let read = |rows: &[Frame]| MigrationLog::read(&Frame::array(rows.to_vec()), now, None);
        merge([read(source), read(target)].iter())
    }

    #[test]
    fn migration_from_valkey_takes_its_counts_from_the_target() {
        let export = [row("a", "EXPORT", "snapshotting", &[])];
        let counts = [
            ("keys_done", 7),
            ("keys_remaining", 0),
            ("bytes_done", 1_500_000),
        ];
        let import = [row("a", "IMPORT", "receiving-snapshot", &counts)];
        assert_eq!(merged(1000, &export, &[])[0].progress(), "copying keys");
        let both = merged(1000, &export, &import);
        assert_eq!(both.len(), 1);
        assert_eq!(both[0].progress(), "copying keys, 7 keys, 1.5 MB");
        let granted = [row("a", "EXPORT", "failover-granted", &[])];
        assert_eq!(merged(1000, &granted, &[])[0].progress(), "finishing");
    }

    #[test]
    fn migration_stalls_if_the_target_makes_no_progress_although_the_source_sends() {
        let after_six_seconds = |target_bytes_per_second: i64| {
            let (mut source, mut target) = (None, None);
            for second in 0..=6 {
                let read = |operation, keys, bytes: i64, log: Option<MigrationLog>| {
                    let counts = [
                        ("create_time", 990),
                        ("last_ack_time", 1000 + second),
                        ("keys_done", keys),
                        ("bytes_done", bytes * second),
                    ];
                    let reply = Frame::array([row("a", operation, "replicating", &counts)]);
                    MigrationLog::read(&reply, 1000 + second.unsigned_abs(), log.as_ref())
                };
                source = Some(read("EXPORT", 12, 100_000, source));
                target = Some(read("IMPORT", 0, target_bytes_per_second, target));
            }
            merge(source.iter().chain(&target)).remove(0)
        };
        let stalled = after_six_seconds(50);
        assert_eq!(stalled.elapsed, Some(16));
        assert_eq!(
            stalled.progress(),
            "copying recent writes, 12 keys, 0.6 MB, the target has 0 keys, stalled for at least 6 s"
        );
        assert_eq!(after_six_seconds(100_000).stalled, None);
    }

    #[test]
    fn migration_to_a_silent_target_is_stalled_in_the_first_reply() {
        let export = [row(
            "a",
            "EXPORT",
            "replicating",
            &[("last_ack_time", 1000)],
        )];
        assert_eq!(merged(1004, &export, &[])[0].stalled, None);
        assert_eq!(merged(1030, &export, &[])[0].stalled, Some(30));
    }

    #[test]
    fn failure_has_the_targets_reason_until_it_is_old_or_repeated() {
        let export = [row("a", "EXPORT", "failed:Connection lost to target.", &[])];
        let import = [row("a", "IMPORT", "failed:Out of\nmemory", &[])];
        let failure = merged(1600, &export, &import).remove(0).failure;
        assert_eq!(failure.as_deref(), Some("Out of memory"));
        assert_eq!(merged(1601, &export, &import), []);
        let retried = [row("b", "EXPORT", "success", &[]), export[0].clone()];
        assert_eq!(merged(1600, &retried, &import), []);
    }

    #[test]
    fn canceled_migration_is_not_reported_although_the_target_lists_a_failure() {
        let export = [row("a", "EXPORT", "cancelled", &[])];
        let import = [row("a", "IMPORT", "failed:Connection lost to source.", &[])];
        assert_eq!(merged(1000, &export, &import), []);
    }

    #[test]
    fn rows_of_replicas_and_malformed_rows_are_skipped() {
        let complete = row("a", "IMPORT", "occurring-on-primary", &[]);
        let fields = complete.as_items().unwrap();
        let without_nodes = Frame::array([&fields[..6], &fields[10..]].concat());
        assert_eq!(merged(1000, &[Frame::Integer(1)], &[without_nodes]), []);
        assert_eq!(parse_ranges(b"0-16384"), None);
    }
}
