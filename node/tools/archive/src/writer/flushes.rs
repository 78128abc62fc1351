//! Detects that a client has flushed copied keys.
//!
//! A missing key alone proves no loss, because the target's clients may use and delete it. A flush
//! alone proves none either, because it may concern another database.

use shoal_observer::Info;
use shoal_resp::Frame;

use super::{Command, Source, Writer};
use crate::error::{Error, Result};

const COUNTERS: [&str; 3] = ["cmdstat_flushall", "cmdstat_flushdb", "cmdstat_swapdb"];
/// The remaining TTL below which a missing key counts as expired, because clocks differ.
const EXPIRY_MARGIN_MS: i64 = 2000;

impl Writer {
    /// Returns the number of commands that have emptied or replaced a database.
    pub(super) async fn count_flushes(&mut self) -> Result<u64> {
        let mut count = 0u64;
        for (_, reply) in self.broadcast(&[b"INFO", b"commandstats"]).await? {
            let info = Info::from(&reply);
            let calls = |name| Info::subfield(info.get(name)?, "calls")?.parse().ok();
            count = COUNTERS
                .into_iter()
                .filter_map(calls)
                .fold(count, u64::saturating_add);
        }
        Ok(count)
    }

    /// Fails if the count of flushes exceeds `before`, and a key of `source` is missing.
    pub(super) async fn check_flushes(
        &mut self,
        before: u64,
        source: &mut impl Source,
    ) -> Result<()> {
        if self.count_flushes().await? <= before {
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
                        "A client has flushed or swapped a database of the target, so the copy is \
                         incomplete. Run the command again"
                            .into(),
                    ));
                }
            }
        }
        Ok(())
    }
}
