//! The configuration file that all nodes include with `--autopilot` or `--recommended`.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use shoal_platform::fs::{make_directories, replace_secret};

use super::{Options, recommended};

const FILE_NAME: &str = "shared.conf";
/// The number of founders, and therefore the minimum number of nodes.
pub(super) const FOUNDERS: usize = 3;
/// The value of `cluster-autopilot-grace` with `--autopilot`. It is short enough to watch, and long
/// enough to restart a node by hand.
pub(super) const GRACE_SECONDS: u32 = 10;

/// The file that all nodes of a managed cluster include.
pub(super) struct Shared {
    pub(super) path: PathBuf,
    pub(super) setup: Setup,
}

/// The kinds of managed cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Setup {
    Autopilot,
    Recommended,
}

impl Setup {
    /// Returns the setup for which the shared file with `text` was written.
    fn of_file(text: &str) -> Self {
        match has_line(text, &format!("cluster-name {}", recommended::NAME)) {
            true => Self::Recommended,
            false => Self::Autopilot,
        }
    }

    const fn flag(self) -> &'static str {
        match self {
            Self::Autopilot => "--autopilot",
            Self::Recommended => "--recommended",
        }
    }

    /// Returns the ports of the shared file that the node at `port` must override.
    pub(super) fn port_options(self, port: u16) -> Vec<(&'static str, u16)> {
        match self {
            Self::Autopilot => Vec::new(),
            Self::Recommended => recommended::port_options(port).into(),
        }
    }
}

/// Returns the shared file in `directory`, and first creates it for a new cluster on `ports`.
/// Returns `None` if the nodes are not managed.
///
/// # Errors
/// Fails if the directory holds a cluster of another kind.
pub(super) fn prepare(
    options: &Options,
    directory: &Path,
    ports: &[u16],
) -> Result<Option<Shared>, String> {
    let path = directory.join(FILE_NAME);
    let has_node = |port: &u16| directory.join(format!("{port}/nodes.conf")).exists();
    let mismatch = |how: String| {
        Err(format!(
            "The cluster in {} was started {how}. Start it that way, or choose another --dir",
            directory.display()
        ))
    };
    let describe = |error| format!("Cannot write {}: {error}", path.display());
    let stored = path.exists().then(|| std::fs::read(&path)).transpose();
    let stored = stored.map_err(|error| format!("Cannot read {}: {error}", path.display()))?;
    let stored = stored.as_deref().map(String::from_utf8_lossy);
    if let Some(setup) = stored.as_deref().map(Setup::of_file)
        && Some(setup) != options.setup()
    {
        return mismatch(format!("with {}", setup.flag()));
    }
    let Some(setup) = options.setup() else {
        return Ok(None);
    };
    match stored {
        None if ports.iter().any(has_node) => return mismatch(format!("without {}", setup.flag())),
        None => {
            let text = content(options, setup, ports)?;
            make_directories(directory, true).map_err(describe)?;
            replace_secret(&path, text.as_bytes()).map_err(describe)?;
        }
        Some(text) if setup == Setup::Recommended => {
            if options.sync.sync_replication && !has_line(&text, "sync-replication yes") {
                return mismatch("without --sync-replication".into());
            }
            if let Some(first) = added_ports(directory, &[]).first()
                && Some(first) != ports.first()
            {
                return mismatch(format!("with --base-port {first}"));
            }
        }
        Some(_) => {}
    }
    let path = path.canonicalize().map_err(describe)?;
    Ok(Some(Shared { path, setup }))
}

fn has_line(text: &str, wanted: &str) -> bool {
    text.lines().any(|line| line.trim() == wanted)
}

/// Returns the ports of the nodes that an earlier run has added after the initial `ports`.
pub(super) fn added_ports(directory: &Path, ports: &[u16]) -> Vec<u16> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    let found = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut added = Vec::from_iter(found.filter(|port| Some(port) > ports.last()));
    added.sort_unstable();
    added
}

fn content(options: &Options, setup: Setup, ports: &[u16]) -> Result<String, String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| format!("Cannot generate a secret: {error}"))?;
    let secret = String::from_iter(bytes.map(|byte| format!("{byte:02x}")));
    let addresses = |count| {
        let ports = ports.iter().take(count);
        String::from_iter(ports.map(|port| format!(" 127.0.0.1:{port}")))
    };
    let identity = |name: &str| {
        format!(
            "cluster-name {name}\n\
             cluster-auth-secret {secret}\n\
             cluster-seeds{}\n\
             cluster-founders{}\n",
            addresses(ports.len()),
            addresses(FOUNDERS),
        )
    };
    let blueprint = options.blueprint();
    let is_sync = blueprint.sync_replication;
    let mut text = match setup {
        Setup::Autopilot => format!(
            "{}cluster-auth require\n\
             cluster-managed yes\n\
             cluster-autopilot yes\n\
             cluster-autopilot-replicas {}\n\
             cluster-autopilot-grace {GRACE_SECONDS}\n{}",
            identity("local"),
            options.replicas,
            if is_sync {
                "sync-replication yes\n"
            } else {
                ""
            },
        ),
        Setup::Recommended => format!(
            "{}\n# Added by shoal local. Each node's redis.conf overrides the ports.\n{}",
            crate::recommended::content(is_sync),
            identity(recommended::NAME),
        ),
    };
    if let Some(count) = blueprint.min_sync_replicas {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "min-sync-replicas {count}");
    }
    Ok(text)
}
