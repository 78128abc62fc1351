//! The content and timing of a primary's output: keepalives, headers, snapshots and the stream.

use bytes::Bytes;
use shoal_replication::{
    CloseReason, History, Primary, PrimaryConfig, PrimaryEvent, PsyncError, PsyncOutcome,
    PsyncRequest, RdbFlavor, ReplconfReply, ReplicaKey, ReplicaStage, SnapshotFilter,
    SnapshotFraming, Upstream,
};
use shoal_resp::Args;
use shoal_slots::{Now, ReplId, ReplOffset};

use crate::support::at;

const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
const SELECT: &[u8] = b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n";
const A: ReplicaKey = ReplicaKey(1);
const B: ReplicaKey = ReplicaKey(2);

fn primary(diskless: bool) -> Primary {
    let mut config = PrimaryConfig::new();
    config.diskless_sync = diskless;
    Primary::new(config, 7)
}

fn replconf(primary: &mut Primary, key: ReplicaKey, args: &[&str]) -> ReplconfReply {
    let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
    primary.replconf(at(0), key, Args::from_slices(&args))
}

fn attach(
    primary: &mut Primary,
    now: Now,
    key: ReplicaKey,
    history: Option<History>,
) -> PsyncOutcome {
    replconf(primary, key, &["capa", "eof", "capa", "psync2"]);
    primary.psync(now, key, PsyncRequest::new(history), Upstream::None)
}

fn output(primary: &mut Primary, now: Now, key: ReplicaKey) -> String {
    let mut all = Vec::new();
    loop {
        let bytes = primary.output(key).to_vec();
        if bytes.is_empty() {
            return String::from_utf8_lossy(&all).into_owned();
        }
        primary.output_written(now, key, bytes.len());
        all.extend_from_slice(&bytes);
    }
}

fn stage(primary: &Primary, key: ReplicaKey) -> Option<ReplicaStage> {
    primary.replica(key).map(|replica| replica.stage)
}

fn events(primary: &mut Primary) -> Vec<PrimaryEvent> {
    std::iter::from_fn(|| primary.poll_event()).collect()
}

/// Returns a primary whose replica `A` is online, having completed a full resync five seconds into
/// the test.
fn with_online_replica() -> Primary {
    let mut primary = primary(true);
    attach(&mut primary, at(0), A, None);
    primary.full_sync_started(at(5000)).unwrap();
    primary.snapshot_done(at(5000));
    output(&mut primary, at(5000), A);
    replconf(&mut primary, A, &["ack", "0"]);
    primary
}

fn run(primary: &mut Primary, seconds: std::ops::RangeInclusive<u64>) {
    for second in seconds {
        primary.handle_timeout(at(second * 1000));
    }
}

#[test]
fn primary_sends_no_commands_after_diskless_snapshot_until_first_ack() {
    let mut primary = primary(true);
    let own = primary.history();
    assert_eq!(
        attach(&mut primary, at(0), A, Some(own)),
        PsyncOutcome::FullSync
    );
    assert_ne!(
        primary.replid(),
        own.replid,
        "the first replica must cause a new replication ID"
    );
    run(&mut primary, 1..=4);
    assert_eq!(output(&mut primary, at(4000), A), "\n\n\n\n");
    assert_eq!(
        primary.snapshot_wanted(at(4999)),
        None,
        "repl-diskless-sync-delay"
    );
    run(&mut primary, 5..=5);
    assert!(events(&mut primary).contains(&PrimaryEvent::SnapshotWanted));
    let sync = primary.full_sync_started(at(5000)).unwrap();
    assert_eq!(
        (sync.request.form, sync.receivers),
        (SnapshotFraming::Marked, 1)
    );
    let head = output(&mut primary, at(5000), A);
    let line = format!("\n+FULLRESYNC {} 0\r\n$EOF:", primary.replid());
    let mark = head.strip_prefix(&line).unwrap().trim_end().to_owned();
    assert_eq!(mark.len(), 40);
    run(&mut primary, 6..=8);
    assert_eq!(
        output(&mut primary, at(8000), A),
        "",
        "no keepalive newline may follow the snapshot header"
    );

    primary.feed(0, SET);
    primary.snapshot_chunk(Bytes::from_static(b"RDB"));
    assert_eq!(primary.snapshot_room(), 1024 * 1024 - 3);
    primary.snapshot_done(at(8000));
    assert_eq!(output(&mut primary, at(8000), A), format!("RDB{mark}"));
    assert_eq!(stage(&primary, A), Some(ReplicaStage::WaitingForAck));
    assert_eq!(
        replconf(&mut primary, A, &["ACK", "0"]),
        ReplconfReply::Acked
    );
    assert_eq!(stage(&primary, A), Some(ReplicaStage::Online));
    let stream = [SELECT, SET].concat();
    assert_eq!(output(&mut primary, at(9000), A).as_bytes(), stream);
    replconf(&mut primary, A, &["ACK", "999999"]);
    let acked = primary.replica(A).unwrap().acked;
    assert_eq!(
        acked,
        ReplOffset(stream.len() as u64),
        "an ACK must be capped at the primary's offset"
    );
}

