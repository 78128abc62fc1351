//! Startup from a valid, missing, corrupt or slow RDB file, and resuming replication from it.

use core::time::Duration;
use std::sync::Arc;

use shoal_core::{ClientId, DataEvent, MemoryDisk, ShutdownRequest, ToControl, ToData};
use shoal_slots::{ClusterState, ClusterView, Role, SlotSet, ViewNode};

use crate::support::files::{disk_with, fatal, info, io_error};
use crate::support::{Rig, assert_contains, node, whole_cluster};

/// Returns a disk with an RDB file of `keys` keys, plus one that expires after 50 ms.
fn saved(text: &str, keys: u32) -> MemoryDisk {
    let mut rig = Rig::standalone(&format!("enable-debug-command yes\n{text}"));
    let client = rig.client();
    rig.ask(client, &format!("DEBUG POPULATE {keys} key 100"));
    rig.ask(client, "SET gone x PX 50");
    rig.ask(client, "DEBUG SET-ACTIVE-EXPIRE 0");
    rig.ask_and_run(client, "SAVE");
    rig.disk
}

#[test]
fn commands_return_loading_until_rdb_is_loaded() {
    let (mut rig, [client]) = Rig::from_disk("key-load-delay 1000", saved("", 500)).with_clients();
    rig.advance_ms(100);
    let expected = "-LOADING Redis is loading the dataset in memory\r\n";
    rig.expect(client, "GET key:1", expected);
    let expected = "-LOADING Redis is loading the dataset in memory\r\n";
    rig.expect(client, "PING", expected);
    let info = rig.ask(client, "INFO persistence");
    assert_contains(&info, "loading:1\r\n");
    let total = rig.disk.file("dump.rdb").unwrap().len();
    assert_contains(&info, &format!("loading_total_bytes:{total}\r\n"));
    rig.advance(Duration::from_secs(1));
    rig.expect(client, "PING", "+PONG\r\n");
    rig.expect(client, "DBSIZE", ":500\r\n");
    let expected = "rdb_last_load_keys_loaded:500\r\n";
    rig.expect_contains(client, "INFO persistence", expected);
    assert!(rig.logged("Done loading RDB, keys loaded: 500, keys expired: 1."));
    assert!(rig.logged("DB loaded from disk: "));
}

#[test]
fn memory_subcommands_that_ignore_the_dataset_are_allowed_while_loading() {
    let (mut rig, [client]) = Rig::from_disk("key-load-delay 1000", saved("", 500)).with_clients();
    rig.advance_ms(100);
    rig.expect_prefix(client, "MEMORY HELP", "*");
    rig.expect_prefix(client, "MEMORY STATS", "-LOADING");
    for command in ["MEMORY PURGE", "MEMORY MALLOC-STATS"] {
        let client = rig.client();
        rig.events.clear();
        rig.block(client, command);
        assert!(rig.has_event(|event| matches!(event, DataEvent::Allocator { .. })));
    }
}

#[test]
fn cluster_topology_commands_are_allowed_while_loading() {
    let text = "cluster-enabled yes\nkey-load-delay 1000";
    let mut rig = Rig::from_disk(text, saved("", 500));
    rig.control(first_view());
    rig.advance_ms(100);
    for command in ["NODES", "INFO", "MYID", "MYSHARDID", "SLOTS", "SHARDS"] {
        let client = rig.client();
        // The command was forwarded to the control plane, so there is no reply yet.
        rig.expect(client, &format!("CLUSTER {command}"), "");
    }
    let client = rig.client();
    rig.expect_prefix(client, "CLUSTER COUNTKEYSINSLOT 1", "-LOADING ");
}

#[test]
fn missing_rdb_starts_empty_server() {
    let (mut rig, [client]) = Rig::boot("", MemoryDisk::default()).with_clients();
    rig.expect(client, "DBSIZE", ":0\r\n");
    assert!(!fatal(&rig));
}

#[test]
fn rdb_truncated_at_any_offset_is_fatal() {
    let whole = saved("", 20).file("dump.rdb").unwrap().to_vec();
    for len in 0..whole.len() {
        let disk = disk_with("dump.rdb", &whole[..len]);
        let mut rig = Rig::boot("", disk);
        assert!(fatal(&rig), "{len}");
        assert!(rig.logged("dump.rdb: at offset "), "{len}: {:?}", rig.log);
        let client = rig.client();
        // A command after the failed load must not panic.
        rig.ask(client, "DBSIZE");
    }
}

#[test]
fn rdb_checksum_mismatch_is_fatal_unless_rdbchecksum_is_off() {
    let mut disk = saved("", 20);
    let mut file = disk.file("dump.rdb").unwrap().to_vec();
    let last = file.len() - 1;
    file[last] ^= 1;
    disk.put("dump.rdb", &file);
    let rig = Rig::boot("", disk.clone());
    assert!(fatal(&rig));
    assert!(rig.logged("CRC error"));
    let rig = Rig::boot("rdbchecksum no", disk);
    assert!(!fatal(&rig));
}

#[test]
fn rdb_read_error_is_fatal() {
    // Fail each disk operation that reads the RDB file. Operation 0 is skipped, because it only
    // checks for an AOF manifest.
    for step in 1..3 {
        let mut disk = saved("", 20);
        disk.fail_after(step, io_error());
        let rig = Rig::boot("", disk);
        assert!(fatal(&rig), "step {step}");
        assert!(rig.logged("can't open the RDB file dump.rdb for reading: Input/output error"));
    }
}

