//! Operations whose driver chooses the changes.

use core::time::Duration;

use shoal_lifecycle::{Action, Change, Error, Failure, Instant, NodeId, Operation};
use shoal_resp::Frame;
use shoal_sim::HostId;

use crate::harness::{A, B, C, D, E, F, Harness, address};

fn id(harness: &Harness, host: HostId) -> NodeId {
    harness.world.id_of(host).unwrap()
}

fn attach(harness: &Harness, node: HostId, primary: HostId) -> Change {
    let (node, primary) = (id(harness, node), id(harness, primary));
    Change::Attach { node, primary }
}

fn move_slots(harness: &Harness, count: usize, bytes: Option<u64>) -> Change {
    let (from, to) = (id(harness, C), id(harness, B));
    Change::MoveSlots {
        from,
        to,
        count,
        bytes,
    }
}

/// Makes one batch of changes. `disturb` runs between their survey and their execution.
fn steer_after(
    harness: &mut Harness,
    mut changes: Vec<Change>,
    disturb: impl FnOnce(&mut Harness),
) -> Vec<Result<(), Failure>> {
    let mut operation = Operation::steer(address(A), harness.config.clone());
    let (mut disturb, mut results) = (Some(disturb), Vec::new());
    loop {
        let now = Instant::ORIGIN + harness.world.elapsed();
        match operation.poll(now) {
            Action::Send(requests) => {
                let responses = requests.iter().map(|it| harness.exchange(it)).collect();
                operation.handle_responses(responses);
            }
            Action::Sleep(until) => harness.advance(until.since(now)),
            Action::Surveyed(_) => {
                disturb.take().into_iter().for_each(|it| it(harness));
                operation.handle_changes(core::mem::take(&mut changes));
            }
            Action::Changed(changed) => results = changed,
            Action::Finished(result) => return result.map(|()| results).unwrap(),
            _ => {}
        }
    }
}

fn steer(harness: &mut Harness, changes: Vec<Change>) -> Vec<Result<(), Failure>> {
    steer_after(harness, changes, |_| {})
}

#[test]
fn batch_moves_replicas_and_slots_and_reports_the_unfit_node_separately() {
    let mut harness = Harness::new(1);
    harness.command(D, "ACL SETUSER open on nopass");
    let changes = vec![
        attach(&harness, D, B),
        Change::Detach(id(&harness, F)),
        move_slots(&harness, 100, None),
    ];
    let results = steer(&mut harness, changes);
    assert_eq!(
        results[0].as_ref().unwrap_err().unfit,
        harness.world.id_of(D)
    );
    assert_eq!(results[1..], [Ok(()), Ok(())]);
    let changes = vec![attach(&harness, E, C), attach(&harness, F, B)];
    assert_eq!(steer(&mut harness, changes), [Ok(()), Ok(())]);
    harness.assert_layout("A:5461+D B:5561+F C:5362+E");
}

#[test]
fn replica_keeps_its_data_if_its_primary_fails_after_the_survey() {
    // With persistence, the check of the data files would notice the failure first.
    let mut harness = Harness::with_conf(2, "save \"\"\n");
    let changes = vec![Change::Detach(id(&harness, E))];
    let results = steer_after(&mut harness, changes, |it| it.kill(B));
    assert!(results[0].is_err());
    harness.advance(Duration::from_secs(6));
    harness.writer.verify(&mut harness.world);
}

#[test]
fn slot_that_exceeds_the_bytes_or_the_memory_of_the_target_stays() {
    let mut harness = Harness::new(3);
    // The tag is in slot 15495, and the counters are much smaller.
    harness.command(C, "SETRANGE {a}large 4000000 x");
    let changes = vec![move_slots(&harness, 5, Some(100_000))];
    assert_eq!(steer(&mut harness, changes), [Ok(())]);
    harness.assert_layout("A:5461+D B:5466+E C:5457+F");
    assert_eq!(harness.world.owner_of(b"a"), Some(C));

    harness.command(B, "CONFIG SET maxmemory 1");
    harness.writer.is_paused = true;
    let changes = vec![move_slots(&harness, 5000, None)];
    let error = steer(&mut harness, changes).remove(0).unwrap_err().error;
    assert!(matches!(&error, Error::Refused(it) if it.contains("maxmemory")));
    assert_eq!(harness.world.owner_of(b"a"), Some(C));
}

#[test]
fn primary_that_has_restarted_empty_does_not_report_a_working_cluster() {
    let mut harness = Harness::with_conf(4, "cluster-lost-data-patience 60\nsave \"\"");
    harness.command(E, "CONFIG SET cluster-replica-no-failover yes");
    harness.kill(B);
    harness.world.suspend_process(E);
    harness.world.restart(B).unwrap();
    harness.world.run_for(Duration::from_secs(6)).unwrap();
    assert!(
        harness
            .command(B, "CLUSTER INFO")
            .contains("cluster_state:fail")
    );
}

#[test]
fn replicas_that_leave_together_do_not_count_on_the_files_of_each_other() {
    let mut harness = Harness::new(20);
    let changes = vec![attach(&harness, F, B)];
    assert_eq!(steer(&mut harness, changes), [Ok(())]);
    harness.advance(Duration::from_secs(10));
    let changes = [E, F].map(|it| Change::Detach(id(&harness, it)));
    for (points, succeeds) in [("", false), ("3600 1", true)] {
        let command = ["CONFIG", "SET", "save", points];
        harness.world.command(B, &command).unwrap();
        let results = steer(&mut harness, changes.to_vec());
        let outcomes = Vec::from_iter(results.iter().map(Result::is_ok));
        assert_eq!(outcomes, [succeeds; 2], "{results:?}");
        let text = format!("{results:?}");
        assert!(succeeds || text.contains("is the last node"), "{text}");
    }
}

#[test]
fn replica_resumes_its_saves_if_its_batch_fails_after_the_pause() {
    let mut harness = Harness::new(21);
    let changes = [E, F].map(|it| Change::Detach(id(&harness, it)));
    // Without persistence on `F`, only the last check notices that its primary has failed.
    harness
        .world
        .command(F, &["CONFIG", "SET", "save", ""])
        .unwrap();
    let results = steer_after(&mut harness, changes.to_vec(), |it| it.kill(C));
    assert!(results[0].is_err());
    assert!(harness.command(E, "BGSAVE").starts_with('+'));
}

#[test]
fn member_that_has_yet_to_learn_of_the_surveyed_node_is_up() {
    let mut harness = Harness::new(1);
    let (root, member) = (id(&harness, A).to_string(), id(&harness, B));
    let mut operation = Operation::steer(address(A), harness.config.clone());
    loop {
        let now = Instant::ORIGIN + harness.world.elapsed();
        match operation.poll(now) {
            Action::Send(requests) => {
                let mut responses = Vec::from_iter(requests.iter().map(|it| harness.exchange(it)));
                let position = requests.iter().position(|it| *it.address() == address(B));
                if let Some(Ok(frames)) = position.map(|index| &mut responses[index]) {
                    let nodes = str::from_utf8(frames[0].as_bytes().unwrap()).unwrap();
                    let others = nodes
                        .split_inclusive('\n')
                        .filter(|it| !it.starts_with(&root));
                    frames[0] = Frame::Bulk(String::from_iter(others).into());
                }
                operation.handle_responses(responses);
            }
            Action::Sleep(until) => harness.advance(until.since(now)),
            Action::Surveyed(cluster) => return assert!(cluster.node(member).unwrap().is_up()),
            Action::Finished(result) => panic!("no survey: {result:?}"),
            _ => {}
        }
    }
}
