//! Data planes that replicate to each other through pipes in memory: full and partial synchronisation,
//! chains, promotion, `WAIT`, and what clients see of it.

use shoal_core::{ClientId, DataEvent};

use crate::support::Rig;
use crate::support::net::Net;

fn offset(net: &mut Net, n: usize) -> u64 {
    net.info(n, "master_repl_offset").parse().expect("a number")
}

#[test]
fn a_replica_copies_everything_and_follows() {
    for (piece, diskless) in [(1, "yes"), (7, "no"), (100_000, "yes"), (100_000, "no")] {
        let mut net = Net::start(2, &format!("repl-diskless-sync {diskless}"));
        net.piece = piece;
        net.ask(0, "SET before sync");
        net.ask(0, "HSET hash field value");
        net.ask(0, "SET expiring x PX 100000");
        net.ask(1, "SET own x");
        assert_eq!(net.ask(1, "REPLICAOF 127.0.0.1 7000"), "+OK\r\n");
        net.advance_ms(1500);
        assert_eq!(net.ask(1, "GET before"), "$4\r\nsync\r\n");
        assert_eq!(net.ask(1, "HGET hash field"), "$5\r\nvalue\r\n");
        assert_eq!(net.ask(1, "GET own"), "$-1\r\n");
        net.ask(0, "SET after sync");
        net.ask(0, "INCR counter");
        assert_eq!(net.ask(1, "GET after"), "$4\r\nsync\r\n");
        assert_eq!(net.ask(1, "GET counter"), "$1\r\n1\r\n");
        assert_eq!(offset(&mut net, 0), offset(&mut net, 1));
        assert!(net.rigs[1].logged("Full resync from master: "));
        assert!(net.rigs[1].logged("MASTER <-> REPLICA sync: Finished with success"));
        let denied = "-READONLY You can't write against a read only replica.\r\n";
        assert_eq!(net.ask(1, "SET x y"), denied);
        assert_eq!(net.info(1, "master_link_status"), "up");
        assert!(
            net.info(0, "slave0")
                .starts_with("ip=127.0.0.1,port=7001,state=online,offset=")
        );
    }
}

#[test]
fn each_replica_gets_fields_with_times_to_live_in_a_form_that_it_reads() {
    for diskless in ["yes", "no"] {
        let mut rig = Rig::standalone(&format!(
            "repl-diskless-sync-delay 0\nrepl-diskless-sync {diskless}"
        ));
        let client = rig.client();
        let wait = |rig: &mut Rig, version: &str| {
            let replica = rig.client();
            rig.ask(replica, "REPLCONF capa eof capa psync2");
            if !version.is_empty() {
                let words = format!("REPLCONF version {version}");
                assert_eq!(rig.ask(replica, &words), "+OK\r\n");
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
        // All read the old form as long as it suffices.
        for version in ["", "8.1.3", "9.1.2"] {
            let replica = wait(&mut rig, version);
            rig.advance_ms(10);
            begins(&mut rig, replica, "REDIS0010");
        }
        assert_eq!(rig.ask(client, "HSETEX h PX 100000 FIELDS 1 f v"), ":1\r\n");
        // They ask at the same time.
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
        assert_eq!(rig.ask(client, "HPERSIST h FIELDS 1 f"), "*1\r\n:1\r\n");
    }
}

#[test]
fn a_broken_link_is_continued_where_it_broke() {
    let mut net = Net::start(2, "");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "SET a 1");
    net.unreachable.push(0);
    net.pump();
    net.ask(0, "SET b 2");
    net.advance_ms(500);
    assert_eq!(net.info(1, "master_link_status"), "down");
    assert!(net.rigs[1].logged("Connection with master lost."));
    assert_eq!(net.ask(1, "GET b"), "$-1\r\n");
    net.unreachable.clear();
    net.advance_ms(3000);
    assert_eq!(net.ask(1, "GET b"), "$1\r\n2\r\n");
    let stats = net.ask(0, "INFO stats");
    assert!(
        stats.contains("sync_full:1\r\nsync_partial_ok:1\r\n"),
        "{stats}"
    );
    assert!(net.rigs[1].logged("Successful partial resynchronization with master."));
}

#[test]
fn client_kill_can_name_the_primary() {
    let mut net = Net::start(2, "");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    for (kill, answer) in [
        ("CLIENT KILL 127.0.0.1:7001", "-ERR No such client\r\n"),
        ("CLIENT KILL 127.0.0.1:7000", "+OK\r\n"),
        ("CLIENT KILL TYPE master", ":1\r\n"),
        ("CLIENT KILL TYPE normal ADDR 127.0.0.1:7000", ":0\r\n"),
    ] {
        assert_eq!(net.ask(1, kill), answer, "{kill}");
        net.advance_ms(1500);
        assert_eq!(net.info(1, "master_link_status"), "up");
    }
    let stats = net.ask(0, "INFO stats");
    assert!(
        stats.contains("sync_full:1\r\nsync_partial_ok:2\r\n"),
        "each end was one, and was continued: {stats}"
    );
}

#[test]
fn a_promoted_replica_continues_the_history_and_the_old_primary_follows_it() {
    let mut net = Net::start(3, "");
    for n in [1, 2] {
        net.ask(n, "REPLICAOF 127.0.0.1 7000");
    }
    net.advance_ms(1500);
    net.ask(0, "SET a 1");
    let old_id = net.info(0, "master_replid");
    assert_eq!(net.info(1, "master_replid"), old_id);

    assert_eq!(net.ask(1, "REPLICAOF NO ONE"), "+OK\r\n");
    assert_eq!(net.info(1, "role"), "master");
    assert_eq!(net.info(1, "master_replid2"), old_id);
    assert_ne!(net.info(1, "master_replid"), old_id);
    assert_eq!(net.ask(1, "SET b 2"), "+OK\r\n");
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
        "nobody needed a full copy: {stats}"
    );
    let offsets: Vec<u64> = (0..3).map(|n| offset(&mut net, n)).collect();
    assert!(offsets.iter().all(|o| *o == offsets[0]), "{offsets:?}");
}

