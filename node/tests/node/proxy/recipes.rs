//! Runs the job queues in `examples`, each on the deployment that the manual names for it.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::driver::lone_node;
use super::{Place, Proxied};
use crate::harness::cluster::run_to_end;
use crate::harness::javascript::javascript;
use crate::harness::{expect_success, python};

fn example(path: &str) -> PathBuf {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples");
    examples.join(path)
}

fn python_example(modules: &str, path: &str) -> Command {
    let mut command = Command::new(python(modules));
    command.arg("-B").arg(example(path));
    command
}

fn run_recipe(mut command: Command, port: u16) {
    command.arg(port.to_string());
    let output = expect_success(run_to_end(command));
    assert_contains!(output, "The squares add up to 2470.");
}

#[test]
#[ignore = "needs Python with redis and celery"]
fn celery_runs_jobs_on_three_shards() {
    let command = python_example("redis, celery", "python/celery_jobs.py");
    let proxied = Proxied::start(Place::Node, &[]);
    run_recipe(command, proxied.port);
}

#[test]
#[ignore = "needs Node.js with bullmq"]
fn bullmq_runs_jobs_on_three_shards() {
    let script = example("javascript/bullmq_jobs.cjs");
    let command = javascript(script.to_str().unwrap(), "bullmq");
    let proxied = Proxied::start(Place::Node, &[]);
    run_recipe(command, proxied.port);
}

#[test]
#[ignore = "needs Python with rq"]
fn rq_runs_jobs_on_one_shard_with_cross_slot_keys() {
    let command = python_example("rq", "python/rq_jobs.py");
    let (_node, port) = lone_node(&["cluster-allow-cross-slot-keys yes"]);
    run_recipe(command, port);
}
