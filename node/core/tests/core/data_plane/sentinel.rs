//! The Sentinel port, and the data port of a node that has one.
//!
//! Nodes 0 and 1 hold the data, and node 2 is an arbiter. Node `n` has the port 21300 + `n`.

use shoal_core::{ClientId, PeerInfo, ToData};
use shoal_slots::{ClusterState, ClusterView, Role, SlotSet};

use crate::support::{Rig, assert_contains, half_a_cluster, node};

const CONF: &str = "port 21300\nsentinel-port 26300\n";
const READ_ONLY: &str = "-READONLY You can't write against a read only replica.\r\n";

/// Returns the view of node `me`, in which `primary` owns all slots and `failed` is flagged FAIL.
fn view(me: u8, primary: u8, failed: Option<u8>) -> ClusterView {
    let mut builder = ClusterView::builder(node(me));
    let myself = builder.myself();
    let index = [0, 1, 2].map(|n| match n == me {
        true => myself,
        false => builder.add(node(n)).expect("room"),
    });
    let [owner, other] = [primary, 1 - primary].map(|n| index[usize::from(n)]);
    builder.table_mut().assign(&SlotSet::full(), owner);
    let replica = builder.node_mut(other).expect("the replica");
    (replica.role, replica.primary) = (Role::Replica, Some(owner));
    if let Some(n) = failed {
        builder
            .node_mut(index[usize::from(n)])
            .expect("a node")
            .failing = true;
    }
    builder.state(match failed == Some(primary) {
        true => ClusterState::Fail,
        false => ClusterState::Ok,
    });
    builder.build()
}

fn make_all_vote(rig: &mut Rig) {
    rig.control(ToData::Voters([0, 1, 2].map(|n| node(n).id).into()));
}

fn peer(addr: &str) -> PeerInfo {
    PeerInfo {
        addr: addr.into(),
        ..PeerInfo::default()
    }
}

fn sentinel(rig: &mut Rig) -> ClientId {
    let connected = rig.plane.connect_sentinel(rig.now, peer("127.0.0.1:5"));
    connected.expect("accepted")
}

/// Returns the strings of a reply, separated by spaces.
fn strings(reply: &str) -> String {
    let lines = reply.lines().filter(|line| !line.starts_with(['*', '$']));
    Vec::from_iter(lines).join(" ")
}

