//! Tests the order of the control plane's output. It must save nodes.conf and update the data
//! plane's view of the cluster before it sends replies and bus packets.

use core::time::Duration;

use shoal_sim::{DiskFault, HostId, TraceEvent, World};

use crate::support::*;

/// Returns the index of the first `step` at or after `from`.
fn after(steps: &[&str], from: usize, step: &str) -> usize {
    let found = steps[from..].iter().position(|other| *other == step);
    from + found.unwrap_or_else(|| panic!("no {step:?} in {steps:?}"))
}

/// Returns the names of the messages that a node's control plane sent to its data plane, in order.
fn messages(world: &World, host: HostId) -> Vec<&'static str> {
    let events = world.trace(host).unwrap().events.iter();
    let steps = events.zip(world.steps(host));
    let messages = steps.filter(|(event, _)| matches!(event, TraceEvent::ToData(_)));
    messages.map(|(_, name)| name).collect()
}

/// Breaks the suspended disk of node `A` and resumes it, so that the pending nodes.conf save fails.
fn fail_save(world: &mut World) {
    world.set_disk_fault(A, Some(DiskFault::Broken));
    world.resume_disk(A).unwrap();
}

#[test]
fn delslots_updates_data_plane_slot_map_before_reply() {
    let mut world = cluster(&[]);
    assert_eq!(world.cmd(A, "CLUSTER DELSLOTS 0"), OK);
    let steps = world.steps(A);
    let view = after(&steps, 0, "view");
    let reply = after(&steps, view, "reply");
    assert!(after(&steps, 0, "saved") < reply, "{steps:?}");
    let conf = world.nodes_conf(A).unwrap();
    assert!(conf.contains("connected 1-5460"), "{conf}");
    assert!(!steps[reply + 1..].contains(&"view"), "{steps:?}");
    assert_eq!(
        world.cmd(A, "GET la2"),
        "-CLUSTERDOWN Hash slot not served\r\n"
    );
}

#[test]
fn nodes_conf_save_after_gossip_is_synced_but_delays_no_output() {
    let mut world = cluster(&[A]);
    world.suspend_disk(B);
    world.kill(D);
    world.wait_for(10_000, |world| world.view(B).failed_ids().count() == 1);
    world.advance_ms(200);
    assert_eq!(world.count_steps(B, "save with fsync"), 1);
    assert!(
        world
            .cmd(B, "CLUSTER INFO")
            .contains("cluster_nodes_fail:1")
    );
}

#[test]
fn node_does_not_announce_a_bumped_epoch_until_nodes_conf_is_saved() {
    let mut world = cluster(&[]);
    world.suspend_disk(A);
    let client = world.client(A);
    assert_eq!(world.ask(client, "CLUSTER BUMPEPOCH"), "");
    world.clear_steps(A);
    world.advance_ms(500);
    assert_eq!(world.read(client), "");
    let other = world.client(A);
    assert_eq!(
        world.ask(other, "PING"),
        "+PONG\r\n",
        "the data plane keeps serving"
    );
    let steps = world.steps(A);
    let is_silent = steps
        .iter()
        .all(|step| matches!(*step, "save" | "save with fsync"));
    assert!(is_silent, "output before the save completed: {steps:?}");
    world.resume_disk(A).unwrap();
    assert_eq!(world.read(client), "+BUMPED 5\r\n");
    assert!(world.count_steps(A, "ping") > 0);
    world.advance_ms(1000);
    assert!(
        world
            .cmd(B, "CLUSTER NODES")
            .contains(&format!("{} 10.0.0.1:7000", id(A)))
    );
}

#[test]
fn failed_saveconfig_returns_error_and_node_keeps_running() {
    let mut world = cluster(&[]);
    world.suspend_disk(A);
    let client = world.client(A);
    assert_eq!(world.ask(client, "CLUSTER SAVECONFIG"), "");
    fail_save(&mut world);
    assert_eq!(
        world.read(client),
        "-ERR error saving the cluster node config: Input/output error\r\n"
    );
    assert!(world.is_running(A));
    world.set_disk_fault(A, None);
    assert_eq!(world.ask(client, "CLUSTER SAVECONFIG"), OK);
}

#[test]
fn failed_automatic_nodes_conf_save_exits_node() {
    let mut world = cluster(&[]);
    world.suspend_disk(A);
    let client = world.client(A);
    world.ask(client, "CLUSTER BUMPEPOCH");
    fail_save(&mut world);
    assert!(!world.is_running(A));
    let fatal = "fatal: Fatal: can't update cluster config file. Input/output error";
    assert!(world.log().to_string().contains(fatal), "{}", world.log());
    assert_eq!(world.read(client), "", "no reply is sent");
}

