//! Checks a conversion of databases against the use that the nodes have counted.

use std::collections::{BTreeMap, BTreeSet};

use shoal_config::options::Id;
use shoal_observer::{CountedUse, Info};
use shoal_slots::DatabaseSet;

use crate::cluster::{Cluster, Node};
use crate::error::{Error, refuse};
use crate::goal::Goal;
use crate::io::{Io, Request, printable};
use crate::step::Step;

/// The number of examples that a plan shows per database and kind of use.
const EXAMPLES_MAX: usize = 3;
/// The kind of use that ends when any database is sharded, because all clients move to the proxy.
const ANY_DATABASE: &str = "server_commands";
/// The kind of use that keeps working if the operator accepts that it is no longer atomic.
const SPLIT_COMMANDS: &str = "split_commands";
const ACCEPT_SPLITTING: &str =
    "If those commands need not be atomic, apply 'proxy-multi-key split'";

/// Returns whether the operator has chosen that the proxy splits commands by slot. `planned` returns
/// the value that an option gets before the conversion, if any.
pub(crate) fn accepts_splitting(
    cluster: &Cluster,
    planned: impl Fn(Id) -> Option<Vec<u8>>,
) -> bool {
    let is_split = |id: Id| match planned(id) {
        Some(value) => value == b"split",
        None => (cluster.up().filter(|node| !node.is_arbiter()))
            .all(|node| node.status.option(id.definition().name) == Some("split")),
    };
    is_split(Id::PROXY_MULTI_KEY) || is_split(Id::PROXY_TRANSACTIONS)
}

/// Returns the warnings for the conversions among `steps`. Fails if a node cannot convert the
/// databases, or if counted use would break, and the goal does not accept that.
pub(crate) async fn check(
    io: &Io,
    cluster: &Cluster,
    goal: &Goal,
    steps: &[Step],
    accepts_splitting: bool,
) -> Result<Vec<String>, Error> {
    if let Goal::Shard { databases, .. } | Goal::Unshard(databases) = goal {
        check_exists(io, cluster, databases.iter().last().unwrap_or(0)).await?;
    }
    let mut warnings = Vec::new();
    for step in steps {
        match step {
            Step::Shard(databases) => {
                let usage = Usage::collect(io, cluster, databases).await?;
                warnings.extend(usage.describe(accepts_splitting));
                if !matches!(goal, Goal::Shard { force: true, .. }) {
                    usage.check(cluster, accepts_splitting, &warnings)?;
                }
            }
            // The nodes would refuse an earlier release too, but only after the plan's first step.
            Step::Unshard(databases) => {
                Usage::collect(io, cluster, databases).await?;
            }
            _ => {}
        }
    }
    Ok(warnings)
}

async fn check_exists(io: &Io, cluster: &Cluster, db: usize) -> Result<(), Error> {
    for node in cluster.up().filter(|it| db > 0 && !it.is_arbiter()) {
        match io.query_in(db as u32, Request::to(&node.address)).await {
            Err(error @ Error::Reply { .. }) => {
                refuse!("Cannot select database {db} ({error}). Check cluster-databases")
            }
            result => drop(result?),
        }
    }
    Ok(())
}

/// The counts of all members. Replicas serve reads, and may have been the primary.
#[derive(Default)]
struct Usage {
    /// The seconds for which the nodes have counted.
    periods: BTreeSet<u64>,
    counts: BTreeMap<(usize, String), Vec<CountedUse>>,
}

impl Usage {
    async fn collect(io: &Io, cluster: &Cluster, databases: &DatabaseSet) -> Result<Self, Error> {
        let requests = (cluster.up()).map(|it| Request::to(&it.address).with("INFO sharding"));
        let requests = requests.collect();
        let (responses, mut usage) = (io.exchange(requests).await, Self::default());
        for (node, replies) in cluster.up().zip(responses) {
            let info = Info::from(&replies?.remove(0)?);
            let Some(seconds) = info.number("sharding_counted_seconds") else {
                refuse!(
                    "{} cannot convert a database with keys. Upgrade it",
                    node.name()
                );
            };
            if !node.is_arbiter() {
                usage.periods.insert(seconds);
            }
            let all = CountedUse::parse_all(&info).into_iter();
            let is_affected =
                |it: &CountedUse| databases.contains(it.db) || it.kind == ANY_DATABASE;
            for counted in all.filter(is_affected) {
                let key = (counted.db, printable(counted.kind.as_bytes()));
                usage.counts.entry(key).or_default().push(counted);
            }
        }
        Ok(usage)
    }

    /// Fails with `warnings` if counted use would break, or if the counts are incomplete.
    fn check(
        &self,
        cluster: &Cluster,
        accepts_splitting: bool,
        warnings: &[String],
    ) -> Result<(), Error> {
        let mut kinds = BTreeSet::from_iter(self.counts.keys().map(|(_, kind)| kind.as_str()));
        let needs_splitting = kinds.remove(SPLIT_COMMANDS) && !accepts_splitting;
        if needs_splitting || !kinds.is_empty() {
            let mut lines = warnings.to_vec();
            lines.push(
                "Change the applications and run CONFIG RESETSTAT on all nodes, or run shoal shard \
                 with --force"
                    .into(),
            );
            lines.extend(needs_splitting.then(|| ACCEPT_SPLITTING.into()));
            refuse!("{}", lines.join("\n"));
        }
        let always_splits = |node: &&Node| {
            let has = |id: Id| node.status.option(id.definition().name).is_some();
            has(Id::PROXY_TRANSACTIONS) && !has(Id::PROXY_MULTI_KEY)
        };
        if let Some(node) = cluster.up().find(always_splits)
            && !accepts_splitting
        {
            refuse!(
                "{} runs an earlier release, whose proxy splits commands such as MSET without \
                 counting them. Upgrade it",
                node.name()
            );
        }
        Ok(())
    }

    fn describe(&self, accepts_splitting: bool) -> Vec<String> {
        let mut lines = Vec::new();
        for ((db, kind), counts) in &self.counts {
            let total = counts
                .iter()
                .map(|it| it.count)
                .fold(0, u64::saturating_add);
            let idle = counts.iter().map(|it| it.idle_seconds).min();
            let examples = counts.iter().flat_map(|it| &it.examples);
            let examples = BTreeSet::from_iter(examples.map(|it| printable(it.as_bytes())));
            let sharded = match kind.as_str() {
                ANY_DATABASE => "any database".into(),
                _ => format!("database {db}"),
            };
            let effect = match kind.as_str() {
                SPLIT_COMMANDS if accepts_splitting => {
                    "makes commands with keys in several slots non-atomic".into()
                }
                SPLIT_COMMANDS => "breaks commands with keys in several slots".into(),
                kind => format!("breaks {}", kind.replace('_', " ")),
            };
            lines.push(format!(
                "Sharding {sharded} {effect} ({total} counted, the last {} ago), such as: {}",
                period(idle),
                Vec::from_iter(examples.into_iter().take(EXAMPLES_MAX)).join("; ")
            ));
        }
        let ends = [self.periods.first(), self.periods.last()];
        let mut ends = ends.map(|it| period(it.copied())).to_vec();
        ends.dedup();
        let subject = match lines.is_empty() {
            true => "No use was counted that sharding would break, but the counts",
            false => "The counts",
        };
        lines.push(format!(
            "{subject} cover only the last {}, since each node's start or CONFIG RESETSTAT",
            ends.join(" to ")
        ));
        lines
    }
}

fn period(seconds: Option<u64>) -> String {
    match seconds.unwrap_or(0) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} minutes", seconds / 60),
        seconds @ 7200..172_800 => format!("{} hours", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
