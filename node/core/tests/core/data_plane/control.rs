//! Messages between the data and control planes: `CLUSTER` commands, pauses, roles and lost slots.

use bytes::Bytes;
use core::time::Duration;
use shoal_core::{
    ClientId, ClusterCall, ClusterRequest, PrimaryLinkStatus, ReplicationStatus, ToControl, ToData,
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
fn commands_pipelined_after_a_cluster_command_wait_for_its_reply() {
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
    // Further input of the blocked client is buffered, while other clients are served.
    assert_eq!(rig.send(client, &encode("ECHO late")), "");
    rig.expect(other, "GET foo", "$1\r\n1\r\n");
    answer(&mut rig, &call, b"+OK\r\n");
    rig.expect_output(client, "+OK\r\n$1\r\n1\r\n");
    let call = only_call(&mut rig);
    assert!(matches!(call.request(), ClusterRequest::MyId));
    answer(&mut rig, &call, b"$1\r\nx\r\n");
    rig.expect_output(client, "$1\r\nx\r\n+PONG\r\n$4\r\nlate\r\n");
    assert!(
        rig.has_event(|event| matches!(event, shoal_core::DataEvent::Output(id) if *id == client))
    );
}

#[test]
fn command_pipelined_after_delslots_uses_updated_slot_map() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.send(
        client,
        &[encode("CLUSTER DELSLOTS 12182"), encode("GET foo")].concat(),
    );
    let call = only_call(&mut rig);
    let mut builder = ClusterView::builder(node(0));
    builder.state(shoal_slots::ClusterState::Ok);
    rig.set_view(builder.build());
    answer(&mut rig, &call, b"+OK\r\n");
    rig.expect_output(client, "+OK\r\n-CLUSTERDOWN Hash slot not served\r\n");
}

#[test]
fn control_plane_reply_for_disconnected_client_is_dropped() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "CLUSTER INFO");
    let call = only_call(&mut rig);
    rig.disconnect(client);
    let next = rig.client();
    assert_eq!(client.index(), next.index());
    answer(&mut rig, &call, b"+OK\r\n");
    rig.expect_output(next, "");
}

#[test]
fn write_pause_defers_writes_and_resumes_them_in_order() {
    let mut rig = Rig::standalone("");
    let clients = [rig.client(), rig.client(), rig.client()];
    rig.expect(clients[0], "CLIENT PAUSE 1000 WRITE", "+OK\r\n");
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
            "reads should run, but a write and the commands after it should wait"
        );
    }
    assert_eq!(
        rig.send(clients[1], &encode("PING")),
        "",
        "every command after a paused write should wait"
    );
    rig.advance_ms(999);
    rig.expect_output(clients[0], "");
    rig.advance_ms(1);
    rig.expect_output(clients[0], ":1\r\n$1\r\n0\r\n");
    rig.expect_output(clients[1], ":2\r\n$2\r\n01\r\n+PONG\r\n");
    rig.expect_output(clients[2], ":3\r\n$3\r\n012\r\n");
}

#[test]
fn client_unpause_ends_pause_all() {
    let (mut rig, [admin, client]) = Rig::standalone("").with_clients();
    rig.expect(admin, "CLIENT PAUSE 100000", "+OK\r\n");
    rig.expect(client, "PING", "");
    rig.expect(admin, "CLIENT UNPAUSE", "+OK\r\n");
    rig.expect_output(client, "+PONG\r\n");
    let expected = "-ERR timeout is not an integer or out of range\r\n";
    rig.expect(admin, "CLIENT PAUSE x", expected);
    rig.expect(admin, "CLIENT PAUSE -1", "-ERR timeout is negative\r\n");
}

#[test]
fn manual_failover_pauses_writes_then_redirects_them_to_new_primary() {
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
    rig.expect(client, "SET foo 1", "");
    // The replica has won the election, and this node becomes its replica.
    let mut builder = ClusterView::builder(node(0));
    let myself = builder.myself();
    let winner = builder.add(node(1)).expect("room");
    if let Some(me) = builder.node_mut(myself) {
        me.role = Role::Replica;
        me.primary = Some(winner);
    }
    builder.table_mut().assign(&SlotSet::full(), winner);
    builder.state(shoal_slots::ClusterState::Ok);
    rig.set_view(builder.build());
    rig.become_replica_of(node_id(b'b'), "127.0.0.1", 21301);
    rig.expect_output(client, "-MOVED 12182 127.0.0.1:21301\r\n");
}

