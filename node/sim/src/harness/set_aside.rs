//! The operator's recovery of data from set-aside files.

use core::time::Duration;

use shoal_config::options;
use shoal_simnet::HostId;
use shoal_simworld::{Options, SimError, World, libraries};
use shoal_slots::UnixMillis;

use super::cluster::Cluster;
use super::ledger::Set;

/// Precedes the name of a file that the operator has moved away, and that its node no longer counts.
const MOVED: &str = "moved-";
const PREFIXES: [&str; 4] = ["set-aside-", "lost-slots-", "forgotten-", MOVED];

/// Returns the set-aside files of all machines.
pub(super) fn files(cluster: &Cluster) -> Vec<(HostId, String)> {
    let mut files = all_files(cluster);
    files.retain(|(_, path)| PREFIXES.iter().any(|prefix| path.starts_with(prefix)));
    files
}

fn all_files(cluster: &Cluster) -> Vec<(HostId, String)> {
    let of_host = |host| {
        cluster
            .world
            .files(host)
            .into_iter()
            .map(move |it| (host, it.0))
    };
    cluster.hosts().into_iter().flat_map(of_host).collect()
}

/// Returns whether a node that does not replicate or serve has as many files as it may have.
pub(super) fn is_at_limit(cluster: &Cluster, host: HostId) -> bool {
    let Some(data) = cluster.world.data(host) else {
        return false;
    };
    let limit = data.config().read(options::SET_ASIDE_MAX_FILES);
    let is_counted = |(owner, path): &(HostId, String)| *owner == host && !path.starts_with(MOVED);
    let count = files(cluster).into_iter().filter(is_counted).count();
    let is_waiting = !cluster.world.is_in_sync(host) || !cluster.is_member(host);
    is_waiting && limit > 0 && count >= limit
}

/// Raises `set-aside-max-files`, or moves the files away if the node serves no clients.
pub(super) fn make_room(cluster: &mut Cluster, host: HostId) {
    if cluster.send(host, "CONFIG SET set-aside-max-files 100") {
        return;
    }
    for (owner, path) in files(cluster) {
        if owner == host && !path.starts_with(MOVED) {
            let moved = format!("{MOVED}{path}");
            cluster.world.rename_file(host, &path, &moved);
            let machine = cluster.machine_mut(host);
            if machine.truncated.contains(&path) {
                machine.truncated.push(moved);
            }
        }
    }
}

/// Starts a server from each file as a power loss would leave it, and copies the `missing`
/// witnesses from there into the cluster.
pub(super) fn bring_back(cluster: &mut Cluster, missing: Set) -> Result<(), SimError> {
    // A node that repairs itself also renames a sound RDB file.
    let mut renamed = all_files(cluster);
    renamed.retain(|(host, path)| {
        path.contains(".rdb.damaged-") && load(cluster, *host, path).is_ok()
    });
    for (host, path) in [files(cluster), renamed].concat() {
        let mut server = match load(cluster, host, &path) {
            Ok(server) => server,
            Err(_) if cluster.machine(host).truncated.contains(&path) => continue,
            Err(error) => {
                return Err(SimError::Wrong(format!(
                    "the file {path} of {host} cannot be loaded: {error}"
                )));
            }
        };
        cluster.count("check: a set-aside file loads");

        for witness in cluster.ledger.witnesses(missing) {
            let (db, key) = (witness.db, &witness.key);
            let keyspace = server.data(HostId(0)).map(|it| it.keyspace());
            if keyspace.is_some_and(|it| it.contains(db, key.as_bytes(), UnixMillis(0))) {
                let value = server.exchange_in(HostId(0), db, &["GET", key])?;
                let value = String::from_utf8_lossy(value.as_bytes().unwrap_or_default());
                cluster.ask_key_in(db, &format!("SET {key} {value} NX"))?;
                cluster.count("operator: bring a key back");
            }
        }
    }
    Ok(())
}

/// Returns whether a valid file has neither keys nor libraries.
pub(super) fn is_empty(cluster: &Cluster, host: HostId, path: &str) -> bool {
    let Ok(mut server) = load(cluster, host, path) else {
        return false;
    };
    let keys = server
        .data(HostId(0))
        .map(|data| data.keyspace().total_keys());
    keys == Some(0) && libraries(&mut server, HostId(0)).is_some_and(|all| all.is_empty())
}

fn load(cluster: &Cluster, host: HostId, path: &str) -> Result<World, SimError> {
    let options = Options {
        nodes: 1,
        conf: "cluster-enabled no\n".into(),
        ..Options::default()
    };
    let (mut server, bytes) = (
        World::stopped(0, options),
        cluster.world.durable_file(host, path),
    );
    server.set_extensions(HostId(0), cluster.setup.extensions.clone());
    server.put_file(HostId(0), "dump.rdb", bytes.unwrap_or_default());
    server.restart(HostId(0))?;
    // A node begins to load at its first timeout, and `exchange` waits for the end.
    server.run_for(Duration::from_millis(100))?;
    server.exchange(HostId(0), &["DBSIZE"])?;
    Ok(server)
}
