//! Active defragmentation with the real allocator.

use crate::harness::{Client, Server, request, wait_for_long};
use crate::io_threads::THREADS;

const ITEMS: usize = 100_000;
const BATCH: usize = 1000;

/// Sends one command for each item for which `command` returns one.
fn for_items(client: &mut Client, command: impl Fn(usize) -> Option<Vec<String>>) {
    for first in (0..ITEMS).step_by(BATCH) {
        let commands = (first..first + BATCH).filter_map(&command);
        let requests: Vec<_> = commands.map(|args| request(&args)).collect();
        client.send(&requests.concat());
        for _ in &requests {
            assert!(client.receive().as_error().is_none());
        }
    }
}

#[test]
#[ignore = "slow"]
fn pages_of_small_bloom_filters_are_freed_after_nine_of_ten_are_deleted() {
    let server = Server::start(&["--activedefrag", "yes"]);
    let mut client = server.client();
    let words = |line: String| line.split(' ').map(String::from).collect();
    for_items(&mut client, |n| {
        Some(words(format!("BF.INSERT {n} CAPACITY 640 ITEMS a")))
    });
    wait_for_long("a sample of the filters", || {
        client.info_number("allocator_allocated") > ITEMS as u64 * 1000
    });
    let full = client.info_number("used_memory_rss");
    for_items(&mut client, |n| {
        (n % 10 != 0).then(|| words(format!("DEL {n}")))
    });
    wait_for_long("the resident memory to shrink", || {
        client.ok(&["MEMORY", "PURGE"]);
        client.info_number("used_memory_rss") < full / 2
    });
}

/// Half of the items are keys, and half are fields of one hash. An I/O thread allocates them, in
/// another arena than the one into which the data thread moves them.
#[test]
fn resident_memory_shrinks_after_nine_of_ten_items_are_deleted() {
    let options = ["--activedefrag", "no", "--enable-debug-command", "yes"];
    let server = Server::start(&[THREADS, &options].concat());
    let mut client = server.client();
    let idle = client.info_number("used_memory_rss");
    let command = |n: usize, names: [&[&str]; 2]| -> Vec<String> {
        let name = names[n / 10 % 2].iter().map(ToString::to_string);
        name.chain([format!("item:{n}")]).collect()
    };
    for_items(&mut client, |n| {
        let mut args = command(n, [&["SET"], &["HSET", "hash"]]);
        args.push("x".repeat(20 + n * 7919 % 1999));
        Some(args)
    });
    for_items(&mut client, |n| {
        (n % 10 != 0).then(|| command(n, [&["DEL"], &["HDEL", "hash"]]))
    });
    let digest = client.text(&["DEBUG", "DIGEST"]);
    wait_for_long("the fragmentation to show", || {
        client.info_number("allocator_active") > 3 * client.info_number("allocator_allocated")
    });
    client.ok(&["CONFIG", "SET", "activedefrag", "yes"]);
    wait_for_long("the resident memory to shrink", || {
        // jemalloc would return the free pages by itself, but only after ten seconds.
        client.ok(&["MEMORY", "PURGE"]);
        let used = client.info_number("used_memory");
        client.info_number("used_memory_rss") < idle + used * 13 / 10 + (15 << 20)
    });
    assert!(client.info_number("active_defrag_hits") > ITEMS as u64 / 20);
    assert_eq!(client.text(&["DEBUG", "DIGEST"]), digest);
}
