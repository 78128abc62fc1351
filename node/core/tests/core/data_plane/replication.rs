//! Full and partial resyncs, chained replicas, promotion and `WAIT`, over in-memory links.

use shoal_core::{ClientId, DataEvent};

use crate::support::net::Net;
use crate::support::{Rig, assert_contains};

fn offset(net: &mut Net, n: usize) -> u64 {
    net.info(n, "master_repl_offset").parse().expect("a number")
}

#[test]
fn replica_loads_full_resync_then_applies_stream() {
    for (piece, diskless) in [(1, "yes"), (7, "no"), (100_000, "yes"), (100_000, "no")] {
        let mut net = Net::start(2, &format!("repl-diskless-sync {diskless}"));
        net.max_read_len = piece;
        net.ask(0, "SET before sync");
        net.ask(0, "HSET hash field value");
        net.ask(0, "SET expiring x PX 100000");
        net.ask(1, "SET own x");
        net.expect(1, "REPLICAOF 127.0.0.1 7000", "+OK\r\n");
        net.advance_ms(1500);
        net.expect(1, "GET before", "$4\r\nsync\r\n");
        net.expect(1, "HGET hash field", "$5\r\nvalue\r\n");
        net.expect(1, "GET own", "$-1\r\n");
        net.ask(0, "SET after sync");
        net.ask(0, "INCR counter");
        net.expect(1, "GET after", "$4\r\nsync\r\n");
        net.expect(1, "GET counter", "$1\r\n1\r\n");
        assert_eq!(offset(&mut net, 0), offset(&mut net, 1));
        assert!(net.rigs[1].logged("Full resync from master: "));
        assert!(net.rigs[1].logged("MASTER <-> REPLICA sync: Finished with success"));
        let denied = "-READONLY You can't write against a read only replica.\r\n";
        net.expect(1, "SET x y", denied);
        assert_eq!(net.info(1, "master_link_status"), "up");
        assert!(
            net.info(0, "slave0")
                .starts_with("ip=127.0.0.1,port=7001,state=online,offset=")
        );
    }
}

#[test]
fn full_resync_sends_hash_field_ttls_in_an_rdb_format_that_the_replica_can_read() {
    for diskless in ["yes", "no"] {
        let mut rig = Rig::standalone(&format!(
            "repl-diskless-sync-delay 0\nrepl-diskless-sync {diskless}"
        ));
        let client = rig.client();
        let wait = |rig: &mut Rig, version: &str| {
            let replica = rig.client();
            rig.ask(replica, "REPLCONF capa eof capa psync2");
            if !version.is_empty() {
                let text = format!("REPLCONF version {version}");
                rig.expect(replica, &text, "+OK\r\n");
            }
            let answer = rig.ask(replica, "PSYNC ? -1");
            (replica, answer)
        };
        let begins = |rig: &mut Rig, (replica, answer): (ClientId, String), magic: &str| {
            let all = answer + &rig.read(replica);
            let magic = format!("\r\n{magic}");
            assert!(
                all.starts_with("+FULLRESYNC") && all.contains(&magic),
                "{all}"
            );
        };
        // Without field TTLs, every replica receives RDB version 10.
        for version in ["", "8.1.3", "9.1.2"] {
            let replica = wait(&mut rig, version);
            rig.advance_ms(10);
            begins(&mut rig, replica, "REDIS0010");
        }
        rig.expect(client, "HSETEX h PX 100000 FIELDS 1 f v", ":1\r\n");
        // Replicas that need different formats request a resync at the same time.
        let replicas = ["9.1.2", "", "9.0.0"].map(|version| wait(&mut rig, version));
        rig.advance_ms(1100);
        for (replica, magic) in replicas
            .into_iter()
            .zip(["VALKEY080", "REDIS0012", "VALKEY080"])
        {
            begins(&mut rig, replica, magic);
        }
        let (old, answer) = wait(&mut rig, "8.1.3");
        assert!(
            answer.starts_with("-NOMASTERLINK ") && answer.contains("version 8.1.3"),
            "{answer}"
        );
        assert!(rig.logged("Upgrade this replica to Valkey 9.") && rig.closed.contains(&old));
        rig.expect(client, "HPERSIST h FIELDS 1 f", "*1\r\n:1\r\n");
    }
}

