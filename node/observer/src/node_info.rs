//! The fields of a node's `INFO` reply that the observer uses.

use shoal_config::info_fields::{LIMITS_ACTING_MS, SHOAL_VERSION};

use crate::{Info, SyncStatus};

/// The INFO sections to request, all of which are cheap to produce.
pub(crate) const SECTIONS: [&str; 8] = [
    "server",
    "clients",
    "memory",
    "persistence",
    "stats",
    "replication",
    "commandstats",
    "keyspace",
];

/// Maximum stored length of a version string.
const VERSION_MAX: usize = 32;

/// Selected INFO fields. A field that the server omits keeps its default.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NodeInfo {
    /// `redis`, `valkey` or `shoal`, followed by the version.
    pub(crate) server: Option<String>,
    /// A description of the commit that a Shoal server was built from.
    pub(crate) build: Option<String>,
    /// The server's clock, as Unix time in microseconds.
    pub(crate) clock: Option<u64>,
    pub(crate) clients: Option<u64>,
    pub(crate) clients_max: Option<u64>,
    pub(crate) memory: Option<u64>,
    /// The limit of `memory`, or `None` if there is none.
    pub(crate) memory_max: Option<u64>,
    /// Whether that limit comes from `maxmemory-rss` rather than from `maxmemory`.
    pub(crate) is_limited_by_rss: bool,
    /// The field `limits_acting_ms`.
    pub(crate) acting_limits: String,
    /// Whether the server evicts keys at `maxmemory` instead of rejecting writes.
    pub(crate) evicts: bool,
    pub(crate) loading: bool,
    pub(crate) is_standby: bool,
    pub(crate) snapshot_failed: bool,
    pub(crate) aof_failed: bool,
    /// Commands processed since startup, without monitoring commands.
    pub(crate) commands: Option<u64>,
    /// Bytes received from clients since startup.
    pub(crate) input: Option<u64>,
    /// Bytes sent to clients since startup.
    pub(crate) output: Option<u64>,
    /// CPU seconds that all threads have used since startup.
    pub(crate) cpu: Option<f64>,
    /// Number of keys in all databases.
    pub(crate) keys: u64,
    /// Whether the replication link is up; `None` on a primary.
    pub(crate) link_up: Option<bool>,
    /// The replication offset.
    pub(crate) offset: Option<u64>,
    /// `None` if synchronous replication is off.
    pub(crate) sync: Option<SyncStatus>,
}

impl NodeInfo {
    pub(crate) fn read(info: &Info) -> Self {
        // Look for `redis_version` last, because Shoal and Valkey report that field in addition to
        // their own.
        let server = ["shoal", "valkey", "redis"].into_iter().find_map(|name| {
            let version = info.get(&format!("{name}_version"))?;
            Some(format!("{name} {version:.VERSION_MAX$}"))
        });
        let is_not = |name, value| info.get(name).is_some_and(|found| found != value);
        let cpu = info
            .number("used_cpu_sys")
            .zip(info.number("used_cpu_user"));
        Self {
            server,
            build: info.get(SHOAL_VERSION).map(|_| describe_commit(info)),
            clock: info.number("server_time_usec"),
            clients: info.number("connected_clients"),
            clients_max: info.number("maxclients"),
            memory: info.number("used_memory"),
            memory_max: info.memory_limit().filter(|max| *max > 0),
            is_limited_by_rss: info.memory_limit() != info.number("maxmemory"),
            acting_limits: info.get(LIMITS_ACTING_MS).unwrap_or_default().into(),
            evicts: is_not("maxmemory_policy", "noeviction"),
            loading: info.get("loading") == Some("1"),
            is_standby: info.get("standby") == Some("1"),
            snapshot_failed: is_not("rdb_last_bgsave_status", "ok"),
            aof_failed: is_not("aof_last_write_status", "ok")
                || is_not("aof_last_bgrewrite_status", "ok"),
            commands: info.application_commands(),
            input: info.number("total_net_input_bytes"),
            output: info.number("total_net_output_bytes"),
            cpu: cpu.map(|(system, user): (f64, f64)| system + user),
            keys: info.key_count(),
            link_up: info.get("master_link_status").map(|link| link == "up"),
            offset: info.number("master_repl_offset"),
            sync: SyncStatus::parse(info),
        }
    }
}

fn describe_commit(info: &Info) -> String {
    match (info.get("redis_git_sha1"), info.get("redis_git_dirty")) {
        (None | Some("00000000"), _) => "an unknown commit".into(),
        (Some(id), Some("1")) => format!("commit {id:.VERSION_MAX$} with changes"),
        (Some(id), _) => format!("commit {id:.VERSION_MAX$}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::replies::{REDIS_7, REDIS_8, SHOAL, VALKEY_9};

    #[test]
    fn info_parses_for_redis_valkey_and_shoal() {
        for (family, server, replica_offset) in [
            (&REDIS_7, "redis 7.0.15", 5),
            (&REDIS_8, "redis 8.2.3", 5),
            (&VALKEY_9, "valkey 9.1.2", 5),
            (&SHOAL, "shoal 0.1.0", 5),
        ] {
            let primary = NodeInfo::read(&Info::new(family.primary));
            assert_eq!(primary.server.as_deref(), Some(server));
            assert_eq!(primary.clients_max, Some(10_000), "{server}");
            assert_eq!((primary.memory_max, primary.evicts), (None, false));
            assert!(primary.memory > Some(1 << 20), "{server}");
            assert!(primary.clock > Some(1 << 50), "{server}");
            assert!(primary.commands > Some(10), "{server}");
            assert!(primary.input > Some(100) && primary.output > Some(100));
            assert!(!primary.loading && !primary.snapshot_failed && !primary.aof_failed);
            assert_eq!(primary.link_up, None, "{server}");
            let replica = NodeInfo::read(&Info::new(family.replica));
            assert_eq!(replica.link_up, Some(true), "{server}");
            assert!(replica.offset > Some(replica_offset), "{server}");
        }
    }

    #[test]
    fn key_count_sums_all_databases() {
        let info = Info::new("db0:keys=3,expires=0\r\ndb12:keys=4\r\ndbx:keys=9\r\n");
        assert_eq!(NodeInfo::read(&info).keys, 7);
    }
}
