//! `FAILOVER` between Shoal and Redis in both directions, and snapshot downloads by redis-cli.

use crate::harness::{Client, Server, redis_cli, shoal, tool};

const OPTIONS: [&str; 4] = ["--save", "", "--repl-diskless-sync-delay", "0"];

fn wait_for_role(client: &mut Client, role: &str) {
    client.wait_until(&["INFO", "replication"], |info| {
        let is_idle = info.contains("master_failover_state:no-failover\r\n");
        let up = role == "master" || info.contains("master_link_status:up\r\n");
        is_idle && up && info.contains(&format!("role:{role}\r\n"))
    });
}

fn hand_over(from: &mut Client, to: &mut Client, port: u16) {
    let port = port.to_string();
    from.ok(&["FAILOVER", "TO", "127.0.0.1", &port, "TIMEOUT", "20000"]);
    wait_for_role(to, "master");
    wait_for_role(from, "slave");
}

#[test]
#[ignore = "needs redis-server"]
fn failover_to_redis_and_back_needs_no_full_resync() {
    let redis = tool("redis-server");
    let ours = Server::start_program(&shoal(), &OPTIONS);
    let theirs = Server::start_program(&redis, &OPTIONS);
    let (mut our_client, mut their_client) = (ours.client(), theirs.client());
    our_client.text(&["SET", "first", "1"]);
    let port = ours.port.to_string();
    their_client.text(&["REPLICAOF", "127.0.0.1", &port]);
    wait_for_role(&mut their_client, "slave");
    for key in ["one", "two"] {
        hand_over(&mut our_client, &mut their_client, theirs.port);
        their_client.ok(&["SET", key, "theirs"]);
        hand_over(&mut their_client, &mut our_client, ours.port);
        assert_eq!(our_client.text(&["APPEND", key, " ours"]), "11");
    }
    their_client.wait_for_reply(&["GET", "two"], "theirs ours");
    assert_eq!(their_client.text(&["DBSIZE"]), our_client.text(&["DBSIZE"]));
    let all = our_client.info_number("sync_full") + their_client.info_number("sync_full");
    assert_eq!(all, 1, "only the first sync should be a full resync");
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_downloads_full_and_functions_only_rdb() {
    let server = Server::start_program(&shoal(), &OPTIONS);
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
        redis_cli(server.port, &[option, &path]);
        let bytes = std::fs::read(&file).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.starts_with("REDIS0"), "{option}");
        assert!(text.contains(holds) && !text.contains(lacks), "{option}");
    }
    client.wait_for_text(&["INFO", "replication"], "connected_slaves:0\r\n");
}
