//! *Drills*: single events in the recovered cluster, whose outcome and duration the manual promises.
//!
//! No other fault interferes, so a drill must succeed in time, and must change no data.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_slots::{ClusterState, Slot, SlotSet, UnixMillis};

use super::cluster::{Cluster, FAILOVER_MARGIN, TAGS, TIMEOUT};
use super::full_disks::check_full_disks;
use super::recovery::recover;
use super::run::Run;
use super::setup::Persistence;
use super::{checks, set_aside};
use crate::consistency::check_convergence;
use crate::contents::Contents;
use crate::disk::Loss;
use crate::world::{Session, SimError};

/// The time within which active expiry finds the few keys of a run.
const EXPIRY_TIME: Duration = Duration::from_secs(10);

/// A delay of replication that is shorter than every timeout.
const SHORT_STALL: Duration = Duration::from_millis(90);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Drill {
    /// Cuts the power of all machines, or without an AOF, shuts them down.
    RestartAll,
    KillPrimary,
    IsolatePrimary,
    /// Replaces an isolated primary by force, while it has a write that no replica has.
    DeposePrimary,
    ShutDownPrimary,
    PlannedFailover,
    /// Breaks a replication link, which must not cost a full resync.
    Reconnect,
    MigrateSlot,
    /// Lets a key and a field expire that no client accesses.
    Expire,
}

/// Performs some of the drills, and the checks that must come last.
pub(super) fn perform_some(run: &mut Run) -> Result<(), SimError> {
    use Drill::*;
    run.cluster.memory.enlarge(&mut run.cluster.world);
    let quick = run
        .draw
        .pick(&[PlannedFailover, Reconnect, MigrateSlot, Expire]);
    let slow = run.draw.pick(&[
        RestartAll,
        RestartAll,
        RestartAll,
        KillPrimary,
        IsolatePrimary,
        DeposePrimary,
        ShutDownPrimary,
    ]);
    for drill in [quick, slow] {
        perform(run, drill).map_err(|error| match error {
            SimError::Wrong(text) => SimError::Wrong(format!("drill {drill:?}: {text}")),
            other => other,
        })?;
    }
    match run.draw.one_in(6) {
        true => lose_primary_data(run),
        false => check_full_disks(run),
    }
}

fn perform(run: &mut Run, drill: Drill) -> Result<(), SimError> {
    let tag = run.draw.pick(&TAGS);
    // A voter votes for a shard at most once in two node timeouts.
    run.advance(run.cluster.setup.node_timeout() * 2)?;
    let (cluster, slot) = (&mut run.cluster, Slot::of_key(tag.as_bytes()));
    cluster.ask_key(&format!("SET drill{{{tag}}} {drill:?}"))?;
    check_convergence(&mut cluster.world)?;
    let Some(primary) = cluster
        .world
        .owner_of_slot(slot)
        .filter(|_| cluster.is_settled())
    else {
        return Ok(());
    };
    let (before, files) = (served(cluster, slot), set_aside::files(cluster));
    cluster.note(primary, format_args!("> drill: {drill:?}"));
    let is_performed = match drill {
        Drill::RestartAll => restart_all(run),
        Drill::Reconnect => reconnect(run, primary, tag),
        Drill::MigrateSlot => migrate(run, primary, slot),
        Drill::DeposePrimary => depose(run, primary, tag),
        Drill::Expire => expire(run, tag),
        _ => fail_over(run, primary, slot, drill),
    }?;
    if is_performed {
        recover(run)?;
        let cluster = &mut run.cluster;
        check_convergence(&mut cluster.world)?;
        let mut after = served(cluster, slot);
        // Libraries belong to shards, and not to slots.
        after.libraries.take_if(|_| drill == Drill::MigrateSlot);
        let difference = before.difference_at(&after, cluster.unix_time());
        ensure!(difference.is_none(), "the data has changed: {difference:?}");
        let mut new = set_aside::files(cluster);
        new.retain(|it| !files.contains(it) && !it.1.starts_with("forgotten-"));
        ensure!(
            new.is_empty() || drill == Drill::RestartAll,
            "data was set aside in {new:?}"
        );
        cluster.count(&format!("drill: {drill:?}"));
    }
    Ok(())
}

