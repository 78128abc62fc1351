//! The source's stages, timeouts and outcomes.

use shoal_migration::{ExportEvent, Failure, Message, Outcome, Owner};

use crate::common::{
    CAPA, MILLISECOND, NODE_TIMEOUT, PEERS, Peer, SECOND, Source, encode, failed, plan,
};

const ESTABLISHED_BEFORE_GRANT: [&str; 5] = [
    "waiting-to-snapshot",
    "snapshotting",
    "replicating",
    "waiting-to-pause",
    "failover-paused",
];

#[test]
fn export_without_faults_sends_each_message_and_succeeds() {
    for peer in PEERS {
        let mut source = Source::new();
        source.export.handle_connected(None, None);
        let establish = Message::Establish {
            id: plan().id,
            source: plan().source,
            slots: Box::new(plan().slots),
        };
        assert_eq!(source.flush(), [establish]);
        assert!(!source.export.is_established());

        source.receive_bytes(b"+OK\r\n");
        assert_eq!(
            source.export.poll_transmit().unwrap(),
            encode(&Message::Ack)
        );
        assert_eq!(source.flush(), [CAPA]);
        assert!(source.export.is_established() && !source.export.wants_snapshot());
        match peer {
            Peer::Shoal => source.receive(&CAPA),
            Peer::Valkey => source.wait(20 * MILLISECOND),
        }
        assert!(source.export.wants_snapshot());
        assert_eq!(source.export.has_extensions(), peer == Peer::Shoal);

        source.status.all_sent = true;
        source.advance();
        assert_eq!(source.flush(), [Message::SnapshotEof]);
        assert!(!source.export.pauses_writes());
        source.receive(&Message::RequestPause);
        assert_eq!(source.flush(), [Message::Paused]);
        assert!(source.export.pauses_writes() && !source.export.is_granted());
        source.receive(&Message::RequestFailover);
        assert_eq!(source.flush(), [Message::FailoverGranted]);
        assert!(source.export.is_granted() && !source.export.wants_changes());

        source.export.handle_owner(source.now, Owner::Target);
        assert_eq!(source.outcome(), Some(Outcome::Success));
        assert!(!source.export.pauses_writes());
        let confirm = (peer == Peer::Shoal).then_some(Message::Confirm);
        assert_eq!(source.flush(), confirm.as_slice());
        assert_eq!(source.export.is_finished(), peer == Peer::Valkey);
        source.wait(SECOND);
        assert_eq!(source.events(), [ExportEvent::Close]);
        assert!(source.export.is_finished());
        assert_eq!(source.export.poll_timeout(), None);
    }
}

#[test]
fn handshake_with_password_authenticates_first() {
    let cases: [(Option<&[u8]>, &[u8]); 2] = [
        (None, b"*2\r\n$4\r\nAUTH\r\n$2\r\npw\r\n"),
        (Some(b"u"), b"*3\r\n$4\r\nAUTH\r\n$1\r\nu\r\n$2\r\npw\r\n"),
    ];
    for (user, expected) in cases {
        let mut source = Source::new();
        source.export.handle_connected(user, Some(b"pw"));
        assert_eq!(source.export.poll_transmit().unwrap(), expected);
        assert_eq!(source.export.poll_transmit(), None);
        assert_eq!(source.export.state(), "reading-auth-response");
        source.receive_bytes(b"+OK\r\n");
        assert!(matches!(source.flush()[..], [Message::Establish { .. }]));
    }
}

#[test]
fn handshake_with_wrong_password_reports_the_reply() {
    let mut source = Source::new();
    source.export.handle_connected(None, Some(b"pw"));
    source.receive_bytes(b"-WRONGPASS no\r\n");
    let failure = Failure::Auth("WRONGPASS no".into());
    assert_eq!(source.outcome(), Some(failed(failure)));
}

#[test]
fn handshake_with_unexpected_reply_fails_and_closes() {
    let cases: [(&[u8], Failure); 4] = [
        (b"-ERR busy\r\n", Failure::Refused("ERR busy".into())),
        (
            b"-ERR unknown subcommand 'SYNCSLOTS'. Try CLUSTER HELP.\r\n",
            Failure::Unsupported,
        ),
        (b"HTTP/1.1", Failure::Protocol("not a RESP reply".into())),
        (&encode(&CAPA), Failure::Protocol("unexpected reply".into())),
    ];
    for (reply, failure) in cases {
        let mut source = Source::at("reading-establish-response", Peer::Shoal);
        source.receive_bytes(reply);
        assert_eq!(source.outcome(), Some(failed(failure)));
        assert_eq!(source.events(), [ExportEvent::Close]);
    }
}

#[test]
fn capa_after_the_snapshot_has_started_enables_extensions() {
    let mut source = Source::at("snapshotting", Peer::Valkey);
    source.receive(&Message::Capa { extensions: false });
    assert!(!source.export.has_extensions());
    source.receive(&CAPA);
    assert!(source.export.has_extensions());
}

