//! *Drills*: scripted tests of single events whose outcome and duration the manual promises.
//!
//! No other fault interferes, so a drill must succeed in time. Each runs in the kinds of cluster
//! that its row lists. `SHOAL_DRILL_SEED` selects other timings, nodes and variants.

mod apply;
mod autopilot;
mod clients;
mod clusters;
mod disks;
mod failovers;
mod last_copies;
mod proxy;
mod replication;
mod settings;
mod shard;
mod slots;

use shoal_simworld::{Contents, Draw, check_convergence};

use super::cluster::Cluster;
use super::plan::Plan;
use super::recovery::recover;
use super::run::Run;
use super::set_aside;
use super::workloads::{Collections, Specimens, Witnesses};
use clusters::Kind;
use shard::{KEY_PREFIX, Performed, Shard};

type Drill = fn(&mut Run, &Shard) -> Performed;

/// Defines a test for each drill, which `$perform` runs in each of its kinds of cluster.
macro_rules! drills {
    ($perform:ident: $($module:ident::$name:ident: $($kind:ident),+;)*) => {$(
        #[test]
        fn $name() {
            run_in(&[$(Kind::$kind),+], |run| $perform(run, $module::$name));
        }
    )*};
}

drills! {
    perform_without_loss:
    apply::apply_files: Recommended, Managed, RecommendedSync;
    autopilot::replace_voters: Recommended, Managed, RecommendedSync;
    clients::publish: Plain, RecommendedSync;
    disks::delay_syncs: Voters;
    disks::fail_writes: Voters, Plain;
    disks::restart_all: Recommended, Plain, Voters, Synchronous, Managed, RecommendedSync;
    disks::rewrite_slowly: Voters, RecommendedSync;
    failovers::interrupt_commit: Voters, RecommendedSync;
    failovers::isolate_primary: Recommended, Plain, Voters, Synchronous;
    failovers::leave_unfit_replicas: Voters, Plain, Synchronous;
    proxy::lose_unconfirmed_link: Plain, Recommended;
    proxy::migrate_behind_proxy: Plain, Synchronous, Managed;
    replication::expire: Recommended, Plain, Synchronous;
    replication::propagate_units: Recommended, Synchronous;
    replication::read_stream_slowly: Recommended, Plain;
    settings::recreate_user: Recommended, Managed;
    slots::migrate_key_by_key: Plain, Voters;
}

// These drills take data from the clients.
drills! {
    perform:
    last_copies::corrupt_memory: Recommended, Voters, Synchronous, RecommendedSync;
    last_copies::roll_primary_back: Plain, Voters;
    last_copies::steal_slot: Plain, Voters;
    proxy::flush_behind_proxy: Plain, Managed;
}

fn run_in(kinds: &[Kind], drill: fn(&mut Run) -> Performed) {
    let first = std::env::var("SHOAL_DRILL_SEED").map_or(0, |text| {
        text.parse().expect("SHOAL_DRILL_SEED is a number")
    });
    for (seed, kind) in (first..).zip(kinds) {
        let setup = kind.setup(&mut Draw::new(seed));
        let mut plan = Plan::new(seed, setup, Vec::new(), |cluster, draw| {
            Ok(vec![
                Box::new(Witnesses::start(cluster, draw, None, false)?),
                Box::new(Collections::new(cluster, draw)),
                Box::new(Specimens::new(draw)),
            ])
        });
        plan.finish = drill;
        let outcome = plan.execute().outcome;
        if let Err(error) = outcome.result {
            panic!("{}\n{kind:?}: {error}", outcome.log);
        }
    }
}

fn perform(run: &mut Run, drill: Drill) -> Performed {
    // A voter votes for a shard at most once in two node timeouts.
    run.advance(run.cluster.setup.node_timeout() * 2)?;
    let shard = Shard::draw(run)?;
    drill(run, &shard)?;
    recover(run)?;
    check_convergence(&mut run.cluster.world)
}

/// Also checks that the drill changes no data except its own keys, and sets none aside.
fn perform_without_loss(run: &mut Run, drill: Drill) -> Performed {
    let before = served(&mut run.cluster);
    perform(run, drill)?;
    let cluster = &mut run.cluster;
    let difference = before.difference_at(&served(cluster), cluster.unix_time());
    ensure!(difference.is_none(), "the data has changed: {difference:?}");
    let mut files = set_aside::files(cluster);
    files.retain(|(_, path)| !path.starts_with("forgotten-"));
    ensure!(files.is_empty(), "data was set aside in {files:?}");
    Ok(())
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
