//! The target's stages, timeouts and outcomes.

use shoal_migration::ImportEvent::{Close, Replicate, Send, TakeOver};
use shoal_migration::{Failure, Message, MigrationConfig, Outcome, Owner};

use crate::common::{CAPA, MILLISECOND, NODE_TIMEOUT, PEERS, Peer, SECOND, Step, Target, failed};

const BEFORE_TAKEOVER: [Step; 6] = [
    Step::Receiving,
    Step::ReplicatingSnapshot,
    Step::PauseRequested,
    Step::ReplicatingChanges,
    Step::FailoverRequested,
    Step::Granted,
];

/// Checks that the import has failed, and has sent the reason if `peer` can receive it.
#[track_caller]
fn assert_aborted(target: &mut Target, peer: Peer, failure: Failure) {
    let abort = (peer == Peer::Shoal).then(|| Send(Message::Abort(failure.to_string())));
    assert_eq!(target.events(), [abort.as_slice(), &[Close]].concat());
    assert_eq!(target.outcome(), Some(failed(failure)));
    assert!(!target.import.accepts_data() && !target.import.pauses_writes());
    assert_eq!(target.import.poll_timeout(), None);
}

#[test]
fn import_without_faults_sends_each_message_and_succeeds() {
    for (peer, lifetime) in [(Peer::Shoal, NODE_TIMEOUT / 2), (Peer::Valkey, SECOND)] {
        let mut target = Target::at(Step::Established, peer);
        assert_eq!(target.import.state(), "waiting-for-ack");
        target.receive(&Message::Ack);
        if peer == Peer::Shoal {
            target.receive(&CAPA);
            target.receive(&CAPA);
            assert_eq!(target.events(), [Send(CAPA)]);
        }
        assert_eq!(target.import.state(), "receiving-snapshot");

        target.receive(&Message::SnapshotEof);
        target.import.handle_replicated(target.now);
        let expected = [Replicate { complete: false }, Send(Message::RequestPause)];
        assert_eq!(target.events(), expected);
        assert_eq!(target.import.state(), "waiting-for-paused");

        target.receive(&Message::Paused);
        target.import.handle_replicated(target.now);
        let expected = [Replicate { complete: true }, Send(Message::RequestFailover)];
        assert_eq!(target.events(), expected);
        assert_eq!(target.import.state(), "failover-requested");

        let deadline = target.now.instant + lifetime;
        target.wait(500 * MILLISECOND);
        target.receive(&Message::FailoverGranted);
        assert_eq!(target.events(), [TakeOver { deadline }]);
        assert_eq!(target.import.state(), "failover-granted");
        assert!(!target.import.accepts_data());

        target.import.handle_takeover(target.now, Ok(()));
        assert_eq!(target.import.state(), "success");
        assert!(target.import.pauses_writes());
        match peer {
            Peer::Shoal => target.receive(&Message::Confirm),
            Peer::Valkey => target.import.handle_closed(),
        }
        assert_eq!(target.events(), [Close]);
        assert!(!target.import.pauses_writes());
        assert_eq!(target.outcome(), Some(Outcome::Success));
    }
}

#[test]
fn pause_request_waits_for_the_replicas_until_the_idle_timeout() {
    for peer in PEERS {
        let mut target = Target::at(Step::Receiving, peer);
        target.receive(&Message::SnapshotEof);
        target.wait(60 * SECOND - MILLISECOND);
        target.receive(&Message::Ack);
        assert_eq!(target.events(), [Replicate { complete: false }]);
        assert_eq!(target.import.state(), "waiting-for-replicas");
        target.wait(MILLISECOND);
        assert_aborted(&mut target, peer, Failure::NotReplicated);
    }
}

#[test]
fn failover_request_waits_for_the_replicas_for_half_of_the_pause() {
    for peer in PEERS {
        let mut target = Target::at(Step::PauseRequested, peer);
        target.receive(&Message::Paused);
        target.wait(5 * SECOND - MILLISECOND);
        assert_eq!(target.events(), [Replicate { complete: true }]);
        target.wait(MILLISECOND);
        assert_aborted(&mut target, peer, Failure::NotReplicated);
    }
}

