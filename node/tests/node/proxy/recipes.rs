//! Runs the job queues and Django's cache in `examples` through the proxy, with the permissions
//! that the manual recommends for applications.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::Receiver;

use tempfile::NamedTempFile;

use super::driver::lone_node;
use super::{Place, Proxied, check, connect};
use crate::harness::application_user::{self, ALL_NAMES, own_database};
use crate::harness::cluster::{AGREEMENT_TIMEOUT, Cluster, Node, run_to_end, wait_long};
use crate::harness::javascript::javascript;
use crate::harness::{Process, expect_success, free_port, python, require, run, run_shoal, tool};
use crate::managed::founded;
use crate::managed::recommended::Recommended;

/// The slot of the unsharded database 1.
const SLOT: u16 = 8224;
const LAST_SLOT: u16 = 16383;

fn example(path: &str) -> PathBuf {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples");
    examples.join(path)
}

fn python_example(modules: &str, path: &str) -> Command {
    let mut command = Command::new(python(modules));
    command.arg("-B").arg(example(path));
    command
}

fn bullmq_example() -> Command {
    let script = example("javascript/bullmq_jobs.cjs");
    javascript(script.to_str().unwrap(), "bullmq")
}

fn sidekiq_example() -> Command {
    let ruby = tool("ruby");
    require("Ruby with sidekiq", || {
        let status = run(&ruby, &["-e", "require 'sidekiq'"]).status;
        let remedy = "install it with `apt-get install ruby-sidekiq`";
        status.success().then_some(()).ok_or(remedy)
    });
    let mut command = Command::new(ruby);
    command.arg(example("ruby/sidekiq_jobs.rb"));
    command
}

fn run_recipe(mut command: Command, nodes: &[Node], port: u16) {
    application_user::restrict_default(nodes.iter().map(Node::client));
    command.arg(port.to_string());
    let output = expect_success(run_to_end(command));
    assert_contains!(output, "The squares add up to 2470.");
}

/// A running example that adds up 20 squares for each line of its input. Dropping it kills the
/// example and its workers, and prints their log if the test has failed.
struct Application {
    process: Process,
    lines: Receiver<String>,
    log: NamedTempFile,
    next_number: u64,
}

impl Application {
    fn start(mut command: Command, port: u16, path: &str) -> Self {
        let log = NamedTempFile::new().unwrap();
        let url = format!("redis://app:app-secret@127.0.0.1:{port}{path}");
        command.args([&url, "-"]);
        command.stderr(log.reopen().unwrap()).process_group(0);
        let mut process = Process::piped(&mut command);
        Self {
            lines: process.lines(),
            process,
            log,
            next_number: 0,
        }
    }

    /// Runs a round with new numbers, so that an earlier result cannot pass for its own.
    fn check_round(&mut self) {
        let numbers = self.next_number..self.next_number + 20;
        self.next_number = numbers.end;
        self.process.enter(&numbers.start.to_string());
        let sum: u64 = numbers.map(|number| number * number).sum();
        let line = self.lines.recv_timeout(AGREEMENT_TIMEOUT);
        assert_eq!(line, Ok(format!("The squares add up to {sum}.")));
    }

    /// Runs rounds for as long as `change` takes, and one more afterward.
    fn check_rounds_during(&mut self, change: impl FnOnce() + Send) {
        std::thread::scope(|scope| {
            let change = scope.spawn(change);
            while !change.is_finished() {
                self.check_round();
            }
        });
        self.check_round();
    }
}

impl Drop for Application {
    #[allow(clippy::print_stderr, reason = "explains a failed test")]
    fn drop(&mut self) {
        let kill_group = format!("kill -s KILL -- -{}", self.process.id());
        run(Path::new("sh"), &["-c", &kill_group]);
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.log.path()).unwrap_or_default();
            eprintln!("log of the application:\n{log}");
        }
    }
}

