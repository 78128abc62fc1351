//! The checks that do not depend on a workload.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_simnet::HostId;
use shoal_simworld::{SimError, World, compare};
use shoal_slots::{ClusterState, Slot};

use super::cluster::{Cluster, Removed, TAGS, TIMEOUT};
use super::generator;

/// The memory in bytes that an idle node may keep beyond its baseline, in pools and statistics.
const MEMORY_SLACK: u64 = 16 * 1024;
/// The capacity in bytes of the two buffers that the AOF keeps for reuse.
const AOF_BUFFERS_MAX: u64 = 2 * 256 * 1024;
/// The `INFO` fields that are 0 on an empty node without clients.
const IDLE_FIELDS: [&str; 8] = [
    "blocked_clients",
    "tracking_clients",
    "total_blocking_keys",
    "pubsub_channels",
    "pubsub_patterns",
    "pubsubshard_channels",
    "lazyfree_pending_objects",
    "sync_held_clients",
];

/// Checks that nodes with the same replication ID and offset have the same data, and records which
/// nodes are members. Skips nodes that are loading, or too busy to reply.
pub(super) fn check_copies(cluster: &mut Cluster) -> Result<(), SimError> {
    let mut positions = BTreeMap::new();
    for host in cluster.hosts() {
        let world = &mut cluster.world;
        // Any input can end a pause. The commands that then run must precede `INFO`.
        world.send_commands(host, &[&["PING"]]);
        let names = ["master_replid", "master_repl_offset", "sync_state"];
        let [Some(id), Some(offset), state] = world.peek_replication_info(host, names) else {
            continue;
        };
        let is_loading = world
            .data(host)
            .is_some_and(|it| it.replication_status().loading);
        // A restarted primary that yields to a replica borrows that replica's ID and offset. It
        // reports the cluster as down meanwhile, and its data plane learns of the demotion last.
        let has_old_view = world.data(host).is_some_and(|it| {
            it.view().my_primary().is_none() && it.view().state() != ClusterState::Ok
        });
        let is_down = world
            .gossip(host)
            .is_some_and(|it| it.myself().is_primary() && it.state() != ClusterState::Ok);
        let may_be_yielding = state.is_none() && (is_down || has_old_view);
        if is_loading || may_be_yielding || !world.is_in_sync(host) {
            continue;
        }
        if let Some(other) = positions.insert((id, offset.clone()), host) {
            let difference = compare(world, [host, other]);
            ensure!(
                difference.is_none(),
                "{host} and {other} have different data at offset {offset} of one history: {difference:?}"
            );
        }
        if state.is_some_and(|it| it == "member" || it == "ok" && world.owns_slots(host)) {
            cluster.machine_mut(host).may_lack_proof = false;
        }
    }
    Ok(())
}

/// Returns whether a node has an AOF, and needs no rewrite to complete it.
pub(super) fn has_complete_aof(world: &mut World, host: HostId) -> bool {
    let replies = world.send_commands(host, &[&["INFO", "persistence"]]);
    let info = replies.first().and_then(|it| it.as_bytes());
    let info = String::from_utf8_lossy(info.unwrap_or_default());
    let fields = [
        "aof_enabled:1",
        "aof_rewrite_in_progress:0",
        "aof_rewrite_scheduled:0",
        "aof_last_bgrewrite_status:ok",
    ];
    fields.iter().all(|it| info.contains(it))
}

/// Checks that no failover has left a settled shard with two primaries that own different slots.
pub(super) fn check_shards(cluster: &Cluster) -> Result<(), SimError> {
    for host in cluster.hosts_where(|it, _| cluster.world.owns_slots(it)) {
        let primary = cluster.primary_of(host).unwrap_or(host);
        let slots = |host| {
            cluster
                .world
                .gossip(host)
                .map(|it| it.slots_of(&it.my_id()))
        };
        let overlaps = slots(host)
            .zip(slots(primary))
            .is_some_and(|(one, other)| one.intersects(&other));
        ensure!(
            overlaps || !cluster.is_settled(),
            "a shard is split between {host} and {primary}"
        );
    }
    Ok(())
}

/// Checks that each member of a recovered cluster lists all its keys, in the slots of the layout.
pub(super) fn check_slots(cluster: &Cluster) -> Result<(), SimError> {
    for host in cluster.hosts_where(|it, _| cluster.layout.version > 0 && cluster.is_member(it)) {
        let Some(keyspace) = cluster.world.data(host).map(|it| it.keyspace()) else {
            continue;
        };
        for db in (0..keyspace.database_count()).filter(|it| keyspace.db_size(*it) > 0) {
            let mut count = 0;
            for slot in Slot::all().filter(|it| keyspace.count_keys_of(db, *it) > 0) {
                for key in keyspace.keys_of(db, slot, usize::MAX) {
                    count += 1;
                    ensure!(
                        cluster.layout.unsharded.slot_of_key(db, &key) == slot,
                        "{host} has {} of database {db} in slot {slot}",
                        key.escape_ascii()
                    );
                }
            }
            ensure!(
                count >= keyspace.db_size(db),
                "{host} lists only {count} keys of database {db}"
            );
        }
    }
    Ok(())
}

