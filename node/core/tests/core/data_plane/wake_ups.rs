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

#[test]
fn driver_polls_after_the_few_reads_that_check_the_budget() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 1gb").with_clients();
    rig.ask(client, "SET kept 1");
    let must_poll = |_: &usize| {
        rig.plane.handle_input(rig.now, client, &encode("GET kept"));
        let must_poll = !rig.plane.has_only_read();
        rig.expect_output(client, "$1\r\n1\r\n");
        must_poll
    };
    assert!((1..20).contains(&(0..10_000).filter(must_poll).count()));
}

/// Saving that system call would let a crash of all processes lose writes that the replicas had.
#[test]
fn replica_appends_a_write_when_it_applies_it() {
    let mut net = Net::replicated("");
    net.expect(1, "CONFIG SET appendonly yes", "+OK\r\n");
    net.advance_ms(1000);
    net.ask(0, "SET first 1");
    net.advance_ms(2000);
    net.ask(0, "SET second 1");
    let mut files =
        (1..4).filter_map(|it| net.rigs[1].disk.file(&aof_path(&format!("{it}.incr.aof"))));
    assert!(files.any(|it| String::from_utf8_lossy(it).contains("second")));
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
