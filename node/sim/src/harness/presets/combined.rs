//! The run that draws from every configuration, workload, fault and operation.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_simnet::HostId;
use shoal_simworld::{Draw, Outcome, SimError};
use shoal_slots::SyncMode;

use super::conversions::draw_convertible;
use super::rounds::{GRACE, draw_schedule};
use crate::harness::cluster::{Cluster, TAGS};
use crate::harness::full_disks::check_full_disks;
use crate::harness::known;
use crate::harness::plan::Plan;
use crate::harness::setup::{Caution, Management, Persistence, Policy, Setup};
use crate::harness::workloads::{
    self, Archived, Backups, Collections, Edits, Filler, Lists, PROXY_USER, Proxied, Revocations,
    Scratch, Sizes, Specimens, Tally, Units, Unsharded, Witnesses, Workloads,
};

/// A randomized run that combines all features, and checks that no node destroys the last copy of
/// a write.
///
/// The seed chooses a cluster that is managed or not, with voters or without, with either mode of
/// replication, and with no persistence, snapshots or an AOF. Memory may be finite, one node may be
/// smaller than the others, and the keys may be concentrated in a few hash tags. The clients are a
/// subset of those of the other runs, including the clients of proxies. Most faults and operations
/// follow the success of the previous one within a node timeout. Most managed clusters have
/// unsharded databases, and an operator may convert databases while clients write to them.
///
/// Besides the checks of its clients, the run checks that:
///
/// - A write that every replica has acknowledged always has a copy, in memory or in a file, which
///   may be one that a node has set aside.
/// - Every acknowledged write is served, unless [an event excuses its loss](crate#lost-writes).
/// - With persistence, such a write always has a file once it has had one.
/// - Without a fault, no node sets data aside.
/// - A full node applies every script and transaction whole, or not at all.
/// - No plan of the autopilot or of a lifecycle command fills a primary, or makes it evict keys.
/// - Every key is in the slot that the last layout of the databases gives it.
/// - Each slot that is restored from a continuous archive has a state of the second before the
///   requested time. Each slot of a standby has a state from the time applied on, and a standby
///   never gives up a key that its source has kept.
/// - An import or a restore that succeeds has all data, whatever has happened to its target.
/// - The cluster recovers, with the operator's help where the manual asks for that. The autopilot
///   then reaches its target.
/// - The nodes keep [the documented bounds](crate#bounds).
///
/// Only a fault, or an operator's command that accepts a loss, may remove the last copy.
#[derive(Clone, Debug)]
pub struct CombinedRun {
    seed: u64,
}

/// The result and statistics of a [`CombinedRun`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CombinedOutcome {
    /// The result of the checks.
    pub outcome: Outcome,
    /// How often each kind of setup, fault, operation and check occurred. The names are for people,
    /// and may change.
    pub counts: BTreeMap<String, u64>,
}

impl CombinedOutcome {
    pub(super) fn of(plan: &Plan) -> Self {
        let totals = plan.execute();
        Self {
            outcome: totals.outcome,
            counts: totals.counts,
        }
    }
}

impl CombinedRun {
    /// Creates the run for `seed`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self { seed }
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> CombinedOutcome {
        CombinedOutcome::of(&self.plan())
    }

    /// Describes an excuse that is too frequent in the summed `counts` of some `runs`.
    #[doc(hidden)]
    #[must_use]
    pub fn find_excess(counts: &BTreeMap<String, u64>, runs: u64) -> Option<String> {
        known::find_excess(counts, runs)
    }

    pub(super) fn plan(&self) -> Plan {
        self.draw_plan(&mut Draw::new(self.seed ^ 0xC0B1_2ED0))
    }