#[test]
fn rdb_with_out_of_range_database_is_fatal() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask_all(client, &["SELECT 9", "SET a b", "SAVE"]);
    rig.run_pending();
    let rig = Rig::boot("databases 5", rig.disk);
    assert!(fatal(&rig));
    assert!(rig.logged("uses database 9, but 'databases' is only 5"));
}

fn primary_with_backlog() -> (Rig, ClientId) {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let replica = rig.client();
    rig.ask(replica, "PSYNC ? -1");
    rig.advance(Duration::from_secs(6));
    rig.ask(client, "SET a b");
    (rig, client)
}

#[test]
fn restarted_primary_accepts_partial_resync_with_previous_replid() {
    let (mut rig, client) = primary_with_backlog();
    let offset = info(&mut rig, "master_repl_offset");
    let replid = info(&mut rig, "master_replid");
    rig.ask_and_run(client, "SAVE");
    let mut rig = Rig::boot("", rig.disk);
    assert_eq!(info(&mut rig, "master_repl_offset"), offset);
    assert_eq!(info(&mut rig, "master_replid2"), replid);
    assert_ne!(info(&mut rig, "master_replid"), replid);
    let replica = rig.client();
    let next = offset.parse::<u64>().unwrap() + 1;
    rig.ask(replica, "REPLCONF capa psync2");
    rig.expect_prefix(replica, &format!("PSYNC {replid} {next}"), "+CONTINUE ");
}

#[test]
fn restarted_replica_loads_replication_id_from_rdb_and_connects_to_its_primary() {
    let (mut rig, client) = primary_with_backlog();
    let replid = info(&mut rig, "master_replid");
    rig.ask_and_run(client, "SAVE");
    let mut rig = Rig::boot("replicaof 127.0.0.1 6380", rig.disk);
    assert_eq!(info(&mut rig, "master_replid"), replid);
    let is_connect = |event: &DataEvent| matches!(event, DataEvent::ConnectPrimary { .. });
    assert_eq!(
        rig.events.iter().filter(|event| is_connect(event)).count(),
        1
    );
}

fn first_view() -> ToData {
    ToData::View(Arc::new(whole_cluster()))
}

/// The node then reports the slots of the loaded keys to the control plane.
#[test]
fn cluster_node_finishes_loading_rdb_only_after_it_knows_the_cluster_topology() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "SET foo bar");
    rig.ask_and_run(client, "SAVE");
    let mut rig = Rig::boot("cluster-enabled yes", rig.disk);
    let loaded = |message: &ToControl| matches!(message, ToControl::Loaded { .. });
    assert!(!rig.messages().iter().any(loaded));
    rig.control(first_view());
    rig.run_pending();
    let slots = rig
        .messages()
        .into_iter()
        .find_map(|message| match message {
            ToControl::Loaded { slots } => Some(slots.to_string()),
            _ => None,
        });
    assert_eq!(slots.as_deref(), Some("12182"));
}

#[test]
fn shutdown_before_cluster_topology_is_known_does_not_overwrite_rdb() {
    let disk = saved("", 20);
    let file = disk.file("dump.rdb").unwrap().to_vec();
    let mut rig = Rig::from_disk("cluster-enabled yes\nsave 3600 1", disk);
    rig.plane
        .request_shutdown(rig.now, ShutdownRequest::default());
    rig.run_pending();
    let ended = |event: &DataEvent| matches!(event, DataEvent::Shutdown(_));
    assert!(rig.has_event(ended));
    assert_eq!(rig.disk.file("dump.rdb").unwrap(), file);
}

/// The node finds that its data file is missing before it learns from the cluster topology that it
/// has a replica. It must still report the data loss to the control plane.
#[test]
fn primary_with_a_replica_reports_data_loss_if_its_data_file_is_missing_at_startup() {
    for appendonly in ["no", "yes"] {
        let text = format!("cluster-enabled yes\nappendonly {appendonly}");
        let mut rig = Rig::boot(&text, MemoryDisk::default());
        let mut view = ClusterView::builder(node(0));
        let me = view.myself();
        view.table_mut().assign(&SlotSet::full(), me);
        view.state(ClusterState::Ok).add(ViewNode {
            role: Role::Replica,
            primary: Some(me),
            ..node(1)
        });
        rig.set_view(view.build());
        rig.run_pending();
        let messages = rig.messages();
        assert!(
            messages
                .iter()
                .any(|it| matches!(it, ToControl::DataLost(true))),
            "{appendonly}"
        );
    }
}

#[test]
fn functions_survive_debug_reload_and_restart() {
    let (mut rig, [client]) = Rig::standalone("enable-debug-command yes").with_clients();
    let source = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
    assert_eq!(
        rig.call(client, &[b"FUNCTION", b"LOAD", source.as_bytes()]),
        "$3\r\nlib\r\n"
    );
    for reload in ["DEBUG RELOAD", "DEBUG RELOAD NOFLUSH MERGE"] {
        rig.expect(client, reload, "");
        rig.run_pending();
        rig.expect_output(client, "+OK\r\n");
        rig.expect(client, "FCALL f 0", ":7\r\n");
    }
    let (mut rig, [client]) = Rig::boot("", rig.disk).with_clients();
    rig.expect(client, "FCALL f 0", ":7\r\n");
}
