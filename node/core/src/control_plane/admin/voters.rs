//! `CLUSTER ADDVOTER`, `DELVOTER`, `RESETVOTERS`, `VOTERS`, `CONFIG-SET` and `FAILOVER UNCLEAN`.

use shoal_coordinator::shoal_record::Phase;
use shoal_coordinator::{SyncView, Voters};
use shoal_gossip::Gossip;
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::NodeId;

use super::CommandError;
use crate::control_plane::ControlPlane;
use crate::control_plane::waiters::Waiter;
use crate::data_plane::LogLevel;
use crate::management::LOCK_REGISTER;
use crate::messages::{Ticket, ToData, VoterRequest};

/// The registers that a reset of the voters discards. Only the lost nodes may have the document that
/// `settings` names, so the members agree again on the newest one that they have. The topology lock
/// may belong to a lost node, and the rest of the recovery needs it.
const DISCARDED_REGISTERS: [&str; 2] = ["settings", LOCK_REGISTER];

impl ControlPlane {
    pub(in crate::control_plane) fn handle_voter_request(
        &mut self,
        ticket: Ticket,
        version: Version,
        request: &VoterRequest,
    ) {
        let submitted = match request {
            VoterRequest::Add(nodes) => {
                let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
                self.coordinator.add_voters(self.now, &nodes)
            }
            VoterRequest::Remove(node) => match self.clear_registers_for_removal(node) {
                Ok(()) => self.coordinator.remove_voter(self.now, node),
                Err(text) => return self.reply(ticket, Err(CommandError(text.into()))),
            },
            VoterRequest::SetOption(option) => {
                self.coordinator.set_cluster_option(self.now, *option)
            }
            VoterRequest::FailoverUnclean => {
                let request = self.coordinator.fail_over_unclean(self.now);
                if request.is_ok() {
                    let text = "Unclean failover requested. Acknowledged writes may be lost";
                    self.log(LogLevel::Warning, text.into());
                    if self
                        .coordinator
                        .sync_view()
                        .is_some_and(is_outside_sync_set)
                    {
                        let text = "This node is not in the last sync set, so its data may be much \
                                    older than that of the members, which it will replace";
                        self.log(LogLevel::Warning, text.into());
                    }
                }
                request
            }
            VoterRequest::Reset => {
                self.coordinator.abandon_voters(self.now);
                self.finish_call();
                return self.reply(ticket, Ok(()));
            }
            VoterRequest::Replace(nodes) => {
                let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
                let result =
                    (self.coordinator).reset_voters(self.now, &nodes, &DISCARDED_REGISTERS);
                if result.is_ok() {
                    let text = format!("The voters were reset to {}", nodes.join(", "));
                    self.log(LogLevel::Warning, text);
                }
                self.finish_call();
                return self.reply(ticket, result.map_err(CommandError::from));
            }
            VoterRequest::List => {
                let mut reply = Vec::new();
                let mut out = ReplyWriter::new(&mut reply, version);
                write_voters(self.gossip(), self.coordinator.voters(), &mut out);
                return self.send_to_data(ToData::AdminReply { ticket, reply });
            }
        };
        match submitted {
            Ok(request) => self.waiters.insert(request, Waiter::Client(ticket)),
            Err(error) => self.reply(ticket, Err(error.into())),
        }
    }
}

/// Returns whether a registered sync set lacks this node, in any incarnation.
fn is_outside_sync_set(view: &SyncView) -> bool {
    let members = view.shard.as_ref().map(|shard| &shard.members);
    members.is_some_and(|it| !it.is_empty() && !it.contains_key(&view.myself))
}

/// Returns the `health` field of a voter.
pub(in crate::control_plane) fn health(
    gossip: &Gossip,
    voters: &Voters,
    id: &NodeId,
) -> &'static str {
    match gossip.node(id) {
        _ if voters.has_lost_state(id) => "lost",
        Some(peer) if peer.is_alive() => "online",
        Some(peer) if peer.is_suspected() => "pfail",
        _ => "fail",
    }
}

fn write_voters(gossip: &Gossip, voters: Option<&Voters>, out: &mut ReplyWriter<'_>) {
    let state = voters.and_then(|voters| Some((voters, voters.agreement().record()?)));
    let record = state.map(|(_, record)| record);
    let stamp = record.map(|record| record.stamp());
    let integer = |number: Option<u64>| i64::try_from(number.unwrap_or(0)).unwrap_or(i64::MAX);
    out.map(6);
    out.bulk(b"mode");
    out.bulk(match record.map(|record| record.phase()) {
        Some(Phase::Enabling) => b"enabling",
        _ if gossip.authority().voters().is_some() => b"on",
        _ => b"off",
    });
    out.bulk(b"term");
    out.integer(integer(stamp.map(|stamp| stamp.term)));
    out.bulk(b"version");
    out.integer(integer(stamp.map(|stamp| stamp.version)));
    out.bulk(b"leader");
    match record.and_then(|record| record.leader()) {
        Some(leader) => out.bulk(leader.as_bytes()),
        None => out.null(),
    }
    out.bulk(b"voters");
    out.array(record.map_or(0, |record| record.voters().len()));
    if let Some((voters, record)) = state {
        for id in record.voters().keys() {
            out.map(2);
            out.bulk(b"id");
            out.bulk(id.as_bytes());
            out.bulk(b"health");
            out.bulk(health(gossip, voters, id).as_bytes());
        }
    }
    let is_arbiter = |id: &NodeId| {
        let is_me = *id == gossip.my_id() && gossip.config().arbiter;
        is_me || gossip.node(id).is_some_and(|peer| peer.arbiter)
    };
    let arbiters: Vec<NodeId> = gossip.nodes().map(|it| it.id).filter(is_arbiter).collect();
    out.bulk(b"arbiters");
    out.array(arbiters.len());
    arbiters.iter().for_each(|id| out.bulk(id.as_bytes()));
}
