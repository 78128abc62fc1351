//! The resident memory of keys with the real allocator.

use crate::harness::{Client, Server, request, wait_for_long};

/// Sends `count` commands in pipelines of about 32 KiB.
fn load(client: &mut Client, count: usize, command: impl Fn(usize) -> Vec<u8>) {
    let batch = (32 << 10) / command(0).len() + 1;
    for first in (0..count).step_by(batch) {
        let requests: Vec<_> = (first..count.min(first + batch)).map(&command).collect();
        client.send(&requests.concat());
        for _ in &requests {
            assert!(client.receive().as_error().is_none());
        }
    }
}

/// Returns the resident bytes of the server without those of its executable, after a purge.
fn resident(server: &Server, client: &mut Client) -> usize {
    client.ok(&["MEMORY", "PURGE"]);
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let (_, rest) = status.split_once("RssAnon:").unwrap();
    let kibibytes: usize = rest.split_whitespace().next().unwrap().parse().unwrap();
    kibibytes << 10
}

fn key(n: usize) -> String {
    format!("key:{n:016}")
}

fn set(n: usize, value: &str) -> Vec<u8> {
    request(&["SET", &key(n), value, "EX", "3600"])
}

/// Each size is just above a size class, or a limit of an entry's layout.
#[test]
#[ignore = "slow"]
fn string_with_ttl_takes_at_most_4_percent_and_32_bytes_more_than_its_payload() {
    for len in [11, 256, 983, 4055, 16_383, 16_385, 65_535] {
        let server = Server::start(&[]);
        let mut client = server.client();
        let (count, value) = ((80_000_000 / len).min(200_000), "v".repeat(len));
        let empty = resident(&server, &mut client);
        load(&mut client, count, |n| set(n, &value));
        let bound = count * (20 + len) * 104 / 100 + count * 32;
        wait_for_long(&format!("values of {len} bytes to fit the bound"), || {
            resident(&server, &mut client) <= empty + bound
        });
        let usage = count * client.number(&["MEMORY", "USAGE", &key(0)]) as usize;
        wait_for_long("the reported sizes to match the resident memory", || {
            let grown = resident(&server, &mut client) - empty;
            let startup = client.info_number("used_memory_startup");
            let used = (client.info_number("used_memory") - startup) as usize;
            grown.abs_diff(usage).max(grown.abs_diff(used)) < grown / 100 + (2 << 20)
        });
    }
}

#[test]
#[ignore = "slow"]
fn resident_memory_follows_maxmemory_while_the_size_of_values_changes() {
    const LIMIT: usize = 48 << 20;
    let policy = ["--maxmemory-policy", "allkeys-random"];
    let server = Server::start(&[["--maxmemory", &LIMIT.to_string()], policy].concat());
    let mut client = server.client();
    let empty = resident(&server, &mut client);
    let text = "v".repeat(64 << 10);
    for (round, least) in [500, 20_000, 3000].into_iter().enumerate() {
        load(&mut client, LIMIT / least, |n| {
            set(round * LIMIT + n, &text[..least + n * 7919 % (2 * least)])
        });
    }
    client.ok(&["CONFIG", "SET", "active-defrag-cycle-min", "25"]);
    wait_for_long("the resident memory to shrink", || {
        resident(&server, &mut client) < empty + LIMIT * 6 / 5
    });
    assert!(client.info_number("evicted_keys") > 0);
}

#[test]
#[ignore = "slow"]
fn memory_of_deleted_keys_returns_to_the_system_without_a_purge() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let (idle, value) = (client.info_number("used_memory_rss"), "v".repeat(5000));
    load(&mut client, 10_000, |n| set(n, &value));
    wait_for_long("a sample", || {
        client.info_number("used_memory_rss") > idle + (45 << 20)
    });
    client.ok(&["FLUSHALL", "ASYNC"]);
    wait_for_long("the resident memory to shrink", || {
        client.info_number("used_memory_rss") < idle + (15 << 20)
    });
}