#[test]
fn connection_loss_before_the_grant_fails_the_export() {
    let mut source = Source::new();
    source.export.handle_closed(source.now);
    assert_eq!(source.outcome(), Some(failed(Failure::Connect)));
    for state in ESTABLISHED_BEFORE_GRANT {
        let mut source = Source::at(state, Peer::Shoal);
        source.export.handle_closed(source.now);
        assert_eq!(source.outcome(), Some(failed(Failure::TargetLost)));
        assert!(source.export.is_finished() && !source.export.pauses_writes());
    }
}

#[test]
fn cancel_before_the_grant_ends_the_export_at_once() {
    for (state, peer) in ESTABLISHED_BEFORE_GRANT
        .iter()
        .flat_map(|it| PEERS.map(|peer| (it, peer)))
    {
        let mut source = Source::at(state, peer);
        source.export.cancel(source.now);
        assert_eq!(source.export.state(), "cancelled");
        assert!(!source.export.pauses_writes() && !source.export.wants_changes());
        if source.export.has_extensions() {
            let abort = Message::Abort("The migration was canceled".into());
            assert_eq!(source.flush(), [abort]);
        } else {
            assert_eq!(source.events(), [ExportEvent::Close]);
        }
    }
}

#[test]
fn abort_from_the_target_ends_the_export_with_its_reason() {
    for state in ["snapshotting", "failover-paused", "failover-granted"] {
        let mut source = Source::at(state, Peer::Shoal);
        source.receive(&Message::Abort("OOM".into()));
        let failure = Failure::AbortedByTarget("OOM".into());
        assert_eq!(source.outcome(), Some(failed(failure)));
        assert_eq!(source.events(), [ExportEvent::Close]);
        assert!(!source.export.pauses_writes());
    }
}

#[test]
fn abort_after_the_grant_with_fence_after_abort_pauses_writes_until_fenced() {
    let mut source = Source::at("failover-granted", Peer::Shoal);
    let mut config = shoal_migration::MigrationConfig::default();
    config.fence_after_abort = true;
    source.export.set_config(config);
    source.receive(&Message::Abort("demoted".into()));
    assert_eq!(source.events(), [ExportEvent::Close, ExportEvent::Fence]);
    assert!(source.export.pauses_writes());
    source.export.handle_fenced(source.now);
    let failure = Failure::AbortedByTarget("demoted".into());
    assert_eq!(source.outcome(), Some(failed(failure)));
}

#[test]
fn message_out_of_order_fails_the_export() {
    let cases = [
        ("snapshotting", Message::RequestPause),
        ("replicating", Message::RequestFailover),
        ("failover-paused", Message::RequestPause),
        ("replicating", Message::Confirm),
    ];
    for (state, message) in cases {
        let mut source = Source::at(state, Peer::Valkey);
        source.receive(&message);
        let failure = Failure::Protocol(format!("unexpected {}", message.name()));
        assert_eq!(source.outcome(), Some(failed(failure)));
    }
}

#[test]
fn export_without_input_fails_after_the_idle_timeout() {
    let mut source = Source::at("snapshotting", Peer::Valkey);
    source.wait(59 * SECOND);
    // Even a part of a message counts as input.
    source.receive_bytes(b"*3\r\n");
    assert_eq!(source.export.last_received(), source.now.instant);
    source.wait(60 * SECOND - MILLISECOND);
    assert_eq!(source.outcome(), None);
    source.wait(MILLISECOND);
    assert_eq!(source.outcome(), Some(failed(Failure::Idle)));
}

#[test]
fn keepalive_is_sent_every_second_after_the_handshake() {
    for (state, count) in [("reading-establish-response", 0), ("replicating", 3)] {
        let mut source = Source::at(state, Peer::Shoal);
        source.wait(3 * SECOND);
        let sent: Vec<_> = std::iter::from_fn(|| source.export.poll_transmit()).collect();
        assert_eq!(sent, vec![encode(&Message::Ack); count]);
    }
}

#[test]
fn pause_with_unsent_changes_or_inside_a_script_is_delayed() {
    let mut source = Source::at("waiting-to-pause", Peer::Shoal);
    for (all_sent, may_pause) in [(false, true), (true, false), (true, true)] {
        (source.status.all_sent, source.status.may_pause) = (all_sent, may_pause);
        source.advance();
        assert_eq!(source.export.pauses_writes(), all_sent && may_pause);
    }
}

#[test]
fn pause_without_a_failover_request_expires() {
    for peer in PEERS {
        let mut source = Source::at("failover-paused", peer);
        source.wait(10 * SECOND - MILLISECOND);
        assert!(source.export.pauses_writes());
        source.wait(MILLISECOND);
        assert_eq!(source.outcome(), Some(failed(Failure::PauseExpired)));
        assert!(!source.export.pauses_writes());
    }
}

#[test]
fn grant_during_a_failover_or_with_unsent_changes_is_delayed() {
    let mut source = Source::at("failover-paused", Peer::Shoal);
    source.status.failing_over = true;
    source.receive(&Message::RequestFailover);
    assert_eq!(source.flush(), []);
    (source.status.failing_over, source.status.all_sent) = (false, false);
    source.advance();
    assert_eq!(source.flush(), []);
    source.status.all_sent = true;
    source.advance();
    assert_eq!(source.flush(), [Message::FailoverGranted]);
}

