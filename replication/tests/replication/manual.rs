//! Step-by-step tests of `CLUSTER FAILOVER`, elections, voting and replica migration.

use std::time::Duration;

use shoal_replication::ManualAction::*;
use shoal_replication::*;
use shoal_slots::{Epoch, Instant, NodeId, ReplOffset, Slot};

use crate::support::at;

const T: Duration = Duration::from_millis(2000);

fn id(letter: char) -> NodeId {
    letter.to_string().repeat(40).parse().unwrap()
}

fn actions(manual: &mut ManualFailover) -> Vec<ManualAction> {
    std::iter::from_fn(|| manual.poll_action()).collect()
}

#[track_caller]
fn assert_actions(manual: &mut ManualFailover, expected: &[ManualAction]) {
    assert_eq!(actions(manual), expected);
}

fn replica_context() -> ManualFailoverContext {
    ManualFailoverContext {
        is_replica: true,
        primary: Some(id('p')),
        primary_failed: false,
        primary_connected: true,
    }
}

const PAUSE: PauseContext = PauseContext {
    is_primary: true,
    from_my_replica: true,
};

fn election_context() -> ElectionContext {
    ElectionContext {
        myself: id('r'),
        primary: Some(id('p')),
        failed_since: Some(at(0).instant),
        primary_failed: true,
        primary_has_slots: true,
        no_failover: false,
        manual: false,
        current_epoch: Epoch(7),
        quorum: 2,
        offset: ReplOffset(100),
        link: PrimaryLink::Down {
            since: Instant::ORIGIN,
        },
        siblings: Vec::new(),
        failed_primaries: vec![id('p')],
    }
}

fn primary_alive(manual: bool) -> ElectionContext {
    ElectionContext {
        primary_failed: false,
        failed_since: None,
        manual,
        ..election_context()
    }
}

/// Returns a replica that has received a plain `CLUSTER FAILOVER`, and its primary.
fn requested_failover() -> (ManualFailover, ManualFailover) {
    let [mut replica, primary] = [Timing::redis(T); 2].map(ManualFailover::new);
    let requested = replica.request(at(0), ManualKind::Plain, &replica_context());
    assert_eq!(requested, Ok(()));
    (replica, primary)
}

#[test]
fn manual_failover_starts_election_once_replica_reaches_offset_of_paused_primary() {
    let (mut replica, mut primary) = requested_failover();
    assert_actions(&mut replica, &[SendMfStart { to: id('p') }]);

    primary.mfstart_received(at(1), id('r'), &PAUSE).unwrap();
    assert_actions(
        &mut primary,
        &[PauseWrites {
            until: at(10_001).instant,
        }],
    );
    assert_eq!(
        primary.paused_offset(),
        None,
        "no offset may be announced before the write pause is confirmed"
    );
    primary.paused_at(at(2), ReplOffset(100));
    assert_actions(&mut primary, &[PingReplica { to: id('r') }]);
    assert_eq!(primary.paused_offset(), Some(ReplOffset(100)));
    primary.handle_timeout(at(102));
    assert_eq!(
        actions(&mut primary),
        [PingReplica { to: id('r') }],
        "the paused primary must ping the replica every 100 ms"
    );

    replica.processed(ReplOffset(90));
    replica.primary_paused(id('x'), ReplOffset(90));
    replica.processed(ReplOffset(90));
    assert!(
        !replica.may_start(),
        "a PAUSED packet from another node must be ignored"
    );
    replica.primary_paused(id('p'), ReplOffset(100));
    replica.processed(ReplOffset(90));
    assert!(!replica.may_start());
    replica.processed(ReplOffset(100));
    assert!(replica.may_start());
    assert_actions(&mut replica, &[StartElection]);

    // In a manual failover, the replica requests votes immediately. It sets FORCEACK, because the
    // voters would otherwise refuse to replace a primary that has not failed.
    let mut election = Election::new(Timing::redis(T), 1);
    let context = primary_alive(true);
    election.handle_timeout(at(10), &context);
    let got: Vec<_> = std::iter::from_fn(|| election.poll_action()).collect();
    assert_eq!(
        got,
        [
            ElectionAction::AnnounceOffset,
            ElectionAction::RequestVotes {
                epoch: Epoch(8),
                force: true
            }
        ]
    );
    for (voter, from) in ['a', 'a', 'b'].iter().enumerate() {
        assert_eq!(
            election.poll_action(),
            None,
            "duplicate votes must count once"
        );
        election.vote_received(at(11 + voter as u64), id(*from), true, Epoch(8), &context);
    }
    assert_eq!(
        election.poll_action(),
        Some(ElectionAction::Won { epoch: Epoch(8) })
    );
    assert_eq!(election.poll_action(), None);
    replica.end(ManualEnd::Done);
    primary.end(ManualEnd::Done);
    assert_actions(&mut replica, &[Ended(ManualEnd::Done)]);
    assert_actions(&mut primary, &[ResumeWrites, Ended(ManualEnd::Done)]);
}

