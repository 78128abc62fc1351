//! Clients on the simulated network that append to lists and read them.

use core::time::Duration;

use shoal_simworld::{Draw, LOGIN, List, SimError, Workload as Kind};
use shoal_slots::{Slot, SlotSet, SyncMode};

use super::Workload;
use crate::harness::cluster::Cluster;
use crate::harness::layout::Place;
use crate::harness::losses::ANY_TIME;

/// Checks that the history of each list is linearizable, and that no acknowledged entry is lost.
pub(crate) struct Lists {
    /// Whether that must hold even for writes that asynchronous replication may lose.
    is_strict: bool,
}

impl Lists {
    /// Starts one client for each of `lists`, which logs in and pauses for up to 400 ms.
    pub(crate) fn logged_in(cluster: &mut Cluster, lists: usize) -> Result<Self, SimError> {
        let (user, password) = (LOGIN[0], format!(">{}", LOGIN[1]));
        let create = ["ACL", "SETUSER", user, "on", &password, "~*", "+@all"];
        cluster.ask_owner(Slot::of_key(b""), &create)?;
        for list in 0..lists {
            (cluster.world).add_appender(list, Kind::LoggedIn, Duration::from_millis(400));
        }
        Ok(Self::register(cluster, false))
    }

    /// Starts writers, and readers of the primary and the replicas, for one list per shard.
    pub(crate) fn busy(cluster: &mut Cluster, draw: &mut Draw, is_strict: bool) -> Self {
        use Kind::*;
        let kinds = match cluster.setup.mode {
            SyncMode::No if is_strict => [Mixed, Mixed, Mixed, ReplicaReads],
            // A former primary can serve a stale read even after a planned failover.
            SyncMode::No => [Appends; 4],
            SyncMode::OptIn => [OptedIn, OptedIn, OptedOut, OptedInReplicaReads],
            _ => [Mixed, Mixed, draw.pick(&[Mixed, OptedOut]), ReplicaReads],
        };
        let shards = usize::from(cluster.setup.shards);
        let think = Duration::from_millis(120);
        for (list, kind) in (0..shards).flat_map(|list| kinds.map(|kind| (list, kind))) {
            cluster.world.add_appender(list, kind, think);
        }
        // With leases, each shard has a second list, whose reader and writer a fault can separate.
        for list in (shards..2 * shards).filter(|_| cluster.setup.slowest_clock.is_some()) {
            cluster.world.add_appender(list, Reads, think);
            cluster.world.add_appender(list, OptedIn, think);
        }
        Self::register(cluster, is_strict)
    }

    fn register(cluster: &mut Cluster, is_strict: bool) -> Self {
        let lists = cluster.world.clients.appenders.lists.iter();
        cluster
            .busy
            .extend(lists.map(|it| vec![Place::of_slot(it.slot())]));
        Self { is_strict }
    }
}

impl Workload for Lists {
    fn stop(&mut self, cluster: &mut Cluster) {
        // Clients must not see the state that an unclean failover restores.
        cluster.world.stop_appenders();
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        // A lost write is the worse fault, so a stale read of one list must not hide it in another.
        let mut anomaly = Ok(());
        for index in 0..cluster.world.clients.appenders.lists.len() {
            let place = Place::of_slot(cluster.world.clients.appenders.lists[index].slot());
            let is_checked = self.is_strict || !cluster.losses.excuses(place, ANY_TIME);
            if !cluster.abandoned.contains(cluster.slot_of(place)) {
                let mut lost = cluster.world.find_lost_entries(index)?;
                lost.retain(|it| self.is_strict || !cluster.losses.excuses(place, it.1));
                ensure!(
                    lost.is_empty(),
                    "list {index} lost the acknowledged entries {lost:?}"
                );
                cluster
                    .totals
                    .add("check: a linearizable list", is_checked.into());
            }
            let list = &mut cluster.world.clients.appenders.lists[index];
            anomaly = anomaly.and(match is_checked {
                true => list.check(),
                false => list.check_replies(),
            });
            let totals = &mut cluster.totals;
            totals.outcome.acknowledged += list.acknowledged();
            totals.add("check: read of a replica", list.stale_reads);
            // The hash tag keeps the key of the next round in the same slot.
            *list = List::new(format!("{}+", list.key));
        }
        anomaly.map_err(SimError::Wrong)
    }

    fn resume(&mut self, cluster: &mut Cluster) {
        cluster.abandoned = SlotSet::new();
        cluster.world.clients.appenders.resume();
    }
}