#[test]
fn second_replica_shares_disk_snapshot_that_is_still_being_written() {
    let mut primary = primary(false);
    attach(&mut primary, at(0), A, None);
    assert_eq!(
        events(&mut primary),
        [PrimaryEvent::SnapshotWanted],
        "a disk-based snapshot must be requested without delay"
    );
    let sync = primary.full_sync_started(at(0)).unwrap();
    assert_eq!(sync.request.form, SnapshotFraming::Counted);
    primary.feed(0, SET);
    assert_eq!(
        attach(&mut primary, at(500), B, None),
        PsyncOutcome::FullSync
    );
    run(&mut primary, 1..=2);
    primary.snapshot_length(3);
    primary.snapshot_chunk(Bytes::from_static(b"RDB"));
    primary.snapshot_done(at(2000));
    let expected = format!(
        "+FULLRESYNC {} 0\r\n\n\n$3\r\nRDB{}",
        primary.replid(),
        String::from_utf8_lossy(&[SELECT, SET].concat())
    );
    assert_eq!(output(&mut primary, at(2000), A), expected);
    assert_eq!(
        output(&mut primary, at(2000), B),
        expected,
        "the second replica must get the snapshot's offset and all commands since"
    );
    assert_eq!(stage(&primary, B), Some(ReplicaStage::Online));
    // After a new snapshot starts, the next command in the stream must be preceded by SELECT again.
    attach(&mut primary, at(3000), ReplicaKey(3), None);
    primary.full_sync_started(at(3000)).unwrap();
    primary.feed(0, SET);
    assert!(output(&mut primary, at(3000), A).starts_with("*2\r\n$6\r\nSELECT"));
}

#[test]
fn primary_emits_events_when_it_needs_a_snapshot_and_when_one_fails_or_is_abandoned() {
    let mut primary = primary(false);
    attach(&mut primary, at(0), A, None);
    primary.full_sync_started(at(0)).unwrap();
    primary.snapshot_failed(at(1));
    let reason = CloseReason::SnapshotFailed;
    assert!(events(&mut primary).contains(&PrimaryEvent::Close { replica: A, reason }));
    attach(&mut primary, at(2), B, None);
    primary.full_sync_started(at(2)).unwrap();
    primary.detach(at(3), B);
    assert!(events(&mut primary).contains(&PrimaryEvent::SnapshotAbandoned));
    assert!(!primary.snapshot_running());
    primary.snapshot_chunk(Bytes::from_static(b"late"));
    primary.snapshot_done(at(4));
    // `SnapshotWanted` repeats every second until the driver starts the snapshot.
    attach(&mut primary, at(5), A, None);
    assert!(events(&mut primary).contains(&PrimaryEvent::SnapshotWanted));
    run(&mut primary, 2..=3);
    let asked = events(&mut primary);
    assert_eq!(
        asked
            .iter()
            .filter(|event| **event == PrimaryEvent::SnapshotWanted)
            .count(),
        2
    );
}

#[test]
fn redis_and_valkey_replicas_get_separate_snapshots_if_hash_fields_have_ttls() {
    let mut config = PrimaryConfig::new();
    config.accept_version = true;
    let mut primary = Primary::new(config, 7);
    let old = ReplicaKey(3);
    for (key, version) in [(A, Some("9.1.2")), (B, None), (old, Some("8.1.3"))] {
        if let Some(version) = version {
            replconf(&mut primary, key, &["version", version]);
        }
        assert_eq!(
            attach(&mut primary, at(0), key, None),
            PsyncOutcome::FullSync
        );
    }
    let wanted = primary.snapshot_wanted(at(5000)).unwrap();
    assert_eq!(
        wanted.reader, None,
        "without hash field TTLs, any RDB variant will do"
    );
    // Simulate that a hash field gets a TTL while the replicas wait for their snapshot. The Valkey
    // 8 replica cannot load such a field, so it is disconnected.
    primary.set_has_field_ttls(true);
    let reason = CloseReason::NeedsUpgrade;
    let closed = PrimaryEvent::Close {
        replica: old,
        reason,
    };
    assert!(events(&mut primary).contains(&closed));
    for reader in [RdbFlavor::Valkey, RdbFlavor::Redis] {
        let sync = primary.full_sync_started(at(5000)).unwrap();
        assert_eq!((sync.request.reader, sync.receivers), (Some(reader), 1));
        primary.snapshot_done(at(5000));
    }
    replconf(&mut primary, old, &["version", "8.1.3"]);
    assert_eq!(
        attach(&mut primary, at(6000), old, None),
        PsyncOutcome::Refused(PsyncError::NeedsUpgrade("8.1.3".into()))
    );
}