#[test]
fn a_chain_carries_the_stream_unchanged() {
    let mut net = Net::start(3, "");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(2, "REPLICAOF 127.0.0.1 7001");
    net.advance_ms(1500);
    net.ask(0, "SET down chain");
    net.advance_ms(1500);
    assert_eq!(net.ask(2, "GET down"), "$5\r\nchain\r\n");
    assert_eq!(net.info(2, "master_replid"), net.info(0, "master_replid"));
    assert_eq!(offset(&mut net, 2), offset(&mut net, 0));
}

#[test]
fn a_replica_without_its_primary_serves_no_sub_replica() {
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
fn wait_returns_when_enough_replicas_have_it() {
    let mut net = Net::start(2, "");
    assert_eq!(net.ask(0, "WAIT 0 0"), ":0\r\n");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "SET a 1");
    assert_eq!(
        net.ask(0, "WAIT 1 0"),
        ":1\r\n",
        "GETACK brings the answer at once"
    );
    assert_eq!(net.ask(0, "WAIT 2 500"), "");
    // What follows in the pipeline waits too.
    assert_eq!(net.ask(0, "PING"), "");
    net.advance_ms(600);
    assert_eq!(net.read(0), ":1\r\n+PONG\r\n");
    assert_eq!(net.ask(0, "WAIT 1 -1"), "-ERR timeout is negative\r\n");
}

#[test]
fn a_paused_replica_reads_the_stream_and_applies_it_later() {
    let mut net = Net::start(2, "");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    let before = offset(&mut net, 1);
    net.ask(1, "CLIENT PAUSE 100000 WRITE");
    net.ask(0, "SET a 1");
    net.advance_ms(10);
    let written = offset(&mut net, 0);
    assert!(written > before);
    let read = net.info(1, "slave_read_repl_offset");
    assert_eq!(read, written.to_string());
    assert_eq!(net.info(1, "slave_repl_offset"), before.to_string());
    assert_eq!(net.ask(1, "GET a"), "$-1\r\n");
    net.ask(1, "CLIENT UNPAUSE");
    net.advance_ms(100);
    assert_eq!(net.ask(1, "GET a"), "$1\r\n1\r\n");
}

#[test]
fn expired_keys_are_deleted_by_the_primary_only() {
    let mut net = Net::start(2, "");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "SET k v PX 50");
    net.advance_ms(400);
    assert_eq!(net.ask(0, "DBSIZE"), ":0\r\n");
    assert_eq!(net.ask(1, "DBSIZE"), ":0\r\n");
    assert_eq!(offset(&mut net, 0), offset(&mut net, 1));
}

