//! Failovers, and the removal of single nodes.

use super::*;
use crate::harness::json_lines;

#[test]
fn replica_is_promoted_and_the_former_primary_is_removed_by_the_beginning_of_its_id() {
    let nodes = Cluster::start(&CONF).nodes;
    let (member, old) = (nodes[0].address(), nodes[1].address());
    execute_example("--from", &nodes);
    assert!(!nodes[4].is_replica());
    assert_contains!(execute_example("--from", &nodes), "Nothing to do");

    let prefix = &nodes[1].id()[..8];
    let plan = execute(&["remove-shard", &member, prefix, "--dry-run"]);
    assert_contains!(plan, &format!("whole shard of {old}"));
    assert_contains!(plan, "shoal remove-replica");
    let output = execute(&["remove-replica", &member, prefix]);
    assert_contains!(output, &format!("removed {old}, which can be stopped"));
    assert_eq!(shape(&nodes[0]).1, 5);
    for command in ["remove-replica", "remove-shard"] {
        assert_fails(&[command, &member, &old], "is not a member");
        assert_contains!(execute(&[command, &member, &old, "--if-member"]), "Warning");
    }

    let output = execute(&["replace", &member, &nodes[2].id(), &old, "--json"]);
    let events = json_lines(&output);
    let plan = events.iter().find(|it| it["event"] == "plan").unwrap();
    for step in events.iter().filter(|it| it["event"] == "step") {
        let planned = step["number"]
            .as_u64()
            .map(|it| &plan["steps"][it as usize - 1]);
        let is_planned = planned.is_some_and(|it| it["text"] == step["text"]);
        assert!(is_planned || step["kind"] == "await-sync", "{output}");
    }
    assert_contains!(output, &format!("replaced {}, which", nodes[2].address()));
}

#[test]
#[ignore = "slow"]
fn commands_of_doctor_restore_a_lost_majority_and_a_removed_node_that_returns_is_reported() {
    let mut nodes = Cluster::start(&["cluster-node-timeout 2000", CONF[2]]).nodes;
    let [member, dead] = [0, 1].map(|index| nodes[index].address());
    nodes[1].kill();
    nodes[2].kill();
    let output = wait_long("the lost majority to be reported", || {
        Some(run(&["doctor", &member]).1).filter(|it| it.contains("No majority: 1 of 3"))
    });
    assert_contains!(output, "Found 1 error");
    let commands = Vec::from_iter(output.split("shoal failover ").skip(1));
    assert_eq!(commands.len(), 2, "{output}");
    for command in commands {
        let args = command.split_whitespace().take(4);
        execute(&Vec::from_iter(["failover"].into_iter().chain(args)));
    }
    nodes[0].wait_for_state("ok");

    assert!(run(&["ping", "--cluster", &nodes[3].address()]).0);
    let replica = nodes[3].address();
    nodes[3].kill();
    for address in [&dead, &replica] {
        execute(&["remove-replica", &member, address]);
    }
    nodes[3].restart();
    for args in [
        &["doctor", &member][..],
        &["doctor", &replica],
        &["ping", "--cluster", &replica],
    ] {
        wait_long("the node to be reported", || {
            run(args).1.contains("is not a member")
        });
    }
}

#[test]
#[ignore = "slow"]
fn remedies_of_a_plan_and_of_doctor_keep_the_user() {
    let nodes = Cluster::start(&[CONF[2], "user admin on >secret ~* &* +@all"]).nodes;
    let (member, replica) = (nodes[0].address(), nodes[3].address());
    let as_admin = |args: &[&str]| run(&[args, &["--user", "admin", "-a", "secret"]].concat()).1;
    let option = ["CONFIG", "SET", "appendonly", "yes"];
    execute(&[&["call", &member, "--primaries"][..], &option].concat());
    execute(&["remove-replica", &member, &replica]);
    for output in [
        as_admin(&["add-replica", &member, &replica, "--of", &member]),
        as_admin(&["doctor", &member]),
    ] {
        assert_contains!(output, "shoal call --user admin 127.0.0.1:");
        assert!(!output.contains("secret"), "{output}");
    }
}