fn master(rig: &mut Rig, client: ClientId) -> String {
    strings(&rig.ask(client, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"))
}

#[test]
fn every_node_including_an_arbiter_reports_the_slot_owner_as_master() {
    for me in 0..3 {
        let mut rig = Rig::cluster(view(me, 1, None), CONF);
        let client = sentinel(&mut rig);
        assert_eq!(master(&mut rig, client), "127.0.0.1 21301");
        let replicas = strings(&rig.ask(client, "SENTINEL REPLICAS mymaster"));
        assert_eq!(replicas.matches("name ").count(), 1, "{replicas}");
        assert!(replicas.starts_with("name 127.0.0.1:21300 "), "{replicas}");
    }
}

#[test]
fn master_name_is_configurable() {
    let conf = format!("{CONF}sentinel-master-name cache");
    let mut rig = Rig::cluster(view(0, 0, None), &conf);
    let client = sentinel(&mut rig);
    assert_eq!(master(&mut rig, client), "");
    let reply = rig.ask(client, "SENTINEL GET-PRIMARY-ADDR-BY-NAME cache");
    assert_eq!(strings(&reply), "127.0.0.1 21300");
}

#[test]
fn last_known_master_is_named_and_flagged_down_while_the_cluster_is_down() {
    let mut isolated = ClusterView::builder(node(1));
    let primary = isolated.add(node(0)).expect("room");
    isolated.table_mut().assign(&SlotSet::full(), primary);
    isolated.state(ClusterState::Fail);
    for (view, flags, status) in [
        (view(1, 0, Some(0)), "s_down,o_down,master", "odown"),
        (isolated.build(), "s_down,master", "sdown"),
    ] {
        let mut rig = Rig::cluster(view, CONF);
        let client = sentinel(&mut rig);
        rig.advance_ms(250);
        assert_eq!(master(&mut rig, client), "127.0.0.1 21300");
        let masters = strings(&rig.ask(client, "SENTINEL MASTERS"));
        assert_contains(&masters, &format!("flags {flags} "));
        assert_contains(&masters, " s-down-time 250 ");
        assert_eq!(masters.contains(" o-down-time 250 "), status == "odown");
        assert!(
            rig.info(client, "master0")
                .contains(&format!("status={status},"))
        );
        let question = "SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 21300 0 *";
        rig.expect(client, question, "*3\r\n:1\r\n$1\r\n*\r\n:0\r\n");
    }
}

#[test]
fn other_voters_are_listed_as_sentinels_at_the_same_port_offset() {
    let mut rig = Rig::cluster(view(0, 0, Some(2)), CONF);
    let client = sentinel(&mut rig);
    rig.expect(client, "SENTINEL SENTINELS mymaster", "*0\r\n");
    let quorum = |rig: &mut Rig| rig.ask(client, "SENTINEL CKQUORUM mymaster");
    assert!(quorum(&mut rig).starts_with("-NOQUORUM 0 usable"));
    make_all_vote(&mut rig);
    let listed = strings(&rig.ask(client, "SENTINEL SENTINELS mymaster"));
    assert_eq!(listed.matches("name ").count(), 2, "{listed}");
    for (n, flags) in [(1, "sentinel"), (2, "s_down,sentinel")] {
        let expected = format!("port 2630{n} runid {} flags {flags} ", node(n).id);
        assert_contains(&listed, &expected);
    }
    assert!(quorum(&mut rig).starts_with("+OK 2 usable"));
}

#[test]
fn failover_publishes_down_events_then_the_switch_then_the_replicas() {
    let mut rig = Rig::cluster(view(2, 0, None), CONF);
    let (all, switches) = (sentinel(&mut rig), sentinel(&mut rig));
    rig.ask(all, "PSUBSCRIBE *");
    rig.ask(switches, "SUBSCRIBE +switch-master");
    let switch = "+switch-master mymaster 127.0.0.1 21300 127.0.0.1 21301";
    let replica = "slave 127.0.0.1:21300 127.0.0.1 21300 @ mymaster 127.0.0.1 21301";
    let old = "master mymaster 127.0.0.1 21300";
    for (primary, failed, expected) in [
        (0, Some(0), format!("+sdown {old} +odown {old} #quorum 1/1")),
        (
            1,
            Some(0),
            format!("{switch} +slave {replica} +sdown {replica}"),
        ),
        (1, Some(0), String::new()),
        (1, None, format!("-sdown {replica}")),
    ] {
        rig.set_view(view(2, primary, failed));
        assert_eq!(strings(&rig.read(all)).replace("pmessage ", ""), expected);
    }
    assert_eq!(strings(&rig.read(switches)), format!("message {switch}"));
}

#[test]
fn outside_client_gets_the_outside_host_in_replies_and_events() {
    let conf = format!("{CONF}cluster-outside-host gateway");
    let mut rig = Rig::cluster(view(2, 0, None), &conf);
    let mut peer = peer("127.0.0.1:5");
    peer.outside = true;
    let client = rig.plane.connect_sentinel(rig.now, peer).expect("accepted");
    assert_eq!(master(&mut rig, client), "gateway 21300");
    rig.ask(client, "SUBSCRIBE +switch-master");
    rig.set_view(view(2, 1, None));
    assert!(
        rig.read(client)
            .contains("mymaster gateway 21300 gateway 21301")
    );
}

#[test]
fn channels_of_the_two_ports_are_separate() {
    let mut rig = Rig::cluster(view(0, 0, None), CONF);
    let (watcher, subscriber, publisher) = (sentinel(&mut rig), rig.client(), rig.client());
    rig.ask(watcher, "SUBSCRIBE +switch-master");
    rig.ask(subscriber, "SUBSCRIBE +switch-master");
    rig.expect(publisher, "PUBLISH +switch-master x", ":1\r\n");
    rig.expect_output(watcher, "");
    rig.disconnect(watcher);
    rig.expect(publisher, "PUBLISH +switch-master x", ":1\r\n");
}

#[test]
fn sentinel_port_refuses_the_commands_that_sentinel_lacks() {
    let mut rig = Rig::cluster(view(0, 0, None), CONF);
    let client = sentinel(&mut rig);
    for command in [
        "GET a",
        "SET a 1",
        "RESET",
        "CONFIG GET *",
        "CLIENT CAPA cluster",
    ] {
        rig.expect_prefix(client, command, "-ERR unknown ");
    }
    assert!(!rig.ask(client, "INFO everything").contains("# Keyspace"));
    let data = rig.client();
    rig.expect_prefix(data, "SENTINEL MASTERS", "-ERR unknown ");
}

#[test]
fn sentinel_port_answers_while_the_data_port_is_paused() {
    let mut rig = Rig::cluster(view(0, 0, None), CONF);
    let (client, data) = (sentinel(&mut rig), rig.client());
    rig.ask(data, "CLIENT PAUSE 10000 ALL");
    rig.expect(client, "PING", "+PONG\r\n");
    assert_eq!(master(&mut rig, client), "127.0.0.1 21300");
}

#[test]
fn passwords_of_the_two_ports_are_separate() {
    let conf = format!("{CONF}requirepass data\nsentinel-requirepass watch");
    let mut rig = Rig::cluster(view(0, 0, None), &conf);
    let (client, data) = (sentinel(&mut rig), rig.client());
    rig.expect_prefix(client, "AUTH data", "-WRONGPASS");
    rig.expect_prefix(data, "AUTH watch", "-WRONGPASS");
    rig.ask(data, "AUTH data");
    rig.expect(data, "ACL SETUSER default nopass", "+OK\r\n");
    for command in ["SENTINEL MASTERS", "INFO", "SUBSCRIBE a"] {
        rig.expect_prefix(client, command, "-NOAUTH");
    }
    rig.expect_contains(client, "HELLO 2 AUTH default watch", "sentinel");
    assert_eq!(master(&mut rig, client), "127.0.0.1 21300");
}

#[test]
fn protected_mode_rejects_remote_sentinel_clients_unless_a_port_has_a_password() {
    for (line, accepted) in [
        ("", false),
        ("requirepass a", true),
        ("sentinel-requirepass a", true),
    ] {
        let mut rig = Rig::cluster(view(0, 0, None), &format!("{CONF}{line}"));
        let connected = rig.plane.connect_sentinel(rig.now, peer("192.0.2.1:5"));
        assert_eq!(connected.is_ok(), accepted, "{line}");
    }
}

#[test]
fn data_port_allows_what_a_standalone_server_allows() {
    let mut rig = Rig::cluster(view(0, 0, None), CONF);
    let client = rig.client();
    let script = b"#!lua flags=no-cluster\nreturn redis.call('GET','w1')..redis.call('GET','w2')";
    rig.expect(client, "SELECT 15", "+OK\r\n");
    rig.expect(client, "MSET w1 9 w2 8", "+OK\r\n");
    assert_eq!(strings(&rig.call(client, &[b"EVAL", script, b"0"])), "98");
    for (command, expected) in [
        ("RPUSH list 1 2", ":2"),
        ("SORT list BY w* GET w*", "8 9"),
        ("MULTI", "+OK"),
        ("RENAME w1 a", "+QUEUED"),
        ("MOVE w2 3", "+QUEUED"),
        ("EXEC", "+OK :1"),
        ("SWAPDB 3 15", "+OK"),
        ("MGET a w2", "8"),
        ("CONFIG GET databases", "databases 16"),
    ] {
        assert_eq!(strings(&rig.ask(client, command)), expected, "{command}");
    }
}

#[test]
fn cluster_is_hidden_until_the_client_declares_the_capability() {
    let mut rig = Rig::cluster(view(1, 0, None), CONF);
    let client = rig.client();
    rig.ask(client, "RESET");
    assert_eq!(rig.info(client, "redis_mode"), "standalone");
    assert_eq!(rig.info(client, "cluster_enabled"), "0");
    rig.expect_contains(client, "HELLO", "standalone");
    let expected = "-ERR This instance has cluster support disabled";
    rig.expect_prefix(client, "CLUSTER KEYSLOT a", expected);
    rig.ask(client, "CLIENT CAPA cluster");
    assert_eq!(rig.info(client, "redis_mode"), "cluster");
    rig.expect(client, "CLUSTER KEYSLOT a", ":15495\r\n");
    rig.expect(client, "GET a", "-MOVED 15495 127.0.0.1:21300\r\n");
}

#[test]
fn replica_serves_reads_and_refuses_writes_even_while_the_primary_is_down() {
    for failed in [None, Some(0)] {
        let mut rig = Rig::cluster(view(1, 0, None), CONF);
        let (client, reader) = (rig.client(), rig.client());
        rig.block(reader, "XREAD BLOCK 0 STREAMS s $");
        rig.set_view(view(1, 0, failed));
        rig.expect_output(reader, "");
        rig.expect(client, "GET a", "$-1\r\n");
        rig.expect(client, "EXISTS a b", ":0\r\n");
        rig.expect(client, "SET a 1", READ_ONLY);
        rig.expect(client, "MSET a 1 b 2", READ_ONLY);
    }
}

#[test]
fn arbiter_refuses_commands_on_keys() {
    let mut rig = Rig::cluster(view(2, 0, None), CONF);
    let client = rig.client();
    for command in ["GET a", "SET a 1"] {
        rig.expect_prefix(client, command, "-MASTERDOWN");
    }
}

#[test]
fn primary_that_is_demoted_or_down_closes_only_standalone_clients() {
    for next in [view(0, 1, None), view(0, 0, Some(0))] {
        let mut rig = Rig::cluster(view(0, 0, None), CONF);
        let (plain, tool, watcher) = (rig.client(), rig.client(), sentinel(&mut rig));
        rig.ask(tool, "CLIENT CAPA cluster");
        rig.set_view(view(0, 0, Some(1)));
        assert!(rig.closed.is_empty());
        rig.set_view(next);
        let closed = [plain, tool, watcher].map(|client| rig.closed.contains(&client));
        assert_eq!(closed, [true, false, false]);
    }
}

#[test]
fn arbiter_keeps_its_clients_when_the_cluster_goes_down() {
    let mut rig = Rig::cluster(view(2, 0, None), CONF);
    let client = rig.client();
    rig.set_view(view(2, 0, Some(0)));
    assert!(!rig.closed.contains(&client));
}

#[test]
fn moving_slots_to_a_second_shard_is_refused() {
    let mut rig = Rig::cluster(view(0, 0, None), CONF);
    let (client, target) = (rig.client(), node(2).id);
    rig.ask(client, "CLIENT CAPA cluster");
    for command in [
        format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 9 NODE {target}"),
        format!("CLUSTER SETSLOT 0 MIGRATING {target}"),
    ] {
        rig.expect_contains(client, &command, "only one shard");
    }
}

#[test]
fn several_shards_are_reported_in_the_log_and_on_both_ports() {
    let mut rig = Rig::cluster(half_a_cluster(), CONF);
    let (client, data) = (sentinel(&mut rig), rig.client());
    assert!(rig.logged("several shards"));
    rig.expect_contains(client, "SENTINEL MASTERS", "several shards");
    rig.expect_contains(data, "GET a", "several shards");
}

#[test]
fn command_replies_of_the_two_ports_are_cached_separately() {
    let mut rig = Rig::cluster(view(0, 0, None), CONF);
    let (sentinel, client) = (sentinel(&mut rig), rig.client());
    assert!(!rig.ask(sentinel, "COMMAND LIST").contains("hset"));
    assert_contains(&rig.ask(client, "COMMAND LIST"), "hset");
    assert!(!rig.ask(sentinel, "COMMAND LIST").contains("hset"));
}