#[test]
fn broken_link_resumes_with_partial_resync() {
    let mut net = Net::replicated("");
    net.ask(0, "SET a 1");
    net.unreachable.push(0);
    net.pump();
    net.ask(0, "SET b 2");
    net.advance_ms(500);
    assert_eq!(net.info(1, "master_link_status"), "down");
    assert!(net.rigs[1].logged("Connection with master lost."));
    net.expect(1, "GET b", "$-1\r\n");
    net.unreachable.clear();
    net.advance_ms(3000);
    net.expect(1, "GET b", "$1\r\n2\r\n");
    net.expect_contains(0, "INFO stats", "sync_full:1\r\nsync_partial_ok:1\r\n");
    assert!(net.rigs[1].logged("Successful partial resynchronization with master."));
}

#[test]
fn client_kill_on_replica_closes_link_to_primary() {
    let mut net = Net::replicated("");
    for (kill, answer) in [
        ("CLIENT KILL 127.0.0.1:7001", "-ERR No such client\r\n"),
        ("CLIENT KILL 127.0.0.1:7000", "+OK\r\n"),
        ("CLIENT KILL TYPE master", ":1\r\n"),
        ("CLIENT KILL TYPE normal ADDR 127.0.0.1:7000", ":0\r\n"),
    ] {
        net.expect(1, kill, answer);
        net.advance_ms(1500);
        assert_eq!(net.info(1, "master_link_status"), "up");
    }
    let stats = net.ask(0, "INFO stats");
    assert!(
        stats.contains("sync_full:1\r\nsync_partial_ok:2\r\n"),
        "each closed link should resume with a partial resync: {stats}"
    );
}

#[test]
fn promoted_replica_accepts_partial_resync_from_old_primary_and_sibling() {
    let mut net = Net::start(3, "");
    for n in [1, 2] {
        net.ask(n, "REPLICAOF 127.0.0.1 7000");
    }
    net.advance_ms(1500);
    net.ask(0, "SET a 1");
    let old_id = net.info(0, "master_replid");
    assert_eq!(net.info(1, "master_replid"), old_id);

    net.expect(1, "REPLICAOF NO ONE", "+OK\r\n");
    assert_eq!(net.info(1, "role"), "master");
    assert_eq!(net.info(1, "master_replid2"), old_id);
    assert_ne!(net.info(1, "master_replid"), old_id);
    net.expect(1, "SET b 2", "+OK\r\n");
    for n in [0, 2] {
        net.ask(n, "REPLICAOF 127.0.0.1 7001");
    }
    net.advance_ms(3000);
    for n in [0, 2] {
        assert_eq!(net.ask(n, "GET b"), "$1\r\n2\r\n", "rig {n}");
        assert_eq!(net.info(n, "role"), "slave");
        assert_eq!(net.info(n, "master_port"), "7001");
    }
    let stats = net.ask(1, "INFO stats");
    assert!(
        stats.contains("sync_full:0\r\nsync_partial_ok:2\r\n"),
        "no full resync should be needed: {stats}"
    );
    let offsets: Vec<u64> = (0..3).map(|n| offset(&mut net, n)).collect();
    assert!(offsets.iter().all(|o| *o == offsets[0]), "{offsets:?}");
}

#[test]
fn replica_of_a_replica_has_the_same_replication_id_and_offset_as_the_primary() {
    let mut net = Net::start(3, "");
    net.replicate(1, 0);
    net.replicate(2, 1);
    net.ask(0, "SET down chain");
    net.advance_ms(1500);
    net.expect(2, "GET down", "$5\r\nchain\r\n");
    assert_eq!(net.info(2, "master_replid"), net.info(0, "master_replid"));
    assert_eq!(offset(&mut net, 2), offset(&mut net, 0));
}

#[test]
fn replica_with_link_down_rejects_psync() {
    let mut net = Net::start(3, "");
    net.unreachable.push(0);
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    let sub = net.rigs[1].client();
    let answer = net.ask_as(1, sub, "PSYNC ? -1");
    assert_eq!(
        answer,
        "-NOMASTERLINK Can't SYNC while not connected with my master\r\n"
    );
}