    pub(super) fn draw_plan(&self, draw: &mut Draw) -> Plan {
        let mut setup = draw_setup(draw);
        let is_finite = draw.one_in(if setup.management.is_some() { 2 } else { 3 });
        let sizes = is_finite.then(|| draw_sizes(draw));
        if is_finite {
            let volatile = draw.pick(&["volatile-ttl", "volatile-lru", "volatile-random"]);
            let any = draw.pick(&[
                "allkeys-lru",
                "allkeys-lru",
                "allkeys-lfu",
                "allkeys-random",
            ]);
            let policy = draw.pick(&["noeviction", "noeviction", any, any, volatile]);
            (setup.evicts, setup.evicts_volatile) = (policy == any, policy == volatile);
            setup.set("maxmemory-policy", policy);
            setup.options.conf += "maxmemory-rss auto\nrepl-backlog-size 16kb\n";
        }
        // The histograms of thirty commands would take more of `maxmemory` than the keys.
        if sizes.is_some_and(|it| !it.uses_budget) {
            setup.set("latency-tracking", "no");
        }
        setup.has_short_turns = self.seed % 3 == 1;
        if self.seed % 2 == 1 {
            setup.options.conf += "audit-log audit.log\naudit-commands \"+@all -@read\"\n";
        }
        let layouts = &mut Draw::new(self.seed ^ 0xDA7A_BA5E);
        if setup.management.is_some() && !layouts.one_in(3) {
            setup.unsharded = (layouts.pick(&[0, 1, 1])..=3).collect();
            setup.set("cluster-unsharded-databases", setup.unsharded);
        }
        if draw.one_in(4) {
            setup.scratch_db = Some(setup.database_count());
            setup.set("cluster-databases", setup.database_count());
        }
        if let Some(management) = setup.management.as_mut().filter(|_| layouts.below(5) < 2) {
            management.policy.shards = Some(1);
            setup.set("cluster-autopilot-shards", 1);
            setup.convertible = draw_convertible(&setup, sizes, layouts);
        } else if setup.has_unsharded() && sizes.is_none_or(|it| it.is_shared) {
            setup.converts_empty = layouts.one_in(2);
        }
        let has_proxies = draw.one_in(if setup.has_unsharded() { 2 } else { 4 });
        combine(self.seed, setup, sizes, has_proxies, draw)
    }
}

pub(super) fn draw_sizes(draw: &mut Draw) -> Sizes {
    Sizes {
        percent: draw.pick(&[40, 60, 70]),
        has_small_node: draw.one_in(3),
        uses_budget: !draw.one_in(3),
        is_shared: !draw.one_in(3),
    }
}

/// Draws the incidents and the clients for a setup. `sizes` makes its memory finite.
pub(super) fn combine(
    seed: u64,
    mut setup: Setup,
    sizes: Option<Sizes>,
    has_proxies: bool,
    draw: &mut Draw,
) -> Plan {
    if !draw.one_in(3) {
        // Runs with finite memory have much more data.
        let len = if sizes.is_some() { 32 << 10 } else { 2 << 10 };
        setup.small_sizes = (draw.below(u32::MAX), len);
    }
    // The archive and the copies take longer than everything else.
    setup.has_archive = draw.one_in(if setup.convertible.is_empty() { 4 } else { 2 });
    let schedule = draw_schedule(&setup, draw);
    let mut plan = Plan::new(seed, setup, schedule, move |cluster, draw| {
        start_workloads(cluster, draw, sizes, has_proxies)
    });
    plan.finish = check_full_disks;
    plan
}

fn draw_setup(draw: &mut Draw) -> Setup {
    let (is_managed, is_synchronous) = (draw.one_in(3), draw.one_in(3));
    let (shards, copies) = match (is_managed, is_synchronous) {
        (true, _) => (1, draw.pick(&[3, 3, 4, 4, 5])),
        (false, true) => draw.pick(&[(1, 2), (1, 3), (1, 3), (2, 2), (2, 3)]),
        (false, false) => draw.pick(&[(1, 2), (1, 3), (2, 2), (2, 2), (3, 1), (3, 2)]),
    };
    let mut setup = Setup::draw(draw, (shards, copies));
    setup.tick = Duration::from_millis(10);
    setup.caution = draw.pick(&[Caution::None, Caution::Proof]);
    setup.options.conf += PROXY_USER;
    // The other half of the runs has the defaults, as most users do.
    if draw.one_in(2) {
        setup.draw_options(draw);
    }
    setup.set("cluster-lost-data-patience", draw.pick(&[2, 10]));
    let snapshots = Persistence::Snapshots(draw.pick(&["2 1", "3600 1", "3600 1"]));
    let aof = Persistence::Aof(draw.pick(&["always", "everysec"]));
    setup.persist(draw.pick(&[Persistence::None, snapshots, snapshots, aof, aof]));
    if is_synchronous {
        setup.synchronize(SyncMode::Yes, draw.below(2));
        setup.set("sync-read-lease", draw.pick(&[0, 0, 100, 400]));
        setup.set("sync-promote-newest-copy", draw.pick(&["no", "yes", "yes"]));
        if is_managed {
            // Above the node timeout, the autopilot's removal of a replica would close clients.
            setup.set("sync-replica-timeout", 300);
        }
        if !is_managed && copies == 3 && !draw.one_in(3) {
            setup
                .own_conf
                .push((HostId(setup.options.nodes - 1), "sync-eligible no\n".into()));
        }
    } else if setup.arbiter.is_none() {
        setup.voters = draw.pick(&[0, 3]);
    }
    let files_max = draw.pick(&[0, 1, 4, 4, 4, 4, 4, 4]);
    setup.sets_aside = files_max > 0;
    setup.set("set-aside-max-files", files_max);
    if is_managed {
        let mut policy = Policy::draw(draw, None);
        policy.replicas = draw.pick(&[0, 1, 1]);
        let (zones, has_hostnames) = (draw.pick(&[0, 3]), draw.one_in(2));
        setup.manage(Management {
            zones,
            has_hostnames,
            policy,
            fixed_shards: None,
            grace: GRACE,
        });
    }
    setup
}