#[test]
fn databases_are_followed() {
    let mut net = Net::start(2, "");
    net.ask(0, "SELECT 3");
    net.ask(0, "SET three 1");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "SET more 1");
    net.ask(0, "SELECT 5");
    net.ask(0, "SET five 1");
    for (db, size) in [("3", ":2\r\n"), ("5", ":1\r\n"), ("0", ":0\r\n")] {
        net.ask(1, &format!("SELECT {db}"));
        assert_eq!(net.ask(1, "DBSIZE"), size, "database {db}");
    }
}

#[test]
fn the_database_is_remembered_from_one_primary_to_the_next() {
    let mut net = Net::start(3, "");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "SELECT 9");
    net.ask(0, "SET before 1");
    net.unreachable.push(2);
    net.ask(1, "REPLICAOF 127.0.0.1 7002");
    net.ask(0, "SET meanwhile 1");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "SET after 1");
    assert_eq!(net.ask(1, "DBSIZE"), ":0\r\n");
    net.ask(1, "SELECT 9");
    assert_eq!(net.ask(1, "DBSIZE"), ":3\r\n");
    let stats = net.ask(0, "INFO stats");
    assert!(stats.contains("sync_full:1\r\n"), "{stats}");
}

#[test]
fn roles_are_shown_as_clients_expect_them() {
    let mut net = Net::start(2, "");
    assert_eq!(net.ask(0, "ROLE"), "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "SET a 1");
    net.advance_ms(1500);
    let at = offset(&mut net, 0).to_string();
    let primary = format!(
        "*3\r\n$6\r\nmaster\r\n:{at}\r\n*1\r\n*3\r\n$9\r\n127.0.0.1\r\n$4\r\n7001\r\n${}\r\n{at}\r\n",
        at.len()
    );
    assert_eq!(net.ask(0, "ROLE"), primary);
    let replica =
        format!("*5\r\n$5\r\nslave\r\n$9\r\n127.0.0.1\r\n:7000\r\n$9\r\nconnected\r\n:{at}\r\n");
    assert_eq!(net.ask(1, "ROLE"), replica);
    assert_eq!(
        net.ask(1, "REPLICAOF 127.0.0.1 7000"),
        "+OK Already connected to specified master\r\n"
    );
    assert_eq!(
        net.ask(1, "REPLICAOF 127.0.0.1 x"),
        "-ERR Invalid master port\r\n"
    );
}

#[test]
fn writes_can_be_made_to_need_replicas() {
    let mut net = Net::start(2, "min-replicas-to-write 1");
    assert_eq!(
        net.ask(0, "SET a 1"),
        "-NOREPLICAS Not enough good replicas to write.\r\n"
    );
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(2500);
    assert_eq!(net.ask(0, "SET a 1"), "+OK\r\n");
}

#[test]
fn without_a_longest_lag_no_replica_is_needed() {
    let mut net = Net::start(1, "min-replicas-to-write 1\nmin-replicas-max-lag 0");
    assert_eq!(net.ask(0, "SET a 1"), "+OK\r\n");
}

#[test]
fn small_packets_to_replicas_are_merged_if_so_configured() {
    for (option, merged) in [("yes", true), ("no", false)] {
        let mut rig = Rig::standalone(&format!("repl-disable-tcp-nodelay {option}"));
        let replica = rig.client();
        rig.ask(replica, "PSYNC ? -1");
        let is_it =
            |event: &DataEvent| matches!(event, DataEvent::MergeWrites(of) if *of == replica);
        assert_eq!(rig.has_event(is_it), merged, "{option}");
    }
}

#[test]
fn stale_data_can_be_hidden() {
    let mut net = Net::start(2, "replica-serve-stale-data no");
    net.unreachable.push(0);
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    let stale =
        "-MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.\r\n";
    assert_eq!(net.ask(1, "GET a"), stale);
    assert!(
        net.ask(1, "INFO replication")
            .contains("master_link_status:down\r\n")
    );
}

/// Whether replicas could go on from the place in the history that the primary's snapshot names.
fn names_a_place(net: &Net) -> bool {
    let file = net.rigs[0].disk.file("dump.rdb").expect("a snapshot");
    file.windows(7).any(|part| part == b"repl-id")
}

#[test]
fn nobody_goes_on_from_the_snapshot_of_a_flushall() {
    let mut net = Net::start(2, "save 3600 1");
    net.ask(0, "SET a 1");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "SAVE");
    net.advance_ms(100);
    assert!(names_a_place(&net));
    net.ask(0, "FLUSHALL");
    net.advance_ms(100);
    assert!(!names_a_place(&net));
}

