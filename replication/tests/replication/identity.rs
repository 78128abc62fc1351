//! A replica in a cluster identifies the server at its primary's address before it sends PSYNC.

use shoal_replication::{Credentials, DisconnectReason, Replica, ReplicaConfig};
use shoal_slots::{NodeId, Now};

use crate::support::{assert_disconnects, disconnect_reason, feed, history, sent};

const PRIMARY: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
const OTHER: &str = "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb";
const NOPERM: &str =
    "-NOPERM User default has no permissions to run the 'cluster|myid' command\r\n";

fn id(text: &str) -> NodeId {
    text.parse().unwrap()
}

fn connected(config: ReplicaConfig) -> Replica {
    let mut replica = Replica::new(config, Some(history()), Now::default());
    replica.expect_primary(Some(id(PRIMARY)));
    replica.handle_connected(Now::default());
    replica
}

/// Returns a replica that waits for the reply to `CLUSTER MYID`.
fn awaiting_id() -> Replica {
    let mut replica = connected(ReplicaConfig::new(7000));
    feed(&mut replica, "+PONG\r\n+OK\r\n+OK\r\n");
    assert!(sent(&mut replica).ends_with("MYID\r\n"));
    replica
}

#[test]
fn replica_sends_psync_once_cluster_myid_matches_expected_primary() {
    let mut replica = awaiting_id();
    feed(&mut replica, &format!("$40\r\n{PRIMARY}\r\n"));
    assert!(sent(&mut replica).contains("PSYNC"));
}

/// The replica keeps its replication ID and offset.
#[test]
fn replica_disconnects_without_syncing_if_the_server_is_not_its_expected_primary() {
    let standalone = "-ERR This instance has cluster support disabled\r\n".to_owned();
    let member = format!("$40\r\n{OTHER}\r\n");
    for (reply, found) in [(standalone, None), (member, Some(id(OTHER)))] {
        let mut replica = awaiting_id();
        feed(&mut replica, &reply);
        assert_eq!(sent(&mut replica), "");
        assert_disconnects(&mut replica, DisconnectReason::WrongPrimary { found });
        assert_eq!(replica.history(), Some(history()));
    }
}

#[test]
fn replica_verifies_node_id_of_primary_again_after_reconnect() {
    let mut replica = awaiting_id();
    feed(&mut replica, &format!("$40\r\n{PRIMARY}\r\n+CONTINUE\r\n"));
    replica.handle_closed(Now::default());
    replica.handle_connected(Now::default());
    feed(&mut replica, &format!("+PONG\r\n+OK\r\n+OK\r\n{NOPERM}"));
    assert_eq!(replica.unconfirmed_primary(), Some(id(PRIMARY)));
}

/// After a NOPERM reply to `CLUSTER MYID`, the replica sends `PSYNC` only on `confirm_primary`.
#[test]
fn replica_waits_to_sync_if_acl_rules_stop_it_from_checking_the_node_id_of_its_primary() {
    let mut replica = awaiting_id();
    feed(&mut replica, NOPERM);
    assert_eq!(sent(&mut replica), "");
    replica.confirm_primary();
    assert!(sent(&mut replica).contains("PSYNC"));
}

/// With `masteruser` set, the replica sends no `CLUSTER MYID` and waits for `confirm_primary`.
#[test]
fn replica_disconnects_if_it_times_out_waiting_to_verify_the_node_id_of_its_primary() {
    let mut config = ReplicaConfig::new(7000);
    config.credentials = Some(Credentials {
        user: Some(b"repl".to_vec()),
        password: b"secret".to_vec(),
    });
    let mut replica = connected(config);
    feed(&mut replica, "+PONG\r\n+OK\r\n+OK\r\n+OK\r\n");
    let requests = sent(&mut replica);
    assert!(!requests.contains("MYID") && !requests.contains("PSYNC"));
    replica.handle_timeout(Now {
        instant: replica.poll_timeout().unwrap(),
        unix_micros: 0,
    });
    assert_disconnects(&mut replica, DisconnectReason::PrimaryUnconfirmed);
    assert_eq!(replica.history(), Some(history()));
}

#[test]
fn fullresync_reply_before_psync_was_sent_disconnects_replica() {
    let mut replica = awaiting_id();
    feed(&mut replica, &format!("{NOPERM}+FULLRESYNC {OTHER} 0\r\n"));
    let reason = disconnect_reason(&mut replica);
    assert!(matches!(reason, Some(DisconnectReason::Line(_))));
}

#[test]
fn debug_output_of_a_replica_with_auth_queued_omits_the_password() {
    let mut config = ReplicaConfig::new(7000);
    config.credentials = Some(shoal_replication::Credentials {
        user: Some(b"alice".to_vec()),
        password: b"hunter2".to_vec(),
    });
    let mut replica = Replica::new(config, None, Now::default());
    replica.handle_connected(Now::default());
    replica.handle_bytes(Now::default(), &mut "+PONG\r\n".into());
    let text = format!("{replica:?}");
    assert!(text.contains("alice"), "{text}");
    assert!(
        !text.contains("hunter2") && !text.contains("104, 117, 110"),
        "{text}"
    );
}
