//! Seeded runs of the client against a simulated cluster with random faults, which check what the
//! errors say about their commands. `SHOAL_SEEDS` sets the number of runs, and `SHOAL_SEED` selects
//! one.
//!
//! Every write appends a unique number to a list. A number must appear at most once, and never if
//! its error said [`Applied::No`]. Odd seeds use synchronous replication, under which the number of
//! a successful write must be in the final list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg32;
use shoal_client_tokio::{Applied, Client, Error, ErrorKind, Script, Watch};
use shoal_sim::HostId;
use shoal_sim::shoal_slots::SyncMode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::network::{Network, simulate};

const LISTS: [&str; 3] = ["a", "b", "c"];
const TASKS: u64 = 6;
const DURATION: Duration = Duration::from_secs(12);
/// Appends a number, and then returns its second argument as an error, unless that is empty.
const SCRIPT: &str = "local length = redis.call('RPUSH', KEYS[1], ARGV[1])
    if ARGV[2] == '' then return length else return {err = ARGV[2]} end";
const SCRIPT_ERRORS: [&str; 6] = [
    "",
    "",
    "MOVED 15495 10.0.0.2:7000",
    "CLUSTERDOWN The cluster is down",
    "LOADING Redis is loading the dataset in memory",
    "NOSCRIPT No matching script. Please use EVAL.",
];

/// The observations of one task, or of all.
#[derive(Debug, Default, PartialEq)]
struct History {
    /// Whether each number was applied, according to the client.
    claims: BTreeMap<u64, Applied>,
    /// The numbers that a read has returned.
    seen: BTreeSet<u64>,
    /// The kinds of errors that have occurred.
    errors: BTreeSet<String>,
}

struct Worker {
    client: Client,
    random: Pcg32,
    next_number: u64,
    history: History,
}

fn choose<T: Copy>(random: &mut Pcg32, items: &[T]) -> T {
    items[random.next_u32() as usize % items.len()]
}

fn millis(random: &mut Pcg32, choices: &[u64]) -> Duration {
    Duration::from_millis(choose(random, choices))
}

impl Worker {
    async fn run(mut self, end: Instant) -> History {
        while Instant::now() < end {
            let limit = millis(&mut self.random, &[5, 15, 100, 700, 3000, 3000]);
            let client = self.client.with_timeout(limit);
            // A request whose future is dropped makes no claim, but must not run twice.
            let patience = millis(&mut self.random, &[15, 9000, 9000, 9000, 9000]);
            let _ = timeout(patience, self.step(&client)).await;
            sleep(millis(&mut self.random, &[0, 0, 30, 100])).await;
        }
        self.history
    }

    async fn step(&mut self, client: &Client) {
        let (list, number) = (choose(&mut self.random, &LISTS), self.next_number);
        let (other, text) = (
            choose(&mut self.random, &LISTS),
            choose(&mut self.random, &SCRIPT_ERRORS),
        );
        self.next_number += 2;
        let (first, second) = (("RPUSH", list, number), ("RPUSH", list, number + 1));
        let (result, count) = match self.random.next_u32() % 10 {
            0 => (client.query(first).await, 1),
            1 => (client.query::<Vec<u64>>(first).await.map(drop), 1),
            2 => (
                client.query(("EVAL", SCRIPT, 1, list, number, text)).await,
                1,
            ),
            3 => (
                client
                    .eval(&Script::new(SCRIPT), list, (number, text))
                    .await,
                1,
            ),
            4 => (client.transaction().add(first).add(second).query().await, 2),
            5 => {
                let mut pipeline = client.pipeline();
                pipeline.add(first).add(("RPUSH", other, number + 1));
                (pipeline.query().await, 2)
            }
            6 => {
                let mut pipeline = client.pipeline();
                let results = pipeline.add(first).add(second).results().await.unwrap();
                return (number..)
                    .zip(results)
                    .for_each(|(it, result)| self.record(it, &result));
            }
            7 => {
                let attempt = async |watch: Watch| {
                    let length: u64 = watch.query(("LLEN", list)).await?;
                    let (after,): (u64,) = watch.transaction().add(first).query().await?;
                    assert_eq!(after, length + 1, "the transaction ran without its watch");
                    Ok(())
                };
                (client.watch(list, attempt).await, 1)
            }
            8 => {
                let queue = format!("{{{list}}}{number}");
                let pop = client.query::<Option<u64>>(("BLMOVE", &queue, list, "LEFT", "RIGHT", 0));
                let (moved, _) = tokio::join!(pop, client.query::<()>(("RPUSH", &queue, number)));
                (moved.map(drop), 1)
            }
            _ => {
                let read = client.query::<Vec<u64>>(("LRANGE", list, -50, -1)).await;
                assert!(
                    read.as_ref()
                        .err()
                        .is_none_or(|it| it.applied() == Applied::No)
                );
                return self.history.seen.extend(read.unwrap_or_default());
            }
        };
        (number..number + count).for_each(|number| self.record(number, &result));
    }

    fn record(&mut self, number: u64, result: &Result<(), Error>) {
        let claim = result
            .as_ref()
            .map_or_else(Error::applied, |()| Applied::Yes);
        self.history.claims.insert(number, claim);
        if let Err(error) = result {
            assert_ne!(error.kind(), ErrorKind::Unsupported, "{error}");
            self.history
                .errors
                .insert(format!("{:?}/{claim:?}", error.kind()));
        }
    }
}