#[test]
fn force_and_takeover_do_not_contact_primary() {
    let mut manual = ManualFailover::new(Timing::redis(T));
    let down = ManualFailoverContext {
        primary_failed: true,
        primary_connected: false,
        ..replica_context()
    };
    manual.request(at(0), ManualKind::Force, &down).unwrap();
    assert_actions(&mut manual, &[StartElection]);
    assert!(manual.may_start());
    manual.request(at(1), ManualKind::Takeover, &down).unwrap();
    assert_actions(&mut manual, &[Ended(ManualEnd::Aborted), TakeOver]);
    assert!(!manual.is_active());
}

#[test]
fn cluster_failover_without_options_has_no_effect_during_a_forced_failover() {
    let mut manual = ManualFailover::new(Timing::redis(T));
    let context = replica_context();
    // Start with a forced failover, as a primary requests when it shuts down. A later plain
    // `CLUSTER FAILOVER` must not restart it.
    manual.request(at(0), ManualKind::Force, &context).unwrap();
    actions(&mut manual);
    manual.request(at(1), ManualKind::Plain, &context).unwrap();
    assert_actions(&mut manual, &[]);
    assert!(manual.may_start());
    // If the plain `CLUSTER FAILOVER` comes first, a later `FORCE` does replace it.
    manual.end(ManualEnd::Done);
    manual.request(at(2), ManualKind::Plain, &context).unwrap();
    assert!(!manual.may_start());
    manual.request(at(3), ManualKind::Force, &context).unwrap();
    assert!(manual.may_start());
}

#[test]
fn manual_failover_errors_match_redis() {
    let mut manual = ManualFailover::new(Timing::redis(T));
    let text = |result: Result<(), ManualFailoverError>| result.unwrap_err().to_string();
    let mut request = |kind, context| text(manual.request(at(0), kind, &context));
    let on_primary = ManualFailoverContext {
        is_replica: false,
        ..replica_context()
    };
    assert_eq!(
        request(ManualKind::Takeover, on_primary),
        "You should send CLUSTER FAILOVER to a replica"
    );
    let unknown = ManualFailoverContext {
        primary: None,
        ..replica_context()
    };
    assert_eq!(
        request(ManualKind::Force, unknown),
        "I'm a replica but my master is unknown to me"
    );
    for context in [
        ManualFailoverContext {
            primary_failed: true,
            ..replica_context()
        },
        ManualFailoverContext {
            primary_connected: false,
            ..replica_context()
        },
    ] {
        let down = "Master is down or failed, please use CLUSTER FAILOVER FORCE";
        assert_eq!(request(ManualKind::Plain, context), down);
    }
    let other_node = PauseContext {
        from_my_replica: false,
        ..PAUSE
    };
    assert_eq!(
        manual.mfstart_received(at(0), id('x'), &other_node),
        Err(PauseError::NotMyReplica)
    );
    assert!(!manual.is_active());
}