/// Returns the indices of the primary and the replica of the shard that owns `slot`.
fn shard_of_slot(cluster: &Cluster, slot: u16) -> (usize, usize) {
    let view = cluster.wait_until_healthy();
    let has_slot = |range: &String| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        (first.parse().unwrap()..=last.parse().unwrap()).contains(&slot)
    };
    let owns_slot = |node: &Node| view.of(node).unwrap().slots.iter().any(has_slot);
    cluster.shard_of(cluster.nodes.iter().position(owns_slot).unwrap())
}

/// Starts three managed shards with one replica each, and returns them with the `proxy-port` of the
/// last shard's replica. The user `app` gets `rules` in addition to those of the manual.
fn managed_cluster(lines: &[&str], rules: &str) -> (Cluster, u16) {
    let nodes = founded(6, &[lines, &["cluster-unsharded-databases 1-15"]].concat());
    let (mut cluster, port) = (Cluster { nodes }, free_port());
    // The founding decides the roles, and `proxy-port` is immutable.
    let (_, replica) = shard_of_slot(&cluster, LAST_SLOT);
    let node = &mut cluster.nodes[replica];
    let mut options = std::fs::File::options();
    let mut file = options.append(true).open(node.file("redis.conf")).unwrap();
    writeln!(file, "proxy-port {port}").unwrap();
    node.terminate();
    node.restart();
    cluster.wait_until_healthy();
    wait_long("the proxy to serve", || {
        connect(port).try_text(&["DBSIZE"]).as_deref() == Some("0")
    });
    application_user::create(&mut connect(port).long_timeout(), "app", rules);
    for node in &cluster.nodes {
        node.client().wait_for_text(&["ACL", "USERS"], "app");
    }
    (cluster, port)
}

/// Runs an example in database 1 through a rebalance, a manual failover and a crash of the primary.
/// While idle, the example has `blocked_clients` connections in a blocking command.
fn check_on_unsharded_database(command: Command, blocked_clients: u64) {
    let (mut cluster, port) = managed_cluster(&[], &own_database());
    // A rebalance takes the highest slots of the largest shard, so it will return these.
    let (first, last) = ((SLOT - 32).to_string(), (SLOT + 32).to_string());
    let (primary, replica) = shard_of_slot(&cluster, SLOT);
    let (source, _) = shard_of_slot(&cluster, 0);
    let nodes = &cluster.nodes;
    let reply = nodes[primary].migrate_slots(&first, &last, &nodes[source]);
    assert_eq!(reply, "OK");
    nodes[primary].wait_for_migration();
    assert_eq!(shard_of_slot(&cluster, SLOT).0, source);

    let mut application = Application::start(command, port, "/1");
    application.check_round();

    let address = nodes[source].address();
    application.check_rounds_during(|| {
        expect_success(run_shoal(&["rebalance", &address, "--yes"]));
    });
    assert_eq!(shard_of_slot(&cluster, SLOT), (primary, replica));

    let from = nodes[primary].address();
    application.check_rounds_during(|| {
        expect_success(run_shoal(&["failover", &address, "--from", &from, "--yes"]));
    });
    let (primary, replica) = (replica, primary);
    assert_eq!(shard_of_slot(&cluster, SLOT), (primary, replica));

    // A library may ignore a denial, and silently lose a feature.
    for node in nodes {
        assert_eq!(node.text(&["ACL", "LOG"]), "");
    }

    // A crash may lose unreplicated writes, and closes a client whose write is in flight. Neither
    // is under test, so the primary crashes while the workers wait and the replica is up to date.
    for node in nodes {
        node.ok(&["CONFIG", "SET", "cluster-refused-timeout", "100"]);
    }
    let mut client = nodes[primary].client().long_timeout();
    wait_long("the workers to wait for jobs", || {
        client.info_number("blocked_clients") >= blocked_clients
    });
    let replicate = [
        ("SELECT 1", "OK"),
        ("SET marker 1", "OK"),
        ("WAIT 1 0", "1"),
    ];
    check(&mut client, &replicate);
    cluster.nodes[primary].kill();
    cluster.nodes[replica].wait_until_promoted();
    application.check_round();
}

