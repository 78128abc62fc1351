//! Plain clients behind proxies.

use shoal_core::Extensions;
use shoal_slots::SyncMode;

use super::*;
use crate::harness::checks;
use crate::harness::workloads::{PROXY_USER, Proxied};

/// A randomized run in which clients without cluster support use two proxies, which run inside
/// nodes or on their own hosts.
///
/// Every run has planned failovers and slot migrations. Two runs in three also have *outages*:
/// crashes, freezes and partitions of nodes and proxies, and resets of their links. In one run in
/// four, the nodes lack `CLIENT ORDERED`, as Redis and Valkey do.
///
/// The run checks that:
///
/// - No write executes twice, and none that was answered with an error has executed.
/// - A client's commands on one slot, or all of them in strict order, execute in the order sent.
/// - No redirection of a node reaches a client, and every error that a script makes up does.
/// - With synchronous replication, the history of each list is linearizable.
/// - With synchronous replication or without outages, no acknowledged write, popped element or
///   update under `WATCH` is lost, and `SCAN` and `KEYS` return every key that existed throughout,
///   unless they overlap a key-by-key migration.
/// - Without outages, no client gets an error, except `TRYAGAIN` for a streamed request. A client is
///   closed only by `CLIENT KILL`, `timeout` or a graceful stop of its proxy, or if it is a
///   subscriber and a slot has changed its owner. A stop loses no popped element.
/// - `WAIT`, messages, `PING` and the commands of departed clients behave as on a standalone server,
///   with the [exceptions](crate#proxies) that a failover needs.
/// - After the last repair, commands succeed again, and the cache of a tracking client is current.
/// - Without clients, the proxies and the nodes release their links and their memory.
///
/// ```
/// let report = shoal_sim::ProxyRun::from_seed(1).run();
/// assert_eq!(report.outcome.result, Ok(()));
/// ```
#[derive(Clone, Debug)]
pub struct ProxyRun {
    seed: u64,
    mode: SyncMode,
    /// An `Option`, so that the constructor can be `const`.
    extensions: Option<Extensions>,
}

/// The result and statistics of a [`ProxyRun`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ProxyOutcome {
    /// The result of the checks. `acknowledged` counts the appends, and `moved` each move of a
    /// slot with keys.
    pub outcome: Outcome,
    /// Whether the run required every acknowledged write to survive until its end.
    pub is_lossless: bool,
    /// The number of requests that the proxies sent again.
    pub retries: u64,
    /// The number of requests that the proxies passed on without keeping a copy.
    pub streamed: u64,
    /// The number of errors that clients received, except those that scripts made up.
    pub errors: u64,
    /// The number of clients that a proxy closed.
    pub closed: u64,
}

impl ProxyRun {
    /// Creates the run for `seed`, with `sync-replication yes`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self {
            seed,
            mode: SyncMode::Yes,
            extensions: None,
        }
    }

    /// Returns the run for the same seed with `sync-replication no`. Only such runs migrate slots
    /// key by key.
    #[must_use]
    pub const fn with_mode_off(mut self) -> Self {
        self.mode = SyncMode::No;
        self
    }

    /// Returns a run whose nodes and proxies have `extensions`.
    ///
    /// One more client of each proxy sends their commands, as in a
    /// [`CommandRun`](super::CommandRun::with_extensions), and compares the replies with those of a
    /// standalone server. If the `JSON.*` commands exist, half of the lists and the counter under
    /// `WATCH` are JSON documents.
    #[must_use]
    pub fn with_extensions(mut self, extensions: Extensions) -> Self {
        self.extensions = Some(extensions);
        self
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> ProxyOutcome {
        let totals = self.plan().execute();
        ProxyOutcome {
            is_lossless: totals.get("run: lossless") > 0,
            retries: totals.get("proxy: retries"),
            streamed: totals.get("proxy: streamed requests"),
            errors: totals.get("proxy: errors"),
            closed: totals.get("proxy: closed clients"),
            outcome: totals.outcome,
        }
    }

    pub(super) fn plan(&self) -> Plan {
        self.draw_plan(&mut Draw::new(self.seed ^ 0x9801_1E50_0000_0000))
    }

    pub(super) fn draw_plan(&self, draw: &mut Draw) -> Plan {
        let topology = draw.pick(&[(1, 2), (1, 3), (2, 2), (2, 2), (2, 2), (3, 2)]);
        let mut setup = Setup::draw(draw, topology);
        setup.extensions = self.extensions.clone().unwrap_or_default();
        setup.caution = Caution::Proof;
        setup.options.disk_delay = setup.options.disk_delay.min(NODE_TIMEOUT / 100);
        setup.persist(Persistence::Aof("always"));
        setup.synchronize(self.mode, draw.below(2));
        setup.set("sync-read-lease", if setup.shards == 2 { 0 } else { 200 });
        setup.set("cluster-require-full-coverage", draw.pick(&["yes", "no"]));
        setup.set("cluster-allow-reads-when-down", draw.pick(&["yes", "no"]));
        setup.options.conf += "cluster-allow-replica-migration no\nsync-replica-timeout 300\n";
        setup.options.conf += PROXY_USER;

        let (has_outages, is_sharded) = (!draw.one_in(3), setup.shards > 1);
        let mut mix = Mix::new(incidents![PlannedFailover], NODE_TIMEOUT);
        mix.durations.pop();
        if is_sharded {
            mix.incidents.extend(incidents![MigrateSlot]);
        }
        if has_outages {
            let outages = incidents! {
                KillClients, ForcedFailover, Crash, Crash, Shutdown, StallReplication, StallProcess,
                StallProcess, DelayControlPlane, Partition, DisturbProxy, DisturbProxy,
                DisturbProxy,
            };
            mix.add_some(&outages, 3 + draw.below(3), draw);
            mix.triggers = vec![None, None, Some(Trigger::Disconnected)];
        } else if is_sharded && !self.mode.is_on() {
            // Synchronous replication refuses such a migration, and an outage can lose its keys.
            mix.incidents.extend(incidents![Reshard, Reshard]);
        }
        let mut schedule = mix.draw(2 + draw.below(5), draw);
        if self.mode.is_on() && !has_outages {
            // A demoted node cannot commit replies until it has its new primary's stream, and closes
            // the clients that wait for them if its role changes again before then.
            for entry in &mut schedule {
                entry.pause += NODE_TIMEOUT / 2;
            }
        }
        let mut plan = Plan::new(self.seed, setup, schedule, move |cluster, draw| {
            Ok(vec![Box::new(Proxied::start(cluster, draw, has_outages)?)])
        });
        plan.finish = |run| checks::check_memory(&mut run.cluster);
        plan
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a run without outages can tell that a pop's element was lost by a stopping proxy.
    #[test]
    fn some_run_checks_the_clients_of_a_stopping_proxy() {
        let mut runs = (0..300).map(|seed| ProxyRun::from_seed(seed).plan().execute());
        assert!(runs.any(|totals| totals.get("check: client of a stopping proxy") > 0));
    }
}
