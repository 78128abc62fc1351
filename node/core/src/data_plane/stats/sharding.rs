//! The counts of requests that need several slots on one node, for `INFO sharding`.

use std::collections::BTreeMap;

use shoal_slots::Instant;

use crate::data_plane::base::{Lines, lines};

/// The number of examples per database and kind of use. Each has another command.
const EXAMPLES_MAX: usize = 3;
/// The number of bytes of a key that an example keeps.
const KEY_LEN_MAX: usize = 64;

/// A kind of request that needs several slots on one node.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Use {
    /// A command in an unsharded database whose keys' names have several slots.
    Command,
    /// The same for a command on `proxy-port` that `proxy-multi-key split` would run in parts.
    SplitCommand,
    /// The same for a transaction.
    Transaction,
    /// The same for a script.
    Script,
    /// A script in a sharded database that leaves the slot of its declared keys.
    ColocatedScript,
    /// A script that uses a database whose shard is independent of its own.
    CrossDatabaseScript,
    /// A request on `proxy-port` that the proxy of a sharded cluster refuses.
    ServerCommand,
}

impl Use {
    const fn name(self) -> &'static str {
        match self {
            Self::Command => "commands",
            Self::SplitCommand => "split_commands",
            Self::Transaction => "transactions",
            Self::Script => "scripts",
            Self::ColocatedScript => "colocated_scripts",
            Self::CrossDatabaseScript => "cross_database_scripts",
            Self::ServerCommand => "server_commands",
        }
    }
}

/// The counts since startup or the last `CONFIG RESETSTAT`.
pub(crate) struct ShardingStats {
    since: Instant,
    counts: BTreeMap<(usize, Use), Count>,
}

#[derive(Default)]
struct Count {
    total: u64,
    last: Instant,
    /// The names of commands, each with its quoted keys.
    examples: Vec<(&'static str, String)>,
}

impl ShardingStats {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            since: now,
            counts: BTreeMap::new(),
        }
    }

    pub(crate) fn reset(&mut self, now: Instant) {
        *self = Self::new(now);
    }

    /// Counts one request. `keys` must belong to `db`, whose permissions decide who sees them.
    pub(crate) fn count(
        &mut self,
        now: Instant,
        (db, kind): (usize, Use),
        command: &'static str,
        keys: &[&[u8]],
    ) {
        let count = self.counts.entry((db, kind)).or_default();
        (count.total, count.last) = (count.total + 1, now);
        let examples = &mut count.examples;
        if examples.len() < EXAMPLES_MAX && examples.iter().all(|it| it.0 != command) {
            let quoted = keys.iter().map(|key| {
                let (kept, rest) = key.split_at(key.len().min(KEY_LEN_MAX));
                let ellipsis = if rest.is_empty() { "" } else { "..." };
                format!(" \"{}\"{ellipsis}", kept.escape_ascii())
            });
            examples.push((command, quoted.collect()));
        }
    }

    /// Returns the section, with key names only for the databases that `shows_keys` accepts.
    pub(crate) fn info(&self, now: Instant, shows_keys: impl Fn(usize) -> bool) -> Lines {
        let mut lines = lines! { "sharding_counted_seconds": now.since(self.since).as_secs() };
        for (&(db, kind), count) in &self.counts {
            let name = format!("sharding_db{db}_{}", kind.name());
            let (total, idle) = (count.total, now.since(count.last).as_secs());
            let value = format!("count={total},idle_seconds={idle}");
            lines.push((name.clone().into(), value));
            for (index, (command, keys)) in count.examples.iter().enumerate() {
                let keys = if shows_keys(db) { keys.as_str() } else { "" };
                let name = format!("{name}_example{index}");
                lines.push((name.into(), format!("{command}{keys}")));
            }
        }
        lines
    }
}
