//! Detects that a client has flushed copied keys.
//!
//! A missing key alone proves no loss, because the target's clients may use and delete it. A flush
//! alone proves none either, because it may concern another database.

use shoal_observer::Info;
use shoal_resp::Frame;

use super::{Command, Source, Writer};
use crate::error::{Error, Result};

/// The commands that empty or replace a database, and the one that erases their statistics.
const WATCHED: [&str; 4] = [
    "cmdstat_flushall",
    "cmdstat_flushdb",
    "cmdstat_swapdb",
    "cmdstat_config|resetstat",
];
/// The remaining TTL below which a missing key counts as expired, because clocks differ.
const EXPIRY_MARGIN_MS: i64 = 2000;

/// The statistics of all primaries that show a flush.
#[derive(Debug, Default)]
pub struct Flushes {
    /// The lines of the [`WATCHED`] commands.
    lines: Vec<Option<String>>,
    /// The number of `INFO` commands. Two resets can have the same line, but this number restarts.
    queries: u64,
}

impl Flushes {
    /// Returns whether a client has flushed a database, or erased the evidence of that.
    #[must_use]
    pub fn may_have_occurred_since(&self, before: &Self) -> bool {
        self.lines != before.lines || self.queries < before.queries
    }
}

impl Writer {
    /// Reads the statistics, for a comparison with later ones.
    pub async fn flushes(&mut self) -> Result<Flushes> {
        let mut found = Flushes::default();
        for (_, reply) in self.broadcast(&[b"INFO", b"commandstats"]).await? {
            let info = Info::from(&reply);
            (found.lines).extend(WATCHED.map(|name| info.get(name).map(String::from)));
            let line = info.get("cmdstat_info");
            let calls = line.and_then(|it| Info::subfield(it, "calls")?.parse().ok());
            found.queries = found.queries.saturating_add(calls.unwrap_or(0));
        }
        Ok(found)
    }

    /// Fails if a flush may have occurred since `before`, and a key of `source` is missing.
    pub(super) async fn check_flushes(
        &mut self,
        before: &Flushes,
        source: &mut impl Source,
    ) -> Result<()> {
        if !self.flushes().await?.may_have_occurred_since(before) {
            return Ok(());
        }
        source.rewind();
        while let Some(entries) = source.next().await? {
            let commands = entries
                .iter()
                .map(|it| Command::new(it.database, &it.key, &[b"EXISTS", &it.key[..]]));
            let replies = self.query(&Vec::from_iter(commands)).await?;
            let soon = self.io.unix().0 + EXPIRY_MARGIN_MS;
            for (entry, reply) in entries.iter().zip(replies) {
                if reply != Frame::Integer(1) && entry.expires.is_none_or(|at| at > soon) {
                    return Err(Error::Unsuitable(
                        "Copied keys are missing after a client has flushed or swapped a database of \
                         the target, or reset its statistics. Run the command again"
                            .into(),
                    ));
                }
            }
        }
        Ok(())
    }
}
