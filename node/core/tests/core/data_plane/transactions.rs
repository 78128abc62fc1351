//! `MULTI`, `EXEC` and `DISCARD`.

mod routing;

use shoal_core::{ToControl, ToData};

use crate::support::{Rig, assert_contains, encode, half_a_cluster, whole_cluster};

#[test]
fn exec_runs_queued_commands_and_returns_their_replies() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    rig.expect(client, "MULTI", "+OK\r\n");
    rig.expect(client, "SET k 5", "+QUEUED\r\n");
    rig.expect(client, "INCR k", "+QUEUED\r\n");
    rig.expect(client, "PING", "+QUEUED\r\n");
    rig.expect(other, "GET k", "$-1\r\n");
    rig.expect(client, "EXEC", "*3\r\n+OK\r\n:6\r\n+PONG\r\n");
    rig.expect(other, "GET k", "$1\r\n6\r\n");
    rig.expect(client, "EXEC", "-ERR EXEC without MULTI\r\n");
    rig.expect(client, "DISCARD", "-ERR DISCARD without MULTI\r\n");
}

#[test]
fn pipelined_transactions_reply_in_order() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let words = [
        "MULTI", "SET a 1", "EXEC", "GET a", "MULTI", "GET a", "EXEC",
    ];
    let pipeline: Vec<u8> = words.iter().flat_map(|word| encode(word)).collect();
    assert_eq!(
        rig.send(client, &pipeline),
        "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n$1\r\n1\r\n+OK\r\n+QUEUED\r\n*1\r\n$1\r\n1\r\n"
    );
}

#[test]
fn empty_exec_returns_empty_array_and_discard_drops_queue() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "MULTI");
    rig.expect(client, "EXEC", "*0\r\n");
    rig.multi(client, &["SET k 1"]);
    rig.expect(client, "DISCARD", "+OK\r\n");
    rig.expect(client, "GET k", "$-1\r\n");
}

#[test]
fn runtime_error_in_transaction_does_not_stop_later_commands() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask_all(client, &["MULTI", "SET k text", "INCR k", "SET l 1"]);
    let expected = "*3\r\n+OK\r\n-ERR value is not an integer or out of range\r\n+OK\r\n";
    rig.expect(client, "EXEC", expected);
    rig.expect_contains(client, "INFO errorstats", "errorstat_ERR:count=1\r\n");
}

#[test]
fn error_while_queueing_aborts_exec() {
    const ABORTED: &str = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for wrong in ["NOSUCH x", "GET", "CLIENT NOSUCH", "SHUTDOWN NOW"] {
        rig.multi(client, &["SET k 1"]);
        rig.expect_prefix(client, wrong, "-ERR ");
        rig.expect(client, "SET k 2", "+QUEUED\r\n");
        assert_eq!(rig.ask(client, "EXEC"), ABORTED, "{wrong}");
        rig.expect(client, "GET k", "$-1\r\n");
    }
    rig.ask(client, "MULTI");
    let expected = "-ERR Command not allowed inside a transaction\r\n";
    rig.expect(client, "PSYNC ? -1", expected);
    rig.ask(client, "EXEC now");
    rig.expect(client, "EXEC", "-ERR EXEC without MULTI\r\n");
}

#[test]
fn multi_or_watch_inside_transaction_returns_error_but_does_not_abort_it() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "MULTI");
    rig.expect(client, "MULTI", "-ERR MULTI calls can not be nested\r\n");
    let expected = "-ERR WATCH inside MULTI is not allowed\r\n";
    rig.expect(client, "WATCH k", expected);
    rig.ask(client, "PING");
    rig.expect(client, "EXEC", "*1\r\n+PONG\r\n");
    rig.ask(client, "MULTI");
    let expected = "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n";
    rig.expect(client, "EXEC now", expected);
}