#[test]
#[ignore = "needs Ruby with sidekiq, Node.js with bullmq, and Python with rq, celery and django"]
fn applications_use_the_default_url_of_a_recommended_cluster_while_it_grows() {
    let commands = [
        sidekiq_example(),
        bullmq_example(),
        python_example("rq", "python/rq_jobs.py"),
        python_example("redis, celery", "python/celery_jobs.py"),
        python_example("redis, django", "python/django_cache.py"),
    ];
    let mut cluster = Recommended::found(ALL_NAMES);
    let port = cluster.proxies[0];
    let exchanges = [
        ("CONFIG GET databases", "databases 16"),
        ("SELECT 15", "OK"),
    ];
    check(&mut connect(port).long_timeout(), &exchanges);
    let mut applications = commands.map(|it| Application::start(it, port, ""));
    applications.iter_mut().for_each(Application::check_round);

    cluster.double();
    cluster.share("cluster-autopilot-shards", "3");
    wait_long("three shards", || cluster.has_settled_at("3"));
    applications.iter_mut().for_each(Application::check_round);
    for node in &cluster.nodes {
        assert_eq!(node.text(&["ACL", "LOG"]), "");
    }
}

#[test]
#[ignore = "needs Ruby with sidekiq"]
fn sidekiq_on_unsharded_database_survives_rebalance_and_failovers() {
    check_on_unsharded_database(sidekiq_example(), 1);
}

#[test]
#[ignore = "needs Python with rq"]
fn rq_on_unsharded_database_survives_rebalance_and_failovers() {
    check_on_unsharded_database(python_example("rq", "python/rq_jobs.py"), 1);
}

#[test]
#[ignore = "needs Python with redis and celery"]
fn celery_on_unsharded_database_survives_rebalance_and_failovers() {
    check_on_unsharded_database(python_example("redis, celery", "python/celery_jobs.py"), 1);
}

#[test]
#[ignore = "needs Node.js with bullmq"]
fn bullmq_on_unsharded_database_survives_rebalance_and_failovers() {
    check_on_unsharded_database(bullmq_example(), 2);
}

#[test]
#[ignore = "needs Python with redis and django"]
fn django_cache_on_unsharded_database_survives_rebalance_and_failovers() {
    check_on_unsharded_database(python_example("redis, django", "python/django_cache.py"), 0);
}

#[test]
#[ignore = "needs Python with redis and django"]
fn django_cache_with_split_transactions_spreads_over_all_shards() {
    let command = python_example("redis, django", "python/django_cache.py");
    let (cluster, port) = managed_cluster(&["proxy-transactions split"], ALL_NAMES);
    let mut application = Application::start(command, port, "/0");
    // The second round deletes the entries of the first.
    application.check_round();
    application.check_round();

    let primaries = cluster.nodes.iter().filter(|node| !node.is_replica());
    let sizes = Vec::from_iter(primaries.map(|node| node.client().number(&["DBSIZE"])));
    assert!(sizes.len() == 3 && !sizes.contains(&0), "{sizes:?}");
    assert_eq!(sizes.iter().sum::<u64>(), 20);
    // The transaction of `set_many` also sets the expiration times.
    for number in 20..40 {
        let key = format!(":1:square:{number}");
        assert_ne!(connect(port).text(&["TTL", &key]), "-1");
    }
}

#[test]
#[ignore = "needs Python with redis and celery"]
fn celery_runs_jobs_on_three_shards() {
    let command = python_example("redis, celery", "python/celery_jobs.py");
    let proxied = Proxied::start(Place::Node, &[]);
    run_recipe(command, &proxied.cluster.nodes, proxied.port);
}

#[test]
#[ignore = "needs Node.js with bullmq"]
fn bullmq_runs_jobs_on_three_shards() {
    let command = bullmq_example();
    let proxied = Proxied::start(Place::Node, &[]);
    run_recipe(command, &proxied.cluster.nodes, proxied.port);
}

#[test]
#[ignore = "needs Python with rq"]
fn rq_runs_jobs_on_one_shard_with_cross_slot_keys() {
    let command = python_example("rq", "python/rq_jobs.py");
    let (node, port) = lone_node(&["cluster-allow-cross-slot-keys yes"]);
    run_recipe(command, &[node], port);
}
