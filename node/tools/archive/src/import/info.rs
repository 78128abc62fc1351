//! The fields of INFO that an import depends on.

use shoal_observer::Info;

pub(super) const NOT_IN_SYNC: &str = "is a replica that is not in sync with its primary. Wait for \
    master_link_status:up, import from the primary, or accept the replica's data with REPLICAOF NO \
    ONE";
/// The free memory, in bytes, that is assumed for a server that does not report `maxmemory`.
const ASSUMED_FREE_MEMORY: u64 = 1 << 20;

pub(super) fn evicted_keys(info: &Info) -> u64 {
    info.number("evicted_keys").unwrap_or(0)
}

/// Returns the bytes left below `maxmemory`, or `None` if there is no limit.
pub(super) fn free_memory(info: &Info) -> Option<u64> {
    match info.memory_limit() {
        None => Some(ASSUMED_FREE_MEMORY),
        Some(0) => None,
        Some(limit) => {
            let free = limit.saturating_sub(info.number("used_memory").unwrap_or(limit));
            // With only `maxmemory-rss`, replies have memory of their own beside the keys.
            let has_pool = info.get("maxmemory") == Some("0");
            Some(free.max(if has_pool { ASSUMED_FREE_MEMORY } else { 0 }))
        }
    }
}

/// Returns whether the server is older than Redis 7, which introduced functions.
pub(super) fn predates_functions(info: &Info) -> bool {
    let version = info.get("redis_version").unwrap_or_default();
    let major = version.split('.').next().unwrap_or_default();
    major.parse::<u32>().is_ok_and(|major| major < 7)
}

/// Returns an error message if the server may not have its whole dataset, because it is still
/// loading or is a replica that is not in sync.
pub(super) fn incomplete_data_error(info: &Info) -> Option<&'static str> {
    if info.get("loading") == Some("1") {
        return Some("is still loading its data. Run the command again when it has finished");
    }
    let link = info.get("master_link_status");
    let is_replica = link.is_some() || info.get("role") == Some("slave");
    (is_replica && link != Some("up")).then_some(NOT_IN_SYNC)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(lines: &[&str]) -> Info {
        Info::new(lines.join("\r\n"))
    }

    #[test]
    fn free_memory_is_maxmemory_minus_used_memory() {
        let free = |limit| free_memory(&info(&["maxmemory_human:1K", limit, "used_memory:700"]));
        assert_eq!(free("maxmemory:1000"), Some(300));
        assert_eq!(free("maxmemory:600"), Some(0));
        assert_eq!(free("maxmemory:0"), None);
        let full_budget = free("maxmemory:0\r\nmaxmemory_effective:600");
        assert_eq!(full_budget, Some(ASSUMED_FREE_MEMORY));
        assert_eq!(free(""), Some(ASSUMED_FREE_MEMORY));
    }

    #[test]
    fn loading_server_or_unsynced_replica_is_reported_as_having_incomplete_data() {
        let incomplete = |line| incomplete_data_error(&info(&[line])).is_some();
        assert!(incomplete("loading:1") && incomplete("master_link_status:down"));
        assert!(incomplete("role:slave"));
        assert!(!incomplete("loading:0") && !incomplete("master_link_status:up"));
    }

    #[test]
    fn server_is_assumed_to_support_functions_unless_its_version_is_below_7() {
        let predates = |line| predates_functions(&info(&[line]));
        assert!(predates("redis_version:6.2.14"));
        assert!(!predates("redis_version:7.0.0") && !predates("redis_version:10.0.0"));
        assert!(!predates(""));
    }
}