#[test]
fn wait_returns_on_enough_acks_or_timeout() {
    let mut net = Net::start(2, "");
    net.expect(0, "WAIT 0 0", ":0\r\n");
    net.replicate(1, 0);
    net.ask(0, "SET a 1");
    assert_eq!(
        net.ask(0, "WAIT 1 0"),
        ":1\r\n",
        "GETACK should make the replica acknowledge immediately"
    );
    net.expect(0, "WAIT 2 500", "");
    // Later commands of the client wait as well.
    net.expect(0, "PING", "");
    net.advance_ms(600);
    assert_eq!(net.read(0), ":1\r\n+PONG\r\n");
    net.expect(0, "WAIT 1 -1", "-ERR timeout is negative\r\n");
}

#[test]
fn paused_replica_buffers_stream_until_unpaused() {
    let mut net = Net::replicated("");
    let before = offset(&mut net, 1);
    net.ask(1, "CLIENT PAUSE 100000 WRITE");
    net.ask(0, "SET a 1");
    net.advance_ms(10);
    let written = offset(&mut net, 0);
    assert!(written > before);
    let read = net.info(1, "slave_read_repl_offset");
    assert_eq!(read, written.to_string());
    assert_eq!(net.info(1, "slave_repl_offset"), before.to_string());
    net.expect(1, "GET a", "$-1\r\n");
    net.ask(1, "CLIENT UNPAUSE");
    net.advance_ms(100);
    net.expect(1, "GET a", "$1\r\n1\r\n");
}

#[test]
fn key_expired_on_primary_is_deleted_on_replica() {
    let mut net = Net::replicated("");
    net.ask(0, "SET k v PX 50");
    net.advance_ms(400);
    net.expect(0, "DBSIZE", ":0\r\n");
    net.expect(1, "DBSIZE", ":0\r\n");
    assert_eq!(offset(&mut net, 0), offset(&mut net, 1));
}

#[test]
fn replica_applies_writes_to_selected_database() {
    let mut net = Net::start(2, "");
    net.ask(0, "SELECT 3");
    net.ask(0, "SET three 1");
    net.replicate(1, 0);
    net.ask(0, "SET more 1");
    net.ask(0, "SELECT 5");
    net.ask(0, "SET five 1");
    for (db, size) in [("3", ":2\r\n"), ("5", ":1\r\n"), ("0", ":0\r\n")] {
        net.ask(1, &format!("SELECT {db}"));
        assert_eq!(net.ask(1, "DBSIZE"), size, "database {db}");
    }
}

#[test]
fn replica_keeps_applying_writes_to_the_right_database_after_a_partial_resync() {
    let mut net = Net::start(3, "");
    net.replicate(1, 0);
    net.ask(0, "SELECT 9");
    net.ask(0, "SET before 1");
    net.unreachable.push(2);
    net.ask(1, "REPLICAOF 127.0.0.1 7002");
    net.ask(0, "SET meanwhile 1");
    net.replicate(1, 0);
    net.ask(0, "SET after 1");
    net.expect(1, "DBSIZE", ":0\r\n");
    net.ask(1, "SELECT 9");
    net.expect(1, "DBSIZE", ":3\r\n");
    net.expect_contains(0, "INFO stats", "sync_full:1\r\n");
}

#[test]
fn role_reports_primary_and_replica_in_redis_format() {
    let mut net = Net::start(2, "");
    net.expect(0, "ROLE", "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n");
    net.replicate(1, 0);
    net.ask(0, "SET a 1");
    net.advance_ms(1500);
    let at = offset(&mut net, 0).to_string();
    let primary = format!(
        "*3\r\n$6\r\nmaster\r\n:{at}\r\n*1\r\n*3\r\n$9\r\n127.0.0.1\r\n$4\r\n7001\r\n${}\r\n{at}\r\n",
        at.len()
    );
    net.expect(0, "ROLE", &primary);
    let replica =
        format!("*5\r\n$5\r\nslave\r\n$9\r\n127.0.0.1\r\n:7000\r\n$9\r\nconnected\r\n:{at}\r\n");
    net.expect(1, "ROLE", &replica);
    let expected = "+OK Already connected to specified master\r\n";
    net.expect(1, "REPLICAOF 127.0.0.1 7000", expected);
    net.expect(1, "REPLICAOF 127.0.0.1 x", "-ERR Invalid master port\r\n");
}

#[test]
fn min_replicas_to_write_rejects_writes_until_replica_connects() {
    let mut net = Net::start(2, "min-replicas-to-write 1");
    let expected = "-NOREPLICAS Not enough good replicas to write.\r\n";
    net.expect(0, "SET a 1", expected);
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(2500);
    net.expect(0, "SET a 1", "+OK\r\n");
}