fn start_workloads(
    cluster: &mut Cluster,
    draw: &mut Draw,
    memory: Option<Sizes>,
    has_proxies: bool,
) -> Result<Workloads, SimError> {
    let is_managed = cluster.setup.management.is_some();
    let has_unsharded = cluster.setup.has_unsharded();
    // A managed cluster has formed on a fast network.
    cluster.world.network_mut().faults_mut().delay_max = cluster.setup.network_delay;
    let is_idle = !has_proxies && draw.one_in(5);
    let mut all: Workloads = vec![Box::new(Witnesses::start(cluster, draw, memory, is_idle)?)];
    // The check of the plans' sizes needs data and buffers that hardly change.
    let has_room = memory.is_none_or(|it| it.is_shared);
    let has_archive = cluster.setup.has_archive;
    let archived = has_archive.then(|| Archived::start(cluster)).transpose()?;
    let is_busy = has_room && !is_idle;
    let has_proxies = has_proxies && is_busy;
    let [has_lists, has_commands, has_collections] =
        [4, 3, 4].map(|odds| is_busy && draw.one_in(odds));
    let is_full = is_busy && memory.is_some() && !draw.one_in(4);
    if !is_idle {
        all.push(Box::new(Tally::new(cluster, draw)));
    }
    if has_collections {
        all.push(Box::new(Collections::new(cluster, draw)));
    }
    if is_busy && draw.one_in(2) {
        all.push(Box::new(Specimens::new(draw)));
    }
    if is_full {
        all.push(Box::new(Filler::new(draw)));
        all.push(Box::new(Units::new(draw)));
    }
    if let Some(db) = cluster.setup.scratch_db.filter(|_| is_busy) {
        for tag in TAGS {
            all.push(Box::new(Scratch::new(tag, db, cluster)));
        }
    }
    if has_commands {
        all.extend(workloads::random_commands(cluster, draw, false)?);
    }
    if cluster.setup.persistence != Persistence::None && draw.one_in(3) {
        all.push(Box::new(Backups::default()));
    }
    if has_proxies {
        all.push(Box::new(Proxied::start(cluster, draw, true)?));
    }
    if has_unsharded && !is_idle {
        all.push(Box::new(Unsharded::new(cluster, draw)));
    }
    if has_lists {
        all.push(Box::new(Lists::busy(cluster, draw, false)));
    }
    if is_managed {
        all.push(Box::new(Edits::default()));
        all.push(Box::new(Revocations::default()));
    }
    if let Some(archived) = archived {
        all.push(Box::new(archived));
    }
    let setup = &cluster.setup;
    let features = [
        ("full memory", is_full),
        (
            "full memory, archive, proxies and commands",
            is_full && has_archive && has_proxies && has_commands,
        ),
        ("archive", has_archive),
        ("managed", is_managed),
        ("no voters", setup.voters == 0 && !is_managed),
        ("synchronous", setup.is_synchronous()),
        ("no persistence", setup.persistence == Persistence::None),
        (
            "snapshots",
            matches!(setup.persistence, Persistence::Snapshots(_)),
        ),
        ("AOF", setup.has_aof()),
        ("finite memory", memory.is_some()),
        ("a small node", cluster.memory.has_small_nodes()),
        ("idle", is_idle),
        ("small sizes", setup.small_sizes.0 != 0),
        ("short turns", setup.has_short_turns),
        ("random commands", has_commands),
        ("proxies", has_proxies),
        ("unsharded databases", has_unsharded),
        ("unsharded database 0", setup.unsharded.contains(0)),
        ("managed with proxies", is_managed && has_proxies),
    ];
    for (name, is_used) in features {
        cluster
            .totals
            .add(&format!("setup: {name}"), is_used.into());
    }
    Ok(all)
}
