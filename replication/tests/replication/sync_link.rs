//! The wire protocol of synchronous replication: the identity, markers and acknowledgments.

use shoal_replication::{
    DisconnectReason, History, Primary, PrimaryConfig, PsyncOutcome, PsyncRequest, ReplconfReply,
    Replica, ReplicaConfig, ReplicaEvent, ReplicaKey, SyncIdentity, Upstream,
};
use shoal_resp::{Args, write_command};
use shoal_slots::{Epoch, Incarnation};

use crate::support::{at, events, feed, offset, sent};

const ID: &str = "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb";
const IDENTITY: &str = "set-cluster-node-id bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb epoch 7 incarnation 00000000000000ab";
const KEY: ReplicaKey = ReplicaKey(1);

fn identity(epoch: u64, is_eligible: bool) -> SyncIdentity {
    let node = ID.parse().unwrap();
    SyncIdentity::new(node, Incarnation(0xab), Epoch(epoch), is_eligible)
}

fn command(text: &str) -> String {
    let args: Vec<&[u8]> = text.split(' ').map(str::as_bytes).collect();
    let mut out = Vec::new();
    write_command(&mut out, &args);
    String::from_utf8(out).unwrap()
}

fn ack(offset: usize) -> String {
    command(&format!("REPLCONF ACK {offset}"))
}

/// Feeds and applies commands, and returns their length.
fn apply(replica: &mut Replica, commands: &[&str]) -> usize {
    let text: String = commands.iter().map(|it| command(it)).collect();
    feed(replica, &text);
    while replica.next_command(at(0)).is_some() {
        replica.applied();
    }
    text.len()
}

/// Returns a replica at offset 100 that waits for the reply to its identity.
fn introduced(is_eligible: bool) -> Replica {
    let history = History {
        replid: ID.parse().unwrap(),
        offset: offset(100),
    };
    let mut replica = Replica::new(ReplicaConfig::new(7000), Some(history), at(0));
    replica.set_sync_identity(at(0), Some(identity(7, is_eligible)));
    replica.handle_connected(at(0));
    feed(&mut replica, "+PONG\r\n+OK\r\n+OK\r\n");
    replica
}

fn streaming() -> Replica {
    let mut replica = introduced(true);
    feed(&mut replica, "+OK\r\n+CONTINUE\r\n");
    sent(&mut replica);
    assert!(events(&mut replica).contains(&ReplicaEvent::LinkUp));
    replica
}

/// Reconnects `replica`, and delivers a snapshot at offset 40.
fn receive_snapshot(replica: &mut Replica) {
    replica.handle_closed(at(0));
    replica.handle_timeout(at(0));
    replica.handle_connected(at(0));
    feed(replica, "+PONG\r\n+OK\r\n+OK\r\n+OK\r\n");
    feed(replica, &format!("+FULLRESYNC {ID} 40\r\n$3\r\nRDB"));
    sent(replica);
    assert!(events(replica).contains(&ReplicaEvent::SnapshotDone));
}

fn leading_primary(diskless: bool) -> Primary {
    let mut config = PrimaryConfig::new();
    (config.diskless_sync, config.accept_node_id) = (diskless, true);
    let mut primary = Primary::new(config, 7);
    primary.keep_backlog(true);
    primary
}

fn replconf(primary: &mut Primary, key: ReplicaKey, text: &str) -> ReplconfReply {
    let args: Vec<&[u8]> = text.split(' ').map(str::as_bytes).collect();
    primary.replconf(at(0), key, Args::from_slices(&args))
}

fn psync(primary: &mut Primary, key: ReplicaKey, history: Option<History>) -> PsyncOutcome {
    primary.psync(at(0), key, PsyncRequest::new(history), Upstream::None)
}