/// In a manual failover, the replica waits until it reaches the offset at which the primary paused
/// writes. If that offset were 0, a replica without any data would appear to have caught up.
#[test]
fn primary_reports_a_nonzero_replication_offset_when_it_pauses_for_manual_failover() {
    for with_replica in [false, true] {
        let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
        // With keys, `PSYNC` would already raise the offset.
        let command = if with_replica {
            "PSYNC ? -1"
        } else {
            "SET foo 1"
        };
        rig.ask(client, command);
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
fn expired_keys_are_not_deleted_while_writes_are_paused() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "SET foo 1 PX 50");
    rig.control(ToData::PauseWrites {
        until: rig.now.instant + Duration::from_secs(10),
    });
    rig.advance_ms(1000);
    rig.expect(client, "GET foo", "$-1\r\n");
    rig.expect(client, "DBSIZE", ":1\r\n");
    rig.control(ToData::ResumeWrites);
    rig.advance_ms(300);
    rig.expect(client, "DBSIZE", ":0\r\n");
}

#[test]
fn losing_slots_deletes_only_the_keys_in_those_slots() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask_all(client, &["SET foo 1", "SET {foo}2 1", "SET bar 1"]);
    let lost: SlotSet = [Slot::of_key(b"foo")].into_iter().collect();
    rig.control(ToData::DropSlots(lost.into()));
    rig.expect(client, "DBSIZE", ":1\r\n");
    rig.expect(client, "CLUSTER COUNTKEYSINSLOT 12182", ":0\r\n");
    rig.control(ToData::FlushAll);
    rig.expect(client, "DBSIZE", ":0\r\n");
    rig.advance_ms(100);
}

/// One heartbeat is sent per cron tick, and one status per second.
#[test]
fn idle_data_plane_keeps_reporting_to_the_control_plane() {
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
        panic!("expected one status report per second while idle: {messages:?}");
    };
    assert_eq!(
        (status.role, status.link, status.loading),
        (Role::Primary, PrimaryLinkStatus::None, false)
    );
}

#[test]
fn config_set_forwards_an_option_to_the_control_plane_only_if_it_is_a_cluster_option() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.messages();
    rig.block(client, "CONFIG SET cluster-node-timeout 2000 maxclients 50");
    let messages = rig.messages();
    let [
        ToControl::Option { name, value },
        ToControl::ConfirmOptions { ticket, reply },
    ] = &messages[..]
    else {
        panic!("{messages:?}");
    };
    assert_eq!((*name, value.as_str()), ("cluster-node-timeout", "2000"));
    let (ticket, reply) = (*ticket, reply.clone());
    rig.control(ToData::AdminReply { ticket, reply });
    rig.expect_output(client, "+OK\r\n");
}

#[test]
fn idle_data_plane_does_not_busy_loop() {
    let mut rig = Rig::cluster(whole_cluster(), "");
    rig.client();
    rig.advance_ms(1000);
    let mut wakeups = 0;
    let end = rig.now.instant + Duration::from_secs(10);
    while rig.plane.poll_timeout().is_some_and(|due| due <= end) {
        let due = rig.plane.poll_timeout().expect("checked");
        rig.now.instant = due.max(rig.now.instant);
        rig.plane.handle_timeout(rig.now);
        wakeups += 1;
        assert!(
            wakeups < 200,
            "a timer deadline that does not advance causes a busy loop"
        );
    }
}

/// Sends `CLUSTER SLOTS`, expects it to reach the control plane, and answers it with `reply`.
fn answer_slots(rig: &mut Rig, client: ClientId, reply: &str) {
    rig.block(client, "CLUSTER SLOTS");
    let call = only_call(rig);
    answer(rig, &call, reply.as_bytes());
    rig.expect_output(client, reply);
}

