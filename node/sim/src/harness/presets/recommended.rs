//! The faults, clients and checks of the combined runs, on the recommended configuration file.

use core::time::Duration;

use shoal_config::Config;
use shoal_simworld::{SECRET, parse};

use super::combined::{combine, draw_sizes};
use super::conversions::draw_convertible;
use super::rounds::draw_schedule;
use super::*;
use crate::harness::setup::SEED_NAME;
use crate::harness::workloads::{PROXY_USER, Sizes, Tally, Witnesses};

const CONF: &str = include_str!("recommended.conf");
/// The factor by which all [`TIMERS`] are shorter than in production.
const SPEEDUP: u64 = 10;
const TIMERS: [&str; 13] = [
    "cluster-autopilot-grace",
    "cluster-blacklist-ttl",
    "cluster-manual-failover-timeout",
    "cluster-node-timeout",
    "cluster-replica-migration-delay",
    "proxy-hold-timeout",
    "repl-backlog-ttl",
    "repl-lag-patience",
    "repl-ping-replica-period",
    "repl-timeout",
    "shutdown-timeout",
    "sync-read-lease",
    "sync-replica-timeout",
];

/// A randomized run of nodes that load `recommended.conf`, the configuration for production.
///
/// Odd seeds enable the file's lines for synchronous replication. Every node has a memory budget,
/// and most runs have proxies. The faults, the other clients and the checks are those
/// of a [`CombinedRun`].
///
/// A quarter of the seeds each convert databases, state a number of shards after the founding, and
/// add the line `cluster-autopilot-shards 2` to the file.
///
/// Otherwise, the run sets only addresses, zones and sizes, and divides all timeouts by ten. Its nodes
/// compare their copies every second. They also accept clients without a password, and the `DEBUG`
/// command that forces a full resync.
#[derive(Clone, Debug)]
pub struct RecommendedRun {
    seed: u64,
    is_unattended: bool,
}

/// The way in which a cluster gets further shards, besides the random operations.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Growth {
    Unplanned,
    /// The operator converts databases first.
    Converted,
    /// The operator states a number once the cluster is founded. All databases stay unsharded.
    Stated,
    /// The file states a number, so that database 0 starts sharded.
    Configured,
}

impl RecommendedRun {
    /// Creates the run for `seed`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self {
            seed,
            is_unattended: false,
        }
    }

    /// Leaves one machine broken after the random faults, and lets no operator intervene. Every shard
    /// must accept writes within a bound, and regain its copies if there is a spare.
    ///
    /// The faults then cost no machine its files, because that would be a second broken machine. To
    /// allow more seeds, the only clients are two that check for lost writes.
    #[must_use]
    pub const fn with_broken_machine(mut self) -> Self {
        self.is_unattended = true;
        self
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> Outcome {
        self.plan().execute().outcome
    }

    /// Like [`Self::run`], with the statistics of a combined run.
    #[doc(hidden)]
    #[must_use]
    pub fn run_with_counts(&self) -> CombinedOutcome {
        CombinedOutcome::of(&self.plan())
    }

    pub(super) fn plan(&self) -> Plan {
        self.draw_plan(&mut Draw::new(self.seed ^ 0x2EC0_33E0))
    }

    pub(super) fn draw_plan(&self, draw: &mut Draw) -> Plan {
        let (is_synchronous, growth) = (self.seed % 2 == 1, self.growth());
        let mut setup = draw_setup(draw, &self.file(), growth);
        setup.stated_shards = (growth == Growth::Stated).then(|| {
            if is_synchronous {
                2
            } else {
                draw.pick(&[2, 3])
            }
        });
        if self.is_unattended {
            if growth == Growth::Converted {
                setup.convertible = draw_convertible(&setup, None, draw);
            }
            return unattended(self.seed, setup, draw);
        }
        let sizes = Sizes {
            uses_budget: true,
            is_shared: !draw.one_in(4),
            has_small_node: false,
            ..draw_sizes(draw)
        };
        if growth == Growth::Converted {
            setup.convertible = draw_convertible(&setup, Some(sizes), draw);
        }
        combine(self.seed, setup, Some(sizes), true, draw)
    }

    fn file(&self) -> String {
        let mut file = shipped_file(self.seed % 2 == 1);
        if self.growth() == Growth::Configured {
            file += "cluster-autopilot-shards 2\n";
        }
        file
    }

    const fn growth(&self) -> Growth {
        use Growth::*;
        [Unplanned, Converted, Stated, Configured][(self.seed / 2 % 4) as usize]
    }
}

