//! The configuration file that all nodes of `shoal local --autopilot` include.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use shoal_platform::fs::{make_directories, replace_secret};

use super::Options;

const FILE_NAME: &str = "shared.conf";
/// The number of founders, and therefore the minimum number of nodes.
pub(super) const FOUNDERS: usize = 3;
/// The value of `cluster-autopilot-grace`. It is short enough to watch, and long enough to restart a
/// node by hand.
pub(super) const GRACE_SECONDS: u32 = 10;

/// Returns the path of the shared file in `directory`, and first creates the file for a new cluster
/// on `ports`. Returns `None` without `--autopilot`.
///
/// # Errors
/// Fails if the directory holds a cluster of the other kind.
pub(super) fn prepare(
    options: &Options,
    directory: &Path,
    ports: &[u16],
) -> Result<Option<PathBuf>, String> {
    let path = directory.join(FILE_NAME);
    let has_node = |port: &u16| directory.join(format!("{port}/nodes.conf")).exists();
    let mismatch = |kind| {
        Err(format!(
            "The cluster in {} was started {kind} --autopilot. Start it that way, or choose \
             another --dir",
            directory.display()
        ))
    };
    let describe = |error| format!("Cannot write {}: {error}", path.display());
    match (options.autopilot, path.exists()) {
        (false, false) => return Ok(None),
        (false, true) => return mismatch("with"),
        (true, false) if ports.iter().any(has_node) => return mismatch("without"),
        (true, false) => {
            let text = content(options, ports)?;
            make_directories(directory, true).map_err(describe)?;
            replace_secret(&path, text.as_bytes()).map_err(describe)?;
        }
        (true, true) => {}
    }
    path.canonicalize().map(Some).map_err(describe)
}

/// Returns the ports of the nodes that an earlier run has added after the initial `ports`.
pub(super) fn added_ports(directory: &Path, ports: &[u16]) -> Vec<u16> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    let found = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut added = Vec::from_iter(found.filter(|port| Some(port) > ports.last()));
    added.sort_unstable();
    added
}

fn content(options: &Options, ports: &[u16]) -> Result<String, String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| format!("Cannot generate a secret: {error}"))?;
    let secret = String::from_iter(bytes.map(|byte| format!("{byte:02x}")));
    let addresses = |count| {
        let ports = ports.iter().take(count);
        String::from_iter(ports.map(|port| format!(" 127.0.0.1:{port}")))
    };
    let mut text = format!(
        "cluster-name local\n\
         cluster-auth require\n\
         cluster-auth-secret {secret}\n\
         cluster-managed yes\n\
         cluster-seeds{}\n\
         cluster-founders{}\n\
         cluster-autopilot yes\n\
         cluster-autopilot-replicas {}\n\
         cluster-autopilot-grace {GRACE_SECONDS}\n",
        addresses(ports.len()),
        addresses(FOUNDERS),
        options.replicas,
    );
    let blueprint = options.blueprint();
    if blueprint.sync_replication {
        text.push_str("sync-replication yes\n");
    }
    if let Some(count) = blueprint.min_sync_replicas {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "min-sync-replicas {count}");
    }
    Ok(text)
}
