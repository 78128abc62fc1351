//! `shoal-client` with the tokio driver of the examples, against real clusters.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use shoal_client::{
    Address, Cause, Config, Credentials, Destination, Error, Frame, Request, Slot, Version,
};
use shoal_examples::cluster::Client;

use crate::harness::cluster::{AGREEMENT_TIMEOUT, Cluster, Node, wait_long};
use crate::harness::{shoal, tool, words};

/// The hash tags of the keys. `b` belongs to node 0, `c` to node 1 and `a` to node 2.
const TAGS: [&str; 3] = ["a", "b", "c"];
const KEYS_PER_TAG: usize = 20;

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build().unwrap().block_on(future)
}

/// Returns settings whose timeouts last as long as the tests wait for a cluster, so that the results
/// do not depend on the speed of the machine.
fn config(node: &Node) -> Config {
    let mut config = Config::new(Address::new(node.host.ip(), node.port));
    config.response_timeout = AGREEMENT_TIMEOUT;
    config.retry_timeout = AGREEMENT_TIMEOUT * 2;
    config.max_attempts = u32::MAX;
    config
}

fn keys() -> Vec<String> {
    let keys = |tag| (0..KEYS_PER_TAG).map(move |number| format!("{{{tag}}}{number}"));
    TAGS.into_iter().flat_map(keys).collect()
}

/// Sends pipelines to a cluster until `stop` is set, and checks each reply.
///
/// Each request is `SET <key> <key>=<number> GET` with a greater number than the one before, so its
/// reply names the write that was executed last. Returns the errors, and the number of replies that
/// show an acknowledged write to be missing.
async fn write_until(
    config: Config,
    stop: &AtomicBool,
    rounds: &AtomicUsize,
) -> (Vec<Error>, usize) {
    let mut client = Client::with_config(config).await.unwrap();
    let (keys, mut errors, mut missing) = (keys(), Vec::new(), 0);
    // For each key, the last acknowledged write and the later ones with an unknown outcome.
    let mut candidates = vec![vec![None]; keys.len()];
    let mut refused = std::collections::BTreeSet::new();
    while !stop.load(Ordering::Relaxed) {
        let first = rounds.load(Ordering::Relaxed) * keys.len() * 3;
        let numbers = first..first + keys.len() * 3;
        let requests = numbers.clone().map(|number| {
            let key = &keys[number % keys.len()];
            let args = ["SET", key, &format!("{key}={number}"), "GET"];
            match number % 7 {
                0 => Request::transaction(Destination::key(key), [args]),
                _ => Request::new(Destination::key(key), &args),
            }
        });
        for (number, result) in numbers.zip(client.pipeline(requests).await) {
            let index = number % keys.len();
            match result {
                Ok(reply) => {
                    let last = previous_write(&reply, &keys[index]);
                    assert!(last < Some(number), "write {number} ran after {last:?}");
                    assert!(
                        !refused.contains(&last),
                        "write {last:?} was reported as not applied"
                    );
                    missing += usize::from(!candidates[index].contains(&last));
                    candidates[index] = vec![Some(number)];
                }
                Err(error) => {
                    match error {
                        Error::OutcomeUnknown(_) => candidates[index].push(Some(number)),
                        Error::NotApplied(_) => drop(refused.insert(Some(number))),
                    }
                    errors.push(error);
                }
            }
        }
        rounds.fetch_add(1, Ordering::Relaxed);
    }
    (errors, missing)
}

/// Returns the number in a reply, and checks that the reply belongs to `key`.
fn previous_write(reply: &Frame, key: &str) -> Option<usize> {
    let value = reply.as_items().map_or(reply, |items| &items[0]);
    if value.is_null() {
        return None;
    }
    let text = value
        .as_bytes()
        .unwrap_or_else(|| panic!("{key}: {reply:?}"));
    let (owner, number) = str::from_utf8(text).unwrap().split_once('=').unwrap();
    assert_eq!(owner, key);
    Some(number.parse().unwrap())
}

/// Runs `disturb` during [`write_until`]. `disturb` receives a function that waits until a whole
/// pipeline has been sent and answered.
fn under_load(cluster: &Cluster, disturb: impl FnOnce(&dyn Fn())) -> (Vec<Error>, usize) {
    let (stop, rounds) = (AtomicBool::new(false), AtomicUsize::new(0));
    let config = config(&cluster.nodes[0]);
    std::thread::scope(|scope| {
        let load = scope.spawn(|| block_on(write_until(config, &stop, &rounds)));
        let wait_for_pipeline = || {
            let goal = rounds.load(Ordering::Relaxed) + 2;
            wait_long("a pipeline to finish", || {
                rounds.load(Ordering::Relaxed) >= goal || load.is_finished()
            });
        };
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            wait_for_pipeline();
            disturb(&wait_for_pipeline);
            wait_for_pipeline();
        }));
        stop.store(true, Ordering::Relaxed);
        outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        load.join().unwrap()
    })
}