#[test]
fn manual_failover_times_out_on_both_sides() {
    let (mut replica, mut primary) = requested_failover();
    primary.mfstart_received(at(0), id('r'), &PAUSE).unwrap();
    let _ = (actions(&mut replica), actions(&mut primary));
    assert_eq!(replica.poll_timeout(), Some(at(5000).instant));
    for manual in [&mut replica, &mut primary] {
        manual.handle_timeout(at(4999));
        assert!(manual.is_active());
        manual.handle_timeout(at(5000));
        assert!(!manual.is_active());
    }
    assert_actions(&mut replica, &[Ended(ManualEnd::TimedOut)]);
    assert_actions(&mut primary, &[ResumeWrites, Ended(ManualEnd::TimedOut)]);
}

#[test]
fn second_manual_failover_after_timeout_requests_votes_immediately() {
    let mut election = Election::new(Timing::redis(Duration::from_secs(15)), 1);

    let requests = |election: &mut Election| {
        std::iter::from_fn(|| election.poll_action())
            .filter(|action| matches!(action, ElectionAction::RequestVotes { .. }))
            .count()
    };
    election.handle_timeout(at(0), &primary_alive(true));
    assert_eq!(requests(&mut election), 1);
    election.handle_timeout(at(5001), &primary_alive(false));
    election.handle_timeout(at(5100), &primary_alive(true));
    assert_eq!(
        requests(&mut election),
        1,
        "the second failover must not wait for the first election to time out"
    );
}

#[test]
fn replica_that_may_not_start_an_election_reports_the_reason() {
    let timing = Timing::redis(T);
    let down = |millis| PrimaryLink::Down {
        since: at(millis).instant,
    };
    let error = |now, change: &dyn Fn(&mut ElectionContext)| {
        let mut context = election_context();
        change(&mut context);
        let mut election = Election::new(timing, 1);
        election.primary_failed(at(now), &context);
        assert_eq!(election.poll_action(), None);
        election.last_refusal().unwrap()
    };
    let reason = error(0, &|context| context.primary = None);
    assert_eq!(reason, ElectionError::NotAReplica);
    let reason = error(0, &|context| context.primary_failed = false);
    assert_eq!(reason, ElectionError::PrimaryAlive);
    let reason = error(0, &|context| context.no_failover = true);
    assert_eq!(reason, ElectionError::NoFailover);
    let reason = error(0, &|context| context.primary_has_slots = false);
    assert_eq!(reason, ElectionError::PrimaryWithoutSlots);
    let reason = error(0, &|context| context.link = PrimaryLink::Never);
    assert_eq!(reason, ElectionError::NeverSynced);
    let reason = error(0, &|context| context.link = PrimaryLink::Unknown);
    assert_eq!(reason, ElectionError::DataOfUnknownAge);
    let (age, max) = (Duration::from_secs(31), Duration::from_secs(30));
    let old = ElectionContext {
        link: down(0),
        ..election_context()
    };
    let reason = error(33_000, &|context| context.link = old.link);
    assert_eq!(reason, ElectionError::DataTooOld { age, max });
    // At 32 s the replica's data is 30 s old, exactly the maximum, so the election is scheduled.
    let mut election = Election::new(timing, 1);
    election.primary_failed(at(32_000), &old);
    assert_eq!(election.poll_action(), Some(ElectionAction::AnnounceOffset));
}