fn unattended(seed: u64, mut setup: Setup, draw: &mut Draw) -> Plan {
    use crate::harness::fault::Fault::{DamageFile, Destroy, LoseFiles, Wipe};
    use crate::harness::operation::Operation::{Drain, MergeShard, Replicate, Retarget};
    use crate::harness::schedule::Incident::{Fault, Operation};
    setup.is_unattended = true;
    let mut schedule = draw_schedule(&setup, draw);
    // These operations can leave a shard without a second copy.
    schedule.retain(|it| {
        !matches!(
            it.incident,
            Fault(LoseFiles | DamageFile | Wipe | Destroy)
                | Operation(Drain | MergeShard | Replicate | Retarget)
        )
    });
    Plan::new(seed, setup, schedule, |cluster, draw| {
        cluster.world.network_mut().faults_mut().delay_max = cluster.setup.network_delay;
        Ok(vec![
            Box::new(Witnesses::start(cluster, draw, None, false)?),
            Box::new(Tally::new(cluster, draw)),
        ])
    })
}

/// Returns the completed file, with or without the lines that it offers as its one choice.
fn shipped_file(is_synchronous: bool) -> String {
    let paragraphs = CONF.split_inclusive("\n\n").map(|text| {
        match is_synchronous && text.starts_with("# The one choice") {
            true => text.replace("\n# ", "\n"),
            false => text.into(),
        }
    });
    format!(
        "{}cluster-name simulated\ncluster-founders node-0 node-1 node-2\n\
         cluster-seeds {SEED_NAME}\ncluster-auth-secret {SECRET}\n",
        String::from_iter(paragraphs)
    )
}

/// Describes a cluster of one shard with the file as it is shipped.
#[cfg(test)]
pub(crate) fn recommended_setup(draw: &mut Draw, is_synchronous: bool) -> Setup {
    draw_setup(draw, &shipped_file(is_synchronous), Growth::Unplanned)
}

/// Describes the cluster that `file` configures.
fn draw_setup(draw: &mut Draw, file: &str, growth: Growth) -> Setup {
    // If the file is invalid, the nodes report that when they start.
    let config = parse(file).unwrap_or_default();
    let number = |name| value(&config, name).parse::<u64>().ok();
    let scaled = |name| number(name).unwrap_or(0) / SPEEDUP;
    let nodes = match growth {
        Growth::Stated | Growth::Configured => 6,
        _ => draw.pick(&[3, 3, 3, 4]),
    };
    let mut setup = Setup::draw(draw, (1, nodes));
    (setup.caution, setup.tick) = (Caution::Proof, Duration::from_millis(10));
    // The first line restores a default that other simulated nodes change.
    setup.options.conf =
        format!("cluster-allow-reads-when-down no\n{file}{PROXY_USER}repl-backlog-size 16kb\n");
    TIMERS
        .into_iter()
        .for_each(|name| setup.set(name, scaled(name)));
    setup.set("repl-compare-interval", 1);
    setup.options.node_timeout = Duration::from_millis(scaled("cluster-node-timeout"));
    setup.unsharded = (usize::from(growth == Growth::Configured)..16).collect();
    let sync = config.sync_options();
    (setup.mode, setup.min_sync_replicas) = (sync.mode, sync.min_replicas.into());
    setup.persistence = Persistence::Aof(match &*value(&config, "appendfsync") {
        "always" => "always",
        _ => "everysec",
    });
    setup.management = Some(Management {
        zones: draw.pick(&[0, 0, 3]),
        has_hostnames: draw.one_in(3),
        policy: Policy {
            shards: Some(number("cluster-autopilot-shards").unwrap_or(1) as usize),
            replicas: number("cluster-autopilot-replicas").unwrap_or(0) as usize,
            balance: "slots",
        },
        fixed_shards: None,
        grace: Duration::from_secs(scaled("cluster-autopilot-grace")),
    });
    setup
}

fn value(config: &Config, name: &str) -> String {
    let (_, value) = config.get(&[name.as_bytes()]).pop().unwrap_or_default();
    String::from_utf8_lossy(&value).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_simworld::config;

    #[test]
    fn simulated_nodes_differ_from_the_file_only_in_addresses_sizes_and_timers() {
        let allowed = "port repl-backlog-size repl-compare-interval repl-ping-slave-period \
                       protected-mode enable-debug-command";
        for seed in 0..8 {
            let setup = RecommendedRun::from_seed(seed).plan().setup;
            assert_eq!(setup.is_synchronous(), seed % 2 == 1);
            let shipped = parse(&RecommendedRun::from_seed(seed).file()).unwrap();
            let simulated = config(setup.node_timeout(), &setup.options.conf).unwrap();
            // `*` omits hidden options.
            let listed = simulated
                .get(&[b"*"])
                .into_iter()
                .map(|it| String::from_utf8(it.0).unwrap());
            let set = setup
                .options
                .conf
                .lines()
                .filter_map(|it| Some(it.split_once(' ')?.0.to_owned()));
            for name in listed
                .chain(set)
                .filter(|name| allowed.split(' ').all(|it| it != name))
            {
                let mut found = value(&simulated, &name);
                if TIMERS.contains(&&*name) {
                    found = (found.parse::<u64>().unwrap() * SPEEDUP).to_string();
                }
                assert_eq!(found, value(&shipped, &name), "{name}");
            }
        }
    }
}