/// Returns the keys of all slots, and the libraries of the owner of `slot`.
fn served(cluster: &mut Cluster, slot: Slot) -> Contents {
    let mut all = Contents::default();
    for host in cluster.hosts_where(|it, _| cluster.world.owns_slots(it)) {
        let Contents {
            mut keys,
            libraries,
        } = Contents::read(&mut cluster.world, host);
        let world = &cluster.world;
        let unsharded = world
            .data(host)
            .map(|it| *it.keyspace().unsharded_databases())
            .unwrap_or_default();
        keys.retain(|(db, key), _| {
            world.owner_of_slot(unsharded.slot_of_key(*db, key)) == Some(host)
        });
        all.keys.extend(keys);
        if world.owner_of_slot(slot) == Some(host) {
            all.libraries = libraries;
        }
    }
    all
}

fn restart_all(run: &mut Run) -> Result<bool, SimError> {
    if run.cluster.setup.persistence == Persistence::None {
        return Ok(false);
    }
    let (hosts, delay) = (run.cluster.hosts(), run.cluster.setup.sync_delay());
    if let Some(delay) = delay {
        // Nothing repeats a rewrite that has failed if the old AOF is still complete.
        for host in &hosts {
            if !checks::has_complete_aof(&mut run.cluster.world, *host) {
                run.cluster.send(*host, "BGREWRITEAOF");
            }
        }
        run.advance_until(TIMEOUT, |cluster| {
            let host = hosts
                .iter()
                .find(|it| !checks::has_complete_aof(&mut cluster.world, **it))?;
            Some(format!("the AOF of {host} stays incomplete"))
        })?;
        run.advance(delay)?;
    }
    let cluster = &mut run.cluster;
    let users = |cluster: &mut Cluster| {
        let hosts = hosts.iter().filter(|_| cluster.setup.management.is_some());
        Vec::from_iter(hosts.map(|it| cluster.world.inspect(*it, &["ACL", "LIST"])))
    };
    let old_users = users(cluster);
    let before = Vec::from_iter(
        hosts
            .iter()
            .map(|it| Contents::read(&mut cluster.world, *it)),
    );
    cluster.note_fault(&hosts);
    match delay {
        Some(_) => hosts
            .iter()
            .for_each(|it| cluster.crash(*it, Loss::Unsynced)),
        None => cluster.send_all(&hosts, "SHUTDOWN"),
    }
    run.advance_until(TIMEOUT, |cluster| {
        Some(format!(
            "{} does not shut down",
            cluster.world.running_hosts().next()?
        ))
    })?;
    let cluster = &mut run.cluster;
    hosts.iter().try_for_each(|it| cluster.start(*it))?;
    // Compare each node before its primary can make up for its files.
    let (mut loading, deadline) = (
        Vec::from_iter(hosts.iter().zip(before)),
        cluster.world.now() + TIMEOUT,
    );
    while let Some((host, _)) = loading.first() {
        ensure!(
            cluster.world.now() < deadline,
            "{host} does not load its files"
        );
        cluster.run_for(Duration::from_millis(1))?;
        for (host, before) in
            Vec::from_iter(loading.extract_if(.., |it| cluster.world.has_loaded(*it.0)))
        {
            let after = Contents::read(&mut cluster.world, *host);
            let difference = before.difference_at(&after, cluster.unix_time());
            ensure!(
                difference.is_none(),
                "{host} has loaded other data: {difference:?}"
            );
        }
    }
    recover(run)?;
    let mut pairs = old_users.into_iter().zip(users(&mut run.cluster));
    let changed = pairs.find(|(old, new)| old.is_some() && new.is_some() && old != new);
    ensure!(changed.is_none(), "the users have changed: {changed:?}");
    Ok(true)
}

