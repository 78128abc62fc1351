//! Reads copied keys back, and compares their checksums with those of the source.
//!
//! A difference alone proves no fault, because the target's clients may use a key as soon as it is
//! written. The [statistics](super::Flushes) of the target show whether they can be the cause.

use core::hash::{Hash, Hasher};
use core::time::Duration;
use std::collections::BTreeMap;
use std::hash::DefaultHasher;

use bytes::Bytes;
use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_slots::UnixMillis;

use super::keys::printable;
use super::{Command, Entry, Flushes, Source, Writer};
use crate::checksum::{self, Checksum, HORIZON, KeyHasher, Server};
use crate::error::{Error, Result};
use crate::piece::Piece;

/// The remaining TTL below which data counts as expired, because the target's time is an estimate.
const EXPIRY_MARGIN: Duration = Duration::from_secs(2);
const FLUSHED: &str = "Copied keys are missing after a client has flushed or swapped a database of \
    the target, or reset its statistics. Run the command again";

/// One bit for each key of a source, which is set once any pass has written the key.
#[derive(Default)]
pub(super) struct Written(Vec<u64>);

impl Written {
    pub(super) fn insert(&mut self, number: usize) {
        self.0.resize(self.0.len().max(number / 64 + 1), 0);
        self.0[number / 64] |= 1 << (number % 64);
    }

    fn contains(&self, number: usize) -> bool {
        (self.0.get(number / 64)).is_some_and(|bits| bits >> (number % 64) & 1 == 1)
    }
}

/// The keys of one pass so far. The numbers in [`Written`] apply only to passes of the same order.
#[derive(Default)]
pub(super) struct Order {
    pub(super) count: usize,
    names: DefaultHasher,
}

impl Order {
    pub(super) fn add(&mut self, entry: &Entry) {
        if Piece::ends_key(&entry.payload) {
            self.count += 1;
            (entry.database, &entry.key).hash(&mut self.names);
        }
    }
}

struct Expected {
    db: u32,
    key: Bytes,
    horizon: UnixMillis,
    checksum: Checksum,
    /// Whether the target must have this value, and not just any.
    is_written: bool,
}

#[derive(Default)]
struct Differences {
    /// The number of written keys that are missing or differ, and the name of the first.
    count: u64,
    first: String,
    has_missing: bool,
    /// The number of written keys whose values cannot be compared.
    unverified: u64,
    /// Whether the source has changed its order, so that kept keys were taken for written ones.
    is_reordered: bool,
}

impl Writer {
    /// Fails if the `written` keys of `source` are missing or differ. Reports the copy as unverified
    /// instead if other clients may have changed them singly, or if they cannot be compared. `order`
    /// is that of the last pass, and `before` has the statistics from its start. Must directly follow
    /// [`Self::confirm`].
    pub(super) async fn prove(
        &mut self,
        source: &mut impl Source,
        written: &Written,
        order: &Order,
        before: &Flushes,
    ) -> Result<()> {
        let holders = self.holders();
        let mut found = Differences::default();
        // A flush may also have deleted the keys that the copy has kept.
        let mut is_flushed = self.flushes().await?.may_have_occurred_since(before);
        let result = self
            .compare(source, written, order, is_flushed, &mut found)
            .await;
        let has_matched = result.is_ok() && found.count == 0 && !found.has_missing;
        match self.check().await {
            // Another pass would only overwrite what clients have written since.
            Err(Error::Lost(_)) if has_matched && self.is_served_by(&holders) => {}
            // A failover or an eviction explains any difference.
            checked => _ = checked?,
        }
        let mut has_other_writers = false;
        if found.count > 0 {
            let after = self.flushes().await?;
            is_flushed |= after.may_have_occurred_since(before);
            has_other_writers = self.has_other_writers(&after);
        }
        if is_flushed && matches!(result, Err(Error::Refused(..) | Error::Full(..))) {
            found.has_missing |= self.lacks_any_key(source).await?;
            self.check().await?;
        }
        let Differences { count, first, .. } = &found;
        if is_flushed && found.has_missing {
            return Err(Error::Unsuitable(FLUSHED.into()));
        } else if found.is_reordered {
            let text = "The order of the keys has changed during the copy";
            self.io.unverified(text.into());
        } else if has_other_writers {
            self.io.unverified(format!(
                "Copied keys are missing or differ, such as '{first}'. Other clients have written to \
                 the target, and may be the cause. Changed keys: {count}"
            ));
        } else if *count > 0 {
            return Err(Error::Unsuitable(format!(
                "The target lacks the written value of '{first}', although no other client has \
                 written to it. Check the target's log and hardware. Differing keys: {count}"
            )));
        }
        if found.unverified > 0 {
            self.io.unverified(format!(
                "Some values cannot be compared, because the target encodes them differently. Their \
                 keys exist. Such keys: {}",
                found.unverified
            ));
        }
        match result {
            // The right to write is enough for a copy, and a full node can refuse reads.
            Err(error @ (Error::Refused(..) | Error::Full(..))) => {
                (self.io).unverified(format!("The target refuses a read. {error}"));
                Ok(())
            }
            result => result,
        }
    }