#[test]
fn min_replicas_max_lag_zero_disables_replica_requirement() {
    let mut net = Net::start(1, "min-replicas-to-write 1\nmin-replicas-max-lag 0");
    net.expect(0, "SET a 1", "+OK\r\n");
}

#[test]
fn repl_disable_tcp_nodelay_requests_write_coalescing_on_replica_socket() {
    for (option, merged) in [("yes", true), ("no", false)] {
        let mut rig = Rig::standalone(&format!("repl-disable-tcp-nodelay {option}"));
        let replica = rig.client();
        rig.ask(replica, "PSYNC ? -1");
        let is_merge =
            |event: &DataEvent| matches!(event, DataEvent::MergeWrites(of) if *of == replica);
        assert_eq!(rig.has_event(is_merge), merged, "{option}");
    }
}

#[test]
fn disconnected_replica_returns_masterdown_if_serving_stale_data_is_disabled() {
    let mut net = Net::start(2, "replica-serve-stale-data no");
    net.unreachable.push(0);
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    let stale =
        "-MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.\r\n";
    net.expect(1, "GET a", stale);
    net.expect_contains(1, "INFO replication", "master_link_status:down\r\n");
}

/// Returns `true` if the primary's RDB file has the replication ID needed for a partial resync.
fn rdb_has_replid(net: &Net) -> bool {
    let file = net.rigs[0].disk.file("dump.rdb").expect("a snapshot");
    file.windows(7).any(|part| part == b"repl-id")
}

#[test]
fn rdb_saved_by_flushall_omits_replication_id() {
    let mut net = Net::start(2, "save 3600 1");
    net.ask(0, "SET a 1");
    net.replicate(1, 0);
    net.ask(0, "SAVE");
    net.advance_ms(100);
    assert!(rdb_has_replid(&net));
    net.ask(0, "FLUSHALL");
    net.advance_ms(100);
    assert!(!rdb_has_replid(&net));
}

#[test]
fn sync_command_returns_rdb() {
    let mut net = Net::start(1, "");
    net.ask(0, "SET a 1");
    let tool = net.rigs[0].client();
    let rdb = net.rigs[0].send(tool, b"SYNC\r\n");
    net.advance_ms(100);
    let rdb = rdb + &net.rigs[0].read(tool);
    let rdb = rdb.trim_start_matches('\n');
    assert!(
        rdb.starts_with('$') && rdb.contains("\r\nREDIS00"),
        "{rdb:?}"
    );
}

#[test]
fn rejected_partial_resync_is_counted_in_stats() {
    let mut net = Net::start(1, "");
    let other = net.rigs[0].client();
    net.ask_as(0, other, &format!("PSYNC {} 5", "0123456789".repeat(4)));
    let stats = net.ask(0, "INFO stats");
    let counts = "sync_full:1\r\nsync_partial_ok:0\r\nsync_partial_err:1\r\n";
    assert_contains(&stats, counts);
    let last = net.rigs[0].client();
    net.ask_as(0, last, "PSYNC ? x");
    assert!(net.rigs[0].logged("asks for synchronization but with a wrong offset"));
}

#[test]
fn primary_disconnects_replica_that_sends_a_command_needing_a_reply() {
    for (command, error) in [
        ("PING", None),
        (
            "GET a",
            Some("ERR Replica can't interact with the keyspace"),
        ),
    ] {
        let mut net = Net::start(1, "hide-user-data-from-log no");
        let replica = net.rigs[0].client();
        net.ask_as(0, replica, "PSYNC ? -1");
        net.ask_as(0, replica, command);
        assert!(net.rigs[0].closed.contains(&replica), "{command}");
        assert!(net.rigs[0].logged("Replica generated a reply to command '"));
        if let Some(error) = error {
            let text = format!("sending an error to its replica: '{error}' after processing");
            assert!(net.rigs[0].logged(&text));
        }
    }
}

#[test]
fn writable_replica_expires_keys_written_to_it_but_not_keys_from_its_primary() {
    let mut net = Net::replicated("replica-read-only no");
    net.ask(0, "SET theirs v PX 100");
    net.ask(1, "SET own v PX 100");
    net.ask(1, "SET kept v PX 100");
    net.ask(1, "PERSIST kept");
    // Advance only the replica, so that the primary sends no `DEL`.
    for _ in 0..20 {
        net.rigs[1].advance_ms(20);
    }
    assert_eq!(net.ask_locally(1, "DBSIZE"), ":2\r\n");
}

