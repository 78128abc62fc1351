//! The kernel's socket buffers, which cgroup v2 counts toward the memory limit.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// The `memory.stat` file of the process's cgroup, if there is one.
pub(super) struct SocketBuffers(Option<PathBuf>);

impl SocketBuffers {
    pub(super) fn find() -> Self {
        let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self::below(Path::new("/sys/fs/cgroup"), &groups)
    }

    fn below(root: &Path, groups: &str) -> Self {
        let group = groups.lines().find_map(|line| line.strip_prefix("0::/"));
        // A container may mount its own cgroup directly at `root`.
        let groups = group.into_iter().flat_map(|it| Path::new(it).ancestors());
        let mut files = groups.map(|group| root.join(group).join("memory.stat"));
        Self(files.find(|file| file.exists()))
    }

    /// Returns the current size in bytes.
    pub(super) fn read(&self) -> Option<u64> {
        let text = read_to_string(self.0.as_ref()?).ok()?;
        let value = text.lines().find_map(|line| line.strip_prefix("sock "));
        value?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn socket_buffers_come_from_the_nearest_cgroup() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        std::fs::create_dir(root.join("a")).unwrap();
        std::fs::write(root.join("memory.stat"), "sock 9\n").unwrap();
        std::fs::write(root.join("a/memory.stat"), "anon 1\nsock 4096\n").unwrap();
        let read = |groups| SocketBuffers::below(root, groups).read();
        assert_eq!(read("0::/a/b\n"), Some(4096));
        assert_eq!(read("0::/\n"), Some(9));
        assert_eq!(read("4:memory:/a\n"), None);
    }
}
