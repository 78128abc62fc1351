//! *Drills*: single events in the recovered cluster, whose outcome and duration the manual promises.
//!
//! No other fault interferes, so a drill must succeed in time. It must change no data except its
//! own keys, and must set none aside.

mod apply;
mod autopilot;
mod churn;
mod clients;
mod damage;
mod databases;
mod disks;
mod failovers;
mod last_copies;
mod liveness;
mod majority;
mod proxy;
mod replication;
mod settings;
mod shard;
mod slots;

use shoal_simnet::HostId;
use shoal_simworld::{Contents, SimError, check_convergence};

use super::cluster::Cluster;
use super::full_disks::check_full_disks;
use super::known::KnownFailure;
use super::recovery::recover;
use super::run::Run;
use super::set_aside;
use super::setup::Persistence;
use shard::{KEY_PREFIX, Performed, Shard};

type Drill = (&'static str, fn(&mut Run, &Shard) -> Performed);

macro_rules! drills {
    ($($module:ident::$name:ident),* $(,)?) => { &[$((stringify!($name), $module::$name)),*] };
}

/// The drills that need no election. In each list, repeated elements are more likely.
const QUICK: &[Drill] = drills![
    churn::write_during_migration,
    churn::write_during_resync,
    clients::publish,
    clients::stall_subscriber,
    disks::delay_syncs,
    disks::fail_writes,
    disks::outgrow_aof,
    disks::reach_save_point,
    disks::rewrite_slowly,
    proxy::lose_unconfirmed_link,
    proxy::migrate_behind_proxy,
    replication::expire,
    replication::lose_good_replicas,
    replication::propagate_units,
    replication::read_stream_slowly,
    replication::reconnect,
    replication::stall_sync_member,
    settings::edit_concurrently,
    settings::recreate_user,
    settings::revoke_password,
    slots::cancel_migration,
    slots::migrate_atomically,
    slots::migrate_key_by_key,
];
const SLOW: &[Drill] = drills![
    disks::restart_all,
    disks::restart_all,
    disks::restart_all,
    disks::restart_all,
    failovers::abandon_handover,
    failovers::break_all_links,
    failovers::break_all_links,
    failovers::break_all_links,
    failovers::cut_one_link,
    failovers::depose_primary,
    failovers::depose_primary,
    failovers::hand_over,
    failovers::interrupt_commit,
    failovers::isolate_primary,
    failovers::kill_primary,
    failovers::leave_unfit_replicas,
    failovers::restart_primary,
    proxy::fail_over_behind_proxy,
];
const MANAGED: &[Drill] = drills![
    autopilot::drain_node,
    autopilot::fail_primary_disk,
    autopilot::hold_autopilot,
    autopilot::replace_dead_node,
    autopilot::replace_voters,
    autopilot::replace_voters,
    majority::lose_majority,
    damage::damage_file,
    damage::damage_file,
];
const APPLY: &[Drill] = drills![apply::apply_files];
const DATABASES: &[Drill] = drills![databases::convert, databases::open_unsharded_slot];
const LIVENESS: &[Drill] = drills![liveness::leave_machine_broken];
/// The drills that take data from the clients, and so come last.
const LOSSY: &[Drill] = drills![
    last_copies::promote_outdated_replica,
    last_copies::roll_primary_back,
    last_copies::roll_primary_back,
    last_copies::steal_slot,
    slots::flush_during_migration,
    proxy::flush_behind_proxy
];

/// Performs some of the drills, and the checks that must come last.
pub(super) fn perform_some(run: &mut Run) -> Result<(), SimError> {
    run.cluster.memory.enlarge(&mut run.cluster.world);
    if run.cluster.layout.version > 0 && run.draw.one_in(2) {
        perform_harmless(run, DATABASES, 1)?;
    }
    perform_harmless(run, QUICK, 2)?;
    let drills = match run.cluster.setup.management {
        Some(_) if run.cluster.setup.has_aof() => {
            run.draw.pick(&[SLOW, MANAGED, LIVENESS, LIVENESS])
        }
        Some(_) => run.draw.pick(&[SLOW, SLOW, MANAGED]),
        None => SLOW,
    };
    perform_harmless(run, drills, 1)?;
    if run.cluster.setup.management.is_some() && run.draw.one_in(3) {
        perform_harmless(run, APPLY, 1)?;
    }
    if run.draw.one_in(3) && perform_one(run, LOSSY)?.is_some() {
        return Ok(());
    }
    check_full_disks(run)
}

fn perform_harmless(run: &mut Run, drills: &[Drill], count: usize) -> Result<(), SimError> {
    // A voter votes for a shard at most once in two node timeouts.
    run.advance(run.cluster.setup.node_timeout() * 2)?;
    if !run.cluster.is_settled() {
        return Ok(());
    }
    let (before, files) = (served(&mut run.cluster), set_aside::files(&run.cluster));
    let shards = Vec::from_iter(run.cluster.machines.iter().map(|it| it.shard));
    let (mut names, began) = (Vec::new(), run.cluster.world.elapsed());
    for _ in 0..count {
        names.extend(perform_one(run, drills)?);
    }
    let cluster = &mut run.cluster;
    let difference = before.difference_at(&served(cluster), cluster.unix_time());
    ensure!(
        difference.is_none(),
        "drills {names:?}: the data has changed: {difference:?}"
    );
    let mut new = set_aside::files(cluster);
    new.retain(|it| !files.contains(it) && !it.1.starts_with("forgotten-"));
    new.retain(|it| !it.1.starts_with(set_aside::MOVED));
    // A crash can bring back the keys of a slot that has just migrated.
    new.retain(|it| cluster.last_loss < began || !it.1.starts_with("lost-slots-"));
    let has_migrated = |(host, _): &mut (HostId, _)| {
        cluster.setup.management.is_none()
            && shards.get(host.0 as usize) != Some(&cluster.machine(*host).shard)
    };
    for (host, _) in Vec::from_iter(new.extract_if(.., has_migrated)) {
        cluster.tolerate(host, KnownFailure::MigratingReplicaSetsDataAside);
    }
    if names == ["isolate_primary"]
        && cluster.last_loss > began
        && let Some((host, _)) = new.pop()
    {
        cluster.tolerate(host, KnownFailure::IsolatedPrimarySetsOldDataAside);
    }
    // After a crash of all nodes, only the voters' sync set can prove that a copy is complete.
    let may_crash_all =
        names == ["restart_all"] || cluster.totals.get("defect: DeadAfterOutage") > 0;
    let has_proof =
        cluster.setup.is_synchronous() && cluster.setup.persistence == Persistence::Aof("always");
    ensure!(
        new.is_empty() || may_crash_all && !has_proof,
        "drills {names:?}: data was set aside in {new:?}"
    );
    Ok(())
}

/// Performs a random one of the drills that suit the cluster, and returns its name.
fn perform_one(run: &mut Run, drills: &[Drill]) -> Result<Option<&'static str>, SimError> {
    let Some(shard) = Shard::draw(run)? else {
        return Ok(None);
    };
    let mut drills = drills.to_vec();
    drills.sort_by_cached_key(|_| run.draw.below(1 << 16));
    for (name, drill) in drills {
        let with_name = |error| match error {
            SimError::Wrong(text) => SimError::Wrong(format!("drill {name}: {text}")),
            other => other,
        };
        run.cluster
            .note(shard.primary, format_args!("> trying the drill {name}"));
        if drill(run, &shard).map_err(with_name)? {
            recover(run).map_err(with_name)?;
            check_convergence(&mut run.cluster.world).map_err(with_name)?;
            run.cluster.count(&format!("drill: {name}"));
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Returns the keys of all slots, except those of the drills.
fn served(cluster: &mut Cluster) -> Contents {
    let mut all = Contents::default();
    for host in cluster.hosts_where(|it, _| cluster.world.owns_slots(it)) {
        let (mut keys, world) = (
            Contents::read(&mut cluster.world, host).keys,
            &cluster.world,
        );
        let unsharded = world
            .data(host)
            .map(|it| *it.keyspace().unsharded_databases())
            .unwrap_or_default();
        keys.retain(|(db, key), _| {
            !key.starts_with(KEY_PREFIX.as_bytes())
                && world.owner_of_slot(unsharded.slot_of_key(*db, key)) == Some(host)
        });
        all.keys.extend(keys);
    }
    all
}
