//! The memory limit of the process's cgroup. The kernel kills a process that exceeds the limit, and
//! the server log then shows no reason. Above `memory.high`, it nearly stops the process instead.

use std::fs::read_to_string;
use std::hint::black_box;
use std::path::Path;

use shoal_config::Config;
use shoal_keyspace::KeyspaceConfig;

use crate::process::usage;
use crate::{ProcessControl, context, stats};

/// Returns the limit for `maxmemory-rss auto`. An embedded node has none, because it shares the
/// container with its program.
pub(crate) fn budget() -> Option<u64> {
    let limit = context::controls(ProcessControl::ALLOCATOR).then(own_limit)??;
    // A limit above the machine's memory restricts nothing.
    usage::system_memory()
        .is_none_or(|machine| limit <= machine)
        .then_some(limit)
}

/// Returns the limit for `maxmemory-rss auto` outside a container. An embedded node has none.
pub(crate) fn machine_share() -> Option<u64> {
    /// The kernel and the system's services keep a tenth of the memory, and at least this much.
    const SYSTEM_BYTES_MIN: u64 = 256 << 20;
    let machine = context::controls(ProcessControl::ALLOCATOR).then(usage::system_memory)??;
    let for_system = (machine / 10).max(SYSTEM_BYTES_MIN).min(machine / 2);
    Some(machine - for_system)
}

/// Checks that there is enough memory to create `cluster-databases` empty databases. They must fit
/// in physical memory, the cgroup limit and the address space.
///
/// Even empty databases are large, because a cluster node allocates one table per slot and database
/// when it starts.
pub(crate) fn check_databases(config: &Config) -> Result<(), String> {
    let databases = config.databases();
    if !config.cluster_enabled() || databases == 1 {
        return Ok(());
    }
    let mut keyspace = KeyspaceConfig::cluster();
    keyspace.databases = u16::try_from(databases).unwrap_or(u16::MAX);
    let needed = keyspace.table_memory();
    let machine = Some(stats::process_info(None).system_memory_bytes).filter(|bytes| *bytes > 0);
    let mut limits = [machine, own_limit()].into_iter().flatten();
    if limits.all(|limit| needed <= limit) && can_allocate(needed) {
        return Ok(());
    }
    Err(format!(
        "cluster-databases {databases} is too large: the empty databases need {} MiB, which is \
         more memory than this process can use. Lower cluster-databases.",
        needed >> 20
    ))
}

/// Returns whether an allocation of this size succeeds. The memory is never touched.
fn can_allocate(bytes: u64) -> bool {
    let mut probe = Vec::<u8>::new();
    let fits = usize::try_from(bytes).is_ok_and(|bytes| probe.try_reserve_exact(bytes).is_ok());
    // Keep the optimizer from removing the unused allocation, which would make it always appear to
    // succeed.
    black_box(&probe);
    fits
}

/// Returns the memory limit of this process's control group, in bytes.
fn own_limit() -> Option<u64> {
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    memory_limit(Path::new("/sys/fs/cgroup"), &groups)
}

/// Returns the lowest limit in bytes among the cgroup and its ancestors, for cgroup v1 and v2.
fn memory_limit(root: &Path, groups: &str) -> Option<u64> {
    /// cgroup v1 represents "no limit" as the largest page-aligned value.
    const NONE: u64 = 1 << 62;
    let limits = groups.lines().flat_map(|line| {
        let mut parts = line.splitn(3, ':').skip(1);
        let (kinds, group) = (parts.next()?, parts.next()?);
        let (root, files): (_, &[&str]) = match kinds {
            "" => (root.to_owned(), &["memory.max", "memory.high"]),
            kinds if kinds.split(',').any(|kind| kind == "memory") => {
                (root.join("memory"), &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        // Read the limit of the process's cgroup and of each ancestor up to the mount point. Skip
        // paths that do not exist: a container may mount its own cgroup directly at the mount
        // point.
        let limits = Path::new(group).ancestors().filter_map(|group| {
            let group = group.strip_prefix("/").unwrap_or(group);
            let read = |file| read_to_string(root.join(group).join(file)).ok();
            let limits = files.iter().filter_map(read);
            limits.filter_map(|it| it.trim().parse::<u64>().ok()).min()
        });
        limits.min()
    });
    limits.min().filter(|limit| *limit < NONE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_limit_is_lowest_among_cgroup_ancestors() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        let limit = |groups| memory_limit(root.path(), groups);
        assert_eq!(limit("0::/a/b\n"), None);
        write("a/b/memory.max", "max\n");
        assert_eq!(limit("0::/a/b\n"), None);
        write("a/memory.max", "3000000\n");
        write("memory.max", "5000000\n");
        assert_eq!(limit("0::/a/b\n"), Some(3_000_000));
        assert_eq!(limit("0::/elsewhere\n"), Some(5_000_000));
        write("a/b/memory.high", "2000000\n");
        write("memory.high", "max\n");
        assert_eq!(limit("0::/a/b\n"), Some(2_000_000));
        write("memory/x/memory.limit_in_bytes", "9223372036854771712\n");
        let groups = "5:cpu,cpuacct:/x\n4:memory:/x\n";
        assert_eq!(limit(groups), None);
        write("memory/memory.limit_in_bytes", "1000\n");
        assert_eq!(limit(groups), Some(1000));
    }
}