#[test]
fn election_is_delayed_if_other_replica_is_ahead_or_has_not_reported_offset() {
    let mut election = Election::new(Timing::shoal(T), 1);
    let sibling = |offset, heard| Sibling {
        id: id('s'),
        offset: ReplOffset(offset),
        heard,
        failed: false,
        no_failover: false,
    };
    let with = |sibling| ElectionContext {
        siblings: vec![sibling],
        failed_since: Some(at(1000).instant),
        ..election_context()
    };
    election.primary_failed(at(1000), &with(sibling(90, Some(at(900).instant))));
    let full = election.poll_timeout().unwrap();
    assert!(
        full >= at(1500).instant,
        "the sibling's offset predates the failure, so the full delay applies"
    );
    election.handle_timeout(at(1001), &with(sibling(90, Some(at(1001).instant))));
    assert_eq!(
        election.poll_timeout(),
        Some(at(1010).instant),
        "the sibling reported a lower offset, so the election starts early"
    );
    election.handle_timeout(at(1002), &with(sibling(200, Some(at(1002).instant))));
    assert_eq!(
        election.poll_timeout(),
        Some(full + Duration::from_secs(1)),
        "the sibling reported a higher offset, so the rank delay applies"
    );
    let failed = Sibling {
        failed: true,
        ..sibling(200, None)
    };
    election.handle_timeout(at(1003), &with(failed));
    assert_eq!(
        election.poll_timeout(),
        Some(at(1010).instant),
        "a failed sibling must not delay the election"
    );
    let equal = sibling(100, Some(at(1004).instant));
    assert_eq!(
        with(equal).rank(),
        0,
        "with equal offsets, ID r ranks before ID s"
    );
    assert_eq!(
        ElectionContext {
            myself: id('t'),
            ..with(equal)
        }
        .rank(),
        1,
        "with equal offsets, ID s ranks before ID t"
    );
}

#[test]
fn failed_election_is_retried_after_twice_the_election_timeout() {
    let mut election = Election::new(Timing::redis(T), 3);
    let context = ElectionContext {
        link: PrimaryLink::Up {
            last_io: at(0).instant,
        },
        ..election_context()
    };
    let mut requests = Vec::new();
    for now in (0..30_000).step_by(10) {
        election.handle_timeout(
            at(now),
            &ElectionContext {
                current_epoch: Epoch(7 + requests.len() as u64),
                ..context.clone()
            },
        );
        while let Some(action) = election.poll_action() {
            if let ElectionAction::RequestVotes { epoch, .. } = action {
                requests.push((now, epoch));
            }
        }
        let late = requests.last().is_some_and(|(asked, _)| now - asked > 4000);
        assert!(
            !late
                || matches!(
                    election.status(at(now)),
                    ElectionStatus::Expired { .. } | ElectionStatus::Scheduled { .. }
                )
        );
    }
    let gaps: Vec<u64> = requests
        .windows(2)
        .map(|pair| pair[1].0 - pair[0].0)
        .collect();
    assert!(
        gaps.len() >= 2 && gaps.iter().all(|gap| (8500..9200).contains(gap)),
        "{requests:?}"
    );
    assert!(requests.windows(2).all(|pair| pair[0].1 < pair[1].1));
    assert_eq!(
        election.last_refusal(),
        Some(ElectionError::Expired {
            votes: 0,
            needed: 2
        })
    );
}

/// Returns a vote request in `epoch` from a replica of the primary `p`, together with the cluster
/// state of a voter that has flagged `p` as FAIL.
fn vote_request(from: char, epoch: u64) -> (VoteRequest, VoterContext) {
    let request = VoteRequest {
        from: id(from),
        current_epoch: Epoch(epoch),
        config_epoch: Epoch(1),
        force: false,
    };
    let context = VoterContext {
        voting_primary: true,
        current_epoch: Epoch(epoch),
        candidate: Some(Candidate {
            is_replica: true,
            primary: Some(id('p')),
            primary_failed: true,
        }),
        newer_owner: None,
    };
    (request, context)
}

