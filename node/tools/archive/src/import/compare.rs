//! Compares the target with the source, and copies the keys that differ.

use bytes::Bytes;
use shoal_keyspace::Extensions;
use shoal_rdb::{ExtendedStream, FieldWithTtl, Limits, Value, dump};
use shoal_resp::Frame;

use super::copy::{join, read};
use super::entry::{Entry, idempotent_id_expiry, read_payload, time_to_live};
use super::event::ImportEvent;
use super::info::free_memory;
use super::large_compare::LargeComparison;
use super::plan::Existing;
use super::report::{CopyErrors, plural, speed};
use super::samples::Samples;
use super::scan::Budget;
use super::source::Source;
use super::{Import, PassStats, modules};
use crate::piece::Piece;
use crate::writer::{Command, is_forbidden};

/// The maximum number of passes that compare the target with the source. The import fails if the
/// last pass still finds differences.
pub(super) const ROUNDS: u32 = 3;
/// The tolerance, in milliseconds, when a key's TTL in the source is compared with its TTL in the
/// target. The TTLs differ slightly because the two servers are queried at different times.
pub const TTL_SLACK_MS: i64 = 2000;

impl Import {
    /// Compares the target with the source and copies the differing keys. Repeats until a pass
    /// finds nothing to copy, at most [`ROUNDS`] times. Returns the counters of the last pass, or
    /// `None` if the target may have lost writes meanwhile.
    pub(super) async fn converge(
        &mut self,
        source: &mut Source,
    ) -> Result<Option<PassStats>, String> {
        self.rewind(source).await?;
        let mut stats = PassStats::default();
        for _ in 0..ROUNDS {
            let before = self.write(async |writer| writer.flushes().await).await?;
            stats = self.compare(source).await?;
            if !self.confirm().await? {
                return Ok(None);
            }
            stats.resharded |= !self.rewind(source).await?;
            stats.has_lost_keys = !self.has_all(&stats.samples).await?;
            // The samples miss a flush if clients have created them again.
            let after = self.write(async |writer| writer.flushes().await).await?;
            stats.may_be_flushed = after.may_have_occurred_since(&before);
            let is_disturbed = stats.resharded || stats.has_lost_keys || stats.may_be_flushed;
            if stats.written == 0 && !is_disturbed {
                break;
            }
        }
        // A value that cannot be read is no evidence of a difference.
        if self.unread > 0 {
            let keys = plural(self.unread, "key", "keys");
            (self.io).unverified(format!("The target refuses a read of {keys}"));
            if stats.written + stats.taken <= self.unread {
                (stats.written, stats.taken) = (0, 0);
            }
        }
        // Unlike the copy, a comparison skips only the keys whose values differ.
        self.io
            .emit(ImportEvent::Compared { kept: stats.taken }.into());
        Ok(Some(stats))
    }

    /// Returns whether the target still has those `samples` that cannot have expired.
    async fn has_all(&mut self, samples: &Samples) -> Result<bool, String> {
        let (commands, times): (Vec<_>, Vec<_>) = samples.queries().unzip();
        let replies = self.write(async |it| it.query(&commands).await).await?;
        let soon = self.io.unix().0 + TTL_SLACK_MS;
        let mut found = replies.iter().zip(times);
        Ok(found.all(|(reply, lasts_until)| reply.as_integer() >= Some(-1) || lasts_until <= soon))
    }

    /// Returns one error message for each problem that leaves the import incomplete. `last` holds
    /// the counters of the final pass that compared the target with the source.
    pub(super) fn failures(&self, last: &PassStats) -> Vec<String> {
        let mut failures: Vec<String> = self.refused.report().into_iter().collect();
        if last.written > 0 {
            failures.push(format!(
                "{} still differed after {ROUNDS} comparisons. Stop the clients that write to the \
                 source or the cluster, then run the same command with --replace",
                plural(last.written, "key", "keys")
            ));
        }
        if last.resharded {
            failures.push(
                "The source moved slots or failed over during the last comparison. Run the same \
                 command with --replace"
                    .into(),
            );
        }
        if last.has_lost_keys {
            failures.push(
                "A client flushed the cluster or deleted copied keys during the last comparison. Stop \
                 that client, then run the same command with --replace"
                    .into(),
            );
        }
        if self.existing == Existing::Fail && last.taken > 0 {
            failures.push(format!(
                "Found {} with different values in the source and the cluster. --replace \
                 overwrites existing keys; --keep preserves them",
                plural(last.taken, "key", "keys")
            ));
        }
        failures
    }