#[test]
fn grant_after_its_lifetime_is_refused() {
    for (peer, lifetime) in [(Peer::Shoal, NODE_TIMEOUT / 2), (Peer::Valkey, SECOND)] {
        let mut target = Target::at(Step::FailoverRequested, peer);
        target.now.instant += lifetime;
        target.receive(&Message::FailoverGranted);
        assert_aborted(&mut target, peer, Failure::GrantExpired);
    }
}

#[test]
fn takeover_that_the_caller_holds_back_expires_with_the_grant() {
    let mut target = Target::at(Step::Granted, Peer::Shoal);
    target.may_take_over = false;
    target.wait(NODE_TIMEOUT / 2 - MILLISECOND);
    assert_eq!(target.events(), []);
    target.wait(MILLISECOND);
    assert_aborted(&mut target, Peer::Shoal, Failure::GrantExpired);
}

#[test]
fn takeover_that_fails_aborts_the_import() {
    for peer in PEERS {
        let mut target = Target::at(Step::TakingOver, peer);
        target
            .import
            .handle_takeover(target.now, Err("disk full".into()));
        assert_aborted(&mut target, peer, "disk full".into());
    }
}

#[test]
fn failure_before_the_takeover_aborts_the_import() {
    for step in BEFORE_TAKEOVER {
        for peer in PEERS {
            let mut target = Target::at(step, peer);
            target.import.fail("OOM".into());
            target.import.fail("second reason".into());
            target.import.handle_replicated(target.now);
            target.import.handle_takeover(target.now, Ok(()));
            target.receive(&Message::FailoverGranted);
            assert_aborted(&mut target, peer, "OOM".into());
        }
    }
}

#[test]
fn failure_after_the_takeover_has_begun_is_ignored() {
    for step in [Step::TakingOver, Step::Unconfirmed] {
        let mut target = Target::at(step, Peer::Shoal);
        target.import.fail("OOM".into());
        target.receive(&Message::Abort("canceled".into()));
        target.import.handle_takeover(target.now, Ok(()));
        assert_eq!(target.events(), []);
        assert_eq!(target.outcome(), Some(Outcome::Success));
    }
}

#[test]
fn abort_from_the_source_is_answered_with_an_abort() {
    for step in BEFORE_TAKEOVER {
        let mut target = Target::at(step, Peer::Shoal);
        target.receive(&Message::Abort("canceled".into()));
        let failure = Failure::AbortedBySource("canceled".into());
        assert_aborted(&mut target, Peer::Shoal, failure);
    }
}

#[test]
fn connection_loss_before_the_takeover_fails_the_import() {
    for step in BEFORE_TAKEOVER {
        let mut target = Target::at(step, Peer::Shoal);
        target.import.handle_closed();
        assert_eq!(target.events(), [Close]);
        assert_eq!(target.outcome(), Some(failed(Failure::SourceLost)));
    }
}

#[test]
fn message_out_of_order_fails_the_import() {
    let cases = [
        (Step::Receiving, Message::Paused),
        (Step::ReplicatingSnapshot, Message::Paused),
        (Step::PauseRequested, Message::SnapshotEof),
        (Step::ReplicatingChanges, Message::FailoverGranted),
        (Step::FailoverRequested, Message::Confirm),
        (Step::Receiving, Message::RequestPause),
    ];
    for (step, message) in cases {
        let mut target = Target::at(step, Peer::Valkey);
        target.receive(&message);
        let failure = Failure::Protocol(format!("unexpected {}", message.name()));
        assert_aborted(&mut target, Peer::Valkey, failure);
    }
}

#[test]
fn ownership_change_before_the_takeover_fails_the_import() {
    let cases = [
        (
            Owner::Target,
            "Slots were unexpectedly assigned to myself during import",
        ),
        (Owner::Split, "Slots are no longer owned by source node"),
        (Owner::Other, "Slots are no longer owned by source node"),
    ];
    for (owner, reason) in cases {
        let mut target = Target::at(Step::FailoverRequested, Peer::Shoal);
        target.import.handle_owner(Owner::Source);
        target.import.handle_owner(owner);
        assert_aborted(&mut target, Peer::Shoal, reason.into());
    }
}