/// A filtered snapshot requires `capa eof`.
#[test]
fn primary_rejects_sync_requests_with_invalid_filter_or_failover_options() {
    let mut primary = primary(true);
    assert_eq!(
        replconf(&mut primary, A, &["rdb-filter-only", ""]),
        ReplconfReply::Ok
    );
    let refused = PsyncOutcome::Refused(PsyncError::FilterNeedsEof);
    assert_eq!(primary.sync(at(0), A, Upstream::None), refused);
    replconf(
        &mut primary,
        A,
        &["capa", "eof", "rdb-filter-only", "functions"],
    );
    assert_eq!(
        primary.sync(at(0), A, Upstream::None),
        PsyncOutcome::FullSync
    );
    assert_eq!(
        primary.sync(at(0), A, Upstream::None),
        PsyncOutcome::Ignored
    );
    let sync = primary.full_sync_started(at(6000)).unwrap();
    assert_eq!(sync.request.filter, SnapshotFilter::FunctionsOnly);
    assert!(
        output(&mut primary, at(6000), A).starts_with("$EOF:"),
        "no +FULLRESYNC after SYNC"
    );

    let mut request = PsyncRequest::new(Some(primary.history()));
    request.failover = true;
    let mut ask = |request, upstream| primary.psync(at(0), B, request, upstream);
    let refused = |error| PsyncOutcome::Refused(error);
    assert_eq!(
        ask(request, Upstream::None),
        refused(PsyncError::FailoverToPrimary)
    );
    assert_eq!(ask(request, Upstream::Up), PsyncOutcome::BecomePrimary);
    let other = PsyncRequest {
        replid: Some(ReplId::NONE),
        ..request
    };
    assert_eq!(
        ask(other, Upstream::Up),
        refused(PsyncError::FailoverReplid)
    );
    let plain = PsyncRequest::new(None);
    assert_eq!(
        ask(plain, Upstream::FailingOver),
        refused(PsyncError::FailingOver)
    );
    assert_eq!(
        ask(plain, Upstream::Down),
        refused(PsyncError::NoPrimaryLink)
    );
}

#[test]
fn previous_replid_is_valid_only_up_to_promotion_offset() {
    let mut primary = primary(true);
    primary.become_replica();
    primary.feed_stream(&[b'x'; 100]);
    let old = primary.history();
    primary.become_primary(at(0));
    assert_eq!(
        (primary.replid2(), primary.second_offset()),
        (old.replid, Some(ReplOffset(101)))
    );
    primary.feed(0, SET);
    let mut ask = |key, offset| {
        let history = History {
            replid: old.replid,
            offset: ReplOffset(offset),
        };
        attach(&mut primary, at(0), ReplicaKey(key), Some(history))
    };
    assert_eq!(ask(10, 100), PsyncOutcome::Continue);
    assert_eq!(ask(11, 50), PsyncOutcome::Continue);
    assert_eq!(
        ask(12, 101),
        PsyncOutcome::FullSync,
        "the old replication ID is not valid beyond the promotion offset"
    );
    let line = format!("+CONTINUE {}\r\n*2\r\n$6\r\nSELECT", primary.replid());
    assert!(output(&mut primary, at(0), ReplicaKey(10)).starts_with(&line));
}

#[test]
fn ping_period_change_applies_immediately() {
    const PING: &str = "*1\r\n$4\r\nping\r\n";
    let mut primary = primary(true);
    attach(&mut primary, at(0), A, None);
    run(&mut primary, 1..=5);
    primary.full_sync_started(at(5000)).unwrap();
    primary.snapshot_done(at(5000));
    output(&mut primary, at(5000), A);
    replconf(&mut primary, A, &["ack", "0"]);
    assert_eq!(output(&mut primary, at(5000), A), "");
    let mut config = primary.config().clone();
    config.ping_period = std::time::Duration::from_secs(1);
    primary.set_config(config.clone());
    primary.handle_timeout(at(5001));
    assert_eq!(output(&mut primary, at(5001), A), PING);
    config.ping_period = std::time::Duration::from_secs(3600);
    primary.set_config(config);
    run(&mut primary, 6..=50);
    assert_eq!(output(&mut primary, at(50_000), A), "");
}