/// Checks that a removed node accepts no write. The rules of Redis allow it to, and they apply
/// without voters, and to a node that has no evidence of voters.
pub(super) fn check_serves_nothing(
    cluster: &mut Cluster,
    removed: Removed,
) -> Result<(), SimError> {
    let Removed {
        host,
        id,
        is_forgotten,
    } = removed;
    if !(cluster.setup.is_synchronous() || cluster.setup.voters > 0 && is_forgotten) {
        return Ok(());
    }
    for tag in TAGS {
        let record = cluster.world.newest_record();
        // Nodes can refuse to forget a member, which may then be promoted.
        if record.and_then(|it| it.owner(Slot::of_key(tag.as_bytes()))) == cluster.world.id_of(host)
        {
            continue;
        }
        match cluster.world.exchange(host, &["DEL", tag]) {
            Ok(reply) => ensure!(
                reply.as_error().is_some(),
                "{host} serves as a second primary after the removal of node {id}"
            ),
            Err(SimError::Refused(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Records the commands that are in no node's `INFO commandstats`.
pub(super) fn find_unexecuted_commands(cluster: &mut Cluster) -> Result<(), SimError> {
    let catalog = cluster.setup.extensions.catalog();
    let mut names: BTreeSet<&str> = generator::commands(&catalog)
        .map(|spec| spec.name)
        .collect();
    for host in cluster.hosts() {
        for (field, value) in Info::read(cluster, host, &["INFO", "commandstats"])?.fields() {
            if !value.starts_with("calls=0,") {
                names.remove(field.trim_start_matches("cmdstat_"));
            }
        }
    }
    cluster.totals.unexecuted = names;
    Ok(())
}

/// Records the memory of a node that has had no clients and no keys yet.
pub(super) fn measure_baseline(cluster: &mut Cluster) -> Result<(), SimError> {
    let host = cluster.hosts()[0];
    cluster.memory.baseline = Info::read(cluster, host, &["INFO", "memory"])?.memory();
    cluster.memory.tables = cluster
        .world
        .data(host)
        .map_or(0, |it| it.keyspace().memory_used() as u64);
    Ok(())
}

/// Deletes all keys, and checks that every node releases its memory and its state about clients.
pub(super) fn check_memory(cluster: &mut Cluster) -> Result<(), SimError> {
    let baseline = cluster.memory.baseline;
    cluster.ask_primaries(&["FLUSHALL"])?;
    let limit = baseline + MEMORY_SLACK + u64::from(cluster.setup.has_aof()) * AOF_BUFFERS_MAX;
    let deadline = cluster.world.now() + TIMEOUT;
    for host in cluster.hosts() {
        cluster.world.close_half_open(host)?;
        loop {
            cluster.world.exchange(host, &["CONFIG", "RESETSTAT"])?;
            let sections = ["INFO", "memory", "clients", "stats", "replication"];
            let info = Info::read(cluster, host, &sections)?;
            let nonzero = IDLE_FIELDS.into_iter().find(|name| info.number(name) > 0);
            let memory = info.memory();
            if memory <= limit + tables_on_demand(cluster, host) && nonzero.is_none() {
                break;
            }
            ensure!(
                cluster.world.now() < deadline,
                "{host} has not returned to its baseline of {baseline} bytes: {memory} bytes, \
                 nonzero field {nonzero:?}"
            );
            cluster.run_for(Duration::from_millis(200))?;
        }
    }
    Ok(())
}

/// Returns the bytes of the empty slot tables that the baseline lacks, because a database other than
/// 0 allocates them at its first use.
fn tables_on_demand(cluster: &Cluster, host: HostId) -> u64 {
    let per_database = shoal_core::shoal_keyspace::KeyspaceConfig::cluster().table_memory();
    cluster.world.data(host).map_or(0, |data| {
        let keyspace = data.keyspace();
        let is_allocated = |db: &usize| keyspace.table_memory(*db) as u64 >= per_database;
        (1..keyspace.database_count()).filter(is_allocated).count() as u64 * per_database
    })
}

/// A reply to `INFO`.
struct Info(String);

impl Info {
    fn read(cluster: &mut Cluster, host: HostId, command: &[&str]) -> Result<Self, SimError> {
        let reply = cluster.world.exchange(host, command)?;
        ensure!(reply.as_error().is_none(), "{host} refuses INFO: {reply:?}");
        Ok(Self(
            String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned(),
        ))
    }

    fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.lines().filter_map(|line| line.split_once(':'))
    }

    /// Returns a numeric field, or 0 if it is absent.
    fn number(&self, name: &str) -> u64 {
        let field = self.fields().find(|(field, _)| *field == name);
        field.and_then(|(_, value)| value.parse().ok()).unwrap_or(0)
    }

    /// Returns the used memory in bytes, without the replication backlog.
    fn memory(&self) -> u64 {
        self.number("used_memory") - self.number("mem_total_replication_buffers")
    }
}