#[test]
fn hello_in_transaction_switches_protocol_of_later_replies() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for command in ["MULTI", "HGETALL h", "HELLO 3", "HGETALL h", "GET k"] {
        rig.ask(client, command);
    }
    let answer = rig.ask(client, "EXEC");
    assert!(answer.starts_with("*4\r\n*0\r\n%7\r\n"), "{answer}");
    assert!(answer.ends_with("%0\r\n_\r\n"), "{answer}");
    rig.ask_all(client, &["WATCH k", "SET k 1", "MULTI"]);
    rig.expect(client, "EXEC", "_\r\n");
}

#[test]
fn select_in_transaction_switches_database() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for command in [
        "MULTI", "SELECT 3", "SET k 3", "SELECT 0", "EXISTS k", "SELECT 3",
    ] {
        rig.ask(client, command);
    }
    rig.expect(client, "EXEC", "*5\r\n+OK\r\n+OK\r\n+OK\r\n:0\r\n+OK\r\n");
    rig.expect(client, "GET k", "$1\r\n3\r\n");
}

#[test]
fn client_list_shows_transaction_state() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    let line = |rig: &mut Rig| rig.ask(other, "CLIENT LIST ID 1");
    assert!(line(&mut rig).contains(" multi=-1 "));
    rig.ask(client, "WATCH k");
    rig.multi(client, &["PING"]);
    let shown = line(&mut rig);
    assert_contains(&shown, " flags=x ");
    assert_contains(&shown, " multi=1 ");
    rig.ask(other, "SET k 1");
    assert!(line(&mut rig).contains(" flags=xd "));
    rig.ask(client, "EXEC");
    assert!(line(&mut rig).contains(" flags=N "));
}

#[test]
fn reset_and_quit_in_transaction_run_immediately() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    rig.ask(client, "WATCH k");
    rig.ask(client, "MULTI");
    rig.expect(client, "RESET", "+RESET\r\n");
    rig.expect(client, "EXEC", "-ERR EXEC without MULTI\r\n");
    rig.ask(other, "SET k 1");
    rig.ask(client, "MULTI");
    assert_eq!(rig.ask(client, "EXEC"), "*0\r\n", "no longer watched");
    rig.ask(client, "MULTI");
    rig.expect(client, "QUIT", "+OK\r\n");
    assert!(rig.closed.contains(&client));
}

#[test]
fn transaction_with_write_is_aborted_on_replica() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask_all(client, &["MULTI", "GET k", "SET k 1"]);
    let other = rig.client();
    rig.ask(other, "REPLICAOF 127.0.0.1 7001");
    let expected = "-EXECABORT Transaction discarded because of: READONLY You can't write against a read only replica.\r\n";
    rig.expect(client, "EXEC", expected);
    rig.multi(client, &["GET k"]);
    rig.expect(client, "EXEC", "*1\r\n$-1\r\n");
    rig.ask(client, "MULTI");
    rig.expect_prefix(client, "SET k 1", "-READONLY ");
    rig.expect_prefix(client, "EXEC", "-EXECABORT ");
}

#[test]
fn write_pause_defers_exec_only_if_transaction_may_write() {
    let (mut rig, [client, reader, other]) = Rig::standalone("").with_clients();
    rig.ask_all(client, &["MULTI", "SET k 1"]);
    rig.ask_all(reader, &["MULTI", "GET k"]);
    let counter = rig.client();
    rig.ask_all(counter, &["MULTI", "PFCOUNT hll"]);
    rig.ask(other, "CLIENT PAUSE 1000 WRITE");
    rig.expect(client, "EXEC", "");
    assert_eq!(
        rig.ask(counter, "EXEC"),
        "",
        "PFCOUNT may write its cached count, so it should be paused"
    );
    rig.expect_contains(other, "INFO clients", "blocked_clients:2\r\n");
    rig.expect(reader, "EXEC", "*1\r\n$-1\r\n");
    rig.advance_ms(1000);
    rig.expect_output(client, "*1\r\n+OK\r\n");
}

#[test]
fn transaction_with_a_read_only_script_runs_while_writes_are_paused() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    rig.ask(other, "CLIENT PAUSE 1000 WRITE");
    rig.ask(client, "MULTI");
    assert_eq!(
        rig.call(
            client,
            &[b"EVAL", b"#!lua flags=no-writes\nreturn 12", b"0"]
        ),
        "+QUEUED\r\n"
    );
    rig.expect(client, "EXEC", "*1\r\n:12\r\n");
}