#[test]
fn ownership_change_before_the_grant_fails_the_export() {
    for owner in [Owner::Target, Owner::Split, Owner::Other] {
        let mut source = Source::at("failover-paused", Peer::Shoal);
        source.export.handle_owner(source.now, Owner::Source);
        assert_eq!(source.outcome(), None);
        source.export.handle_owner(source.now, owner);
        let expected = failed("Slots are no longer owned by myself");
        assert_eq!(source.outcome(), Some(expected));
    }
}

#[test]
fn ownership_change_after_the_grant_ends_the_export_once_all_slots_have_left() {
    let mut source = Source::at("failover-granted", Peer::Shoal);
    source.export.handle_owner(source.now, Owner::Split);
    assert!(source.export.pauses_writes());
    source.export.handle_owner(source.now, Owner::Other);
    assert_eq!(source.export.state(), "failed");
}

#[test]
fn cancel_after_the_grant_keeps_writes_paused_until_the_target_aborts() {
    let mut source = Source::at("failover-granted", Peer::Shoal);
    source.export.cancel(source.now);
    source.export.fail(source.now, "second reason".into());
    assert!(matches!(source.flush()[..], [Message::Abort(_)]));
    assert!(source.export.pauses_writes());
    assert_eq!(source.outcome(), None);
    source.receive(&Message::Abort("as requested".into()));
    assert_eq!(source.outcome(), Some(Outcome::Canceled));
}

#[test]
fn cancel_after_the_grant_succeeds_if_the_target_takes_over() {
    for peer in PEERS {
        let mut source = Source::at("failover-granted", peer);
        source.export.cancel(source.now);
        source.export.handle_owner(source.now, Owner::Target);
        assert_eq!(source.outcome(), Some(Outcome::Success));
    }
}

#[test]
fn grant_without_a_takeover_is_revoked_when_the_pause_expires() {
    // A late grant extends the pause to two seconds.
    for (delay, lifetime) in [(1, 9), (9, 2)] {
        for peer in PEERS {
            let mut source = Source::at("failover-paused", peer);
            source.wait(delay * SECOND);
            source.receive(&Message::RequestFailover);
            source.wait(lifetime * SECOND - MILLISECOND);
            assert_eq!(source.flush(), [Message::FailoverGranted]);
            source.wait(MILLISECOND);
            let abort = Message::Abort(Failure::NoTakeover.to_string());
            match peer {
                Peer::Shoal => assert_eq!(source.flush(), [abort]),
                Peer::Valkey => assert_eq!(source.events(), [ExportEvent::Close]),
            }
            assert!(source.export.pauses_writes());
        }
    }
}

#[test]
fn connection_loss_after_the_grant_resumes_writes_only_after_a_fence() {
    for peer in PEERS {
        let mut source = Source::at("failover-granted", peer);
        source.export.handle_closed(source.now);
        source.export.handle_fenced(source.now);
        source.wait(2 * NODE_TIMEOUT - MILLISECOND);
        assert_eq!(source.events(), []);
        source.wait(NODE_TIMEOUT);
        assert_eq!(source.events(), [ExportEvent::Fence]);
        source.export.cancel(source.now);
        assert!(source.export.pauses_writes());
        source.export.handle_fenced(source.now);
        assert_eq!(source.outcome(), Some(failed(Failure::NoTakeover)));
        assert!(!source.export.pauses_writes());
    }
}

#[test]
fn takeover_during_the_fence_succeeds() {
    let mut source = Source::at("failover-granted", Peer::Shoal);
    source.wait(2 * NODE_TIMEOUT);
    assert_eq!(source.events(), [ExportEvent::Fence]);
    source.export.handle_owner(source.now, Owner::Target);
    source.export.handle_fenced(source.now);
    assert_eq!(source.outcome(), Some(Outcome::Success));
}

#[test]
fn fence_after_a_partition_waits_for_the_full_time_again() {
    let mut source = Source::at("failover-granted", Peer::Shoal);
    source.wait(NODE_TIMEOUT);
    source.status.cluster_ok = false;
    source.wait(10 * NODE_TIMEOUT);
    source.status.cluster_ok = true;
    source.wait(2 * NODE_TIMEOUT - MILLISECOND);
    assert_eq!(source.events(), []);
    source.wait(MILLISECOND);
    assert_eq!(source.events(), [ExportEvent::Fence]);
}

#[test]
fn fence_after_a_suspension_is_not_due() {
    let mut source = Source::at("failover-granted", Peer::Shoal);
    source.now.instant += 10 * NODE_TIMEOUT;
    source.advance();
    source.wait(2 * NODE_TIMEOUT - SECOND);
    assert_eq!(source.events(), []);
    source.wait(SECOND);
    assert_eq!(source.events(), [ExportEvent::Fence]);
}
