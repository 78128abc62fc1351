//! `CLUSTER RESETVOTERS` with new voters: the recovery from a lost majority in one durable step.

use alloc::collections::BTreeMap;

use shoal_gossip::Gossip;
use shoal_record::{Agreement, Phase, Record, Token};
use shoal_slots::{NodeId, Now};

use super::founding;
use super::request::RequestError;
use super::voter_changes::usable_voters;
use crate::coordinator::Coordinator;
use crate::input::CommandError;

impl Coordinator {
    /// Replaces voters that have lost their majority with `nodes`, without their agreement. The new
    /// record lacks the registers named in `discarded`, and is otherwise unchanged. Every member
    /// adopts it on contact. Does nothing if `nodes` are the voters already.
    ///
    /// # Errors
    /// Returns an error if this node has no enabled record, if a majority of the voters are
    /// reachable, if a new voter is not, or if a reachable member has a later version of the record.
    pub fn reset_voters(
        &mut self,
        now: Now,
        nodes: &[&str],
        discarded: &[&str],
    ) -> Result<(), RequestError> {
        self.now = now;
        let gossip = &self.gossip;
        let voters = self.voters.as_mut().ok_or(RequestError::NotSupported)?;
        let agreement = &mut voters.agreement;
        let record = agreement.record().filter(|_| agreement.is_bound());
        let record = record.filter(|record| record.phase() == Phase::Enabled);
        let record = record.ok_or(RequestError::NothingToReset)?;
        let voter = |node: &&str| new_voter(gossip, agreement, record, node);
        let new = nodes.iter().map(voter);
        let new = new.collect::<Result<BTreeMap<_, _>, _>>()?;
        if new == *record.voters() {
            return Ok(());
        }
        if usable_voters(gossip, agreement).len() * 2 > record.voters().len() {
            return Err(RequestError::HasMajority);
        }
        // The new record would undo a change that such a member has acted on.
        let own = agreement.status().position;
        let is_ahead = |id| (agreement.status_of(id)).is_some_and(|status| status.position > own);
        if founding::members(gossip).any(|peer| peer.is_alive() && is_ahead(&peer.id)) {
            return Err(RequestError::MemberNotReady);
        }
        let unix_secs = u32::try_from(now.unix().secs()).unwrap_or(u32::MAX);
        agreement.reset(new, discarded, unix_secs)?;
        Ok(())
    }
}

/// Returns the ID and the token of `node`, if it is reachable and has `record`.
fn new_voter(
    gossip: &Gossip,
    agreement: &Agreement,
    record: &Record,
    node: &str,
) -> Result<(NodeId, Token), RequestError> {
    let peer = gossip.expect_node(node).map_err(CommandError::from)?;
    founding::check_member(gossip, peer)?;
    let status = agreement
        .status_of(&peer.id)
        .filter(|status| status.is_bound && status.position.is_some_and(|at| at.id == record.id()));
    Ok((peer.id, status.ok_or(RequestError::MemberNotReady)?.token))
}
