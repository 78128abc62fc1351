//! Filters of `CLIENT LIST` and `CLIENT KILL`.

use crate::support::{Rig, encode};

fn listed(rig: &mut Rig, client: shoal_core::ClientId, filter: &str) -> String {
    let reply = rig.ask(client, format!("CLIENT LIST {filter}").trim_end());
    if reply.starts_with('-') {
        return reply.trim_end().to_owned();
    }
    let ids = reply.lines().filter_map(|line| line.strip_prefix("id="));
    let ids: Vec<&str> = ids.filter_map(|line| line.split(' ').next()).collect();
    ids.join(" ")
}

/// Replies match Valkey 9.1.2, except that the error for a non-numeric ID matches Redis 7.2.
#[test]
fn client_list_and_kill_select_clients_by_each_filter() {
    let mut rig = Rig::standalone("protected-mode no");
    let [me, worker, reader] =
        ["10.0.0.1:1001", "10.0.0.1:1002", "[::1]:1003"].map(|addr| rig.client_from(addr));
    rig.ask(worker, "CLIENT SETNAME worker");
    rig.ask(worker, "CLIENT SETINFO LIB-NAME lib");
    rig.ask(worker, "CLIENT SETINFO LIB-VER 2");
    rig.ask(worker, "SELECT 3");
    rig.advance_ms(5000);
    rig.ask(worker, "MULTI");
    rig.ask(reader, "SUBSCRIBE news");
    rig.ask(me, "PING");
    rig.client_from("10.0.0.4:1004");
    for (filter, expected) in [
        ("", "1 2 3 4"),
        ("ID 1 2 9", "1 2"),
        ("ID 3 ID 1", "1 3"),
        ("NOT-ID 1 2", "3 4"),
        ("ID 1 2 not-id 2", "1"),
        ("ID 1 2 NAME worker", "2"),
        ("NAME nothing NAME worker", "2"),
        ("NOT-NAME worker", "1 3 4"),
        ("NAME \"\"", ""),
        ("TYPE pubsub", "3"),
        ("NOT-TYPE pubsub", "1 2 4"),
        ("ADDR [::1]:1003", "3"),
        ("NOT-ADDR [::1]:1003", "1 2 4"),
        ("LADDR 127.0.0.1:6379", "1 2 3 4"),
        ("NOT-LADDR 127.0.0.1:6379", ""),
        ("IP 10.0.0.1", "1 2"),
        ("IP ::1", "3"),
        ("NOT-IP 10.0.0.1", "3 4"),
        ("USER default", "1 2 3 4"),
        ("NOT-USER default", ""),
        ("LIB-NAME lib", "2"),
        ("LIB-VER 2", "2"),
        ("NOT-LIB-NAME lib", "1 3 4"),
        ("NOT-LIB-VER 2 NOT-ID 1", "3 4"),
        ("FLAGS N", "1 4"),
        ("FLAGS x", "2"),
        ("FLAGS xP", ""),
        ("NOT-FLAGS N", "2 3"),
        ("DB 3", "2"),
        ("NOT-DB 3", "1 3 4"),
        ("CAPA r", ""),
        ("NOT-CAPA r", "1 2 3 4"),
        ("MAXAGE 5", "1 2 3"),
        ("MAXAGE 6", ""),
        ("IDLE 1", ""),
        ("SKIPME yes", "2 3 4"),
        ("SKIPME no", "1 2 3 4"),
        ("NAME", "-ERR syntax error"),
        ("BAD x", "-ERR syntax error"),
        ("NOT-MAXAGE 1", "-ERR syntax error"),
        ("SKIPME x", "-ERR syntax error"),
        ("ID 1 2 x", "-ERR syntax error"),
        ("ID x", "-ERR Invalid client ID"),
        ("ID 1 0", "-ERR client-id should be greater than 0"),
        ("TYPE bad", "-ERR Unknown client type 'bad'"),
        ("NOT-USER nobody", "-ERR No such user 'nobody'"),
        ("IDLE 0", "-ERR idle should be greater than 0"),
        ("MAXAGE x", "-ERR maxage is not an integer or out of range"),
        ("DB 16", "-ERR DB number should be between 0 and 15"),
        ("NOT-DB x", "-ERR NOT-DB is not an integer or out of range"),
        (
            "FLAGS Nq",
            "-ERR Unknown flags found in the provided filter: Nq",
        ),
        (
            "NOT-CAPA x",
            "-ERR Unknown capa found in the NOT-CAPA filter: x",
        ),
    ] {
        assert_eq!(listed(&mut rig, me, filter), expected, "{filter}");
    }
    for (filter, expected) in [
        ("ID x", "-ERR client-id should be greater than 0\r\n"),
        ("ID 98 99", ":0\r\n"),
        ("NOT-NAME worker NOT-TYPE pubsub", ":1\r\n"),
        ("DB 3 IP 10.0.0.1", ":1\r\n"),
    ] {
        rig.expect(me, &format!("CLIENT KILL {filter}"), expected);
    }
    assert_eq!(rig.closed.len(), 2);
}

#[test]
fn client_list_reports_network_bytes_and_command_count() {
    let (mut rig, [other, client]) = Rig::standalone("").with_clients();
    let requests = [encode("GET a"), encode("MULTI"), encode("WATCH a")].concat();
    rig.send(client, &requests);
    rig.ask_all(client, &["DISCARD", "BLPOP list 0", "GET a"]);
    let totals = |rig: &mut Rig| {
        let line = rig.ask(other, "CLIENT LIST ID 2");
        let (_, totals) = line.split_once("tot-net-in=").expect("a line");
        totals.trim_end().to_owned()
    };
    let output = "$-1\r\n+OK\r\n-ERR WATCH inside MULTI is not allowed\r\n+OK\r\n".len();
    let before = format!("126 tot-net-out={output} tot-cmds=4");
    assert_eq!(totals(&mut rig), before);
    rig.ask(other, "RPUSH list x");
    rig.read(client);
    assert!(totals(&mut rig).ends_with(" tot-cmds=6"));
}