/// The checks apply in a fixed order, and a primary votes once per epoch.
#[test]
fn vote_request_is_refused_until_every_voting_condition_is_met() {
    let mut voter = Voter::new(Timing::redis(T), Epoch(3));
    let (request, good) = vote_request('r', 5);
    let candidate = good.candidate.unwrap();
    let (slot, owner, epoch) = (Slot::new(9).unwrap(), id('o'), Epoch(4));
    let newer = Some((slot, owner, epoch));
    // Start with a state in which every check of the voter fails. Then fix one condition at a time,
    // so that each call returns the error of the next check.
    let alive = Candidate {
        is_replica: false,
        primary: None,
        primary_failed: false,
    };
    let mut context = VoterContext {
        voting_primary: false,
        current_epoch: Epoch(6),
        candidate: None,
        newer_owner: newer,
    };
    let mut ask = |context: &VoterContext| voter.handle_request(at(0), &request, context);
    assert_eq!(ask(&context), Err(VoteError::NotVoting));
    context.voting_primary = true;
    assert_eq!(
        ask(&context),
        Err(VoteError::StaleEpoch {
            request: Epoch(5),
            current: Epoch(6)
        })
    );
    context.current_epoch = Epoch(3);
    assert_eq!(ask(&context), Err(VoteError::AlreadyVoted(Epoch(3))));
    context.current_epoch = Epoch(5);
    assert_eq!(ask(&context), Err(VoteError::UnknownCandidate));
    context.candidate = Some(alive);
    assert_eq!(ask(&context), Err(VoteError::NotAReplica));
    context.candidate = Some(Candidate {
        is_replica: true,
        ..alive
    });
    assert_eq!(ask(&context), Err(VoteError::UnknownPrimary));
    context.candidate = Some(Candidate {
        primary_failed: false,
        ..candidate
    });
    assert_eq!(ask(&context), Err(VoteError::PrimaryAlive));
    context.candidate = Some(candidate);
    assert_eq!(
        ask(&context),
        Err(VoteError::NewerOwner { slot, owner, epoch })
    );
    assert_eq!(ask(&good), Ok(()));
    assert_eq!(ask(&good), Err(VoteError::AlreadyVoted(Epoch(5))));
    let (next, again) = vote_request('r', 6);
    let ago = Duration::from_millis(3999);
    assert_eq!(
        voter.handle_request(at(3999), &next, &again),
        Err(VoteError::VotedRecently { ago })
    );
    let same = VoteRequest {
        config_epoch: Epoch(5),
        ..next
    };
    assert_eq!(
        voter.handle_request(at(3999), &same, &again),
        Err(VoteError::VotedRecently { ago }),
        "a config epoch equal to the last vote's epoch does not allow an early second vote"
    );

    assert_eq!(
        voter.poll_action(),
        Some(VoterAction::Persist { epoch: Epoch(5) })
    );
    assert_eq!(
        voter.poll_action(),
        None,
        "the vote must not be sent before it is on disk"
    );
    voter.persisted(Epoch(4));
    assert_eq!(
        voter.poll_action(),
        None,
        "persisting an older epoch must not release the vote"
    );
    voter.persisted(Epoch(5));
    assert_eq!(
        voter.poll_action(),
        Some(VoterAction::SendVote {
            to: id('r'),
            epoch: Epoch(5)
        })
    );
    assert_eq!(voter.handle_request(at(4000), &next, &again), Ok(()));
    voter.persist_failed();
    voter.persisted(Epoch(9));
    assert_eq!(
        voter.poll_action(),
        Some(VoterAction::Persist { epoch: Epoch(6) })
    );
    assert_eq!(
        voter.poll_action(),
        None,
        "a vote that could not be saved is never sent"
    );
}

#[test]
fn repeated_vote_request_in_same_epoch_is_granted_only_to_original_candidate() {
    let mut voter = Voter::new(Timing::shoal(T), Epoch(3));
    let (request, context) = vote_request('r', 5);
    let vote = Some(VoterAction::SendVote {
        to: id('r'),
        epoch: Epoch(5),
    });
    assert_eq!(voter.handle_request(at(0), &request, &context), Ok(()));
    let refused = Err(VoteError::AlreadyVoted(Epoch(5)));
    assert_eq!(
        voter.handle_request(at(1), &request, &context),
        refused,
        "the vote is not on disk"
    );
    voter.persisted(Epoch(5));
    assert!(matches!(
        voter.poll_action(),
        Some(VoterAction::Persist { .. })
    ));
    assert_eq!(voter.poll_action(), vote);
    assert_eq!(voter.handle_request(at(2), &request, &context), Ok(()));
    assert_eq!(voter.poll_action(), vote);
    assert_eq!(voter.poll_action(), None);
    let (sibling, _) = vote_request('s', 5);
    assert_eq!(voter.handle_request(at(3), &sibling, &context), refused);
}

