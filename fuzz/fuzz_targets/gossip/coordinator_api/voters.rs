//! The requests that change the voters and the registers.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_coordinator::{ClusterOption, Command, RequestError, VoterEvent};
use shoal_gossip::{Authority, SetSlot};
use shoal_record::{Outcome, WriteError};

use super::SIZE;
use super::cluster::{Cluster, slot};
use super::draw::Draw;
use super::members::id;

pub fn add(cluster: &mut Cluster, node: usize, voters: &[usize]) -> Result<(), RequestError> {
    let ids = Vec::from_iter(voters.iter().copied().map(id));
    let names = Vec::from_iter(ids.iter().map(|it| it.as_str()));
    cluster.request(node, |it, now| it.add_voters(now, &names))
}

pub fn remove(cluster: &mut Cluster, node: usize, voter: usize) -> Result<(), RequestError> {
    cluster.request(node, |it, now| it.remove_voter(now, id(voter).as_str()))
}

/// Writes a register, and returns the outcome.
fn write(
    cluster: &mut Cluster,
    node: usize,
    name: &str,
    value: Option<&[u8]>,
) -> Result<Outcome, RequestError> {
    let version = cluster.nodes[node]
        .coordinator
        .register(name)
        .unwrap()
        .version;
    let request = cluster.call(node, |it, now| {
        it.compare_and_set(now, name, version, value)
    })?;
    Ok(cluster.wait_for(node, |event| match *event {
        VoterEvent::Written(id, outcome) if id == request => Some(outcome),
        _ => None,
    }))
}

/// Voter mode starts only if every member is reachable and has no open slot.
pub fn founding(cluster: &mut Cluster, draw: &mut Draw) {
    let option = ClusterOption::MinSyncReplicas(2);
    assert_eq!(
        cluster.request(0, |it, now| it.set_cluster_option(now, option)),
        Err(RequestError::NoVoters)
    );
    assert_eq!(cluster.call(0, |it, now| it.fence(now)), None);
    let (founder, obstacle, source) = (draw.below(3), draw.below(4), id(2));
    let expected = match obstacle {
        0 => {
            cluster.kill(4);
            cluster.run(15);
            Err(RequestError::Unreachable(id(4)))
        }
        1 | 2 => {
            let action = SetSlot::Importing(source.as_str());
            cluster
                .submit(
                    1,
                    Command::SetSlot {
                        slot: slot(8),
                        action,
                    },
                )
                .unwrap();
            Err(if founder == 1 {
                RequestError::OpenSlot(slot(8))
            } else {
                RequestError::Disagreement
            })
        }
        _ => Ok(()),
    };
    assert_eq!(add(cluster, founder, &[draw.below(3)]), expected);
    assert!(
        (0..4)
            .all(|it| (*cluster.gossip(it).authority() == Authority::Gossip) == expected.is_err())
    );
    assert!((0..12).all(|number| cluster.owner(number) == Some(number / 4)));
}

/// Every node follows each change of the voters, down to none. Voters and owners stay members.
pub fn changes(cluster: &mut Cluster, draw: &mut Draw) {
    let mut voters = BTreeSet::from([0, 1, 2]);
    for _ in 0..8 {
        let (node, voter, start) = (draw.below(SIZE), draw.below(SIZE), cluster.now);
        let before = voters.clone();
        cluster.nodes[node].events.clear();
        if draw.one_in(3) {
            assert_eq!(add(cluster, node, &[voter]), Ok(()));
            voters.insert(voter);
        } else {
            assert_eq!(remove(cluster, node, voter), Ok(()));
            voters.remove(&voter);
        }
        assert!(
            cluster.now - start < Duration::from_secs(1),
            "a slow request"
        );
        assert_eq!(
            cluster.nodes[node]
                .events
                .contains(&VoterEvent::AuthorityChanged),
            before != voters
        );
        let ids = Vec::from_iter(voters.iter().copied().map(id));
        let authority = if ids.is_empty() {
            Authority::Gossip
        } else {
            Authority::Record(ids)
        };
        assert!((0..SIZE).all(|it| *cluster.gossip(it).authority() == authority));
    }
    let node = draw.pick(&[1, 2, 4]);
    let expected = match node {
        _ if voters.contains(&node) => Some(RequestError::IsVoter(id(node))),
        _ => (node < 3 && !voters.is_empty()).then_some(RequestError::OwnsSlots(id(node))),
    };
    assert_eq!(
        cluster.submit(0, Command::Forget(id(node).as_str())).err(),
        expected
    );
}