    async fn compare(&mut self, source: &mut Source) -> Result<PassStats, String> {
        let io = self.io.clone();
        let began = io.now();
        let mut stats = PassStats::default();
        let mut equal = 0;
        let mut done = 0;
        // Clear the list of keys that could not be copied. This pass retries all of them, so they
        // would otherwise be counted twice.
        self.refused = CopyErrors::default();
        self.unread = 0;
        self.begin_pass("comparing", source)?;
        let budget = self.budget().await?;
        let mut batch = read(&io, source, done).await?;
        let mut large = LargeComparison::default();
        while let Some(mut current) = batch {
            self.record_names(&current.entries);
            for piece in current
                .entries
                .extract_if(.., |it| Piece::parse(&it.payload).is_some())
            {
                large.add(self, piece, budget, &mut stats).await?;
            }
            let differing = self.differing(&current.entries, budget, &mut stats.samples);
            let (differing, next) = join(differing, read(&io, source, done)).await;
            let differing = differing?;
            equal += (current.entries.len() - differing.len()) as u64;
            self.store(differing, &mut stats).await?;
            self.refused.extend(current.refused);
            done += current.read;
            batch = next?;
        }
        equal += large.equal;
        large.finish(self, source, done, &mut stats).await?;
        io.emit(ImportEvent::PassEnded(done).into());
        self.io.notice(speed("verified", equal, io.now() - began));
        if stats.written > 0 {
            self.io.notice(format!(
                "Copied {} that differed from the source",
                plural(stats.written, "key", "keys")
            ));
        }
        if stats.taken + stats.shadowed > 0 {
            self.io.notice(format!(
                "Skipped {} whose name is already used in the cluster for a different value",
                plural(stats.taken + stats.shadowed, "key", "keys")
            ));
        }
        Ok(stats)
    }

    /// Returns a limit on the reply size of a pipeline that is safe for every primary, based on the
    /// primary with the least free memory.
    async fn budget(&mut self) -> Result<Budget, String> {
        let infos = self.target.info("memory").await?;
        let free = infos.iter().filter_map(|(_, info)| free_memory(info)).min();
        Ok(Budget { free })
    }

    /// Returns whether the target has the value and the TTL of `entry`.
    pub(super) async fn has_equal(&mut self, entry: &Entry) -> Result<bool, String> {
        let (entries, mut samples) = (core::slice::from_ref(entry), Samples::default());
        let differing = self.differing(entries, Budget::SMALLEST, &mut samples);
        Ok(differing.await?.is_empty())
    }

    /// Returns the entries that the target lacks or has with another value or TTL. Offers the
    /// others to `samples`.
    async fn differing(
        &mut self,
        mut entries: &[Entry],
        budget: Budget,
        samples: &mut Samples,
    ) -> Result<Vec<Entry>, String> {
        // If the target has a `maxmemory` limit, measure its values before requesting them, because
        // large `DUMP` replies could make it evict keys. The sizes in the source are no guide,
        // because the target may hold a much larger value under the same key.
        let mut sizes = vec![0; entries.len()];
        if budget.free.is_some() {
            let measure = |db, key: &Bytes| [Command::new(db, key, &Budget::measure(key))];
            let replies = self.query(entries, measure).await?;
            sizes = replies.iter().map(|reply| budget.size_in(reply)).collect();
        }
        let ttl_then_dump = |db, key: &Bytes| {
            [b"PTTL", b"DUMP"].map(|name| Command::new(db, key, &[&name[..], key]))
        };
        let mut differing = Vec::new();
        while !entries.is_empty() {
            let count = budget.fitting(sizes.iter().copied());
            sizes.drain(..count);
            let pipeline = entries.split_off(..count).unwrap_or_default();
            let asked = self.io.unix().0;
            let replies = self.query(pipeline, ttl_then_dump).await?;
            for (entry, reply) in pipeline.iter().zip(replies.chunks(2)) {
                let is_missing = reply.first() == Some(&Frame::Integer(-2));
                self.unread += u64::from(!is_missing && reply.iter().any(is_refused_read));
                match target_has_entry(
                    entry,
                    reply,
                    asked,
                    self.io.unix().0,
                    &self.config.extensions,
                ) {
                    true => samples.add(&self.placed(entry)?),
                    false => differing.push(entry.clone()),
                }
            }
        }
        Ok(differing)
    }
}

