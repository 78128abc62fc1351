//! The memory that saving, loading and migrating one large value needs beyond the value.

use std::time::Duration;

use shoal_testkit::wait_up_to;

use crate::harness::{Client, Server, serve_all_slots};

const MIB: usize = 1 << 20;
/// The limit for one pass over a value. A debug build that shares its cores handles about 2 MB/s.
const TIMEOUT: Duration = Duration::from_secs(600);
const EXTRA_MAX: usize = 16 * MIB;
const OPTIONS: [&str; 8] = [
    "--repl-diskless-sync-delay",
    "0",
    "--enable-debug-command",
    "yes",
    "--cluster-enabled",
    "yes",
    "--save",
    "",
];

/// Returns the resident memory without free pages, and restarts the measurement of its peak.
fn settle(server: &Server) -> usize {
    server.ok(&["MEMORY", "PURGE"]);
    std::fs::write(format!("/proc/{}/clear_refs", server.pid()), "5").unwrap();
    server.peak_memory()
}

/// Checks the peak against the resident memory `before` an operation, or else after it.
fn check_peak(server: &Server, before: usize, operation: &str) {
    let peak = server.peak_memory();
    let extra = peak.saturating_sub(before.max(settle(server)));
    assert!(extra <= EXTRA_MAX, "{operation} needs {extra} bytes more");
}

fn wait_for_full_resync(replica: &Server) {
    wait_up_to(TIMEOUT, "the full resync", || {
        replica.text(&["INFO"]).contains("master_link_status:up")
    });
}

/// Returns 1 MiB of letters that compress to about half.
fn letters(seed: usize) -> String {
    let mut state = seed as u64;
    let word = |_| {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        format!("{:08x}--------", state >> 32)
    };
    (0..MIB / 16).map(word).collect()
}

/// Saves, loads, migrates and replicates the value that `build` stores at `key`.
fn check(name: &str, build: impl FnOnce(&mut Client)) {
    let (mut source, target) = (Server::start(&OPTIONS), Server::start(&OPTIONS));
    let mut client = source.client().with_timeout(TIMEOUT);
    serve_all_slots(&mut client);
    build(&mut client);
    let digest = |server: &Server| {
        server
            .client()
            .with_timeout(TIMEOUT)
            .text(&["DEBUG", "DIGEST"])
    };
    let expected = digest(&source);

    let before = settle(&source);
    client.ok(&["SAVE"]);
    check_peak(&source, before, &format!("saving {name}"));
    source.kill();
    source.restart();
    source.wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
    check_peak(&source, 0, &format!("loading {name}"));

    source.ok(&["CLUSTER", "MEET", "127.0.0.1", &target.port.to_string()]);
    let id = target.text(&["CLUSTER", "MYID"]);
    source.wait_for_text(&["CLUSTER", "NODES"], &id);
    target.wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
    let (before, _) = (settle(&source), settle(&target));
    let slot = source
        .client()
        .number(&["CLUSTER", "KEYSLOT", "key"])
        .to_string();
    source.ok(&[
        "CLUSTER",
        "MIGRATESLOTS",
        "SLOTSRANGE",
        &slot,
        &slot,
        "NODE",
        &id,
    ]);
    wait_up_to(TIMEOUT, "the migration", || {
        source.text(&["TYPE", "key"]).contains("MOVED")
    });
    check_peak(&source, before, &format!("sending {name}"));
    check_peak(&target, 0, &format!("receiving {name}"));
    assert_eq!(digest(&target), expected);

    let replica = Server::start(&OPTIONS);
    // A handshake expires on an overloaded machine.
    wait_up_to(TIMEOUT, "the replica to know its primary", || {
        replica.ok(&["CLUSTER", "MEET", "127.0.0.1", &target.port.to_string()]);
        replica.text(&["CLUSTER", "REPLICATE", &id]) == "OK"
    });
    wait_for_full_resync(&replica);
    check_peak(&replica, 0, &format!("a full resync with {name}"));
    assert_eq!(digest(&replica), expected);
}

