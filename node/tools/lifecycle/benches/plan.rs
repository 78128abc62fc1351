//! Measures the survey and the planning of a rebalance that adds one shard to a cluster, and the
//! validation of a configuration file.

#![allow(missing_docs, reason = "criterion generates an undocumented function")]

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_lifecycle::{
    Action, Address, Catalog, Config, ConfigFile, Frame, Goal, Host, Instant, Measure, Operation,
};

/// Returns the first replies of node `me` in a cluster whose last primary has no slots.
fn replies(me: u16, shards: u16) -> Vec<Frame> {
    let bound = |shard: u16| u32::from(shard) * 16384 / u32::from(shards);
    let line = |node: u16| {
        let flags = if node == me {
            "myself,master"
        } else {
            "master"
        };
        let slots = (node < shards).then(|| format!(" {}-{}", bound(node), bound(node + 1) - 1));
        let (port, slots) = (7000 + node, slots.unwrap_or_default());
        format!("{node:040x} 127.0.0.1:{port}@1{port} {flags} - 0 0 {node} connected{slots}\n")
    };
    let nodes = Frame::bulk((0..=shards).map(line).collect::<String>());
    vec![nodes, Frame::bulk("cluster_state:ok")]
}

fn plan(criterion: &mut Criterion) {
    for shards in [10, 100] {
        let nodes = Vec::from_iter((0..=shards).map(|node| replies(node, shards)));
        let count_steps = || {
            let (member, goal) = (
                Address::new("127.0.0.1", 7000),
                Goal::Rebalance(Measure::Slots),
            );
            let mut operation = Operation::new(member, goal, Config::default());
            while let Action::Send(requests) = match operation.poll(Instant::ORIGIN) {
                Action::Confirm(plan) => return plan.steps.len(),
                action => action,
            } {
                let responses = requests.iter().map(|it| {
                    let mut replies = nodes[usize::from(it.address().port - 7000)].clone();
                    replies.resize(it.command_count(), Frame::bulk(""));
                    Ok(replies)
                });
                operation.handle_responses(responses.collect());
            }
            0
        };
        assert!(count_steps() >= usize::from(shards));
        criterion.bench_function(&format!("rebalance {shards} shards"), |it| {
            it.iter(count_steps)
        });
    }
}

struct NoFiles;

impl Host for NoFiles {
    fn read(&mut self, _: &[u8]) -> Result<Vec<u8>, String> {
        Err("no such file".into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.into())
    }
}

fn validate(criterion: &mut Criterion) {
    for users in [10, 100] {
        let line = |user| format!("user app{user} on >{user} ~app{user}:* +@read +@write\n");
        let text = String::from_iter((0..users).map(line));
        let parse =
            || ConfigFile::parse_part(b"", text.as_bytes(), &mut NoFiles, Catalog::default());
        assert!(parse().is_ok());
        criterion.bench_function(&format!("validate {users} users"), |it| it.iter(parse));
    }
}

criterion_group!(benches, plan, validate);
criterion_main!(benches);