#[test]
fn voter_does_not_delay_a_new_failover_if_the_primary_was_reelected_since_its_last_vote() {
    let mut voter = Voter::new(Timing::redis(T), Epoch(3));
    let mut ask = |millis, epoch, config_epoch| {
        let (mut request, mut context) = vote_request('r', epoch);
        (request.config_epoch, request.force) = (Epoch(config_epoch), true);
        context.candidate.as_mut().unwrap().primary_failed = false;
        voter.handle_request(at(millis), &request, &context)
    };
    assert_eq!(ask(0, 5, 1), Ok(()));
    // The primary `p` was replaced in epoch 5 and elected again in epoch 6. The recent vote from
    // epoch 5 therefore does not block a new failover in its shard.
    assert_eq!(ask(100, 7, 6), Ok(()));
    let ago = Duration::from_millis(100);
    let refused = Err(VoteError::VotedRecently { ago });
    assert_eq!(ask(200, 8, 6), refused);
}

/// The replica that received the vote can receive another one in a later epoch.
#[test]
fn primary_that_just_voted_refuses_other_replicas_of_the_same_shard() {
    let mut voter = Voter::new(Timing::shoal(T), Epoch(3));
    let mut ask = |millis, epoch, from| {
        let (request, context) = vote_request(from, epoch);
        voter.handle_request(at(millis), &request, &context)
    };
    let refused = |millis| {
        let ago = Duration::from_millis(millis);
        Err(VoteError::VotedRecently { ago })
    };
    assert_eq!(ask(0, 5, 'r'), Ok(()));
    assert_eq!(ask(100, 6, 's'), refused(100));
    assert_eq!(ask(200, 7, 'r'), Ok(()));
    // Replica `s` is denied a vote for a fixed period after the first vote for its sibling `r`. The
    // second vote for `r` must not restart that period.
    assert_eq!(ask(300, 8, 's'), refused(300));
    let pause = u64::try_from(2 * T.as_millis()).unwrap();
    assert_eq!(ask(pause, 9, 's'), Ok(()));
}

fn primary(letter: char, replicas: &[(char, bool)]) -> PrimaryState {
    let replicas = replicas.iter().map(|(letter, failed)| ReplicaHealth {
        id: id(*letter),
        failed: *failed,
        suspected: false,
    });
    PrimaryState {
        id: id(letter),
        failed: false,
        has_slots: true,
        migrate_to: true,
        replicas: replicas.collect(),
    }
}

#[test]
fn spare_replica_migrates_to_orphaned_primary_after_delay() {
    let mut migration = Migration::new(Timing::redis(T));
    let mut context = MigrationContext {
        myself: id('c'),
        primary: Some(id('p')),
        cluster_ok: true,
        allowed: true,
        in_step: true,
        barrier: 1,
        primaries: vec![
            primary('o', &[('x', true)]),
            primary('p', &[('b', true), ('c', false), ('d', false)]),
        ],
    };
    assert_eq!(migration.target(at(0), &context), None);
    assert_eq!(migration.target(at(5000), &context), None);
    assert_eq!(
        migration.target(at(5001), &context),
        Some(id('o')),
        "b has failed, so c goes"
    );
    let mut check = |change: &dyn Fn(&mut MigrationContext)| {
        let mut changed = context.clone();
        change(&mut changed);
        migration.target(at(6000), &changed)
    };
    assert_eq!(check(&|context| context.myself = id('d')), None);
    assert_eq!(check(&|context| context.cluster_ok = false), None);
    assert_eq!(check(&|context| context.allowed = false), None);
    assert_eq!(check(&|context| context.in_step = false), None);
    assert_eq!(check(&|context| context.barrier = 2), None);
    assert_eq!(
        check(&|context| context.primaries[1].replicas[2].suspected = true),
        None
    );
    assert_eq!(check(&|_| ()), Some(id('o')));
    // A primary that never had replicas does not count as orphaned. Clearing and setting
    // `migrate_to` therefore restarts the delay before a replica migrates to it.
    context.primaries[0].migrate_to = false;
    assert_eq!(migration.target(at(7000), &context), None);
    context.primaries[0].migrate_to = true;
    assert_eq!(migration.target(at(8000), &context), None);
}