fn migrate_key_by_key(program: &Path) {
    let cluster = Cluster::start_program(program, &["cluster-node-timeout 30000"]);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let (slot, port) = (Slot::of_key(b"b").to_string(), target.port.to_string());
    let (errors, missing) = under_load(&cluster, |wait_for_pipeline| {
        target.ok(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &source.id()]);
        source.ok(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &target.id()]);
        for key in keys().iter().filter(|key| key.starts_with("{b}")) {
            source.ok(&["MIGRATE", &target.host.ip(), &port, key, "0", "30000"]);
            wait_for_pipeline();
        }
        for node in [target, source] {
            node.ok(&["CLUSTER", "SETSLOT", &slot, "NODE", &target.id()]);
        }
    });
    assert_eq!((errors, missing), (vec![], 0));
    let stats = source.text(&["INFO", "errorstats"]);
    assert_contains!(stats, "errorstat_ASK");
    assert_contains!(stats, "errorstat_MOVED");
}

#[test]
fn pipelines_during_a_key_by_key_migration_get_only_correct_replies() {
    migrate_key_by_key(&shoal());
}

#[test]
#[ignore = "needs redis-server"]
fn pipelines_during_a_key_by_key_migration_in_redis_get_only_correct_replies() {
    migrate_key_by_key(&tool("redis-server"));
}

#[test]
fn pipelines_during_an_atomic_migration_get_only_correct_replies() {
    let cluster = Cluster::start(&["cluster-node-timeout 30000"]);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let slot = Slot::of_key(b"b").to_string();
    let (errors, missing) = under_load(&cluster, |_| {
        assert_eq!(source.migrate_slots(&slot, &slot, target), "OK");
        source.wait_for_migration();
    });
    assert_eq!((errors, missing), (vec![], 0));
    let moved_keys = target.text(&["CLUSTER", "COUNTKEYSINSLOT", &slot]);
    assert_eq!(moved_keys, KEYS_PER_TAG.to_string());
    assert_contains!(source.text(&["INFO", "errorstats"]), "errorstat_MOVED");
}

#[test]
#[ignore = "slow"]
fn pipelines_during_a_failover_get_no_wrong_or_misordered_reply() {
    let cluster = Cluster::start(&["cluster-node-timeout 2000"]);
    let (primary, replica) = cluster.shard_of(0);
    let (errors, missing) = under_load(&cluster, |_| {
        cluster.nodes[primary].signal("KILL");
        cluster.nodes[replica].wait_until_promoted();
    });
    // Replication is asynchronous, so each key of the failed shard can lose writes once.
    assert!(missing <= KEYS_PER_TAG, "{missing} writes were lost");
    for error in errors {
        let is_expected = matches!(
            error,
            Error::OutcomeUnknown(_) | Error::NotApplied(Cause::Overtaken)
        );
        assert!(is_expected, "{error}");
    }
}

#[test]
#[ignore = "slow"]
fn handshake_pushes_and_replica_reads_work_with_real_nodes() {
    let cluster = Cluster::start(&["cluster-node-timeout 30000", "cluster-databases 2"]);
    for node in &cluster.nodes {
        node.ok(&words("ACL SETUSER app on >secret ~* &* +@all"));
    }
    let (primary, replica) = cluster.shard_of(0);
    let (primary, replica) = (&cluster.nodes[primary], &cluster.nodes[replica]);
    // CLUSTER SLOTS omits a replica until it has received a write.
    primary.ok(&["SET", "b", "in database 0"]);
    wait_long("the replica to be listed", || {
        primary.text(&["CLUSTER", "SLOTS"]).contains(&replica.id())
    });
    let mut config = config(primary);
    config.credentials = Some(Credentials::user("app", "secret"));
    (config.protocol, config.database, config.read_from_replicas) = (Version::Resp3, 1, true);
    block_on(async {
        let mut client = Client::with_config(config.clone()).await.unwrap();
        let request = |args: &[&str]| Request::new(Destination::key("b"), args);
        let requests = [
            &["SSUBSCRIBE", "b"][..],
            &["SPUBLISH", "b", "hi"],
            &["ACL", "WHOAMI"],
        ];
        let replies = client.pipeline(requests.map(request)).await;
        assert_eq!(
            replies,
            [Frame::Null, Frame::Integer(1), Frame::bulk("app")].map(Ok)
        );
        for kind in ["ssubscribe", "smessage"] {
            let push = client.next_push().await;
            assert_eq!(push.frame.as_items().unwrap()[0], Frame::bulk(kind));
        }
        let replies = client
            .pipeline([request(&["STRLEN", "b"]).read_only()])
            .await;
        assert_eq!(replies, [Ok(Frame::Integer(0))]);
        assert_contains!(
            replica.text(&["INFO", "commandstats"]),
            "cmdstat_strlen:calls=1"
        );

        config.credentials = Some(Credentials::user("app", "wrong"));
        let error = Client::with_config(config).await.err().unwrap();
        assert_contains!(error.to_string(), "handshake failed: WRONGPASS");
    });
}
