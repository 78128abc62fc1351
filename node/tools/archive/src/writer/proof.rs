//! Reads copied keys back, and compares their checksums with those of the source.
//!
//! A difference alone proves no fault, because the target's clients may use a key as soon as it is
//! written. The [statistics](super::Flushes) of the target show whether they can be the cause.

use core::time::Duration;

use bytes::Bytes;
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

struct Expected {
    db: u32,
    key: Bytes,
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
}

impl Writer {
    /// Fails if the `written` keys of `source` are missing or differ, unless other clients may have
    /// changed them singly. `before` has the statistics from the start of the last pass.
    pub(super) async fn prove(
        &mut self,
        source: &mut impl Source,
        written: &Written,
        before: &Flushes,
    ) -> Result<()> {
        let mut found = Differences::default();
        // A flush may also have deleted the keys that the copy has kept.
        let mut is_flushed = self.flushes().await?.may_have_occurred_since(before);
        let result = self.compare(source, written, is_flushed, &mut found).await;
        // A failover or an eviction explains any difference.
        self.check().await?;
        let mut has_other_writers = false;
        if found.count > 0 {
            let after = self.flushes().await?;
            is_flushed |= after.may_have_occurred_since(before);
            has_other_writers = self.has_other_writers(&after);
        }
        let Differences { count, first, .. } = &found;
        if is_flushed && found.has_missing {
            return Err(Error::Unsuitable(FLUSHED.into()));
        } else if has_other_writers {
            self.io.notice(format!(
                "Warning: copied keys have changed, such as '{first}'. Other clients may have written \
                 them, so they are not verified. Changed keys: {count}"
            ));
        } else if *count > 0 {
            return Err(Error::Unsuitable(format!(
                "The target lacks the written value of '{first}', although no other client has \
                 written to it. Check the target's log and hardware. Differing keys: {count}"
            )));
        }
        match result {
            // The right to write is enough for a copy, and a full node can refuse reads.
            Err(error @ (Error::Refused(..) | Error::Full(..))) if !is_flushed => {
                let text = "Warning: the copy is not verified, because the target refuses a read";
                self.io.notice(format!("{text}. {error}"));
                Ok(())
            }
            result => result,
        }
    }

    async fn compare(
        &mut self,
        source: &mut impl Source,
        written: &Written,
        includes_kept: bool,
        found: &mut Differences,
    ) -> Result<()> {
        let mut local = KeyHasher::new(&self.config.extensions)?;
        let mut remote = KeyHasher::new(&self.config.extensions)?;
        let mut horizon = self.latest_time() + HORIZON;
        let mut number = 0;
        source.reread();
        while let Some(entries) = source.next().await? {
            // All pieces of a value need one horizon.
            let begins_key = |entry: &Entry| Piece::begins_key(&entry.payload);
            if entries.first().is_some_and(begins_key) {
                horizon = self.latest_time() + HORIZON;
            }
            let mut batch = Vec::new();
            for entry in entries {
                let is_written = written.contains(number);
                let is_last = Piece::ends_key(&entry.payload);
                number += usize::from(is_last);
                if !is_written && !includes_kept {
                    continue;
                }
                local.add(&entry.payload, horizon)?;
                if is_last && let Some(checksum) = local.finish(entry.expires, horizon)? {
                    batch.push(Expected {
                        db: entry.database,
                        key: entry.key,
                        checksum,
                        is_written,
                    });
                }
            }
            // Each change of the database costs a round trip.
            batch.sort_by_key(|expected| expected.db);
            for run in batch.chunk_by(|one, other| one.db == other.db) {
                let keys = Vec::from_iter(run.iter().map(|expected| expected.key.clone()));
                let actual = checksum::read(self, &mut remote, run[0].db, &keys, horizon).await?;
                for (expected, actual) in run.iter().zip(actual) {
                    self.judge_key(expected, actual, found);
                }
            }
        }
        Ok(())
    }

    fn judge_key(&self, expected: &Expected, actual: Option<Checksum>, found: &mut Differences) {
        let wanted = expected.checksum;
        // A slow read can outlast the horizon.
        if wanted.changes_by(self.latest_time() + EXPIRY_MARGIN) {
            return;
        }
        let is_relative = self.sends_relative_ttls();
        let is_equal = actual.is_some_and(|actual| {
            let has_expiry = match is_relative {
                true => actual.expiry.is_some() == wanted.expiry.is_some(),
                false => actual.expiry == wanted.expiry,
            };
            has_expiry && (actual.content == wanted.content || !wanted.is_canonical)
        });
        found.has_missing |= actual.is_none();
        if expected.is_written && !is_equal {
            if found.count == 0 {
                found.first = printable(&expected.key);
            }
            found.count += 1;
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