#[test]
fn ownership_loss_before_the_confirmation_fails_the_import() {
    let mut target = Target::at(Step::Unconfirmed, Peer::Shoal);
    target.import.handle_owner(Owner::Target);
    assert_eq!(target.events(), []);
    target.import.handle_owner(Owner::Source);
    assert_eq!(target.events(), [Close]);
    assert_eq!(target.import.state(), "failed");
}

#[test]
fn confirmation_before_the_result_of_the_takeover_is_kept() {
    for peer in PEERS {
        let mut target = Target::at(Step::TakingOver, peer);
        if peer == Peer::Shoal {
            target.receive(&Message::Confirm);
        }
        target.import.handle_closed();
        assert!(target.import.pauses_writes());
        target.import.handle_takeover(target.now, Ok(()));
        assert_eq!(target.events(), [Close]);
        assert_eq!(target.outcome(), Some(Outcome::Success));
    }
}

#[test]
fn writes_without_a_confirmation_resume_after_two_node_timeouts() {
    let mut target = Target::at(Step::Unconfirmed, Peer::Shoal);
    target.import.handle_closed();
    target.wait(2 * NODE_TIMEOUT - MILLISECOND);
    assert!(target.import.pauses_writes());
    target.wait(MILLISECOND);
    assert_eq!(target.events(), [Close]);
    assert_eq!(target.outcome(), Some(Outcome::Success));
}

#[test]
fn writes_after_a_final_takeover_resume_after_one_second() {
    let mut target = Target::at(Step::Unconfirmed, Peer::Shoal);
    let mut config = MigrationConfig::default();
    config.takeover_is_final = true;
    target.import.set_config(config);
    target.wait(SECOND - MILLISECOND);
    assert!(target.import.pauses_writes());
    target.wait(MILLISECOND);
    assert_eq!(target.events(), [Close]);
    assert_eq!(target.outcome(), Some(Outcome::Success));
}

#[test]
fn writes_without_a_confirmation_stay_paused_after_a_suspension() {
    let mut target = Target::at(Step::Unconfirmed, Peer::Shoal);
    target.now.instant += 10 * NODE_TIMEOUT;
    target.advance();
    target.wait(2 * NODE_TIMEOUT - SECOND);
    assert!(target.import.pauses_writes());
    target.wait(SECOND);
    assert!(!target.import.pauses_writes());
}

#[test]
fn import_without_input_fails_after_the_idle_timeout() {
    let mut target = Target::at(Step::Receiving, Peer::Valkey);
    let mut config = MigrationConfig::default();
    config.idle_timeout = 5 * SECOND;
    target.import.set_config(config);
    target.wait(4 * SECOND);
    target.import.handle_activity(target.now.instant);
    assert_eq!(target.import.last_received(), target.now.instant);
    target.wait(5 * SECOND - MILLISECOND);
    assert_eq!(target.outcome(), None);
    target.wait(MILLISECOND);
    assert_aborted(&mut target, Peer::Valkey, Failure::Idle);
}

#[test]
fn keepalive_is_sent_every_second_after_the_first_ack() {
    for (step, count) in [(Step::Established, 0), (Step::Receiving, 3)] {
        let mut target = Target::at(step, Peer::Valkey);
        target.wait(3 * SECOND);
        let events: Vec<_> = std::iter::from_fn(|| target.import.poll_event()).collect();
        assert_eq!(events, vec![Send(Message::Ack); count]);
    }
}

#[test]
fn progress_is_reported_every_128_kib_only_to_a_shoal_source() {
    for peer in PEERS {
        let mut target = Target::at(Step::Receiving, peer);
        for _ in 0..5 {
            target.import.handle_processed(64 * 1024);
            target.advance();
        }
        let reports = [128, 256].map(|kib| Send(Message::Processed(kib * 1024)));
        match peer {
            Peer::Shoal => assert_eq!(target.events(), reports),
            Peer::Valkey => assert_eq!(target.events(), []),
        }
        assert_eq!(target.import.bytes_processed(), 320 * 1024);
    }
}