#[test]
fn identity_passes_from_replica_to_primary_before_psync() {
    for (is_eligible, capa) in [(false, ""), (true, " capa sync-replica")] {
        let (mut replica, args) = (introduced(is_eligible), format!("{IDENTITY}{capa}"));
        assert!(sent(&mut replica).ends_with(&command(&format!("REPLCONF {args}"))));
        feed(&mut replica, "+OK\r\n");
        assert!(sent(&mut replica).contains("PSYNC"));

        let mut primary = leading_primary(false);
        assert_eq!(replconf(&mut primary, KEY, &args), ReplconfReply::Ok);
        assert_eq!(primary.sync_identity(KEY), Some(identity(7, is_eligible)));
    }
}

#[test]
fn malformed_or_partial_identity_is_none() {
    let mut primary = leading_primary(false);
    replconf(
        &mut primary,
        KEY,
        &format!("set-cluster-node-id {ID} epoch 7"),
    );
    for args in [
        "epoch -1",
        "incarnation xyz",
        "incarnation 10000000000000000",
    ] {
        let reply = replconf(&mut primary, KEY, args);
        assert!(matches!(reply, ReplconfReply::Refused(_)), "{args}");
    }
    assert_eq!(primary.sync_identity(KEY), None);
}

#[test]
fn refused_identity_ends_the_handshake() {
    let mut replica = introduced(true);
    feed(&mut replica, "-ERR Unrecognized REPLCONF option: epoch\r\n");
    assert!(!sent(&mut replica).contains("PSYNC"));
    let last = events(&mut replica).pop().unwrap();
    assert!(matches!(
        last,
        ReplicaEvent::Disconnect(DisconnectReason::Refused(_))
    ));
}

#[test]
fn new_epoch_replaces_the_link_at_once_and_drops_its_input() {
    let mut replica = streaming();
    replica.set_sync_identity(at(0), Some(identity(7, true)));
    assert_eq!(events(&mut replica), []);

    feed(&mut replica, &command("SET k v"));
    replica.set_sync_identity(at(0), Some(identity(8, true)));
    assert!(replica.next_command(at(0)).is_none());
    replica.acknowledge_progress();
    replica.handle_timeout(at(0));
    let stopped = ReplicaEvent::Disconnect(DisconnectReason::Stopped);
    assert_eq!(events(&mut replica), [stopped, ReplicaEvent::Connect]);
    assert_eq!(sent(&mut replica), "");
}

#[test]
fn new_epoch_aborts_a_load_even_after_the_link_has_closed() {
    let mut replica = streaming();
    receive_snapshot(&mut replica);
    replica.handle_closed(at(0));
    replica.set_sync_identity(at(0), Some(identity(8, true)));
    let stopped = ReplicaEvent::Disconnect(DisconnectReason::Stopped);
    assert_eq!(events(&mut replica), [stopped]);
    replica.snapshot_loaded(at(0), None);
    assert_eq!(replica.offset(), offset(100));
}

#[test]
fn progress_is_acknowledged_once_and_includes_the_marker() {
    let mut replica = streaming();
    let len = apply(&mut replica, &["SET k v", "REPLCONF COMMIT 100"]);
    replica.acknowledge_progress();
    replica.acknowledge_progress();
    assert_eq!(sent(&mut replica), ack(100 + len));
}

#[test]
fn limit_applies_to_prompt_periodic_and_requested_acknowledgments() {
    let mut replica = streaming();
    replica.set_ack_limit(Some(offset(110)));
    let len = apply(&mut replica, &["SET k v"]);
    replica.acknowledge_progress();
    replica.handle_timeout(at(1000));
    let len = len + apply(&mut replica, &["REPLCONF GETACK *"]);
    assert_eq!(sent(&mut replica), ack(110).repeat(3));
    replica.set_ack_limit(None);
    replica.acknowledge_progress();
    assert_eq!(sent(&mut replica), ack(100 + len));
}

#[test]
fn marker_sets_the_commit_offset_and_is_not_a_write() {
    let mut replica = streaming();
    assert_eq!(
        (replica.committed(), replica.last_write()),
        (None, offset(100))
    );
    let end = offset(100 + apply(&mut replica, &["MULTI", "SET k v", "EXEC"]) as u64);
    apply(&mut replica, &["REPLCONF COMMIT 90", "PING"]);
    apply(&mut replica, &["REPLCONF COMMIT -1", "REPLCONF COMMIT"]);
    assert_eq!(
        (replica.committed(), replica.last_write()),
        (Some(offset(90)), end)
    );
}

