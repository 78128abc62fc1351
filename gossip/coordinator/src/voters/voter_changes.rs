//! The steps of `CLUSTER ADDVOTER` and `CLUSTER DELVOTER`.

use alloc::boxed::Box;
use alloc::vec::Vec;

use shoal_gossip::{Gossip, Peer};
use shoal_record::{Agreement, Change, InvalidRecord, Record};
use shoal_slots::{NodeId, SyncOptions};

use super::founding;
use super::goal::{Step, StepResult};
use super::request::RequestError;

pub(super) fn found(
    gossip: &Gossip,
    agreement: &Agreement,
    voters: &[NodeId],
    nonce: u64,
    seed: SyncOptions,
) -> StepResult {
    let position = agreement.status().position;
    if position.is_some_and(|position| position.id.nonce == nonce) {
        return Err(RequestError::Disagreement);
    }
    // A member with an active record either sends that record, or learns that it is disabled.
    let is_pending = |id: &NodeId| agreement.status_of(id).is_none_or(|it| it.is_active);
    let members = founding::members(gossip).map(|peer| peer.id);
    let pending: Vec<NodeId> = members.filter(is_pending).collect();
    if !pending.is_empty() {
        return Ok(Step::Probe(pending));
    }
    let record = founding::first_record(gossip, agreement, voters, nonce)?;
    let record = match agreement.abandoned_record() {
        Some(abandoned) => record.succeeding(abandoned),
        None => record.with_sync_options(seed),
    };
    let sync_options = record.sync_options();
    if sync_options != SyncOptions::default() {
        founding::check_sync_support(gossip)?;
    }
    if sync_options.read_lease_ms > 0 {
        founding::check_lease_support(gossip)?;
    }
    Ok(Step::Found(Box::new(record)))
}

pub(super) fn enable(agreement: &Agreement, record: &Record) -> Step {
    let awaited: Vec<NodeId> = agreement.awaited_members().copied().collect();
    let mut positions = awaited
        .iter()
        .filter_map(|it| agreement.status_of(it)?.position);
    if positions.any(|position| position.id == record.id()) {
        // A member has the record, but has not accepted it.
        Step::Propose(Change::Disable)
    } else if awaited.is_empty() {
        Step::Propose(Change::Enable)
    } else {
        Step::Probe(awaited)
    }
}

/// Adds the next missing voter. A voter that has lost its token is removed first.
pub(super) fn add_voter(
    gossip: &Gossip,
    agreement: &Agreement,
    record: &Record,
    nodes: &[NodeId],
) -> StepResult {
    for node in nodes {
        let status = agreement.status_of(node);
        let status = status.filter(|it| it.position.is_some_and(|at| at.id == record.id()));
        return Ok(match (record.voters().get(node), status) {
            (_, Some(status)) if !status.is_active => return Err(RequestError::WasReset(*node)),
            (Some(token), Some(status)) if *token != status.token => {
                remove_voter(gossip, agreement, record, *node)?
            }
            (Some(_), _) => continue,
            (None, _) if record.voters().len() == Record::MAX_VOTERS => {
                return Err(InvalidRecord::VoterCount.into());
            }
            // A voter that cannot store copies could block every change, including its removal.
            (None, Some(_)) if !founding::supports_registers_of(gossip, record, *node) => {
                return Err(RequestError::MemberLacksRegisterSupport(*node));
            }
            (None, Some(_)) if !founding::supports_leases_of(gossip, record, *node) => {
                return Err(RequestError::MemberLacksLeaseSupport(*node));
            }
            (None, Some(status)) => Step::Propose(Change::AddVoter(*node, status.token)),
            (None, None) => Step::Probe(Vec::from([*node])),
        });
    }
    Ok(Step::Done)
}

/// Removes a voter once a majority of the others have reported their status.
///
/// A leader cannot withdraw a copy that it has stored. If the new majority were unreachable, the
/// removal would block every later change, including failovers.
pub(super) fn remove_voter(
    gossip: &Gossip,
    agreement: &Agreement,
    record: &Record,
    node: NodeId,
) -> StepResult {
    if !record.voters().contains_key(&node) {
        return Ok(Step::Done);
    }
    let others: Vec<&NodeId> = record.voters().keys().filter(|it| **it != node).collect();
    if others.is_empty() && record.has_sync_sets() {
        return Err(RequestError::SyncNeedsVoters);
    }
    if others.is_empty() && record.register_names().next().is_some() {
        return Err(RequestError::RegistersNeedVoters);
    }
    if others.is_empty() {
        return Ok(Step::Propose(Change::Disable));
    }
    let quorum = others.len() / 2 + 1;
    let usable = others
        .into_iter()
        .filter(|it| may_vote(gossip, agreement, it));
    let (confirmed, silent): (Vec<NodeId>, Vec<NodeId>) =
        usable.partition(|it| agreement.status_of(it).is_some());
    if confirmed.len() >= quorum {
        Ok(Step::Propose(Change::RemoveVoter(node)))
    } else if confirmed.len() + silent.len() >= quorum {
        Ok(Step::Probe(silent))
    } else {
        Err(RequestError::WouldLoseMajority(node))
    }
}

/// Returns whether a voter is known to have lost its token, or to have abandoned the record.
pub(super) fn has_lost_state(agreement: &Agreement, voter: &NodeId) -> bool {
    let known = agreement.record().zip(agreement.status_of(voter));
    known.is_some_and(|(record, status)| {
        let has_record = status.position.is_some_and(|at| at.id == record.id());
        has_record && !status.is_active || !record.is_voter(voter, status.token)
    })
}

/// Returns the voters that may be able to lead, in the order in which to try them. Every node
/// starts with the last leader and continues in ID order, so that concurrent requests rarely cause
/// competing elections.
pub(super) fn usable_voters(gossip: &Gossip, agreement: &Agreement) -> Vec<NodeId> {
    let Some(record) = agreement.record() else {
        return Vec::new();
    };
    let mut voters: Vec<NodeId> = record.voters().keys().copied().collect();
    voters.retain(|voter| may_vote(gossip, agreement, voter));
    voters.sort_by_key(|voter| record.leader() != Some(*voter));
    voters
}

/// Returns `false` if a voter is known to be unable to vote now.
fn may_vote(gossip: &Gossip, agreement: &Agreement, voter: &NodeId) -> bool {
    gossip.node(voter).is_some_and(Peer::is_alive) && !has_lost_state(agreement, voter)
}
