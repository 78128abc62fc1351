//! Writes keys with their values.

use bytes::Bytes;

use super::proof::{Order, Written};
use super::{Boxed, Command, Conflict, Entry, Writer};
use crate::error::{Error, Result};
use crate::event::Event;

/// The length at which the name of a key is cut off in a message.
const NAME_LEN_MAX: usize = 100;

/// The result of writing one key.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Outcome {
    /// The primary has accepted the key.
    Written,
    /// The target has a key of this name, which is unchanged.
    Kept,
    /// The key has expired, and was not sent.
    Expired,
    /// The target has refused the key with this error.
    Rejected(String),
    /// More pieces of the value must follow, or [`Writer::check`] reports its loss.
    Pending,
}

/// Keys that can be read more than once.
pub trait Source {
    /// Returns the keys for one pipeline, or `None` at the end.
    fn next(&mut self) -> impl Future<Output = Result<Option<Vec<Entry>>>>;

    /// Returns to the first key.
    fn rewind(&mut self);
}

/// The result of [`Writer::copy`].
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Copied {
    /// The number of keys that were written.
    pub written: u64,
    /// The number of keys that existed and were left unchanged.
    pub kept: u64,
}

impl Writer {
    /// Writes keys, and overwrites existing ones if `replace` is set.
    pub async fn put(&mut self, entries: &[Entry], replace: bool) -> Result<Vec<Outcome>> {
        self.put_boxed(entries, replace).await
    }

    #[inline(never)]
    fn put_boxed<'a>(&'a mut self, entries: &'a [Entry], replace: bool) -> Boxed<'a, Vec<Outcome>> {
        Box::pin(self.put_by_size(entries, replace))
    }

    async fn put_by_size(&mut self, entries: &[Entry], replace: bool) -> Result<Vec<Outcome>> {
        if !entries.iter().any(|it| self.is_large(it)) {
            return self.restore(entries, replace).await;
        }
        let (large, small): (Vec<_>, _) = entries.iter().cloned().partition(|it| self.is_large(it));
        let mut small = self.restore(&small, replace).await?.into_iter();
        let mut large = self.stage(&large, replace).await?.into_iter();
        let outcomes = entries.iter().filter_map(|it| match self.is_large(it) {
            true => large.next(),
            false => small.next(),
        });
        Ok(outcomes.collect())
    }

    /// Like [`Self::put`], with one `RESTORE` for each key.
    pub(super) async fn restore(
        &mut self,
        entries: &[Entry],
        replace: bool,
    ) -> Result<Vec<Outcome>> {
        self.observe_if_due().await?;
        let (is_relative, now) = (self.sends_relative_ttls(), self.io.unix().0);
        let is_sent =
            |it: &Entry| !self.config.relative_ttls || it.expires.is_none_or(|at| at > now);
        let mut sent = Vec::from_iter(entries.iter().enumerate().filter(|it| is_sent(it.1)));
        // Each change of the database costs a round trip.
        sent.sort_by_key(|it| it.1.database);
        let commands = (sent.iter()).map(|it| Command::restore_with(it.1, replace, is_relative));
        let replies = self.query(&Vec::from_iter(commands)).await?;
        let mut outcomes = vec![Outcome::Expired; entries.len()];
        for ((index, _), reply) in sent.into_iter().zip(replies) {
            outcomes[index] = match reply.as_error() {
                None => Outcome::Written,
                Some(error) if error.starts_with(b"BUSYKEY") => Outcome::Kept,
                Some(error) => Outcome::Rejected(String::from_utf8_lossy(error).into()),
            };
        }
        Ok(outcomes)
    }

    /// A remaining TTL grows by the delay of its command, so it is sent only if the clocks differ.
    pub(super) const fn sends_relative_ttls(&self) -> bool {
        self.config.relative_ttls && self.watch.has_other_clock
    }

    /// Writes all keys of `source` and the function `libraries`, confirms them, and reads the keys
    /// back. Starts over whenever the target may have lost writes. If the target rejects keys, writes
    /// the others, and then fails.
    pub async fn copy(
        &mut self,
        source: &mut impl Source,
        libraries: &[Bytes],
        replace: bool,
    ) -> Result<Copied> {
        self.sweep().await?;
        let (mut written, mut reached) = (0, 0);
        let mut own_keys = Written::default();
        self.expected_writes = None;
        loop {
            let mut pass = Copied::default();
            let result = self
                .copy_once(
                    source,
                    libraries,
                    replace,
                    reached,
                    &mut pass,
                    &mut own_keys,
                )
                .await;
            if let Err(error) = &result {
                self.give_up(error).await;
            }
            // A later pass takes the keys of an earlier one for existing keys.
            written += pass.written;
            reached = reached.max(pass.written + pass.kept);
            let Err(error @ Error::Lost(_)) = result else {
                let total = pass.written + pass.kept;
                let written = total.min(written);
                let kept = total - written;
                self.expected_writes = None;
                return result.map(|()| Copied { written, kept });
            };
            self.io.notice(format!("{error}. Writing all keys again"));
            source.rewind();
        }
    }

    /// Makes one pass. Earlier passes have written or kept the first `reached` keys.
    async fn copy_once(
        &mut self,
        source: &mut impl Source,
        libraries: &[Bytes],
        replace: bool,
        reached: u64,
        copied: &mut Copied,
        own_keys: &mut Written,
    ) -> Result<()> {
        let (mut first_rejected, mut rejected) = (None, 0u64);
        let flushes = self.flushes().await?;
        self.expected_writes.get_or_insert(flushes.writes);
        let mut order = Order::default();
        while let Some(entries) = source.next().await? {
            for (entry, outcome) in entries.iter().zip(self.put(&entries, replace).await?) {
                let is_unexpected = outcome == Outcome::Kept && self.config.verifies_kept;
                if outcome == Outcome::Written || is_unexpected {
                    own_keys.insert(order.count);
                }
                // A client may have written that key before the statistics were read.
                self.expected_writes.take_if(|_| is_unexpected);
                order.add(entry);
                copied.written += u64::from(outcome == Outcome::Written);
                copied.kept += u64::from(outcome == Outcome::Kept);
                if outcome == Outcome::Kept && copied.written + copied.kept > reached {
                    let (database, key) = (entry.database, entry.key.clone());
                    self.io.emit(Event::Kept { database, key });
                }
                if let Outcome::Rejected(why) = outcome {
                    let name = printable(&entry.key);
                    first_rejected.get_or_insert_with(|| format!("{why} (for the key '{name}')"));
                    rejected += 1;
                }
            }
            self.watch.take_loss()?;
        }
        let conflict = match replace {
            true => Conflict::Replace,
            false => Conflict::Keep,
        };
        let loaded = self.load_libraries(libraries, conflict).await?;
        self.confirm().await?;
        if let Some(first) = first_rejected {
            let first = first.replace(char::is_control, " ");
            let text = format!("{first}. Rejected keys: {rejected}");
            return Err(Error::Refused(self.config.node.clone(), text));
        }
        self.is_proving.set(true);
        let proof = self.prove(source, own_keys, &order, &flushes).await;
        self.is_proving.set(false);
        proof?;
        loaded.complete()
    }
}

/// Returns the name of a key for a message.
pub(super) fn printable(key: &[u8]) -> String {
    key[..key.len().min(NAME_LEN_MAX)]
        .escape_ascii()
        .to_string()
}
