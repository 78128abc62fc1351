//! The check in which one machine of a managed cluster stays broken, and no operator acts.

use core::cell::RefCell;
use core::time::Duration;
use std::collections::BTreeMap;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{CLIENT_PORT, Session, SimError};
use shoal_slots::Instant;

use super::cluster::{Cluster, TIMEOUT};
use super::defect::Defect;
use super::fault::repair_all;
use super::known::Excuse;
use super::layout::CLOSED_MAX;
use super::recovery::{has_slow_disk, time_limit};
use super::run::Run;
use super::survival::may_lose_nodes;
use super::target;

/// The start of the keys that this check and the drills write.
pub(super) const KEY_PREFIX: &str = "drill-";
/// The time for which all writes must succeed. A stalled disk stops them only after two seconds.
const STABLE_TIME: Duration = Duration::from_secs(4);
/// The time without a fault after which the voters trust a successor.
const PROVING_TIME: Duration = Duration::from_secs(3);
/// The number of node timeouts for which a successor keeps its role if it fails before then.
const RESTRAINT_TIMEOUTS: u32 = 150;
const STEP: Duration = Duration::from_millis(50);
/// The number of steps within which a write must succeed.
const REPLY_STEPS: u32 = 5;

/// Ends the random faults, and breaks a machine as soon as the others could do without it.
pub(super) fn break_after_faults(run: &mut Run) -> Result<(), SimError> {
    run.nemesis.cancel_repairs();
    let mut any = run.draw.pick(&run.cluster.hosts());
    let (prefers_primary, deadline) = (!run.draw.one_in(3), run.cluster.world.now() + TIMEOUT);
    let mut slow_at = Duration::ZERO;
    let host = loop {
        let cluster = &mut run.cluster;
        repair_all(cluster)?;
        // A slow operation outlasts the repair of its disk, and can keep a successor from serving.
        if (cluster.hosts().into_iter()).any(|it| has_slow_disk(cluster, it)) {
            slow_at = cluster.world.elapsed();
        }
        let host = cluster
            .primary_of(any)
            .filter(|_| prefers_primary)
            .unwrap_or(any);
        if is_dispensable(cluster, host) {
            break host;
        }
        // An operator's rebalance can have given slots to a node without replicas.
        if cluster.shard_of(host).len() < target::copies(cluster, &run.operator) {
            any = run.draw.pick(&cluster.hosts());
        }
        ensure!(
            cluster.world.now() < deadline,
            "the cluster still depends on {host}{}",
            target::describe(&mut cluster.world)
        );
        run.advance(STEP)?;
    };
    let broken = Broken::start(run, host, slow_at)?;
    match run.draw.one_in(4) {
        true => broken.check_redundancy(run),
        false => Ok(()),
    }
}

/// Returns whether a majority of the voters, and a copy of each shard, remain without `host`.
fn is_dispensable(cluster: &mut Cluster, host: HostId) -> bool {
    let mut others = cluster.shard_of(host);
    others.retain(|it| *it != host);
    let is_unplaced =
        others.is_empty() && cluster.is_member(host) && !cluster.world.owns_slots(host);
    let is_stopping = |it| {
        cluster
            .world
            .data(it)
            .is_none_or(|it| it.is_shutting_down())
    };
    !cluster.hosts().into_iter().any(is_stopping)
        && !cluster
            .hosts()
            .into_iter()
            .any(|it| it != host && has_slow_disk(cluster, it))
        && may_lose_nodes(cluster, &[host])
        && (is_unplaced
            || others.len() > usize::from(cluster.setup.is_synchronous())
                && others.into_iter().any(|it| is_copy(cluster, it)))
}

fn is_copy(cluster: &mut Cluster, host: HostId) -> bool {
    let is_replaced = cluster.world.owns_slots(host) && cluster.primary_of(host) != Some(host);
    let has_data = !is_replaced && cluster.world.has_loaded(host) && cluster.world.is_in_sync(host);
    has_data
        && (!cluster.setup.is_synchronous() || {
            let [state] = cluster.world.peek_replication_info(host, ["sync_state"]);
            state.is_some_and(|it| it == "member" || it == "ok")
        })
}