#[test]
#[ignore = "slow"]
fn string_of_500_mb_needs_at_most_16_mib_more() {
    for mebibytes in [100, 500] {
        check(&format!("a string of {mebibytes} MiB"), |client| {
            let part = letters(1);
            for _ in 0..mebibytes {
                client.number(&["APPEND", "key", &part]);
            }
        });
    }
}

#[test]
#[ignore = "slow"]
#[cfg(feature = "bloom")]
fn filter_of_100_mb_needs_at_most_16_mib_more() {
    check("a filter", |client| {
        client.ok(&["BF.RESERVE", "key", "0.01", "77000000"]);
        let part = letters(1);
        for end in 1..=100 {
            client.ok(&["BF.LOADCHUNK", "key", &(end * MIB + 1).to_string(), &part]);
        }
    });
}

#[test]
#[ignore = "slow"]
#[cfg(feature = "json")]
fn document_of_100_mb_needs_at_most_16_mib_more() {
    check("a document", |client| {
        client.ok(&[
            "JSON.SET",
            "key",
            "$",
            r#"{"records":[],"text":"","by name":{}}"#,
        ]);
        let text = letters(1);
        let parts = text.as_bytes().chunks(256).map(String::from_utf8_lossy);
        let records = Vec::from_iter(parts.map(|it| format!(r#"{{"id":1.5,"é":["{it}",null]}}"#)));
        let records = Vec::from_iter(records.iter().map(String::as_str));
        for round in 0..60 {
            let reply =
                client.ask(&[&["JSON.ARRAPPEND", "key", "$.records"], &records[..]].concat());
            assert!(reply.as_error().is_none());
            if round % 3 == 0 {
                client.number(&["JSON.STRAPPEND", "key", ".text", &format!(r#""é\n{text}""#)]);
                let path = format!("$[\"by name\"].n{round}");
                client.ok(&[
                    "JSON.SET",
                    "key",
                    &path,
                    &format!("[{}]", records.join(",")),
                ]);
            }
        }
    });
}

#[test]
#[ignore = "slow"]
#[cfg(feature = "json")]
fn flat_array_of_100_mb_needs_at_most_16_mib_more() {
    check("an array", |client| {
        client.ok(&["JSON.SET", "key", "$", "[]"]);
        let text = letters(1);
        let parts = text.as_bytes().chunks(256).map(String::from_utf8_lossy);
        let items = Vec::from_iter(parts.map(|it| format!(r#""{it}""#)));
        let mut command = vec!["JSON.ARRAPPEND", "key", "."];
        command.extend(items.iter().map(String::as_str));
        for _ in 0..100 {
            client.number(&command);
        }
    });
}

#[test]
#[ignore = "slow"]
fn replica_makes_no_needless_copy_of_a_string() {
    let [primary, replica] = [(); 2].map(|()| Server::start(&OPTIONS[..4]));
    let (mut client, port) = (
        primary.client().with_timeout(TIMEOUT),
        primary.port.to_string(),
    );
    let replicate = || {
        replica.ok(&["REPLICAOF", "127.0.0.1", &port]);
        wait_for_full_resync(&replica);
    };
    replicate();
    let before = settle(&replica);
    client.ok(&["SET", "key", &letters(1).repeat(100)]);
    assert_eq!(client.number(&["WAIT", "1", "0"]), 1);
    // The command and the value, but no copy in the backlog.
    assert!(replica.peak_memory() - before < 250 * MIB);

    // The old value is kept while the snapshot is checked.
    replica.ok(&["REPLICAOF", "NO", "ONE"]);
    replica.ok(&["CONFIG", "SET", "replica-lazy-flush", "no"]);
    let before = settle(&replica);
    replicate();
    check_peak(&replica, before, "a second full resync");
}