#[test]
fn cluster_slots_reply_is_reused_for_100_ms_by_clients_of_the_same_kind() {
    let (mut rig, [client, other, resp3]) = Rig::cluster(whole_cluster(), "").with_clients();
    let ipv6 = rig.client_from("[::1]:50000");
    rig.ask(resp3, "HELLO 3");
    let kinds = [
        (client, "*1\r\n:1\r\n"),
        (resp3, "*1\r\n:2\r\n"),
        (ipv6, "*1\r\n:3\r\n"),
    ];
    for (client, reply) in kinds {
        answer_slots(&mut rig, client, reply);
    }
    rig.advance_ms(99);
    for (client, reply) in kinds.into_iter().chain([(other, kinds[0].1)]) {
        rig.expect(client, "CLUSTER SLOTS", reply);
    }
    rig.advance_ms(1);
    answer_slots(&mut rig, client, "*0\r\n");
    rig.expect(other, "CLUSTER SLOTS", "*0\r\n");
}

#[test]
fn cluster_slots_reply_is_not_reused_after_a_view_an_option_or_another_reply() {
    let changes: [fn(&mut Rig, ClientId); 3] = [
        |rig, _| rig.set_view(whole_cluster()),
        |rig, client| drop(rig.ask(client, "CONFIG SET availability-zone a")),
        |rig, client| {
            rig.block(client, "CLUSTER SHARDS");
            let call = only_call(rig);
            answer(rig, &call, b"*0\r\n");
        },
    ];
    for change in changes {
        let (mut rig, [client, other]) = Rig::cluster(whole_cluster(), "").with_clients();
        answer_slots(&mut rig, client, "*1\r\n:1\r\n");
        change(&mut rig, other);
        answer_slots(&mut rig, client, "*1\r\n:2\r\n");
    }
}

#[test]
fn cluster_slots_reply_requested_before_an_option_changed_is_not_reused() {
    let (mut rig, [client, other]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.block(client, "CLUSTER SLOTS");
    let call = only_call(&mut rig);
    rig.set_cluster_option(other, "cluster-preferred-endpoint-type hostname");
    answer(&mut rig, &call, b"*1\r\n:1\r\n");
    answer_slots(&mut rig, other, "*1\r\n:2\r\n");
}

#[test]
fn reset_replies_only_after_the_old_snapshot_is_gone() {
    for save in ["save \"\"", "save 3600 1"] {
        let (mut rig, [client]) = Rig::cluster(whole_cluster(), save).with_clients();
        rig.ask_all(client, &["SET former-key 1", "SAVE"]);
        rig.advance_ms(100);
        rig.ask_all(client, &["DEL former-key"]);
        rig.read(client);
        rig.messages();
        rig.disk_stalls = true;
        rig.ask(client, "CLUSTER RESET");
        let ticket = only_call(&mut rig).ticket();
        let reply = "+OK\r\n".into();
        rig.control(ToData::AdminReply { ticket, reply });
        rig.expect_output(client, "");
        while rig.read(client).is_empty() {
            assert!(rig.disk_step(), "the reply is missing");
            rig.drain();
        }
        rig.disk.crash();
        let file = rig.disk.file("dump.rdb").unwrap_or_default();
        assert!(
            !String::from_utf8_lossy(file).contains("former-key"),
            "{save}"
        );
    }
}

#[test]
fn reset_fails_until_it_has_replaced_the_old_snapshot() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "save 3600 1").with_clients();
    rig.ask_all(client, &["SET former-key 1", "SAVE"]);
    rig.advance_ms(100);
    rig.ask_all(client, &["DEL former-key"]);
    rig.read(client);
    rig.disk.fail_after(0, crate::support::files::full());
    for expected in ["-ERR The node was reset", "+OK"] {
        rig.messages();
        rig.ask(client, "CLUSTER RESET");
        let ticket = only_call(&mut rig).ticket();
        let reply = "+OK\r\n".into();
        rig.control(ToData::AdminReply { ticket, reply });
        rig.run_pending();
        let reply = rig.read(client);
        assert!(reply.starts_with(expected), "{reply}");
        let file = String::from_utf8_lossy(rig.disk.file("dump.rdb").unwrap_or_default());
        assert_eq!(file.contains("former-key"), expected != "+OK");
    }
}