#[test]
fn later_replica_does_not_extend_diskless_sync_delay() {
    let mut primary = primary(true);
    attach(&mut primary, at(0), A, None);
    attach(&mut primary, at(3000), B, None);
    primary.handle_timeout(at(4999));
    assert!(primary.snapshot_wanted(at(4999)).is_none());
    primary.handle_timeout(at(5000));
    assert!(events(&mut primary).contains(&PrimaryEvent::SnapshotWanted));
    let sync = primary.full_sync_started(at(5000)).unwrap();
    assert_eq!(sync.receivers, 2);
}

#[test]
fn min_replicas_max_lag_check_truncates_lag_to_whole_seconds() {
    let primary = with_online_replica();
    assert_eq!(stage(&primary, A), Some(ReplicaStage::Online));
    // The last ACK was at time 0. An ACK that is 1.999 s old must still satisfy a maximum lag of 1
    // s, because ACKs arrive slightly more than a second apart.
    let second = std::time::Duration::from_secs(1);
    assert_eq!(primary.count_good(at(1999), second), 1);
    assert_eq!(primary.count_good(at(2000), second), 0);
}

#[test]
fn backlog_shrinks_as_soon_as_replica_catches_up() {
    let mut primary = with_online_replica();
    primary.feed(0, &vec![b'x'; 32 << 20]);
    let held = |primary: &Primary| primary.backlog().unwrap().memory();
    assert!(held(&primary) > 32 << 20);
    output(&mut primary, at(5000), A);
    let size = primary.config().backlog_size as usize;
    assert!(held(&primary) < size + (64 << 10), "{}", held(&primary));
}

#[test]
fn replica_that_sets_rdb_only_around_a_partial_resync_receives_the_whole_stream() {
    let mut config = PrimaryConfig::new();
    config.backlog_size = 0;
    let mut primary = Primary::new(config, 7);
    primary.start_history();
    let history = Some(primary.history());
    replconf(&mut primary, A, &["rdb-only", "1"]);
    for key in [A, B] {
        let outcome = attach(&mut primary, at(0), key, history);
        assert_eq!(outcome, PsyncOutcome::Continue);
        output(&mut primary, at(0), key);
    }
    replconf(&mut primary, B, &["rdb-only", "1"]);
    let command = "x".repeat(100_000);
    primary.feed_without_select(command.as_bytes());
    for key in [A, B] {
        assert_eq!(output(&mut primary, at(0), key).len(), command.len());
    }
}

#[test]
fn rdb_only_client_that_clears_the_option_during_its_snapshot_is_still_disconnected() {
    let mut primary = primary(false);
    replconf(&mut primary, A, &["rdb-only", "1"]);
    attach(&mut primary, at(0), A, None);
    primary.full_sync_started(at(0)).unwrap();
    replconf(&mut primary, A, &["rdb-only", "0"]);
    primary.snapshot_length(0);
    primary.snapshot_done(at(0));
    output(&mut primary, at(0), A);
    assert!(!primary.is_replica(A));
}

#[test]
fn later_output_continues_the_stream_up_to_the_consumer_limit() {
    let gather = |primary: &Primary| {
        let pieces = std::iter::once(primary.output(A)).chain(primary.later_output(A));
        pieces.collect::<Vec<_>>().concat()
    };
    let mut primary = with_online_replica();
    output(&mut primary, at(5000), A);
    let (start, stream) = (primary.offset(), SET.repeat(4000));
    primary.feed_without_select(&stream);
    primary.set_consumer_limit(Some(start.advance(50_000)));
    assert!(gather(&primary) == stream[..50_000]);
    primary.output_written(at(5000), A, 40_000);
    primary.set_consumer_limit(None);
    assert!(gather(&primary) == stream[40_000..]);
}

#[test]
fn replica_acknowledges_no_write_before_it_has_loaded_its_snapshot() {
    let mut primary = primary(false);
    primary.feed(0, SET);
    let written = primary.offset();
    attach(&mut primary, at(0), A, None);
    primary.full_sync_started(at(0)).unwrap();
    primary.snapshot_length(3);
    primary.snapshot_chunk(Bytes::from_static(b"RDB"));
    primary.snapshot_done(at(0));
    output(&mut primary, at(0), A);
    assert_eq!(stage(&primary, A), Some(ReplicaStage::Online));
    assert_eq!(primary.count_acked(written), 0);
    replconf(&mut primary, A, &["ack", &written.0.to_string()]);
    assert_eq!(primary.count_acked(written), 1);
}
