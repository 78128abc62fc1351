//! The clients and migrations that wait until the voters have committed a change.

use std::collections::BTreeMap;

use shoal_coordinator::{RequestError, RequestId, VoterEvent};
use shoal_gossip::Authority;
use shoal_migration::{MigrationId, Plan};

use super::{ControlEvent, ControlPlane, Decision};
use crate::data_plane::LogLevel;
use crate::messages::{Ticket, ToData};

#[derive(Debug)]
pub(super) enum Waiter {
    /// A client, which receives `OK` or an error.
    Client(Ticket),
    /// An import that takes over its slots.
    Import(Box<Plan>),
    /// An export that must not resume writes while its target can still take over.
    Fence(MigrationId),
}

/// The coordinator bounds the number of requests.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    by_request: BTreeMap<RequestId, Waiter>,
    /// Whether the data plane waits for `ToData::MayReceiveSlots(false)`.
    keeps_imports: bool,
}

impl Waiters {
    pub(super) fn insert(&mut self, request: RequestId, waiter: Waiter) {
        self.by_request.insert(request, waiter);
    }
}

impl ControlPlane {
    /// Keeps the data plane from discarding an import whose takeover was undecided when the
    /// previous process ended. Call this at startup, before the first view is sent.
    pub(super) fn await_earlier_proposal(&mut self) {
        if self.coordinator.may_receive_slots() || self.coordinator.may_have_missed_slots() {
            self.waiters.keeps_imports = true;
            self.barrier.send_to_data(ToData::MayReceiveSlots(true));
        }
    }

    pub(super) fn handle_voter_events(&mut self) {
        while let Some(event) = self.coordinator.poll_voter_event() {
            match event {
                VoterEvent::Completed(request, result) => self.complete(request, result),
                VoterEvent::Written(request, outcome) => self.end_register_write(request, outcome),
                VoterEvent::AuthorityChanged => self.report_voters(),
                VoterEvent::NewestCopyChosen => {
                    let text = "No copy is provably complete. Promoting the newest copy, which is \
                                on this node. Acknowledged writes may be lost";
                    self.log(LogLevel::Warning, text.into());
                    self.events
                        .push_back(ControlEvent::Decided(Decision::NewestCopy));
                }
                VoterEvent::RecordRefused => {
                    let text = "Not joining a cluster with voters, because this node knows other slot owners. \
                                If this persists, run CLUSTER RESET on this node, and then CLUSTER MEET";
                    self.log(LogLevel::Warning, text.into());
                }
                _ => {}
            }
        }
        let keeps_imports = self.coordinator.may_have_missed_slots()
            || (self.waiters.keeps_imports && self.coordinator.may_receive_slots());
        if core::mem::replace(&mut self.waiters.keeps_imports, keeps_imports) != keeps_imports {
            self.send_to_data(ToData::MayReceiveSlots(keeps_imports));
        }
    }

    fn complete(&mut self, request: RequestId, result: Result<(), RequestError>) {
        match self.waiters.by_request.remove(&request) {
            Some(Waiter::Client(ticket)) => self.reply(ticket, result.map_err(Into::into)),
            Some(Waiter::Import(plan)) => self.end_import(&plan, result.map_err(Into::into)),
            Some(Waiter::Fence(id)) if result.is_ok() => {
                self.send_to_data(ToData::TargetFenced(id))
            }
            // Voter mode has ended, so the fence needs an epoch instead.
            Some(Waiter::Fence(id)) => self.fence_target(id),
            None => {}
        }
    }

    fn report_voters(&mut self) {
        let authority = self.gossip().authority();
        let voters = authority.voters().unwrap_or_default().to_vec();
        let text = match authority {
            Authority::Gossip => "Voter mode is off: the primaries with slots vote".into(),
            Authority::Record(_) => {
                let ids: Vec<&str> = voters.iter().map(|id| id.as_str()).collect();
                format!("The voters are {}", ids.join(", "))
            }
            _ => "Turning voter mode on: no slot changes its owner meanwhile".into(),
        };
        self.notice(text);
        self.send_to_data(ToData::Voters(voters));
    }
}