#[test]
fn a_tool_takes_a_snapshot_and_leaves() {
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
fn a_continuation_that_is_refused_is_counted() {
    let mut net = Net::start(1, "");
    let other = net.rigs[0].client();
    net.ask_as(0, other, &format!("PSYNC {} 5", "0123456789".repeat(4)));
    let stats = net.ask(0, "INFO stats");
    let counts = "sync_full:1\r\nsync_partial_ok:0\r\nsync_partial_err:1\r\n";
    assert!(stats.contains(counts), "{stats}");
    let last = net.rigs[0].client();
    net.ask_as(0, last, "PSYNC ? x");
    assert!(net.rigs[0].logged("asks for synchronization but with a wrong offset"));
}

#[test]
fn a_replica_that_talks_is_disconnected() {
    for (command, error) in [
        ("PING", None),
        (
            "GET a",
            Some("ERR Replica can't interact with the keyspace"),
        ),
    ] {
        let mut net = Net::start(1, "");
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
fn keys_that_clients_of_a_replica_made_expire_do() {
    let mut net = Net::start(2, "replica-read-only no");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "SET theirs v PX 100");
    net.ask(1, "SET own v PX 100");
    net.ask(1, "SET kept v PX 100");
    net.ask(1, "PERSIST kept");
    // The primary says nothing meanwhile.
    for _ in 0..20 {
        net.rigs[1].advance_ms(20);
    }
    assert_eq!(net.ask_locally(1, "DBSIZE"), ":2\r\n");
}

#[test]
fn replconf_is_checked() {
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
fn becoming_a_replica_ends_what_blocks() {
    let mut net = Net::start(2, "");
    let boss = net.rigs[0].client();
    assert_eq!(net.ask(0, "WAIT 1 0"), "");
    net.ask_as(0, boss, "REPLICAOF 127.0.0.1 7001");
    let answer = net.read(0);
    let expected = "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n";
    assert_eq!(answer, expected);
}

#[test]
fn diskless_replicas_wait_for_each_other_and_hear_newlines_meanwhile() {
    let mut net = Net::start(2, "repl-diskless-sync-delay 5");
    net.ask(0, "SET a 1");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(4000);
    assert!(net.ask(0, "INFO replication").contains("state=wait_bgsave"));
    net.advance_ms(2500);
    assert_eq!(net.ask(1, "GET a"), "$1\r\n1\r\n");
}

/// Tools look for the primary in the list of its replica's clients.
#[test]
fn a_replica_lists_its_primary_as_a_client() {
    let mut net = Net::start(2, "");
    assert_eq!(net.ask(1, "CLIENT LIST TYPE master"), "$0\r\n\r\n");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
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
        assert!(line.contains(part), "{line}");
    }
    assert!(net.ask(1, "CLIENT LIST").contains(id));
    assert!(net.ask(1, "CLIENT LIST ID 2").contains(id));
    let info = net.ask(1, "INFO clients");
    assert!(info.contains("connected_clients:2\r\n"), "{info}");
    assert_eq!(net.ask(1, "CLIENT KILL ID 2"), ":1\r\n");
    net.advance_ms(1500);
    assert_eq!(net.info(1, "master_link_status"), "up");
    let normal = net.ask(1, "CLIENT LIST TYPE normal");
    assert!(!normal.contains(id), "{normal}");
}

/// A replica whose clock is wrong answers nothing for keys that live, and its operator cannot see why.
#[test]
fn clocks_that_differ_are_told() {
    for (hours, words) in [
        (0, ""),
        (1, "our clock is ahead"),
        (-1, "Our clock is at least 3600 s behind"),
    ] {
        let mut net = Net::start(2, "");
        let clock = &mut net.rigs[1].now.unix_micros;
        *clock = clock.wrapping_add_signed(hours * 3_600_000_000);
        net.ask(1, "REPLICAOF 127.0.0.1 7000");
        net.advance_ms(1500);
        assert_eq!(net.info(1, "master_link_status"), "up");
        let told = net.rigs[1].log.iter().find(|line| line.contains("(NTP)"));
        let told = told.map_or("", String::as_str);
        assert!(
            told.contains(words) && told.is_empty() == words.is_empty(),
            "{told}"
        );
    }
}