struct Broken {
    host: HostId,
    defect: Defect,
    since: Instant,
    /// The last acknowledged value of each probe's counter.
    counts: RefCell<BTreeMap<(usize, &'static str), i64>>,
}

impl Broken {
    /// Gives `host` a random defect, and checks that every shard accepts writes within its bound.
    /// `slow_at` is the last time at which a disk was still slow.
    fn start(run: &mut Run, host: HostId, slow_at: Duration) -> Result<Self, SimError> {
        let defect = Defect::draw(&mut run.draw);
        let since = run.cluster.world.now();
        let broken = Self {
            host,
            defect,
            since,
            counts: RefCell::default(),
        };
        run.cluster.run_for(Duration::ZERO)?;
        let machine = run.cluster.machine(host);
        let last_change = (machine.promoted.max(slow_at)).max(machine.faulted.unwrap_or_default());
        let is_new_successor =
            !machine.promoted.is_zero() && run.cluster.world.elapsed() < last_change + PROVING_TIME;
        defect.apply(&mut run.cluster, host)?;
        run.advance_until(TIMEOUT, |Cluster { world, .. }| {
            let loading = world
                .running_hosts()
                .find(|it| *it != host && !world.has_loaded(*it))?;
            Some(format!("{loading} is loading"))
        })?;
        let mut stable_since = run.cluster.world.now();
        // The machine can be the one that has closed a database, or can delay the survey.
        let is_converting =
            run.operator.problem().is_some() && run.cluster.converted_from.is_some();
        let mut limit = defect.outage_max() + CLOSED_MAX * is_converting.into();
        let mut deadline = stable_since + limit;
        let mut restraint = (is_new_successor && defect.needs_quarantine())
            .then(|| run.cluster.setup.node_timeout() * RESTRAINT_TIMEOUTS);
        while run.cluster.world.now() < stable_since + STABLE_TIME {
            if let Some(refusal) = broken.find_refusal(run)? {
                stable_since = run.cluster.world.now();
                // The voters can commit the closing after the operator has lost its connection.
                if limit == defect.outage_max() && !run.cluster.layout.closed.is_empty() {
                    limit += CLOSED_MAX;
                    deadline += CLOSED_MAX;
                }
                if let Some(restraint) = restraint.take_if(|_| stable_since >= deadline) {
                    run.cluster.tolerate(host, Excuse::FaultAfterFailover);
                    deadline += restraint;
                }
                ensure!(
                    stable_since < deadline,
                    "{limit:?} after {defect:?} at {host}, a write gets {refusal}{}",
                    target::describe(&mut run.cluster.world)
                );
            }
        }
        Ok(broken)
    }

    fn sustain(&self, cluster: &mut Cluster) -> Result<(), SimError> {
        let lasted = cluster.world.now().since(self.since);
        self.defect.sustain(cluster, self.host, lasted)
    }

    /// Starts a spare, and checks that each shard gets its copies on working machines.
    fn check_redundancy(&self, run: &mut Run) -> Result<(), SimError> {
        // An operator's rebalance that is still running would give slots to the spare.
        let deadline = run.cluster.world.now() + time_limit(&run.cluster);
        while run.operator.has_tool() {
            ensure!(
                run.cluster.world.now() < deadline,
                "a lifecycle command does not end"
            );
            self.find_refusal(run)?;
        }
        let shards = run
            .cluster
            .world
            .newest_record()
            .map_or(0, |it| it.shards().len());
        let needed = shards * target::copies(&run.cluster, &run.operator);
        // An operator's rebalance can have given slots to nodes without replicas.
        for _ in 0..=needed.saturating_sub(run.cluster.hosts().len()) {
            let spare = run.cluster.add_machine();
            self.sustain(&mut run.cluster)?;
            run.cluster.record(spare, "check: redundancy with a spare");
            run.cluster.start(spare)?;
        }
        let deadline = run.cluster.world.now() + time_limit(&run.cluster);
        while let Some(primary) = self.find_short_shard(run) {
            ensure!(
                run.cluster.world.now() < deadline,
                "after {:?} at {}, the shard of {primary} lacks a copy{}",
                self.defect,
                self.host,
                target::describe(&mut run.cluster.world)
            );
            self.find_refusal(run)?;
        }
        Ok(())
    }

    fn find_short_shard(&self, run: &mut Run) -> Option<HostId> {
        let (wanted, cluster) = (
            target::copies(&run.cluster, &run.operator),
            &mut run.cluster,
        );
        let is_usable = self.defect.leaves_a_copy(cluster.setup.is_synchronous());
        let owners = cluster
            .probes()
            .map(|(db, tag)| cluster.owner_of(db, tag).unwrap_or(self.host));
        owners.into_iter().find(|primary| {
            let mut copies = cluster.shard_of(*primary);
            copies.retain(|it| (*it != self.host || is_usable) && is_copy(cluster, *it));
            copies.len() < wanted
        })
    }

    /// Writes to each shard that has one of the probes, and describes a failure.
    fn find_refusal(&self, run: &mut Run) -> Result<Option<String>, SimError> {
        // A session bypasses the network.
        let is_cut = matches!(
            self.defect,
            Defect::BlockedPort(CLIENT_PORT) | Defect::Flapping(_)
        );
        let is_reachable = |owner: &HostId| *owner != self.host || !is_cut;
        let probes = run.cluster.probes();
        let sessions = probes.map(|(db, tag)| {
            let owner = run.cluster.owner_of(db, tag).filter(is_reachable)?;
            let key = format!("{KEY_PREFIX}alive{{{tag}}}");
            Session::open_in(&mut run.cluster.world, owner, db, &[&["INCR", &key]])
        });
        for _ in 0..REPLY_STEPS {
            run.advance(STEP)?;
            self.sustain(&mut run.cluster)?;
        }
        let replies = sessions.map(|session| {
            let (mut session, world) = (session?, &mut run.cluster.world);
            let reply = session.poll_reply(world);
            session.disconnect(world);
            reply
        });
        // No fault follows the restart, so even an asynchronous shard must keep these writes.
        for (probe, reply) in probes.into_iter().zip(&replies) {
            if let (Defect::CrashInFailover(_), Some(Frame::Integer(count))) = (self.defect, reply)
            {
                let earlier = self.counts.borrow_mut().insert(probe, *count);
                ensure!(
                    earlier < Some(*count),
                    "after {:?} at {}, a counter has gone from {earlier:?} to {count}",
                    self.defect,
                    self.host
                );
            }
        }
        let failed = replies
            .iter()
            .find(|it| it.as_ref().is_none_or(|it| it.as_error().is_some()));
        Ok(failed.map(|it| format!("{it:?}")))
    }
}
