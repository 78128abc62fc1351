//! The default directory of a local cluster.

use std::path::{Path, PathBuf};

use shoal_slots::NodeId;

use super::managed::Setup;

/// The properties of a local cluster that are stored in its nodes' files.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) primaries: u16,
    /// The number of replicas per primary.
    pub(super) replicas: u16,
    pub(super) is_sync: bool,
    pub(super) setup: Option<Setup>,
}

impl Shape {
    /// Returns the directory in `parent` for the cluster of this shape that starts at `first_port`.
    ///
    /// The default shape has a name without numbers. Earlier releases used that name for every shape,
    /// so the directory belongs to the shape whose cluster it holds.
    pub(super) fn directory(self, parent: &Path, first_port: u16) -> PathBuf {
        let (primaries, replicas) = (usize::from(self.primaries), usize::from(self.replicas));
        let suffix = if self.is_sync { "-sync" } else { "" };
        if let Some(setup) = self.setup {
            let kind = match setup {
                Setup::Autopilot => format!("{primaries}x{replicas}{suffix}-autopilot"),
                Setup::Recommended => format!("recommended{suffix}"),
            };
            return parent.join(format!("shoal-local-{first_port}-{kind}"));
        }
        let plain = parent.join(format!("shoal-local-{first_port}{suffix}"));
        let own = parent.join(format!(
            "shoal-local-{first_port}-{primaries}x{replicas}{suffix}"
        ));
        let is_default = (primaries, replicas) == (3, 1 + usize::from(self.is_sync));
        let is_plain = match stored_cluster(&plain.join(first_port.to_string())) {
            _ if own.is_dir() => false,
            // The user may have added a shard to the default cluster, or removed one.
            Some((nodes, owners)) => {
                nodes == primaries * (1 + replicas) && (owners == primaries || is_default)
            }
            None => is_default,
        };
        if is_plain { plain } else { own }
    }
}

/// Returns the number of nodes and of slot owners in the nodes.conf in `home`, unless no slot has
/// been assigned.
fn stored_cluster(home: &Path) -> Option<(usize, usize)> {
    /// The index of the first slot range among the words of a node's line.
    const SLOTS: usize = 8;
    let bytes = std::fs::read(home.join("nodes.conf")).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let lines = text
        .lines()
        .map(|line| Vec::from_iter(line.split_whitespace()));
    let is_id = |word: &&str| NodeId::parse(word.as_bytes()).is_ok();
    let nodes = lines.filter(|words| words.first().is_some_and(is_id));
    let owners = nodes.clone().filter(|words| words.len() > SLOTS).count();
    (owners > 0).then(|| (nodes.count(), owners))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(parent: &Path, primaries: u16, replicas: u16, is_sync: bool) -> String {
        let shape = Shape {
            primaries,
            replicas,
            is_sync,
            setup: None,
        };
        let path = shape.directory(parent, 7000);
        path.file_name().unwrap().to_str().unwrap().to_owned()
    }

    #[test]
    fn each_shape_has_its_own_default_directory() {
        let parent = tempfile::tempdir().unwrap();
        let parent = parent.path();
        assert_eq!(name(parent, 3, 1, false), "shoal-local-7000");
        assert_eq!(name(parent, 3, 2, true), "shoal-local-7000-sync");
        assert_eq!(name(parent, 3, 0, false), "shoal-local-7000-3x0");
        assert_eq!(name(parent, 3, 1, true), "shoal-local-7000-3x1-sync");
    }

    #[test]
    fn directory_of_an_earlier_release_stays_with_the_shape_that_it_holds() {
        let parent = tempfile::tempdir().unwrap();
        let parent = parent.path();
        let home = parent.join("shoal-local-7000/7000");
        std::fs::create_dir_all(&home).unwrap();
        let line = |n: u8| {
            let id = n.to_string().repeat(40);
            format!("{id} 127.0.0.1:700{n}@1700{n} master - 0 0 {n} connected {n}\n")
        };
        let text = [0, 1, 2].map(line).concat() + "vars currentEpoch 3 lastVoteEpoch 0\n";
        std::fs::write(home.join("nodes.conf"), text).unwrap();
        assert_eq!(name(parent, 3, 0, false), "shoal-local-7000");
        assert_eq!(name(parent, 1, 2, false), "shoal-local-7000-1x2");
        assert_eq!(name(parent, 3, 1, false), "shoal-local-7000-3x1");
    }
}