#[test]
fn full_resync_resets_the_commit_offset_and_the_limit() {
    let mut replica = streaming();
    apply(&mut replica, &["REPLCONF COMMIT 100"]);
    replica.set_ack_limit(Some(offset(100)));
    receive_snapshot(&mut replica);
    replica.snapshot_loaded(at(0), None);
    assert_eq!(
        (replica.committed(), replica.last_write()),
        (None, offset(40))
    );
    replica.acknowledge_progress();
    assert_eq!(sent(&mut replica), ack(0));
}

#[test]
fn full_resync_acknowledges_no_fsync_of_the_former_data() {
    let mut replica = streaming();
    replica.set_fsynced(Some(offset(100)));
    receive_snapshot(&mut replica);
    replica.snapshot_loaded(at(0), None);
    replica.acknowledge_progress();
    assert_eq!(sent(&mut replica), ack(40));
}

#[test]
fn marker_is_appended_only_by_an_unpaused_primary_with_a_backlog() {
    assert!(!Primary::new(PrimaryConfig::new(), 7).append_commit(offset(0)));
    let mut primary = leading_primary(false);
    let history = primary.history();
    psync(&mut primary, KEY, Some(history));
    let reply_len = primary.output(KEY).len();
    primary.output_written(at(0), KEY, reply_len);
    primary.set_paused(true);
    assert!(!primary.append_commit(offset(11)));
    primary.set_paused(false);
    assert!(primary.append_commit(offset(12)));
    assert_eq!(
        primary.output(KEY),
        command("REPLCONF COMMIT 12").as_bytes()
    );
    primary.become_replica();
    assert!(!primary.append_commit(offset(13)));
}

#[test]
fn kept_backlog_outlives_its_ttl() {
    let mut primary = leading_primary(false);
    psync(&mut primary, KEY, None);
    primary.detach(at(0), KEY);
    let next_day = at(24 * 3600 * 1000);
    primary.handle_timeout(next_day);
    assert!(primary.has_backlog());
    primary.keep_backlog(false);
    primary.handle_timeout(next_day);
    assert!(!primary.has_backlog());
}

#[test]
fn psync_offset_of_a_sync_replica_is_not_an_acknowledgment() {
    let mut primary = leading_primary(false);
    primary.feed(0, command("SET k v").as_bytes());
    let history = primary.history();
    replconf(&mut primary, KEY, IDENTITY);
    assert_eq!(
        psync(&mut primary, KEY, Some(history)),
        PsyncOutcome::Continue
    );
    assert_eq!(primary.replica(KEY).unwrap().acked, offset(0));
}

/// Rule S9.
#[test]
fn sync_replica_does_not_share_an_earlier_snapshot() {
    let mut primary = leading_primary(false);
    psync(&mut primary, ReplicaKey(2), None);
    primary.full_sync_started(at(0)).unwrap();
    primary.feed(0, command("SET k v").as_bytes());
    psync(&mut primary, ReplicaKey(3), None);
    replconf(&mut primary, KEY, IDENTITY);
    psync(&mut primary, KEY, None);
    assert_eq!(primary.receivers(), 2);

    primary.snapshot_length(0);
    primary.snapshot_done(at(0));
    let next = primary.full_sync_started(at(0)).unwrap();
    assert_eq!((next.receivers, next.history), (1, primary.history()));
}

#[test]
fn diskless_snapshot_starts_at_once_only_for_an_eligible_replica() {
    for (capa, is_due) in [("capa eof", false), ("capa eof capa sync-replica", true)] {
        let mut primary = leading_primary(true);
        replconf(&mut primary, KEY, &format!("{IDENTITY} {capa}"));
        psync(&mut primary, KEY, None);
        assert_eq!(primary.snapshot_wanted(at(0)).is_some(), is_due);
    }
}