#[test]
fn queued_commands_count_toward_query_buffer_limit() {
    let (mut rig, [client]) = Rig::standalone("client-query-buffer-limit 1mb").with_clients();
    rig.ask(client, "MULTI");
    let command = encode(&format!("SET k {}", "x".repeat(100_000)));
    let sent = (0..20).find(|_| {
        rig.send(client, &command);
        rig.closed.contains(&client)
    });
    assert_eq!(sent, Some(10));
}

#[test]
fn wait_in_transaction_does_not_block() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.multi(client, &["WAIT 1 0"]);
    rig.expect(client, "EXEC", "*1\r\n:0\r\n");
}

/// The transaction waits for the reply of the control plane.
#[test]
fn cluster_command_in_transaction_finishes_before_the_next_command_runs() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.messages();
    rig.ask_all(client, &["MULTI", "SET a 1", "CLUSTER MYID", "GET a"]);
    let pipeline = [encode("EXEC"), encode("PING")].concat();
    assert_eq!(rig.send(client, &pipeline), "*3\r\n+OK\r\n");
    let asked = rig.messages();
    let ticket = asked.into_iter().find_map(|message| match message {
        ToControl::Cluster(call) => Some(call.ticket()),
        _ => None,
    });
    let reply = b"$2\r\nme\r\n".to_vec();
    rig.control(ToData::AdminReply {
        ticket: ticket.expect("a request to the control plane"),
        reply,
    });
    rig.expect_output(client, "$2\r\nme\r\n$1\r\n1\r\n+PONG\r\n");
}

#[test]
fn cluster_transaction_requires_single_local_slot() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), "").with_clients();
    // `bar` (slot 5061) and `b` (3300) are local, and `foo` (12182) is not.
    rig.ask(client, "MULTI");
    let moved = "-MOVED 12182 127.0.0.1:21301\r\n";
    rig.expect(client, "SET foo 1", moved);
    rig.expect_prefix(client, "EXEC", "-EXECABORT ");
    rig.ask(client, "MULTI");
    rig.expect(client, "SET bar 1", "+QUEUED\r\n");
    rig.expect(client, "SET b 1", "+QUEUED\r\n");
    let expected = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";
    rig.expect(client, "EXEC", expected);
    rig.expect(client, "EXEC", "-ERR EXEC without MULTI\r\n");
    rig.expect(client, "EXISTS bar", ":0\r\n");
    rig.ask_all(client, &["MULTI", "SET {bar}1 1", "PING", "SET {bar}2 1"]);
    rig.expect(client, "EXEC", "*3\r\n+OK\r\n+PONG\r\n+OK\r\n");
}

#[test]
fn exec_after_slot_is_lost_returns_moved() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask_all(client, &["MULTI", "SET foo 1"]);
    rig.set_view(half_a_cluster());
    rig.expect(client, "EXEC", "-MOVED 12182 127.0.0.1:21301\r\n");
    rig.expect(client, "EXEC", "-ERR EXEC without MULTI\r\n");
}

#[test]
fn client_reply_inside_multi_aborts_transaction() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for mode in ["ON", "OFF", "SKIP"] {
        rig.ask(client, "MULTI");
        let expected = "-ERR Command not allowed inside a transaction\r\n";
        rig.expect(client, &format!("CLIENT REPLY {mode}"), expected);
        rig.expect(client, "INCR n", "+QUEUED\r\n");
        rig.expect_prefix(client, "EXEC", "-EXECABORT ");
        rig.expect(client, "GET n", "$-1\r\n");
    }
}