fn fail_over(run: &mut Run, primary: HostId, slot: Slot, drill: Drill) -> Result<bool, SimError> {
    let (timeout, cluster) = (run.cluster.setup.node_timeout(), &mut run.cluster);
    let Some(replica) = successor(cluster, primary) else {
        return Ok(false);
    };
    let others = cluster.hosts_where(|it, _| it != primary);
    match drill {
        Drill::KillPrimary => cluster.crash(primary, Loss::Nothing),
        Drill::IsolatePrimary => cluster
            .world
            .network_mut()
            .partition(&[&[primary], &others]),
        Drill::ShutDownPrimary => _ = cluster.send(primary, "SHUTDOWN FAILOVER"),
        _ => run
            .operator
            .send(&mut cluster.world, replica, "CLUSTER FAILOVER"),
    }
    cluster.note_fault(&[primary]);
    let limit = match drill {
        Drill::KillPrimary | Drill::IsolatePrimary => timeout + FAILOVER_MARGIN,
        _ => timeout,
    };
    run.advance_until(limit, |Cluster { world, .. }| {
        let serves = |host| {
            let view = world.data(host).map(|it| it.view());
            view.is_some_and(|it| {
                it.state() == ClusterState::Ok && it.my_primary().is_none() && it.is_mine(slot)
            })
        };
        let serving = Vec::from_iter(world.running_hosts().filter(|it| serves(*it)));
        (serving.len() != 1 || serving == [primary])
            .then(|| format!("after {limit:?}, the slots of {primary} are served by {serving:?}"))
    })?;
    Ok(true)
}

fn depose(run: &mut Run, primary: HostId, tag: &str) -> Result<bool, SimError> {
    let (cluster, key) = (&mut run.cluster, format!("drill{{{tag}}}"));
    let Some(replica) = successor(cluster, primary) else {
        return Ok(false);
    };
    let others = cluster.hosts_where(|it, _| it != primary);
    cluster
        .world
        .network_mut()
        .partition(&[&[primary], &others]);
    let session = Session::open(
        &mut cluster.world,
        primary,
        &[&["SET", &format!("undone{{{tag}}}"), "1"]],
    );
    cluster.note_fault(&[primary]);
    run.operator
        .send(&mut cluster.world, replica, "CLUSTER FAILOVER FORCE");
    run.advance_until(FAILOVER_MARGIN, |it| {
        (it.world.owner_of(key.as_bytes()) == Some(primary))
            .then(|| format!("{replica} does not take over"))
    })?;
    // The successor's offset must pass that of the undone write before the primary returns.
    let write: &[&str] = &["SET", &key, &format!("{:?}", Drill::DeposePrimary)];
    run.advance(SHORT_STALL / 2)?;
    run.cluster.world.send_commands(replica, &[write; 4]);
    recover(run)?;
    if let Some(mut session) = session {
        let (world, setup) = (&mut run.cluster.world, &run.cluster.setup);
        let is_acknowledged = session
            .poll_reply(world)
            .is_some_and(|it| it.as_error().is_none());
        session.disconnect(world);
        ensure!(
            !(is_acknowledged && setup.is_synchronous()),
            "{primary} has acknowledged a lost write"
        );
    }
    Ok(true)
}

/// Restarts a primary without its data, while no replica may take over. The ledger checks that the
/// replicas set their copies aside.
fn lose_primary_data(run: &mut Run) -> Result<(), SimError> {
    let cluster = &mut run.cluster;
    let primary = cluster.pick(&mut run.draw, |it| cluster.world.owns_slots(it));
    let Some(primary) =
        primary.filter(|_| !cluster.setup.is_synchronous() && cluster.setup.management.is_none())
    else {
        return Ok(());
    };
    let shard = cluster.shard_of(primary);
    cluster.send_all(&shard, "CONFIG SET cluster-replica-no-failover yes");
    cluster.note_fault(&shard);
    cluster.crash(primary, Loss::Nothing);
    cluster.machine_mut(primary).disk_faulted = Some(Duration::ZERO);
    cluster
        .world
        .lose_files(primary, |path| !path.starts_with("nodes.conf"));
    cluster.ledger.excuse(&cluster.world);
    cluster.record(primary, "drill: a primary loses its data");
    recover(run)?;
    set_aside::bring_back(&mut run.cluster, 0)
}

