//! Operator commands: their error messages match Redis, and a rejected command changes no state.

use shoal_gossip::{Event, Gossip, SetSlot};
use shoal_simnet::Faults;
use shoal_slots::Now;

use crate::common::{Cluster, slot};

const UNKNOWN_ID: &str = "5555555555555555555555555555555555555555";

/// Returns a cluster of two primaries (0, 1) and their replicas (2, 3).
fn cluster() -> Cluster {
    Cluster::with_replicas(1, 2, Faults::default())
}

/// Returns the error of `call` on node `n`. Asserts that it fails and leaves nodes.conf unchanged.
#[track_caller]
fn rejection<E: ToString>(
    cluster: &mut Cluster,
    n: usize,
    call: impl FnOnce(&mut Gossip, Now) -> Result<(), E>,
) -> String {
    let before = cluster.gossip(n).nodes_conf();
    let error = cluster.call(n, call).expect_err("the command must fail");
    assert_eq!(cluster.gossip(n).nodes_conf(), before);
    error.to_string()
}

#[test]
fn meet_rejects_invalid_addresses() {
    let mut c = cluster();
    for (host, port, bus) in [
        ("localhost", 6379, None),
        ("", 6379, None),
        ("127.0.0.1", 0, None),
        ("127.0.0.1", 60000, None),
        ("127.0.0.1", -1, Some(5)),
        ("127.0.0.1", 6379, Some(65536)),
        ("127.0.0.1", i64::MAX, None),
        ("::1::2", 6379, None),
    ] {
        let text = format!("Invalid node address specified: {host}:{port}");
        let error = rejection(&mut c, 0, |g, now| g.meet(now, host, port, bus));
        assert_eq!(error, text);
    }
    c.command(0, |g, now| g.meet(now, "::0001", 6379, Some(7)));
    assert!(
        c.gossip(0)
            .nodes()
            .any(|peer| peer.handshake && peer.address.ip == "::1")
    );
}

#[test]
fn forget_rejects_unknown_node_self_and_own_primary() {
    let mut c = cluster();
    let (me, primary) = (c.id(2).to_string(), c.id(0).to_string());
    let error = rejection(&mut c, 2, |g, now| g.forget(now, UNKNOWN_ID));
    assert_eq!(error, format!("Unknown node {UNKNOWN_ID}"));
    let error = rejection(&mut c, 2, |g, now| g.forget(now, "x"));
    assert_eq!(error, "Unknown node x");
    let error = rejection(&mut c, 2, |g, now| g.forget(now, &me));
    assert_eq!(error, "I tried hard but I can't forget myself...");
    let error = rejection(&mut c, 2, |g, now| g.forget(now, &primary));
    assert_eq!(error, "Can't forget my master!");
    let other = c.id(3).to_string();
    c.command(2, |g, now| g.forget(now, &other));
    c.command(2, |g, now| g.forget(now, &other));
}

#[test]
fn addslots_delslots_and_flushslots_reject_invalid_requests() {
    let mut c = cluster();
    let error = rejection(&mut c, 0, |g, now| g.add_slots(now, &[slot(0)]));
    assert_eq!(error, "Slot 0 is already busy");
    c.command(0, |g, now| g.del_slots(now, &[slot(0), slot(1)]));
    let error = rejection(&mut c, 0, |g, now| g.del_slots(now, &[slot(5), slot(0)]));
    assert_eq!(error, "Slot 0 is already unassigned");
    let error = rejection(&mut c, 0, |g, now| g.del_slots(now, &[slot(5), slot(5)]));
    assert_eq!(error, "Slot 5 specified multiple times");
    let error = rejection(&mut c, 0, |g, now| g.add_slots(now, &[slot(1), slot(1)]));
    assert_eq!(error, "Slot 1 specified multiple times");
    c.command(0, |g, now| g.add_slots(now, &[slot(1), slot(0)]));
    let error = rejection(&mut c, 0, |g, now| g.flush_slots(now, 1));
    assert_eq!(error, "DB must be empty to perform CLUSTER FLUSHSLOTS.");
    let error = rejection(&mut c, 2, |g, now| g.add_slots(now, &[slot(0)]));
    assert_eq!(error, "Slot 0 is already busy");
    c.command(2, |g, now| g.del_slots(now, &[slot(0)]));
    let error = rejection(&mut c, 2, |g, now| g.add_slots(now, &[slot(0)]));
    assert_eq!(error, "Please use ADDSLOTS only with masters.");
    c.command(0, |g, now| g.flush_slots(now, 0));
    assert_eq!(c.gossip(0).slot_counts().assigned, 8192);
}

