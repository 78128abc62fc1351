//! The data plane and the control plane: admin commands in order, pauses, roles, lost slots.

use std::sync::Arc;

use bytes::Bytes;
use core::time::Duration;
use shoal_core::{
    ClusterCall, ClusterRequest, PrimaryLinkStatus, ReplicationStatus, ToControl, ToData,
};
use shoal_slots::{ClusterView, Role, Slot, SlotSet};

use crate::support::{Rig, encode, node, node_id, whole_cluster};

fn only_call(rig: &mut Rig) -> ClusterCall {
    let mut calls: Vec<ClusterCall> = rig
        .messages()
        .into_iter()
        .filter_map(|message| match message {
            ToControl::Cluster(call) => Some(call),
            _ => None,
        })
        .collect();
    assert_eq!(
        calls.len(),
        1,
        "one command at a time: the rest of the pipeline waits"
    );
    calls.remove(0)
}

fn answer(rig: &mut Rig, call: &ClusterCall, reply: &[u8]) {
    rig.control(ToData::AdminReply {
        ticket: call.ticket(),
        reply: reply.to_vec(),
    });
}

#[test]
fn admin_commands_block_their_client_and_keep_the_order_of_replies() {
    let (mut rig, [client, other]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(other, "SET foo 1");
    let pipeline = [
        encode("PING"),
        encode("CLUSTER SETSLOT 12182 MIGRATING abc"),
        encode("GET foo"),
        encode("cluster myid"),
        encode("PING"),
    ]
    .concat();
    assert_eq!(rig.send(client, &pipeline), "+PONG\r\n");
    let call = only_call(&mut rig);
    let ClusterRequest::SetSlot {
        args, keys_here, ..
    } = call.request()
    else {
        panic!("{call:?}");
    };
    assert_eq!(args, &["12182", "MIGRATING", "abc"].map(Bytes::from));
    assert_eq!(*keys_here, 1);
    // More input, in the middle of the wait; others are served meanwhile.
    assert_eq!(rig.send(client, &encode("ECHO late")), "");
    assert_eq!(rig.ask(other, "GET foo"), "$1\r\n1\r\n");
    answer(&mut rig, &call, b"+OK\r\n");
    assert_eq!(rig.read(client), "+OK\r\n$1\r\n1\r\n");
    let call = only_call(&mut rig);
    assert!(matches!(call.request(), ClusterRequest::MyId));
    answer(&mut rig, &call, b"$1\r\nx\r\n");
    assert_eq!(rig.read(client), "$1\r\nx\r\n+PONG\r\n$4\r\nlate\r\n");
    assert!(
        rig.has_event(|event| matches!(event, shoal_core::DataEvent::Output(id) if *id == client))
    );
}

#[test]
fn a_setslot_answers_only_after_its_view_is_in_force() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.send(
        client,
        &[encode("CLUSTER DELSLOTS 12182"), encode("GET foo")].concat(),
    );
    let call = only_call(&mut rig);
    let mut builder = ClusterView::builder(node(0));
    builder.state(shoal_slots::ClusterState::Ok);
    rig.control(ToData::View(Arc::new(builder.build())));
    answer(&mut rig, &call, b"+OK\r\n");
    assert_eq!(
        rig.read(client),
        "+OK\r\n-CLUSTERDOWN Hash slot not served\r\n"
    );
}

#[test]
fn an_answer_for_a_client_that_left_reaches_nobody() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "CLUSTER INFO");
    let call = only_call(&mut rig);
    rig.disconnect(client);
    let next = rig.client();
    assert_eq!(client.index(), next.index());
    answer(&mut rig, &call, b"+OK\r\n");
    assert_eq!(rig.read(next), "");
}

#[test]
fn a_pause_holds_writes_and_lets_them_go_in_order() {
    let mut rig = Rig::standalone("");
    let clients = [rig.client(), rig.client(), rig.client()];
    assert_eq!(rig.ask(clients[0], "CLIENT PAUSE 1000 WRITE"), "+OK\r\n");
    for (n, client) in clients.iter().enumerate() {
        let pipeline = [
            encode("GET list"),
            encode(&format!("APPEND list {n}")),
            encode("GET list"),
        ]
        .concat();
        assert_eq!(
            rig.send(*client, &pipeline),
            "$-1\r\n",
            "reads go on, a write and what follows wait"
        );
    }
    assert_eq!(
        rig.send(clients[1], &encode("PING")),
        "",
        "behind a held write, everything waits"
    );
    rig.advance_ms(999);
    assert_eq!(rig.read(clients[0]), "");
    rig.advance_ms(1);
    assert_eq!(rig.read(clients[0]), ":1\r\n$1\r\n0\r\n");
    assert_eq!(rig.read(clients[1]), ":2\r\n$2\r\n01\r\n+PONG\r\n");
    assert_eq!(rig.read(clients[2]), ":3\r\n$3\r\n012\r\n");
}

#[test]
fn unpause_ends_a_pause_of_everything() {
    let (mut rig, [boss, client]) = Rig::standalone("").with_clients();
    assert_eq!(rig.ask(boss, "CLIENT PAUSE 100000"), "+OK\r\n");
    assert_eq!(rig.ask(client, "PING"), "");
    assert_eq!(rig.ask(boss, "CLIENT UNPAUSE"), "+OK\r\n");
    assert_eq!(rig.read(client), "+PONG\r\n");
    assert_eq!(
        rig.ask(boss, "CLIENT PAUSE x"),
        "-ERR timeout is not an integer or out of range\r\n"
    );
    assert_eq!(
        rig.ask(boss, "CLIENT PAUSE -1"),
        "-ERR timeout is negative\r\n"
    );
}