#[test]
fn acl_checks_in_a_transaction_use_the_database_chosen_by_a_queued_select() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let rules = "(db=0 +@all -@read ~*) (db=2 +@all -@write ~*)";
    rig.ask(client, &format!("ACL SETUSER app on nopass {rules}"));
    rig.expect(client, "AUTH app x", "+OK\r\n");
    for (selects, allowed, denied) in [
        (&["2"][..], "GET k", "SET k v"),
        (&["2", "0"], "SET k v", "GET k"),
        // An invalid or denied SELECT leaves the database unchanged.
        (&["2", "99", "x"], "GET k", "SET k v"),
        (&["2", "1"], "GET k", "SET k v"),
        // The SELECT of the previous, aborted transaction has no effect.
        (&[], "SET k v", "GET k"),
    ] {
        rig.ask(client, "MULTI");
        for index in selects {
            rig.ask(client, &format!("SELECT {index}"));
        }
        assert_eq!(rig.ask(client, allowed), "+QUEUED\r\n", "{selects:?}");
        let reply = rig.ask(client, denied);
        assert!(reply.starts_with("-NOPERM "), "{selects:?}: {reply}");
        rig.expect_prefix(client, "EXEC", "-EXECABORT ");
    }
}

#[test]
fn client_list_shows_last_received_command() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    let id = rig.ask(client, "CLIENT ID");
    let list = format!("CLIENT LIST ID {}", id[1..].trim());
    for (command, shown) in [
        ("SET k v", "set"),
        ("MULTI", "multi"),
        ("GET k", "get"),
        ("CONFIG GET port", "config|get"),
        ("EXEC", "exec"),
        ("NOSUCH", "NULL"),
        ("GET", "get"),
        ("EVAL return(redis.call('ping')) 0", "eval"),
        ("MULTI", "multi"),
        ("SAVE", "save"),
        ("EXEC", "exec"),
    ] {
        rig.ask(client, command);
        let line = rig.ask(other, &list);
        assert!(
            line.contains(&format!(" cmd={shown} ")),
            "{command}: {line}"
        );
    }
    rig.multi(client, &["CLIENT INFO"]);
    rig.expect_contains(client, "EXEC", " cmd=exec ");
}

#[test]
fn client_kill_in_transaction_takes_effect_before_the_next_command() {
    let (mut rig, [client, subscriber, blocked]) = Rig::standalone("").with_clients();
    rig.ask(subscriber, "SUBSCRIBE c");
    rig.block(blocked, "BLPOP list 0");
    for command in [
        "MULTI",
        "CLIENT KILL SKIPME yes",
        "PUBSUB NUMSUB c",
        "RPUSH list x",
    ] {
        rig.ask(client, command);
    }
    let replies = "*3\r\n:2\r\n*2\r\n$1\r\nc\r\n:0\r\n:1\r\n";
    rig.expect(client, "EXEC", replies);
    rig.expect(client, "LLEN list", ":1\r\n");
}

#[test]
fn queueing_gives_the_same_replies_and_counts_with_and_without_the_full_checks() {
    let commands = [
        "MULTI",
        "SET {a}1 x",
        "MGET {a}1 {a}2",
        "PING",
        "INCR {a}1",
        "EXEC", // one slot
        "MULTI",
        "SET a x",
        "SET b x",
        "EXEC", // two slots
        "MULTI",
        "SET a x",
        "PING",
        "EVAL return 1 b",
        "EXEC", // one slot is not recorded
        "MULTI",
        "MGET a b",
        "GET",
        "GET a",
        "EXEC",
        "ACL SETUSER default resetkeys ~a",
        "MULTI",
        "SET a y",
        "SET b y",
        "EXEC",
        "GET a",
    ];
    // Per-slot statistics put every command on the slow path.
    let [fast, slow] = ["", "cluster-slot-stats-enabled yes\n"].map(|options| {
        let (mut rig, [client]) = Rig::cluster(whole_cluster(), options).with_clients();
        let replies = commands.map(|command| rig.ask(client, command));
        let counts = ["total_commands_processed", "total_error_replies"];
        (replies, counts.map(|name| rig.stat(client, name)))
    });
    assert_eq!(fast, slow);
    let crossing = fast.0.iter().filter(|it| it.starts_with("-CROSSSLOT"));
    assert_eq!(crossing.count(), 3);
}