/// Returns whether `reply` shows that the user may not read a value.
pub(super) fn is_refused_read(reply: &Frame) -> bool {
    (reply.as_error()).is_some_and(|error| is_forbidden(&String::from_utf8_lossy(error)))
}

/// Returns whether the target has an equal copy of `entry`. `reply` holds the target's replies to
/// `PTTL` and `DUMP` for the key, which were sent at the Unix time `asked`.
fn target_has_entry(
    entry: &Entry,
    reply: &[Frame],
    asked: i64,
    now: i64,
    extensions: &Extensions,
) -> bool {
    let Some(left) = time_to_live(entry, now) else {
        return true;
    };
    match reply {
        _ if reply.iter().any(|frame| frame.as_error().is_some()) => false,
        [Frame::Integer(there), Frame::Bulk(payload)] => {
            // The target has read the TTL at any time since `asked`.
            let left = (entry.expires).map_or(0, |at| (at - asked).min(*there).max(left));
            is_same_ttl(*there, left) && is_same(&entry.payload, payload, now, extensions)
        }
        // The target does not have the key. Still count the two sides as equal if the source's key
        // is about to expire, because the target's copy may have expired first. The same applies to
        // a hash whose fields are all about to expire.
        _ => {
            let no_fields_left = || {
                let value = dump::read(&entry.payload, &Limits::default());
                value.is_ok_and(|value| {
                    drop_expiring(value, now + TTL_SLACK_MS).is_empty_aggregate()
                })
            };
            (1..TTL_SLACK_MS).contains(&left)
                || (dump::family(&entry.payload).is_some() && no_fields_left())
        }
    }
}

/// Compares the target's reply to `PTTL` with the result of [`time_to_live`].
pub(super) const fn is_same_ttl(there: i64, left: i64) -> bool {
    match (there, left) {
        (-1, 0) => true,
        (-1, _) | (_, 0) => false,
        _ => (there - left).abs() < TTL_SLACK_MS,
    }
}

/// Returns whether two `DUMP` payloads have the same value at the Unix time `now`, in milliseconds.
pub fn is_same(one: &[u8], other: &[u8], now: i64, extensions: &Extensions) -> bool {
    if one == other {
        return true;
    }
    // Servers with different RDB versions write different footers after the same encoding.
    if let (Ok(one), Ok(other)) = (dump::strip_footer(one), dump::strip_footer(other))
        && one == other
    {
        return true;
    }
    let until = now + TTL_SLACK_MS;
    let (Ok(one), Ok(other)) = (read_payload(one), read_payload(other)) else {
        return false;
    };
    if let (Value::Module(_), Value::Module(_)) = (&one, &other) {
        return one == other || modules::load_as_equal(&one, &other, extensions);
    }
    let [one, other] = [one, other].map(|value| normalize(value, until));
    stream_settings(&one) == stream_settings(&other) && one.has_same_content(&other)
}

