//! Diagnostics for the cluster bus: the counts in `CLUSTER INFO`, and the packet filter.

use shoal_sim::World;

use crate::support::*;

/// Returns the values of the fields `cluster_<name>` on node `A`.
fn fields<const N: usize>(world: &mut World, names: [&str; N]) -> [u64; N] {
    let info = world.cmd(A, "CLUSTER INFO");
    names.map(|name| {
        info_field(&info, &format!("cluster_{name}"))
            .parse()
            .unwrap()
    })
}

#[test]
fn node_counts_distinguish_pfail_from_fail_and_voters_from_replicas() {
    let names = [
        "nodes_pfail",
        "nodes_fail",
        "voting_nodes_pfail",
        "voting_nodes_fail",
    ];
    let mut world = cluster(&[A, A]);
    assert_eq!(fields(&mut world, names), [0, 0, 0, 0]);
    world.kill(C);
    world.kill(D);
    world.wait_for(10_000, |world| world.view(A).failed_ids().count() == 2);
    assert_eq!(fields(&mut world, names), [0, 2, 0, 1]);
    // Without a majority of the voters, further nodes remain PFAIL.
    world.kill(B);
    world.kill(E);
    world.wait_for(10_000, |world| world.view(A).suspected_ids().count() == 2);
    assert_eq!(fields(&mut world, names), [2, 2, 1, 1]);
}

#[test]
fn config_resetstat_resets_packet_counters() {
    let names = ["stats_messages_sent", "stats_messages_received"];
    let mut world = cluster(&[]);
    assert!(!fields(&mut world, names).contains(&0));
    assert_eq!(world.cmd(A, "CONFIG RESETSTAT"), OK);
    assert_eq!(fields(&mut world, names), [0, 0]);
    world.advance(NODE_TIMEOUT);
    assert!(!fields(&mut world, names).contains(&0));
}

#[test]
fn packet_filter_minus_two_drops_every_type_until_turned_off() {
    let mut world = cluster_with(&[], "enable-debug-command yes\n");
    assert_eq!(world.cmd(A, "DEBUG DROP-CLUSTER-PACKET-FILTER -2"), OK);
    // `A` drops PONGs, so it flags its peers PFAIL. `A` also drops PINGs, so its peers flag it
    // FAIL.
    world.wait_for(10_000, |world| {
        world.view(A).suspected_ids().count() == 2 && world.view(B).failed_ids().count() == 1
    });
    assert_eq!(world.cmd(A, "DEBUG DROP-CLUSTER-PACKET-FILTER -1"), OK);
    world.wait_for(20_000, World::is_healthy);
}
