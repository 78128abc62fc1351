//! `FAILOVER` between redis-server and us, in both directions, and what redis-cli reads as if it were a replica.

use crate::harness::{Client, Server, redis_cli, shoal, tool};

const WORDS: [&str; 4] = ["--save", "", "--repl-diskless-sync-delay", "0"];

fn wait_for_role(client: &mut Client, role: &str) {
    client.wait_until(&["INFO", "replication"], |info| {
        let settled = info.contains("master_failover_state:no-failover\r\n");
        let up = role == "master" || info.contains("master_link_status:up\r\n");
        settled && up && info.contains(&format!("role:{role}\r\n"))
    });
}

fn hand_over(from: &mut Client, to: &mut Client, port: u16) {
    let port = port.to_string();
    from.ok(&["FAILOVER", "TO", "127.0.0.1", &port, "TIMEOUT", "20000"]);
    wait_for_role(to, "master");
    wait_for_role(from, "slave");
}

#[test]
fn the_role_goes_to_redis_server_and_back() {
    let Some(redis) = tool("redis-server") else {
        return;
    };
    let ours = Server::start_program(&shoal(), &WORDS);
    let theirs = Server::start_program(&redis, &WORDS);
    let (mut us, mut them) = (ours.client(), theirs.client());
    us.text(&["SET", "first", "1"]);
    let port = ours.port.to_string();
    them.text(&["REPLICAOF", "127.0.0.1", &port]);
    wait_for_role(&mut them, "slave");
    for turn in ["one", "two"] {
        hand_over(&mut us, &mut them, theirs.port);
        them.ok(&["SET", turn, "theirs"]);
        hand_over(&mut them, &mut us, ours.port);
        assert_eq!(us.text(&["APPEND", turn, " ours"]), "11");
    }
    them.wait_for_reply(&["GET", "two"], "theirs ours");
    assert_eq!(them.text(&["DBSIZE"]), us.text(&["DBSIZE"]));
    let all = us.info_number("sync_full") + them.info_number("sync_full");
    assert_eq!(all, 1, "only the first copy was a whole one");
}

#[test]
fn redis_cli_takes_snapshots_of_all_and_of_functions() {
    let server = Server::start_program(&shoal(), &WORDS);
    let mut client = server.client();
    client.text(&["SET", "key", "value"]);
    let library = "#!lua name=lib\nredis.register_function('f', function() return 1 end)";
    assert_eq!(client.text(&["FUNCTION", "LOAD", library]), "lib");
    for (option, holds, lacks) in [
        ("--rdb", "register_function", "nothing"),
        ("--functions-rdb", "register_function", "value"),
    ] {
        let file = server.file("taken.rdb");
        let path = file.to_string_lossy();
        let Some(_) = redis_cli(server.port, &[option, &path]) else {
            return;
        };
        let bytes = std::fs::read(&file).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.starts_with("REDIS0"), "{option}");
        assert!(text.contains(holds) && !text.contains(lacks), "{option}");
    }
    client.wait_for_text(&["INFO", "replication"], "connected_slaves:0\r\n");
}
