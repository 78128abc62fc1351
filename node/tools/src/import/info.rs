//! The fields of INFO that an import depends on.

/// The text of an INFO reply.
#[derive(Debug)]
pub(super) struct Info(pub(super) String);

impl Info {
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        let mut lines = self.0.lines();
        lines.find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim_end()))
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    /// Returns the number of each non-empty database and its key count.
    pub(super) fn databases(&self) -> impl Iterator<Item = (u32, u64)> {
        self.0.lines().filter_map(|line| {
            let (database, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            let (keys, _) = rest.split_once(',')?;
            Some((database.parse().ok()?, keys.parse().ok()?))
        })
    }

    pub(super) fn evicted_keys(&self) -> u64 {
        self.number("evicted_keys").unwrap_or(0)
    }

    /// Returns the bytes left below `maxmemory`, or `None` if there is no limit.
    pub(super) fn free_memory(&self) -> Option<u64> {
        let limit = self.number("maxmemory").filter(|limit| *limit > 0)?;
        Some(limit.saturating_sub(self.number("used_memory").unwrap_or(limit)))
    }

    /// Returns whether the server is older than Redis 7, which introduced functions.
    pub(super) fn predates_functions(&self) -> bool {
        let version = self.field("redis_version").unwrap_or_default();
        let major = version.split('.').next().unwrap_or_default();
        major.parse::<u32>().is_ok_and(|major| major < 7)
    }

    /// Returns why the server may lack part of its data set, if it may.
    pub(super) fn incompleteness(&self) -> Option<&'static str> {
        if self.field("loading") == Some("1") {
            return Some("is still loading its data. Run the command again when it has finished");
        }
        let link = self.field("master_link_status");
        link.is_some_and(|link| link != "up").then_some(
            "is a replica that is not in sync with its primary. Wait for master_link_status:up, \
             import from the primary, or accept the replica's data with REPLICAOF NO ONE",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(lines: &[&str]) -> Info {
        Info(lines.join("\r\n"))
    }

    #[test]
    fn keyspace_section_lists_databases() {
        let keyspace = info(&[
            "# Keyspace",
            "db0:keys=12,expires=1,avg_ttl=5",
            "db13:keys=1,expires=0,avg_ttl=0,subexpiry=0",
        ]);
        assert_eq!(keyspace.databases().collect::<Vec<_>>(), [(0, 12), (13, 1)]);
        assert_eq!(info(&["# Keyspace"]).databases().count(), 0);
    }

    #[test]
    fn free_memory_is_measured_against_maxmemory() {
        let free = |limit| info(&["maxmemory_human:1K", limit, "used_memory:700"]).free_memory();
        assert_eq!(free("maxmemory:1000"), Some(300));
        assert_eq!(free("maxmemory:600"), Some(0));
        assert_eq!(free("maxmemory:0"), None);
    }

    #[test]
    fn loading_or_unsynced_server_is_incomplete() {
        let incomplete = |line| info(&[line]).incompleteness().is_some();
        assert!(incomplete("loading:1") && incomplete("master_link_status:down"));
        assert!(!incomplete("loading:0") && !incomplete("master_link_status:up"));
    }

    #[test]
    fn only_versions_below_7_predate_functions() {
        let predates = |line| info(&[line]).predates_functions();
        assert!(predates("redis_version:6.2.14"));
        assert!(!predates("redis_version:7.0.0") && !predates("redis_version:10.0.0"));
        assert!(!predates(""));
    }
}