/// Returns a replica that can be elected without `primary`.
fn successor(cluster: &Cluster, primary: HostId) -> Option<HostId> {
    let (world, gossip) = (&cluster.world, cluster.world.gossip(primary)?);
    let votes = |host: &HostId| {
        *host != primary && world.id_of(*host).is_some_and(|it| gossip.is_voter(&it))
    };
    let sync_set = world
        .newest_record()
        .and_then(|it| it.sync_entry(&gossip.my_id()));
    let is_member = |id| sync_set.is_none_or(|it| it.members.contains_key(&id));
    let mut replicas = world.replicas().filter(|it| it.1 == primary).map(|it| it.0);
    let replica = replicas.find(|it| world.id_of(*it).is_some_and(is_member));
    replica.filter(|_| world.running_hosts().filter(votes).count() >= gossip.quorum())
}

fn reconnect(run: &mut Run, primary: HostId, tag: &str) -> Result<bool, SimError> {
    let (replica, cluster) = (run.cluster.replica_near(primary), &mut run.cluster);
    let resyncs = cluster.world.full_resyncs(replica);
    cluster.world.reset_replication_link(replica)?;
    cluster.ask_key(&format!("SET missed{{{tag}}} 1"))?;
    check_convergence(&mut cluster.world)?;
    cluster.ask_key(&format!("DEL missed{{{tag}}}"))?;
    ensure!(
        cluster.world.full_resyncs(replica) == resyncs,
        "{replica} has needed a full resync"
    );
    Ok(replica != primary)
}

fn migrate(run: &mut Run, source: HostId, slot: Slot) -> Result<bool, SimError> {
    let cluster = &mut run.cluster;
    let target = cluster.pick(&mut run.draw, |it| {
        it != source && cluster.world.owns_slots(it)
    });
    let Some(target) = target.filter(|_| cluster.node_with_open_slot().is_none()) else {
        return Ok(false);
    };
    let replicas = Vec::from_iter(
        cluster
            .world
            .replicas()
            .filter(|it| it.1 == target)
            .map(|it| it.0),
    );
    replicas
        .iter()
        .for_each(|it| cluster.world.suspend_replication(*it));
    ensure!(
        cluster.migrate(source, target, &SlotSet::from_iter([slot])),
        "{source} refuses to migrate"
    );
    let shard = cluster.shard_of(source);
    cluster.run_for(SHORT_STALL)?;
    ensure!(
        replicas.is_empty() || cluster.world.owner_of_slot(slot) == Some(source),
        "{target} has taken slot {slot} before its replicas have the keys"
    );
    replicas
        .iter()
        .try_for_each(|it| cluster.world.resume_replication(*it))?;
    run.advance_until(TIMEOUT, |Cluster { world, .. }| {
        let mut sources = shard.iter().filter_map(|it| world.data(*it));
        let has_moved = world.owner_of_slot(slot) == Some(target)
            && sources.all(|it| it.keyspace().count_keys_in_slot(slot) == 0);
        (!has_moved).then(|| format!("slot {slot} has not moved to {target}"))
    })?;
    Ok(true)
}

fn expire(run: &mut Run, tag: &str) -> Result<bool, SimError> {
    let keys = ["key", "field"].map(|it| format!("expiring-{it}{{{tag}}}"));
    run.cluster.ask_key(&format!("SET {} 1 PX 100", keys[0]))?;
    run.cluster
        .ask_key(&format!("HSETEX {} PX 100 FIELDS 1 field 1", keys[1]))?;
    run.advance_until(EXPIRY_TIME, |Cluster { world, .. }| {
        world.running_hosts().find_map(|host| {
            let keyspace = world.data(host)?.keyspace();
            let key = keys
                .iter()
                .find(|it| keyspace.contains(0, it.as_bytes(), UnixMillis(0)))?;
            Some(format!("{host} keeps the expired {key}"))
        })
    })?;
    Ok(true)
}