/// Removes the parts of a value that may differ between two correct copies. `until` is the Unix
/// time in milliseconds up to which a part counts as expired.
fn normalize(value: Value, until: i64) -> Value {
    let mut whole = match value {
        Value::ExtendedStream(whole) => whole,
        // A stream becomes a plain one when its last idempotent ID expires.
        Value::Stream(stream) => {
            let mut whole = Box::<ExtendedStream>::default();
            whole.stream = *stream;
            whole
        }
        other => return drop_expiring(other, until),
    };
    whole.unowned.resize(whole.stream.groups.len(), Vec::new());
    let duration_secs = whole.idempotency.duration_secs;
    whole.idempotency.producers.retain_mut(|(_, records)| {
        records.retain(|(_, id)| idempotent_id_expiry(*id, duration_secs) > until);
        // Redis and Shoal derive different idempotent IDs for `IDMPAUTO`, so compare only which
        // entries have one.
        for (idempotent_id, _) in &mut *records {
            *idempotent_id = Bytes::new();
        }
        records.sort_unstable();
        !records.is_empty()
    });
    Value::ExtendedStream(whole)
}

/// Returns the `XCFGSET` settings of a normalized stream.
fn stream_settings(value: &Value) -> Option<(u64, u64)> {
    let Value::ExtendedStream(whole) = value else {
        return None;
    };
    Some((whole.idempotency.duration_secs, whole.idempotency.max_size))
}

/// Removes the hash fields that expire at or before `until`, in Unix milliseconds. Comparisons
/// ignore those fields, because one server may already have deleted them while the other has not.
fn drop_expiring(mut value: Value, until: i64) -> Value {
    if let Value::TimedHash(fields) = &mut value {
        fields.retain(|FieldWithTtl { expire_at, .. }| expire_at.is_none_or(|at| at > until));
    }
    value
}

#[cfg(test)]
mod tests {
    use shoal_rdb::StreamId;

    use super::super::entry::{is_extended_stream, write_payload};
    use super::*;

    const EXPIRED: u64 = 1;
    const NOW: i64 = 1 << 40;
    const LIVE: u64 = 1 << 50;

    fn stream(change: impl FnOnce(&mut ExtendedStream)) -> Value {
        let mut whole = Box::default();
        change(&mut whole);
        Value::ExtendedStream(whole)
    }

    fn with_record(iid: &'static str, ms: u64) -> Value {
        let records = vec![(iid.into(), StreamId { ms, seq: 0 })];
        stream(|whole| whole.idempotency.producers = vec![("p".into(), records)])
    }

    fn is_same(one: &[u8], other: &[u8]) -> bool {
        super::is_same(one, other, NOW, &Extensions::default())
    }

    fn same(one: &Value, other: &Value) -> bool {
        let payload = |value| dump::write(11, false, |writer| writer.value(value));
        is_same(&payload(one), &payload(other))
    }

    #[test]
    fn payloads_of_different_versions_are_the_same_unless_a_checksum_is_wrong() {
        let [old, mut new] = [9, 11].map(|version| dump::string(b"value", version, false));
        assert!(is_same(&old, &new));
        assert!(!is_same(&old, &dump::string(b"other", 11, false)));
        *new.last_mut().unwrap() ^= 1;
        assert!(!is_same(&old, &new));
    }

    #[test]
    fn stream_with_only_counters_or_expired_ids_is_compared_and_written_as_plain() {
        let counted = stream(|whole| whole.idempotency.duplicates = 5);
        for value in [counted, with_record("i", EXPIRED)] {
            assert!(same(&value, &Value::Stream(Box::default())));
            assert!(!is_extended_stream(&write_payload(&value, 11, NOW)));
        }
    }

    #[test]
    fn stream_comparison_detects_live_ids_settings_and_a_different_last_id() {
        let configured = stream(|whole| whole.idempotency.max_size = 7);
        for value in [configured, with_record("i", LIVE)] {
            assert!(!same(&value, &stream(|_| {})));
            assert!(is_extended_stream(&write_payload(&value, 11, NOW)));
        }
        assert!(same(&with_record("i", LIVE), &with_record("j", LIVE)));
        assert!(!same(&with_record("i", LIVE), &with_record("i", LIVE + 1)));
        let longer = stream(|whole| whole.stream.last_id.ms = 9);
        assert!(!same(&longer, &with_record("i", EXPIRED)));
    }
}
