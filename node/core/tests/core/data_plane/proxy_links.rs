//! The requests of `CLIENT PROXY` that end a wait, or confirm the node's slots.

use shoal_slots::{ClusterView, ViewNode};

use crate::support::{Rig, half_a_cluster, node};

#[test]
fn unblock_ends_only_a_wait_on_a_private_link_of_the_same_user() {
    let (mut rig, [link, direct, helper]) = Rig::cluster(half_a_cluster(), "").with_clients();
    for command in [
        "ACL SETUSER app on >secret ~* +blpop",
        "ACL SETUSER other on >secret",
        "CONFIG SET requirepass secret",
    ] {
        rig.expect(helper, command, "+OK\r\n");
    }
    let other_user = rig.client();
    for client in [link, direct, helper] {
        rig.expect(client, "AUTH app secret", "+OK\r\n");
    }
    rig.expect(link, "CLIENT PROXY PRIVATE", "+OK\r\n");
    let [of_link, of_direct] = [link, direct].map(|client| {
        let id = rig.ask(client, "CLIENT PROXY ID");
        rig.block(client, "BLPOP bar 0");
        format!("CLIENT PROXY UNBLOCK {}", id[1..].trim_end())
    });
    rig.expect_prefix(other_user, &of_link, "-ERR syntax error");
    rig.expect(other_user, "AUTH other secret", "+OK\r\n");
    rig.expect(other_user, &of_link, ":0\r\n");
    rig.expect(helper, &of_direct, ":0\r\n");
    rig.expect_output(link, "");

    rig.expect(helper, &of_link, ":1\r\n");
    rig.expect_output(link, "*-1\r\n");
    rig.expect(helper, &of_link, ":0\r\n");
}

#[test]
fn slots_are_not_confirmed_while_a_covered_cluster_is_down() {
    let view = half_a_cluster();
    let slots = format!(":{}\r\n", view.my_slots().len());
    for (view, reply) in [(view.to_down(), "-CLUSTERDOWN"), (view, &slots)] {
        let (mut rig, [link]) = Rig::cluster(view, "").with_clients();
        rig.expect_prefix(link, "CLIENT PROXY SLOTS", reply);
    }
}

#[test]
fn slots_are_confirmed_despite_a_dead_shard_unless_the_node_is_cut_off() {
    for (suspected, reply) in [(false, ":100\r\n"), (true, "-CLUSTERDOWN")] {
        let mut builder = ClusterView::builder(node(0));
        let dead = ViewNode {
            failing: true,
            ..node(1)
        };
        let third = ViewNode {
            suspected,
            ..node(2)
        };
        let owners = [
            builder.myself(),
            builder.add(dead).unwrap(),
            builder.add(third).unwrap(),
        ];
        for (slots, owner) in ["0-99", "100-199", "200-16383"].into_iter().zip(owners) {
            builder.table_mut().assign(&slots.parse().unwrap(), owner);
        }
        let (mut rig, [link]) = Rig::cluster(builder.build().to_down(), "").with_clients();
        rig.expect_prefix(link, "CLIENT PROXY SLOTS", reply);
    }
}

#[test]
fn probe_is_answered_during_a_script_that_is_not_busy_yet() {
    let rig = Rig::cluster(half_a_cluster(), "busy-reply-threshold 60000");
    let (mut rig, [client, other]) = rig.with_clients();
    rig.expect(client, "CONFIG SET requirepass secret", "+OK\r\n");
    assert_eq!(rig.send(client, b"EVAL 'while true do end' 0\r\n"), "");
    let new_link = rig.client();
    for link in [other, new_link] {
        rig.expect(link, "CLIENT ORDERED OFF", ":0\r\n");
    }
    rig.expect(other, "PING", "");
}

#[test]
fn probe_is_answered_during_a_pause() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), "").with_clients();
    rig.expect(client, "CLIENT PAUSE 60000 ALL", "+OK\r\n");
    let link = rig.client();
    rig.expect(link, "CLIENT ORDERED OFF", ":0\r\n");
    rig.expect(link, "PING", "");
}

#[test]
fn probe_is_answered_during_a_load() {
    let (mut rig, [client]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.disk_stalls = true;
    rig.expect(client, "DEBUG RELOAD", "");
    let link = rig.client();
    rig.expect(link, "CLIENT ORDERED OFF", ":0\r\n");
}
