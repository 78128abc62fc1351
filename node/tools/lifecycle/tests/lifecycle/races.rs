//! Faults between the survey of an operation and a command that deletes a node's data.

use core::time::Duration;

use shoal_lifecycle::{Goal, Request};

use crate::harness::{A, B, C, E, F, Harness, address, member};
use crate::lock::managed;

fn has(request: &Request, word: &str) -> bool {
    String::from_utf8_lossy(request.bytes()).contains(word)
}

/// Removes `E`, and runs `disturb` once all nodes have replied to the survey for that step.
fn remove_replica_after(harness: &mut Harness, disturb: fn(&mut Harness)) {
    let mut disturb = Some(disturb);
    let mut surveys = 0;
    harness.intercept = Some(Box::new(move |harness, request| {
        match has(request, "NODES") {
            true => surveys += usize::from(*request.address() == address(A)),
            // The first survey is that of the plan.
            false if surveys > 1 => disturb.take()?(harness),
            false => {}
        }
        None
    }));
    harness.config.timeout = Duration::from_secs(8);
    harness.run(&Goal::RemoveReplica(member(E)), |_, _| true);
}

#[test]
fn replica_is_not_reset_if_its_primary_dies_during_the_survey() {
    let mut harness = Harness::new(1);
    remove_replica_after(&mut harness, |it| it.kill(B));
    assert!(!harness.world.is_running(B));
    harness.advance(Duration::from_secs(6));
    harness.writer.verify(&mut harness.world);
}

#[test]
fn member_that_takes_the_address_of_the_replica_is_not_reset() {
    let mut harness = Harness::new(2);
    let moved = harness.world.id_of(F);
    remove_replica_after(&mut harness, |harness| {
        harness.kill(E);
        harness.kill(F);
        let nodes_conf = harness.world.nodes_conf(F);
        harness.world.replace_disk(E, nodes_conf);
        harness.world.restart(E).unwrap();
    });
    let node = harness.world.gossip(E).unwrap().myself();
    assert_eq!(
        (Some(node.id), node.primary),
        (moved, harness.world.id_of(C))
    );
}

#[test]
fn command_that_arrives_after_its_timeout_is_refused_before_the_next_plan() {
    let mut harness = managed(3, [A, B, C]);
    let mut late: Option<Request> = None;
    let mut has_arrived = false;
    harness.intercept = Some(Box::new(move |harness, request| {
        if !has(request, "RESET") || has_arrived {
            return None;
        }
        let Some(late) = late.replace(request.clone()) else {
            return Some(Err("request timed out".into()));
        };
        has_arrived = true;
        let replies = harness.exchange(&late).unwrap();
        assert!(
            replies[1]
                .as_error()
                .is_some_and(|it| it.starts_with(b"STALELOCK"))
        );
        None
    }));
    let trace = harness.reach(&Goal::RemoveReplica(member(E)));
    assert!(trace.reports.iter().any(|it| it.text.contains("timed out")));
    harness.assert_layout("A:5461+D B:5461 C:5462+F");
}