#[test]
fn replconf_and_psync_validate_arguments() {
    let mut net = Net::start(1, "");
    let client = net.rigs[0].client();
    for (command, answer) in [
        ("REPLCONF capa eof capa psync2 capa nosuch", "+OK\r\n"),
        (
            "REPLCONF nosuch 1",
            "-ERR Unrecognized REPLCONF option: nosuch\r\n",
        ),
        ("REPLCONF listening-port", "-ERR syntax error\r\n"),
        ("REPLCONF version 9.0.0", "+OK\r\n"),
        (
            "REPLCONF rdb-only 2",
            "-ERR value is out of range, value must between 0 and 1\r\n",
        ),
        (
            "REPLCONF rdb-filter-only keys",
            "-ERR Unsupported rdb-filter-only option: keys\r\n",
        ),
        (
            "PSYNC ? x",
            "-ERR value is not an integer or out of range\r\n",
        ),
        (
            "PSYNC ?",
            "-ERR wrong number of arguments for 'psync' command\r\n",
        ),
        ("REPLCONF ack 0", ""),
    ] {
        assert_eq!(net.ask_as(0, client, command), answer, "{command}");
    }
}

#[test]
fn replicaof_unblocks_client_in_wait() {
    let mut net = Net::start(2, "");
    let admin = net.rigs[0].client();
    net.expect(0, "WAIT 1 0", "");
    net.ask_as(0, admin, "REPLICAOF 127.0.0.1 7001");
    let answer = net.read(0);
    let expected = "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n";
    assert_eq!(answer, expected);
}

#[test]
fn diskless_sync_starts_after_configured_delay() {
    let mut net = Net::start(2, "repl-diskless-sync-delay 5");
    net.ask(0, "SET a 1");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(4000);
    net.expect_contains(0, "INFO replication", "state=wait_bgsave");
    net.advance_ms(2500);
    net.expect(1, "GET a", "$1\r\n1\r\n");
}

/// Some tools find a replica's primary through `CLIENT LIST`.
#[test]
fn client_list_on_replica_includes_primary() {
    let mut net = Net::start(2, "");
    net.expect(1, "CLIENT LIST TYPE master", "$0\r\n\r\n");
    net.replicate(1, 0);
    net.ask(0, "SELECT 3");
    net.ask(0, "SET a 1");
    net.advance_ms(2000);
    let list = net.ask(1, "CLIENT LIST TYPE master");
    let (_, line) = list.split_once("\r\n").expect("a line");
    let id = "id=2 addr=127.0.0.1:7000 ";
    assert!(line.starts_with(id), "{line}");
    for part in [
        " idle=2 flags=M db=3 ",
        " cmd=set user=(superuser) redir=-1 ",
    ] {
        assert_contains(line, part);
    }
    net.expect_contains(1, "CLIENT LIST", id);
    net.expect_contains(1, "CLIENT LIST ID 2", id);
    let info = net.ask(1, "INFO clients");
    assert_contains(&info, "connected_clients:2\r\n");
    net.expect(1, "CLIENT KILL ID 2", ":1\r\n");
    net.advance_ms(1500);
    assert_eq!(net.info(1, "master_link_status"), "up");
    let normal = net.ask(1, "CLIENT LIST TYPE normal");
    assert!(!normal.contains(id), "{normal}");
}

/// With a skewed clock, a replica treats live keys as expired, which is hard to diagnose.
#[test]
fn replica_logs_clock_skew_relative_to_primary() {
    for (hours, text) in [
        (0, ""),
        (1, "this node's clock is ahead"),
        (-1, "this node's clock is at least 3600 s behind"),
    ] {
        let mut net = Net::start(2, "");
        let clock = &mut net.rigs[1].now.unix_micros;
        *clock = clock.wrapping_add_signed(hours * 3_600_000_000);
        net.replicate(1, 0);
        assert_eq!(net.info(1, "master_link_status"), "up");
        let warning = net.rigs[1].log.iter().find(|line| line.contains("(NTP)"));
        let warning = warning.map_or("", String::as_str);
        assert!(
            warning.contains(text) && warning.is_empty() == text.is_empty(),
            "{warning}"
        );
    }
}