/// Requests succeed while a majority of the voters is up, and otherwise end at their deadline.
pub fn minority(cluster: &mut Cluster, draw: &mut Draw) {
    let (has_majority, is_noticed) = (draw.flag(), draw.flag());
    let mut voters = [1, 2];
    draw.shuffle(&mut voters);
    voters
        .iter()
        .take(if has_majority { 1 } else { 2 })
        .for_each(|it| cluster.kill(*it));
    cluster.run(if is_noticed { 15 } else { 0 });
    let start = cluster.now;
    let has_succeeded = match draw.below(4) {
        0 if is_noticed => {
            let error = RequestError::WouldLoseMajority(id(0));
            return assert_eq!(remove(cluster, 3, 0), Err(error));
        }
        1 => {
            let outcome = write(cluster, 3, "name", Some(b"value")).unwrap();
            // A write that was never sent certainly has no effect.
            assert_eq!(outcome == Outcome::Rejected, is_noticed && !has_majority);
            matches!(outcome, Outcome::Applied(_))
        }
        _ => {
            let result = cluster.submit(0, Command::AddSlots(&[slot(12)]));
            assert!(result.is_ok() || result == Err(RequestError::TimedOut));
            result.is_ok()
        }
    };
    assert_eq!(has_succeeded, has_majority);
    assert_eq!(cluster.now - start == Duration::from_secs(5), !has_majority);
    cluster.call(0, |it, now| it.abandon_voters(now));
    assert_eq!(*cluster.gossip(0).authority(), Authority::Gossip);
}

/// A node has at most 1024 requests in progress, and accepts new ones once they have ended.
pub fn flood(cluster: &mut Cluster, draw: &mut Draw) {
    let node = draw.below(3);
    cluster.call(node, |coordinator, now| {
        for serial in 0..=1024 {
            let result = coordinator.submit(now, Command::AddSlots(&[slot(12)]));
            assert_eq!(result.err(), (serial == 1024).then_some(RequestError::Busy));
        }
    });
    cluster.run(2);
    assert_eq!(cluster.owner(12), Some(node));
    assert_eq!(cluster.submit(node, Command::AddSlots(&[slot(13)])), Ok(()));
}

/// A write reaches every node. The register `databases` sets the layout of unsharded databases.
pub fn registers(cluster: &mut Cluster, draw: &mut Draw) {
    let mut value = None;
    for version in 1..5 {
        let (node, text) = (draw.below(SIZE), format!("{version}/1-{version}/"));
        let new = (!draw.one_in(3)).then_some(text);
        let result = write(
            cluster,
            node,
            "databases",
            new.as_deref().map(str::as_bytes),
        );
        if new.is_none() && value.is_none() {
            assert_eq!(result, Err(WriteError::Absent.into()));
            continue;
        }
        value = new;
        for node in &cluster.nodes {
            let register = node.coordinator.register("databases").unwrap();
            assert_eq!(
                register.value.as_deref(),
                value.as_deref().map(str::as_bytes)
            );
            assert_eq!(result, Ok(Outcome::Applied(register.version)));
            let layout = node.coordinator.gossip().database_layout().to_string();
            assert!(
                value
                    .as_ref()
                    .is_none_or(|it| it.replace("1-1", "1") == layout)
            );
        }
    }
    assert_eq!([1, 2].map(|it| remove(cluster, 0, it)), [Ok(()), Ok(())]);
    assert_eq!(
        remove(cluster, 0, 0).err(),
        value.map(|_| RequestError::RegistersNeedVoters)
    );
}