/// Starts a fault, waits, and repairs the fault.
async fn disturb(network: &Network, random: &mut Pcg32) {
    let (list, hosts) = (choose(random, &LISTS), network.world().hosts());
    let any = choose(random, &hosts);
    let victim = network.world().owner_of(list.as_bytes()).unwrap_or(any);
    let pause = sleep(millis(random, &[50, 400, 2500, 4000]));
    match random.next_u32() % 8 {
        0 => network.crash(victim),
        1 => network.world().suspend_process(victim),
        2 => network
            .world()
            .network_mut()
            .isolate(victim, hosts.iter().copied().filter(|it| *it != victim)),
        3 => network.set_reachable(victim, false),
        4 => network.reset_connections(victim),
        5 => drop(network.command(any, "CLUSTER FAILOVER")),
        6 => drop(network.command(victim, "SCRIPT FLUSH")),
        _ => {
            let target = network.world().owner_of(choose(random, &LISTS).as_bytes());
            network.migrate(list, target.unwrap_or(any));
        }
    }
    pause.await;
    network.set_reachable(victim, true);
    let mut world = network.world();
    world.network_mut().heal();
    if world.is_process_suspended(victim) {
        world.resume_process(victim).unwrap();
    } else if !world.is_running(victim) {
        world.restart(victim).unwrap();
    }
}

fn run(seed: u64) -> History {
    let is_synchronous = seed % 2 == 1;
    simulate(seed, if is_synchronous { 9 } else { 6 }, async |network| {
        if is_synchronous {
            network.world().add_voters(&[0, 1, 2].map(HostId)).unwrap();
            network.world().set_sync_replication(SyncMode::Yes).unwrap();
        }
        let mut random = Pcg32::seed_from_u64(seed);
        let builder = network.builder().configure(|config| {
            config.read_from_replicas = seed % 4 == 2;
            config.response_timeout = millis(&mut random, &[300, 10_000]);
            config.retry_timeout = millis(&mut random, &[500, 30_000]);
            config.max_requests = choose(&mut random, &[3, 1000, 1000]);
            if seed.is_multiple_of(3) {
                config.protocol = shoal_client_tokio::shoal_client::Version::Resp2;
            }
        });
        let (client, end) = (builder.connect().await.unwrap(), Instant::now() + DURATION);
        let mut workers = JoinSet::new();
        for task in 0..TASKS {
            let worker = Worker {
                client: client.clone(),
                random: Pcg32::seed_from_u64(random.next_u64()),
                next_number: task * 1_000_000,
                history: History::default(),
            };
            workers.spawn(worker.run(end));
        }
        while Instant::now() < end {
            disturb(network, &mut random).await;
        }
        let mut history = History::default();
        for part in workers.join_all().await {
            history.claims.extend(part.claims);
            history.seen.extend(part.seen);
            history.errors.extend(part.errors);
        }
        history.check(seed, is_synchronous, &final_lists(network).await);
        history
    })
}

/// Waits until the cluster has recovered, and returns the numbers in all lists.
async fn final_lists(network: &Network) -> Vec<u64> {
    loop {
        sleep(Duration::from_millis(200)).await;
        if !network.world().is_healthy() {
            continue;
        }
        let Ok(client) = network.builder().connect().await else {
            continue;
        };
        let mut pipeline = client.pipeline();
        for list in LISTS {
            pipeline.add(("LRANGE", list, 0, -1));
        }
        if let Ok(lists) = pipeline.query::<Vec<Vec<u64>>>().await {
            return lists.concat();
        }
    }
}

impl History {
    fn check(&self, seed: u64, is_synchronous: bool, lists: &[u64]) {
        let kept = BTreeSet::from_iter(lists);
        assert_eq!(kept.len(), lists.len(), "seed {seed}: a write ran twice");
        for (number, claim) in &self.claims {
            let is_true = match claim {
                Applied::No => !kept.contains(number) && !self.seen.contains(number),
                Applied::Maybe => true,
                Applied::Yes => kept.contains(number) || !is_synchronous,
            };
            assert!(
                is_true,
                "seed {seed}: write {number} was wrongly reported as {claim:?}"
            );
        }
    }
}

#[test]
#[expect(clippy::print_stdout, reason = "the test prints its totals")]
fn errors_tell_the_truth_about_their_commands_under_random_faults() {
    let number = |name| std::env::var(name).ok().map(|it| it.parse().unwrap());
    let count = number("SHOAL_SEEDS").unwrap_or(shoal_testkit::by_tier(2, 40));
    let seeds = number("SHOAL_SEED").map_or(0..count, |seed| seed..seed + 1);
    let (mut errors, mut totals) = (BTreeSet::new(), BTreeMap::<_, u64>::new());
    for seed in seeds.clone() {
        let history = run(seed);
        errors.extend(history.errors);
        for claim in history.claims.values() {
            *totals.entry(format!("{claim:?}")).or_default() += 1;
        }
    }
    println!("{totals:?} {errors:?}");
    assert_eq!(totals.len(), 3, "{totals:?}");
    if seeds.count() >= 40 {
        for kind in ["Connection", "Timeout"] {
            assert!(errors.contains(&format!("{kind}/No")), "{errors:?}");
            assert!(errors.contains(&format!("{kind}/Maybe")), "{errors:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn equal_seeds_give_equal_histories() {
    assert_eq!(run(4), run(4));
}
