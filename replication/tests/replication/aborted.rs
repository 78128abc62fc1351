//! A replica whose primary aborts snapshots.

use std::time::Duration;

use shoal_replication::{LinkState, Now, Replica, ReplicaConfig};

use crate::support::sent;

const FULL_RESYNC: &str = "+FULLRESYNC 0123456789abcdef0123456789abcdef01234567 7\r\n";

/// Completes the handshake, replies to PSYNC with `reply`, and returns the reported version.
fn attempt(replica: &mut Replica, now: Now, reply: &str) -> Option<String> {
    replica.handle_timeout(now);
    replica.handle_connected(now);
    replica.handle_bytes(now, &mut "+PONG\r\n".into());
    let sent = sent(replica);
    let replies = "+OK\r\n".repeat(sent.matches("REPLCONF").count()) + reply;
    replica.handle_bytes(now, &mut replies.as_str().into());
    let mut version = sent.lines().skip_while(|line| *line != "version");
    version.nth(2).map(str::to_owned)
}

/// Closes the connection, advances `now` to the next attempt, and returns the delay in seconds.
fn close(replica: &mut Replica, now: &mut Now) -> u64 {
    replica.handle_closed(*now);
    let delay = replica.poll_timeout().unwrap() - now.instant;
    now.instant += delay;
    delay.as_secs()
}

/// Returns the delays after eight attempts that each end after `reply`.
fn delays(config: ReplicaConfig, reply: &str) -> [u64; 8] {
    let mut now = Now::default();
    let mut replica = Replica::new(config, None, now);
    [(); 8].map(|()| {
        attempt(&mut replica, now, reply);
        close(&mut replica, &mut now)
    })
}

#[test]
fn retry_delay_grows_only_if_the_primary_aborts_snapshots() {
    let mut config = ReplicaConfig::new(7000);
    for payload in ["", "-ERR failed\r\n", "$100\r\nREDIS"] {
        let delays = delays(config.clone(), &format!("{FULL_RESYNC}{payload}"));
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 60, 60], "{payload}");
    }
    assert_eq!(delays(config.clone(), ""), [1; 8]);
    config.aborted_retry_delay_max = Duration::ZERO;
    assert_eq!(delays(config, FULL_RESYNC), [1; 8]);
}

#[test]
fn default_replica_reports_version_9_from_an_aborted_snapshot_until_a_failed_load() {
    let (mut now, whole) = (Now::default(), format!("{FULL_RESYNC}$3\r\nRDB"));
    let mut replica = Replica::new(ReplicaConfig::new(7000), None, now);
    assert_eq!(attempt(&mut replica, now, FULL_RESYNC), None);
    assert_eq!(close(&mut replica, &mut now), 1);
    assert_eq!(attempt(&mut replica, now, &whole).unwrap(), "9.0.0");
    replica.snapshot_loaded(now, None);
    assert_eq!(replica.link(), LinkState::Up);

    // The completed resync has reset the delay.
    replica.handle_closed(now);
    assert_eq!(attempt(&mut replica, now, FULL_RESYNC).unwrap(), "9.0.0");
    assert_eq!(close(&mut replica, &mut now), 1);

    attempt(&mut replica, now, &whole);
    replica.snapshot_failed(now);
    close(&mut replica, &mut now);
    assert_eq!(attempt(&mut replica, now, ""), None);
}

#[test]
fn configured_version_is_kept_after_an_aborted_snapshot() {
    let (mut now, mut config) = (Now::default(), ReplicaConfig::new(7000));
    config.announce_version = Some("7.2.0".into());
    let mut replica = Replica::new(config, None, now);
    for _ in 0..2 {
        assert_eq!(attempt(&mut replica, now, FULL_RESYNC).unwrap(), "7.2.0");
        close(&mut replica, &mut now);
    }
}