#[test]
fn a_manual_failover_pauses_at_an_offset_and_moves_held_writes_on() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.messages();
    rig.control(ToData::PauseWrites {
        until: rig.now.instant + Duration::from_secs(10),
    });
    assert!(
        rig.messages()
            .iter()
            .any(|message| matches!(message, ToControl::PausedAt { .. }))
    );
    assert_eq!(rig.ask(client, "SET foo 1"), "");
    // The replica won: this node is one of its replicas now.
    let mut builder = ClusterView::builder(node(0));
    let myself = builder.myself();
    let winner = builder.add(node(1)).expect("room");
    if let Some(me) = builder.node_mut(myself) {
        me.role = Role::Replica;
        me.primary = Some(winner);
    }
    builder.table_mut().assign(&SlotSet::full(), winner);
    builder.state(shoal_slots::ClusterState::Ok);
    rig.control(ToData::View(Arc::new(builder.build())));
    rig.control(ToData::BecomeReplicaOf {
        primary: node_id(b'b'),
        host: "127.0.0.1".into(),
        port: 21301,
    });
    assert_eq!(rig.read(client), "-MOVED 12182 127.0.0.1:21301\r\n");
}

/// Replicas that have nothing yet are at zero.
#[test]
fn a_manual_failover_never_pauses_at_zero() {
    for with_replica in [false, true] {
        let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
        rig.ask(client, "SET foo 1");
        if with_replica {
            rig.ask(client, "PSYNC ? -1");
        }
        rig.messages();
        rig.control(ToData::PauseWrites {
            until: rig.now.instant + Duration::from_secs(10),
        });
        let messages = rig.messages();
        let offset = messages.iter().find_map(|message| match message {
            ToControl::PausedAt { offset } => Some(offset.0),
            _ => None,
        });
        assert_eq!(offset, Some(if with_replica { 14 } else { 1 }));
    }
}

#[test]
fn keys_do_not_expire_while_the_stream_must_stand_still() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "SET foo 1 PX 50");
    rig.control(ToData::PauseWrites {
        until: rig.now.instant + Duration::from_secs(10),
    });
    rig.advance_ms(1000);
    assert_eq!(rig.ask(client, "GET foo"), "$-1\r\n");
    assert_eq!(rig.ask(client, "DBSIZE"), ":1\r\n");
    rig.control(ToData::ResumeWrites);
    rig.advance_ms(300);
    assert_eq!(rig.ask(client, "DBSIZE"), ":0\r\n");
}

#[test]
fn lost_slots_lose_their_keys() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    for command in ["SET foo 1", "SET {foo}2 1", "SET bar 1"] {
        rig.ask(client, command);
    }
    let lost: SlotSet = [Slot::of_key(b"foo")].into_iter().collect();
    rig.control(ToData::DropSlots(lost.into()));
    assert_eq!(rig.ask(client, "DBSIZE"), ":1\r\n");
    assert_eq!(rig.ask(client, "CLUSTER COUNTKEYSINSLOT 12182"), ":0\r\n");
    rig.control(ToData::FlushAll);
    assert_eq!(rig.ask(client, "DBSIZE"), ":0\r\n");
    rig.advance_ms(100);
}

#[test]
fn every_cron_turn_is_a_heartbeat_and_replication_is_reported_when_it_changes() {
    let mut rig = Rig::cluster(whole_cluster(), "");
    rig.advance_ms(100);
    rig.messages();
    rig.advance_ms(1000);
    let messages = rig.messages();
    assert_eq!(
        messages
            .iter()
            .filter(|message| matches!(message, ToControl::Heartbeat))
            .count(),
        10
    );
    let reports = |messages: &[ToControl]| -> Vec<ReplicationStatus> {
        let reports = messages.iter().filter_map(|message| match message {
            ToControl::Replication(status) => Some(*status),
            _ => None,
        });
        reports.collect()
    };
    let &[status] = &reports(&messages)[..] else {
        panic!("one report a second while nothing changes: {messages:?}");
    };
    assert_eq!(
        (status.role, status.link, status.loading),
        (Role::Primary, PrimaryLinkStatus::None, false)
    );
}

#[test]
fn cluster_options_are_told_to_the_control_plane() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.messages();
    assert_eq!(
        rig.ask(client, "CONFIG SET cluster-node-timeout 2000 maxclients 50"),
        "+OK\r\n"
    );
    let told = rig.messages();
    assert!(
        matches!(&told[..], [ToControl::Option { name: "cluster-node-timeout", value }] if value == "2000"),
        "{told:?}"
    );
}

#[test]
fn nothing_spins_when_idle() {
    let mut rig = Rig::cluster(whole_cluster(), "");
    rig.client();
    rig.advance_ms(1000);
    let mut turns = 0;
    let end = rig.now.instant + Duration::from_secs(10);
    while rig.plane.poll_timeout().is_some_and(|due| due <= end) {
        let due = rig.plane.poll_timeout().expect("checked");
        rig.now.instant = due.max(rig.now.instant);
        rig.plane.handle_timeout(rig.now);
        turns += 1;
        assert!(turns < 200, "a deadline that is not moved spins");
    }
}
