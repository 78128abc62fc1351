//! The work that a node saves for each request at ordinary rates.

use shoal_core::ToControl;

use crate::support::files::aof_path;
use crate::support::net::Net;
use crate::support::{Rig, encode, whole_cluster};

#[test]
fn driver_need_not_poll_after_a_plain_read() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 1gb").with_clients();
    rig.ask(client, "SET kept 1");
    for (command, is_plain) in [
        ("GET kept", true),
        ("MGET kept missing", true),
        ("SET kept 2", false),
        ("SUBSCRIBE news", false),
    ] {
        rig.plane.handle_input(rig.now, client, &encode(command));
        assert_eq!(rig.plane.has_only_read(), is_plain, "{command}");
    }
}

fn replica_has_stored(net: &Net, key: &str) -> bool {
    let mut files =
        (1..4).filter_map(|it| net.rigs[1].disk.file(&aof_path(&format!("{it}.incr.aof"))));
    files.any(|it| String::from_utf8_lossy(it).contains(key))
}

fn replicated(fsync: &str) -> Net {
    let mut net = Net::replicated("");
    // After a slow fsync, group commit has a deadline, which must not apply to a deferred write.
    net.rigs[1].disk_latency = core::time::Duration::from_millis(2);
    net.expect(
        1,
        &format!("CONFIG SET appendonly yes appendfsync {fsync}"),
        "+OK\r\n",
    );
    net.advance_ms(1000);
    net.ask(0, "SET first 1");
    net.advance_ms(2000);
    net
}

#[test]
fn replica_writes_its_aof_before_an_acknowledgment_and_otherwise_at_the_next_tick() {
    let mut net = replicated("everysec");
    net.ask(0, "SET deferred 1");
    assert!(!replica_has_stored(&net, "deferred"));
    assert!(net.rigs[1].plane.poll_timeout() > Some(net.rigs[1].now.instant));
    net.advance_ms(100);
    assert!(replica_has_stored(&net, "deferred"));

    net.ask(0, "SET acknowledged 1");
    net.expect(0, "WAIT 1 0", ":1\r\n");
    assert!(replica_has_stored(&net, "acknowledged"));

    net.ask(0, &format!("SET large {}", "x".repeat(40_000)));
    assert!(replica_has_stored(&net, "large"));

    net.ask(0, "SET promoted 1");
    net.ask(1, "REPLICAOF NO ONE");
    assert!(replica_has_stored(&net, "promoted"));
}

#[test]
fn replica_defers_nothing_with_appendfsync_always() {
    let mut net = replicated("always");
    net.ask(0, "SET synced 1");
    assert!(replica_has_stored(&net, "synced"));
}

#[test]
fn advancing_offset_is_reported_once_per_second_and_when_it_rests() {
    let mut rig = Rig::cluster(whole_cluster(), "");
    let (client, _) = (rig.client(), rig.replica());
    let mut reports = |is_writing: bool, ticks| {
        let mut offsets = Vec::new();
        for _ in 0..ticks {
            if is_writing {
                rig.ask(client, "INCR key");
            }
            rig.advance_ms(100);
            offsets.extend(rig.messages().into_iter().filter_map(|it| match it {
                ToControl::Replication(status) => Some(status.offset.0),
                _ => None,
            }));
        }
        (offsets, rig.stat(client, "master_repl_offset"))
    };
    reports(true, 5);
    let (offsets, _) = reports(true, 30);
    assert_eq!(offsets.len(), 3);
    let (offsets, end) = reports(false, 2);
    assert_eq!(offsets.last(), Some(&end));
}