#[test]
fn votes_and_vote_requests_are_durable_before_sending() {
    let mut world = cluster(&[A]);
    for n in [B, C, D] {
        world.suspend_disk(n);
    }
    world.kill(A);
    // The candidate has raised its epoch, but sends no request until the epoch is durable.
    world.wait_for(10_000, |world| {
        world.logged(D, "Starting a failover election")
    });
    world.advance_ms(200);
    assert_eq!(world.count_steps(D, "auth request"), 0);
    world.resume_disk(D).unwrap();
    assert_eq!(world.count_steps(D, "auth request"), 2);
    world.advance_ms(200);
    for n in [B, C] {
        assert!(world.logged(n, "Failover auth granted"), "{}", world.log());
        assert_eq!(
            world.count_steps(n, "auth ack"),
            0,
            "node {n} voted before saving"
        );
    }
    world.resume_disk(B).unwrap();
    world.resume_disk(C).unwrap();
    for n in [B, C] {
        let steps = &world.steps(n);
        let vote = after(steps, 0, "auth ack");
        let saved = steps[..vote].iter().rposition(|step| *step == "saved");
        assert!(saved.is_some(), "{steps:?}");
        let conf = &world.nodes_conf(n).unwrap();
        let epoch = world.view(n).last_vote_epoch();
        assert!(conf.contains(&format!("lastVoteEpoch {epoch}")), "{conf}");
    }
    let steps = &world.steps(D);
    let request = after(steps, 0, "auth request");
    assert!(steps[..request].contains(&"save with fsync"));
    world.wait_for(30_000, |world| world.is_primary(D));
}

#[test]
fn promoted_replica_switches_to_primary_role_before_it_starts_serving_slots() {
    let mut world = cluster(&[A]);
    world.clear_steps(D);
    world.kill_and_await_promotion(A, D);
    let sent = messages(&world, D);
    let primary = sent.iter().position(|what| *what == "become primary");
    let primary = primary.expect("the message was sent");
    assert_eq!(sent.get(primary + 1), Some(&"view"), "{sent:?}");
    assert_eq!(world.cmd(D, "SET la2 1"), OK);
}

#[test]
fn write_paused_by_manual_failover_gets_moved_redirect_to_the_new_primary() {
    let mut world = cluster(&[A]);
    let client = world.client(A);
    world.ask(client, "SET la2 old");
    world.advance_ms(1000);
    world.clear_steps(A);
    assert_eq!(world.cmd(D, "CLUSTER FAILOVER"), OK);
    // Suspend the replica's disk to prolong the write pause.
    world.suspend_disk(D);
    world.wait_for(1000, |world| world.steps(A).contains(&"pause"));
    assert_eq!(world.ask(client, "SET la2 new"), "", "writes are paused");
    world.advance_ms(300);
    world.resume_disk(D).unwrap();
    world.wait_for(5000, |world| world.is_primary(D) && !world.is_primary(A));
    world.advance_ms(500);
    assert_eq!(world.read(client), "-MOVED 0 10.0.0.4:7000\r\n");
    assert_eq!(world.cmd(D, "GET la2"), "$3\r\nold\r\n");
    let sent = messages(&world, A);
    let last_index = |what| {
        sent.iter()
            .rposition(|sent| *sent == what)
            .expect("the message was sent")
    };
    let replica = sent
        .iter()
        .position(|sent| *sent == "become replica")
        .expect("the message was sent");
    let view = sent[..replica]
        .iter()
        .rposition(|sent| *sent == "view")
        .expect("the message was sent");
    assert!(
        last_index("pause") < view && view < replica && replica < last_index("resume"),
        "{sent:?}"
    );
}

/// The data is flushed exactly once, before the reply.
#[test]
fn cluster_reset_turns_a_replica_into_an_empty_primary() {
    let mut world = cluster(&[A]);
    world.cmd(A, "SET la2 1");
    world.advance_ms(500);
    world.clear_steps(D);
    assert_eq!(world.cmd(D, "CLUSTER RESET HARD"), OK);
    let sent = messages(&world, D);
    let count = |what| sent.iter().filter(|sent| **sent == what).count();
    assert_eq!(
        (count("become primary"), count("flush")),
        (1, 1),
        "{sent:?}"
    );
    assert_eq!(sent.last(), Some(&"reply"));
    assert_eq!(world.cmd(D, "DBSIZE"), ":0\r\n");
}

#[test]
fn restart_preserves_id_epochs_and_slots() {
    let mut world = cluster(&[A]);
    let client = world.client(A);
    let migrating = format!("CLUSTER SETSLOT 7 MIGRATING {}", id(B));
    world.ask(client, &migrating);
    // `SETSLOT` waits for the replica.
    world.advance_ms(100);
    assert_eq!(world.read(client), OK);
    assert_eq!(world.cmd(A, "CLUSTER BUMPEPOCH"), "+BUMPED 5\r\n");
    assert_eq!(world.cmd(A, "CLUSTER DELSLOTS 17"), OK);
    world.advance(Duration::from_secs(2));
    for n in [A, D] {
        let before = persistent_state(&world, n);
        world.kill(n);
        world.restart_empty(n);
        assert_eq!(persistent_state(&world, n), before, "node {n}");
    }
}

fn persistent_state(world: &World, n: HostId) -> String {
    let gossip = world.view(n);
    let mine = gossip.slots_of(&gossip.my_id());
    format!(
        "{} {} epoch {} config {} vote {} slots {mine} migrating {:?} primary {:?}",
        gossip.my_id(),
        gossip.my_shard(),
        gossip.current_epoch(),
        gossip.myself().config_epoch,
        gossip.last_vote_epoch(),
        gossip.migrating().collect::<Vec<_>>(),
        gossip.my_primary().map(|primary| primary.id),
    )
}