#[test]
fn setslot_rejects_invalid_requests_and_saves_migrating_state() {
    let mut c = cluster();
    let [a, b, replica] = [0, 1, 2].map(|n| c.id(n).to_string());
    let assign = |id, keys_here| SetSlot::Node { id, keys_here };
    let set = |action| move |g: &mut Gossip, now: Now| g.set_slot(now, slot(0), action);
    let error = rejection(&mut c, 2, set(SetSlot::Stable));
    assert_eq!(error, "Please use SETSLOT only with masters.");
    let error = rejection(&mut c, 1, set(SetSlot::Migrating(&a)));
    assert_eq!(error, "I'm not the owner of hash slot 0");
    let error = rejection(&mut c, 0, set(SetSlot::Importing(&b)));
    assert_eq!(error, "I'm already the owner of hash slot 0");
    let error = rejection(&mut c, 0, set(SetSlot::Migrating("x")));
    assert_eq!(error, "I don't know about node x");
    let error = rejection(&mut c, 1, set(SetSlot::Importing(UNKNOWN_ID)));
    assert_eq!(error, format!("I don't know about node {UNKNOWN_ID}"));
    let error = rejection(&mut c, 0, set(SetSlot::Migrating(&replica)));
    assert_eq!(error, "Target node is not a master");
    let error = rejection(&mut c, 0, set(assign("x", 0)));
    assert_eq!(error, "Unknown node x");
    let error = rejection(&mut c, 0, set(assign(&replica, 0)));
    assert_eq!(error, "Target node is not a master");
    let error = rejection(&mut c, 0, set(assign(&b, 1)));
    assert_eq!(
        error,
        "Can't assign hashslot 0 to a different node while I still hold keys for this hash slot."
    );
    c.call(0, set(SetSlot::Migrating(&b))).unwrap();
    assert!(c.nodes[0].saved.contains(&format!("[0->-{b}]")));
    c.call(0, set(SetSlot::Stable)).unwrap();
    assert!(!c.nodes[0].saved.contains("[0->-"));
}

#[test]
fn replicate_rejects_invalid_targets_and_switches_replica_to_valid_primary() {
    let mut c = cluster();
    let [a, b, replica] = [0, 1, 2].map(|n| c.id(n).to_string());
    let error = rejection(&mut c, 2, |g, now| g.replicate(now, "x", false));
    assert_eq!(error, "Unknown node x");
    let error = rejection(&mut c, 2, |g, now| g.replicate(now, &replica, false));
    assert_eq!(error, "Can't replicate myself");
    let error = rejection(&mut c, 3, |g, now| g.replicate(now, &replica, false));
    assert_eq!(error, "I can only replicate a master, not a replica.");
    let error = rejection(&mut c, 0, |g, now| g.replicate(now, &b, false));
    assert_eq!(
        error,
        "To set a master the node must be empty and without assigned slots."
    );
    // A replica may have keys, because they are only a copy of its primary's.
    c.command(3, |g, now| g.replicate(now, &a, true));
    assert_eq!(c.gossip(3).my_shard(), c.gossip(0).my_shard());
    c.run_until("seen", |c| c.gossip(0).myself().replicas.len() == 2);
    let replicas: Vec<_> = c
        .gossip(0)
        .replicas_of(&a)
        .unwrap()
        .iter()
        .map(|peer| peer.id)
        .collect();
    assert_eq!(
        replicas,
        [c.id(2), c.id(3)],
        "replicas must be listed in the order of discovery"
    );
    assert_eq!(
        c.gossip(0).replicas_of(&replica).unwrap_err().to_string(),
        "The specified node is not a master"
    );
}

/// A primary with keys cannot be reset, and only a new node accepts a config epoch.
#[test]
fn cluster_reset_and_set_config_epoch_reject_invalid_requests() {
    let mut c = cluster();
    let error = rejection(&mut c, 0, |g, now| g.reset(now, true, true));
    assert_eq!(
        error,
        "CLUSTER RESET can't be called with master nodes containing keys"
    );
    let error = rejection(&mut c, 0, |g, now| g.set_config_epoch(now, -1));
    assert_eq!(error, "Invalid config epoch specified: -1");
    let error = rejection(&mut c, 0, |g, now| g.set_config_epoch(now, 7));
    assert_eq!(
        error,
        "The user can assign a config epoch only when the node does not know any other node."
    );
    // A replica can be reset even if it has keys, and becomes an empty primary.
    c.command(2, |g, now| g.reset(now, false, true));
    assert!(c.nodes[2].happened(|event| *event == Event::BecomePrimary));
    assert!(c.gossip(2).myself().is_primary());
    c.command(2, |g, now| g.set_config_epoch(now, 7));
    let error = rejection(&mut c, 2, |g, now| g.set_config_epoch(now, 8));
    assert_eq!(error, "Node config epoch is already non-zero");
}
