//! Detects the flushes and the writes of other clients, from the target's statistics.
//!
//! A flush alone proves no loss, because it may concern another database.

use shoal_commands::{Catalog, CommandFlags};
use shoal_observer::Info;
use shoal_resp::Frame;

use super::{Command, Writer};
use crate::error::Result;
use crate::piece::script_writes;

/// The commands that empty or replace a database, and the one that erases their statistics.
const WATCHED: [&str; 4] = [
    "cmdstat_flushall",
    "cmdstat_flushdb",
    "cmdstat_swapdb",
    "cmdstat_config|resetstat",
];

/// The statistics of all primaries that show a flush.
#[derive(Debug, Default)]
pub struct Flushes {
    /// The lines of the [`WATCHED`] commands.
    lines: Vec<Option<String>>,
    /// The number of `INFO` commands. Two resets can have the same line, but this number restarts.
    queries: u64,
    /// The number of successful commands that may have changed a key.
    pub(super) writes: u64,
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
        let catalog = self.config.extensions.catalog();
        for (_, reply) in self.broadcast(&[b"INFO", b"commandstats"]).await? {
            let info = Info::from(&reply);
            (found.lines).extend(WATCHED.map(|name| info.get(name).map(String::from)));
            let line = info.get("cmdstat_info");
            let calls = line.and_then(|it| Info::subfield(it, "calls")?.parse().ok());
            found.queries = found.queries.saturating_add(calls.unwrap_or(0));
            for (field, line) in info.fields() {
                if (field.strip_prefix("cmdstat_")).is_some_and(|name| may_write(&catalog, name)) {
                    let count = |name| Info::subfield(line, name)?.parse::<u64>().ok();
                    let [calls, failed] =
                        ["calls", "failed_calls"].map(|name| count(name).unwrap_or(0));
                    found.writes = found.writes.saturating_add(calls.saturating_sub(failed));
                }
            }
        }
        Ok(found)
    }

    /// Returns `false` if the target has executed exactly the writes of the current copy. Missing
    /// statistics, a reset and a repeated command all make the numbers differ too.
    pub(super) fn has_other_writers(&self, now: &Flushes) -> bool {
        self.expected_writes != Some(now.writes)
    }

    /// Adds the successful writes among `commands` to the number that the target should report.
    pub(super) fn count_writes(&mut self, commands: &[Command], replies: &[Frame]) {
        let Some(total) = &mut self.expected_writes else {
            return;
        };
        let catalog = self.config.extensions.catalog();
        for (command, reply) in commands.iter().zip(replies) {
            if reply.as_error().is_none() {
                command.for_each_request(|args| {
                    let flags = catalog.find(args).map(|found| found.flags);
                    let is_write = flags.is_some_and(|flags| flags.contains(CommandFlags::WRITE));
                    let writes = script_writes(args).unwrap_or(is_write.into());
                    *total = total.saturating_add(writes);
                });
            }
        }
    }
}

/// Returns whether the command with the full `name` may change a key, as any unknown one may.
fn may_write(catalog: &Catalog, name: &str) -> bool {
    let command = catalog.find_by_full_name(name.as_bytes());
    !name.starts_with("function|")
        && command.is_none_or(|command| command.flags.contains(CommandFlags::WRITE))
}
