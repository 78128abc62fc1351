//! The lock and the job queue of the manual, across a partition. The commands come from its text.

use super::Shard;
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{Client, text_of};

/// Returns the commands in the code blocks of a section, without the comments beside them.
fn commands<const N: usize>(heading: &str) -> [&'static str; N] {
    let page = include_str!("../../../docs/sync-replication.md");
    let mut sections = page.split("\n## ");
    let section = sections.find(|it| it.starts_with(heading)).unwrap();
    let blocks = section.split("```").skip(1).step_by(2);
    let lines = blocks.flat_map(|block| block.lines().skip(1));
    let commands: Vec<&str> = lines.filter_map(|line| line.split("  ").next()).collect();
    commands.try_into().unwrap()
}

/// Sends an inline command over a new connection.
fn send(node: &Node, command: &str) -> Client {
    let mut client = node.client();
    client.send(format!("{command}\r\n").as_bytes());
    client
}

/// Executes an inline command, and repeats it while the node refuses it.
fn execute(node: &Node, command: &str) -> String {
    wait_long(command, || {
        Some(text_of(&send(node, command).receive())).filter(|reply| !reply.starts_with('-'))
    })
}

/// Asserts that the connection closes without a reply, or that the command is refused.
#[track_caller]
fn assert_unacknowledged(mut client: Client) {
    let reply = client.try_receive().map(|it| text_of(&it));
    let is_refusal = |it: &String| it.starts_with("-NOSYNC") || it.starts_with("-CLUSTERDOWN");
    assert!(reply.as_ref().is_none_or(is_refusal), "{reply:?}");
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn lock_across_partition_has_one_owner_and_increasing_tokens() {
    let shard = Shard::start(3, 0, &[]);
    let [acquire, release] = commands("A lock");
    // The lock must not expire on a slow machine.
    let acquire = |owner: &str| acquire.replace("OWNER 30000", &format!("{owner} 3000000"));
    let release = |owner: &str| release.replace("OWNER", owner);
    let (old, nodes) = (shard.wait_until_healthy(), shard.data_nodes());
    assert_eq!(execute(&nodes[old], &acquire("first")), "1");

    // An asynchronous primary would hand out token 2 here, and its successor would do so again.
    shard.netns.cut(old);
    let released = send(&nodes[old], &release("first"));
    let acquired = send(&nodes[old], &acquire("isolated"));
    let new = &nodes[shard.wait_for_successor(old)];
    assert_eq!(execute(new, &acquire("second")), "(nil)");
    assert_eq!(execute(new, &release("first")), "1");
    assert_eq!(execute(new, &acquire("second")), "2");
    assert_unacknowledged(released);
    assert_unacknowledged(acquired);

    shard.netns.heal(old);
    let primary = &nodes[shard.wait_until_healthy()];
    assert_eq!(execute(primary, &release("isolated")), "(nil)");
    assert_eq!(execute(primary, &acquire("third")), "(nil)");
    assert_eq!(execute(primary, &release("second")), "1");
    assert_eq!(execute(primary, &acquire("third")), "3");
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn job_queue_across_partition_keeps_every_acknowledged_job() {
    let shard = Shard::start(3, 0, &[]);
    let [push, take, finish, unfinished] = commands("A job queue");
    let push = |job: &str| push.replace("job-17", job);
    let finish = |job: &str| finish.replace("job-17", job);
    let (old, nodes) = (shard.wait_until_healthy(), shard.data_nodes());
    assert_eq!(execute(&nodes[old], &push("job-1")), "1");
    assert_eq!(execute(&nodes[old], &push("job-2")), "2");
    assert_eq!(execute(&nodes[old], take), "job-1");

    shard.netns.cut(old);
    let pending = [&finish("job-1"), take, &push("job-3")].map(|it| send(&nodes[old], it));
    let new = &nodes[shard.wait_for_successor(old)];
    pending.into_iter().for_each(assert_unacknowledged);
    assert_eq!(execute(new, &push("job-3")), "2");
    assert_eq!(execute(new, unfinished), "job-1");
    assert_eq!(execute(new, &finish("job-1")), "1");
    assert_eq!(execute(new, take), "job-2");

    shard.netns.heal(old);
    let primary = &nodes[shard.wait_until_healthy()];
    assert_eq!(execute(primary, take), "job-3");
    assert_eq!(execute(primary, unfinished), "job-3 job-2");
}
