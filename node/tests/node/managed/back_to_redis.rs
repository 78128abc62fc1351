//! The guide's ways from the recommended setup back to a standalone Redis or Valkey server.

use std::process::Command;

use super::recommended::Recommended;
use crate::harness::cluster::{Node, run_to_end, wait_long};
use crate::harness::{
    Client, REDIS_8, Server, expect_success, path_of, peers, run_shoal, tool, words,
};

const KEYS: usize = 100;

/// Runs a code block of the guide's section, with the ports of this test.
fn run_block(index: usize, primary: &Node, old: &Server) -> (bool, String) {
    tool("redis-cli");
    let page = include_str!("../../../docs/guide/connect.md");
    let (_, section) = page.split_once("## Move back to Redis\n").unwrap();
    let rest = section.split("```sh\n").nth(index + 1).unwrap();
    let (block, _) = rest.split_once("```").unwrap();
    let script = block
        .replace("-h old.example", &format!("-p {}", old.port))
        .replace("-h $PRIMARY", &format!("-p {}", primary.port))
        .replace("$PRIMARY 6379", &format!("127.0.0.1 {}", primary.port));
    let mut shell = Command::new("bash");
    shell.args(["-ec", &script]);
    shell
        .env("REDISCLI_AUTH", "new")
        .env("SHOAL_FROM_PASS", "old");
    run_to_end(shell)
}

fn log_in(port: u16, password: &str) -> Client {
    let mut client = Client::try_connect(port).unwrap().long_timeout();
    client.ok(&["AUTH", password]);
    client
}

/// Writes [`KEYS`] keys to database 0, and one to database 1.
fn write_keys(mut client: Client) {
    for key in 0..KEYS {
        client.ok(&["SET", &format!("order:{key}"), "paid"]);
    }
    client.ok(&words("SELECT 1"));
    client.ok(&words("SET session open EX 3600"));
}

fn assert_has_keys(mut client: Client) {
    assert_eq!(client.text(&["DBSIZE"]), KEYS.to_string());
    client.ok(&words("SELECT 1"));
    assert!(client.number(&words("TTL session")) > 0);
}

#[test]
#[ignore = "needs redis-cli, redis-server and valkey-server"]
fn standalone_server_replicates_one_shard_and_takes_over() {
    let cluster = Recommended::found("");
    let primary = cluster.nodes.iter().find(|node| !node.is_replica());
    let primary = primary.unwrap();
    write_keys(Client::try_connect(cluster.proxies[0]).unwrap());
    let mut open = primary.client().long_timeout();
    open.wait_for_reply(&words("ACL SETUSER default resetpass >new"), "OK");
    let mut admin = log_in(primary.port, "new");
    for peer in peers() {
        let old = Server::start_program(&peer.program, &["--requirepass", "old"]);
        expect_success(run_block(0, primary, &old));
        log_in(old.port, "old").wait_for_text(&["INFO"], "master_link_status:up");
        admin.ok(&["SET", "order:0", peer.name]);
        wait_long("equal offsets", || {
            let output = expect_success(run_block(1, primary, &old));
            matches!(Vec::from_iter(output.lines())[..], [_, own, source] if own == source)
        });
        expect_success(run_block(2, primary, &old));
        let mut client = log_in(old.port, "old");
        assert_eq!(client.text(&words("SET order:0 sent GET")), peer.name);
        assert_has_keys(client);
    }
}

#[test]
#[ignore = "needs redis-cli and Redis 8"]
fn sharded_cluster_is_not_replicated_but_its_backup_is_restored() {
    let cluster = Recommended::found_with("", "cluster-autopilot-replicas 0");
    cluster.shard_over_founders();
    write_keys(Client::try_connect(cluster.proxies[0]).unwrap());

    let old = Server::start_program(REDIS_8.require(), &[]);
    let (has_succeeded, output) = run_block(0, &cluster.nodes[0], &old);
    assert!(!has_succeeded, "{output}");
    assert_eq!(old.client().info("role"), "master");

    let (backup, source) = (tempfile::tempdir().unwrap(), cluster.nodes[0].address());
    let backup = path_of(&backup);
    expect_success(run_shoal(&["backup", &source, backup, "--yes"]));
    expect_success(run_shoal(&["restore", backup, &old.address(), "--yes"]));
    assert_has_keys(old.client());
}