    /// Returns whether a key of `source` is missing, without the right to read values.
    async fn lacks_any_key(&mut self, source: &mut impl Source) -> Result<bool> {
        source.rewind();
        while let Some(mut entries) = source.next().await? {
            entries.retain(|entry| Piece::ends_key(&entry.payload));
            let commands = entries.iter().map(|Entry { database, key, .. }| {
                Command::new(*database, key, &[b"EXISTS", &key[..]])
            });
            let replies = self.query(&Vec::from_iter(commands)).await?;
            let soon = self.latest_time() + EXPIRY_MARGIN;
            for (entry, reply) in entries.iter().zip(replies) {
                if let Some(error) = reply.as_error() {
                    return Err(Error::Unsuitable(format!(
                        "The target may have been flushed, and refuses EXISTS: {}",
                        error.escape_ascii()
                    )));
                }
                if reply != Frame::Integer(1) && entry.expires.is_none_or(|time| time > soon.0) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    async fn compare(
        &mut self,
        source: &mut impl Source,
        written: &Written,
        written_order: &Order,
        includes_kept: bool,
        found: &mut Differences,
    ) -> Result<()> {
        let mut local = KeyHasher::new(&self.config.extensions)?;
        let mut remote = KeyHasher::new(&self.config.extensions)?;
        let is_shoal = self.is_shoal().await?;
        let mut order = Order::default();
        // The pieces of several values can alternate.
        let mut unfinished = BTreeMap::new();
        source.rewind();
        while let Some(entries) = source.next().await? {
            let next_horizon = self.latest_time() + HORIZON;
            let mut batch = Vec::new();
            for entry in entries {
                let is_written = written.contains(order.count);
                let is_last = Piece::ends_key(&entry.payload);
                order.add(&entry);
                let id = (entry.database, entry.key);
                // All pieces of a value need one horizon.
                let (value, horizon) = unfinished.remove(&id).unwrap_or((None, next_horizon));
                // The number of a key is known only at its last piece.
                if is_last && !is_written && !includes_kept {
                    continue;
                }
                local.resume(value);
                local.add(&entry.payload, horizon)?;
                if !is_last {
                    unfinished.insert(id, (local.suspend(), horizon));
                } else if let Some(checksum) = local.finish(entry.expires, horizon)? {
                    let (db, key) = id;
                    batch.push(Expected {
                        db,
                        key,
                        horizon,
                        checksum,
                        is_written,
                    });
                }
            }
            // Each change of the database costs a round trip.
            batch.sort_by_key(|expected| expected.db);
            for run in
                batch.chunk_by(|one, other| one.db == other.db && one.horizon == other.horizon)
            {
                let Expected { db, horizon, .. } = run[0];
                let keys = Vec::from_iter(run.iter().map(|expected| expected.key.clone()));
                let actual = checksum::read(self, &mut remote, db, &keys, horizon).await?;
                for (expected, actual) in run.iter().zip(actual) {
                    self.judge_key(expected, actual, is_shoal, found);
                }
            }
        }
        found.is_reordered = order.names.finish() != written_order.names.finish()
            && (1..order.count).any(|number| written.contains(number) != written.contains(0));
        Ok(())
    }

    async fn is_shoal(&mut self) -> Result<bool> {
        let replies = self.broadcast(&[b"INFO", b"server"]).await?;
        let mut infos = replies.iter().map(|(_, reply)| Info::from(reply));
        Ok(infos.all(|info| info.get("shoal_version").is_some()))
    }

    fn judge_key(
        &self,
        expected: &Expected,
        actual: Option<Checksum>,
        is_shoal: bool,
        found: &mut Differences,
    ) {
        let wanted = expected.checksum;
        // A slow read can outlast the horizon.
        if wanted.changes_by(self.latest_time() + EXPIRY_MARGIN) {
            return;
        }
        found.has_missing |= actual.is_none();
        if !expected.is_written {
            return;
        }
        let actual = actual.filter(|actual| match self.sends_relative_ttls() {
            true => actual.expiry.is_some() == wanted.expiry.is_some(),
            false => actual.expiry == wanted.expiry,
        });
        // Another implementation of a module can save the same value in another form.
        let is_comparable =
            |checksum: Checksum| checksum.is_canonical && (is_shoal || !checksum.is_opaque);
        match actual {
            Some(actual) if actual.content == wanted.content => {}
            Some(actual) if !wanted.is_canonical || !is_comparable(actual) => found.unverified += 1,
            _ => {
                if found.count == 0 {
                    found.first = printable(&expected.key);
                }
                found.count += 1;
            }
        }
    }

    /// Returns the time on the clock that is furthest ahead, among the writer's and the primaries'.
    fn latest_time(&self) -> UnixMillis {
        let leads = self.watch.reports().iter().map(|report| report.clock_lead);
        UnixMillis(self.io.unix().0.saturating_add(leads.fold(0, i64::max)))
    }
}

impl Server for Writer {
    async fn ask(&mut self, _: u32, commands: &[Command]) -> Result<Vec<Frame>> {
        self.send_boxed(commands, true).await
    }

    fn refusal(&self, _: u32, _: &[u8], error: &[u8]) -> Error {
        Error::of_reply(&self.config.node, error)
    }
}
