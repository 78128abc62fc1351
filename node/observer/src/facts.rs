//! What a node says about itself in `INFO`.

use crate::Info;

/// What is asked for: the sections that cost nothing to make.
pub(crate) const SECTIONS: [&str; 7] = [
    "server",
    "clients",
    "memory",
    "persistence",
    "stats",
    "replication",
    "keyspace",
];

/// How much is kept of a version.
const VERSION_MAX: usize = 32;

/// The fields that are used. What a server does not tell stays empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Facts {
    /// `redis`, `valkey` or `shoal`, and its version.
    pub(crate) server: Option<String>,
    /// Its clock, in microseconds since 1970.
    pub(crate) clock: Option<u64>,
    pub(crate) clients: Option<u64>,
    pub(crate) clients_max: Option<u64>,
    pub(crate) memory: Option<u64>,
    /// No limit is none.
    pub(crate) memory_max: Option<u64>,
    /// Whether it deletes keys when the limit is reached, and takes writes all the same.
    pub(crate) evicts: bool,
    pub(crate) loading: bool,
    pub(crate) snapshot_failed: bool,
    pub(crate) log_failed: bool,
    /// Commands since it was started.
    pub(crate) commands: Option<u64>,
    /// Bytes from clients since it was started.
    pub(crate) input: Option<u64>,
    /// Bytes to clients since it was started.
    pub(crate) output: Option<u64>,
    /// In all databases.
    pub(crate) keys: u64,
    /// Whether the link to its primary stands; a primary has none.
    pub(crate) follows: Option<bool>,
    /// How much of the stream of its shard it has.
    pub(crate) offset: Option<u64>,
}

impl Facts {
    /// Extracts the fields from a reply to `INFO`.
    pub(crate) fn read(info: &Info) -> Self {
        // Shoal and Valkey also report a `redis_version`.
        let server = ["shoal", "valkey", "redis"].into_iter().find_map(|name| {
            let version = info.get(&format!("{name}_version"))?;
            Some(format!("{name} {version:.VERSION_MAX$}"))
        });
        let is_not = |name, value| info.get(name).is_some_and(|found| found != value);
        let keys = info.databases().map(|(_, keys)| keys);
        Self {
            server,
            clock: info.number("server_time_usec"),
            clients: info.number("connected_clients"),
            clients_max: info.number("maxclients"),
            memory: info.number("used_memory"),
            memory_max: info.number("maxmemory").filter(|max| *max > 0),
            evicts: is_not("maxmemory_policy", "noeviction"),
            loading: info.get("loading") == Some("1"),
            snapshot_failed: is_not("rdb_last_bgsave_status", "ok"),
            log_failed: is_not("aof_last_write_status", "ok")
                || is_not("aof_last_bgrewrite_status", "ok"),
            commands: info.number("total_commands_processed"),
            input: info.number("total_net_input_bytes"),
            output: info.number("total_net_output_bytes"),
            keys: keys.fold(0, u64::saturating_add),
            follows: info.get("master_link_status").map(|link| link == "up"),
            offset: info.number("master_repl_offset"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replies::{REDIS_7, REDIS_8, SHOAL, VALKEY_9};

    #[test]
    fn every_family_tells_the_same() {
        for (family, server, replica_offset) in [
            (&REDIS_7, "redis 7.0.15", 5),
            (&REDIS_8, "redis 8.2.3", 5),
            (&VALKEY_9, "valkey 9.1.2", 5),
            (&SHOAL, "shoal 0.1.0", 5),
        ] {
            let primary = Facts::read(&Info::new(family.primary));
            assert_eq!(primary.server.as_deref(), Some(server));
            assert_eq!(primary.clients_max, Some(10_000), "{server}");
            assert_eq!((primary.memory_max, primary.evicts), (None, false));
            assert!(primary.memory > Some(1 << 20), "{server}");
            assert!(primary.clock > Some(1 << 50), "{server}");
            assert!(primary.commands > Some(10), "{server}");
            assert!(primary.input > Some(100) && primary.output > Some(100));
            assert!(!primary.loading && !primary.snapshot_failed && !primary.log_failed);
            assert_eq!(primary.follows, None, "{server}");
            let replica = Facts::read(&Info::new(family.replica));
            assert_eq!(replica.follows, Some(true), "{server}");
            assert!(replica.offset > Some(replica_offset), "{server}");
        }
    }

    #[test]
    fn keys_are_those_of_all_databases() {
        let info = Info::new("db0:keys=3,expires=0\r\ndb12:keys=4\r\ndbx:keys=9\r\n");
        assert_eq!(Facts::read(&info).keys, 7);
    }
}
