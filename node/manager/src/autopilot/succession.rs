//! Keeps a node that has returned empty from counting as ready until it has replaced its former ID.
//!
//! A rolling restart without volumes would otherwise wipe the next voter, or the last copy of a
//! shard. A new node does not learn of all failed members, so it asks the leader.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_config::info_fields::{CLUSTER_AWAITS_AUTOPILOT, CLUSTER_REPLACES};
use shoal_config::options;
use shoal_core::management::ManagerCommand;
use shoal_resp::Frame;
use shoal_slots::{Instant, NodeId, Role};

use super::facts::{self, AddressBook};
use crate::context::Context;
use crate::health::HealthChecks;
use crate::links::{Call, Channel, Response};
use crate::output::Id;
use crate::service::Input;

/// `CLUSTER MANAGER PREDECESSOR id` returns another member with the name of the node `id`: nothing,
/// or its ID and 1 if it has failed. With the further argument [`OR_SILENT`], a single 1 takes the place
/// of nothing while any member has not replied since `id` has joined.
pub(super) const ASK: &[u8] = b"PREDECESSOR";
const OR_SILENT: &[u8] = b"OR-SILENT";
const PURPOSE: &str = "autopilot succession";
const INTERVAL: Duration = Duration::from_millis(500);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of node timeouts after which a member with the same name is evidently running.
const NODE_TIMEOUTS: u32 = 3;
/// The number of node timeouts within which the autopilot moves the vote of a failed voter, if it can.
const VOTE_TIMEOUTS: u32 = 6;
/// The time within which the autopilot places a new node, unless something else keeps it from that.
const PLACEMENT_TIME: Duration = Duration::from_secs(120);
const UNCHECKED: &str = "Checking whether this new node replaces a failed member";
const NEEDED: &str =
    "This new node waits for all members to reply, or to take the place of a failed one";

#[derive(Default)]
pub(super) struct Succession {
    /// The ID with which this node has joined.
    joined_as: Option<NodeId>,
    check: Option<Check>,
    is_on: bool,
}

struct Check {
    began: Instant,
    /// The member that this node is to replace, once a voter has named one.
    predecessor: Option<NodeId>,
    /// The voters that have replied that no other member has the name of this node.
    answered: BTreeSet<NodeId>,
    /// The pending call, or the time of the next one.
    call: Result<Id, Instant>,
}

impl Succession {
    pub(super) fn info(&self, fields: &mut Vec<(&'static str, String)>) {
        let Some(check) = self.check.as_ref().filter(|_| self.is_on) else {
            return;
        };
        let unnamed = if check.answered.is_empty() {
            UNCHECKED
        } else {
            NEEDED
        };
        let reason = check.predecessor.map_or(unnamed.into(), |id| {
            format!("This node has yet to replace the member {id}")
        });
        fields.push((CLUSTER_AWAITS_AUTOPILOT, reason));
        // A leader that has joined after the predecessor lost its address has no other evidence.
        fields.extend((check.predecessor).map(|id| (CLUSTER_REPLACES, id.to_string())));
    }

    pub(super) fn timeout(&self) -> Option<Instant> {
        self.check.as_ref().filter(|_| self.is_on)?.call.err()
    }

    pub(super) fn handle(&mut self, cx: &mut Context, input: &Input) {
        match input {
            Input::Changed => self.note_facts(cx),
            Input::Response(id, response) => {
                if let Some(check) = self.check.take_if(|it| it.call == Ok(*id)) {
                    self.check = check.after(cx, response);
                }
            }
            _ => {}
        }
        if self.timeout().is_some_and(|at| at <= cx.now)
            && let Some(check) = &mut self.check
        {
            check.ask(cx);
        }
    }

    fn note_facts(&mut self, cx: &Context) {
        self.is_on = cx.config.read(options::CLUSTER_AUTOPILOT);
        let (me, view) = (cx.my_id(), &cx.facts.view);
        if cx.facts.record.is_none() {
            (self.joined_as, self.check) = (None, None);
        } else if self.joined_as.replace(me) != Some(me) {
            let is_empty = view.my_role() == Role::Primary && view.my_slots().is_empty();
            let is_new = is_empty && cx.facts.voters().all(|id| id != me);
            self.check = is_new.then_some(Check {
                began: cx.now,
                predecessor: None,
                answered: BTreeSet::new(),
                call: Err(cx.now),
            });
        }
    }
}

impl Check {
    fn ask(&mut self, cx: &mut Context) {
        let me = cx.my_id();
        // This node may have become the leader by taking the vote, and knows the fewest members.
        let mut voters = cx.facts.online_voters.iter().filter(|id| **id != me);
        let voter = voters
            .clone()
            .find(|id| self.awaits(cx, **id))
            .or(voters.next());
        let voter = voter.copied().or(facts::leader(&cx.facts));
        let call =
            Call::new(REPLY_TIMEOUT).with(&[b"CLUSTER", b"MANAGER", ASK, me.as_bytes(), OR_SILENT]);
        let purpose = PURPOSE;
        self.call = match voter.and_then(|id| cx.target_of(id)) {
            Some(target) => Ok(cx.call(Channel { purpose, target }, call)),
            None => Err(cx.now + INTERVAL),
        };
    }

    /// Returns the check, unless `response` shows that there is no member to replace.
    fn after(mut self, cx: &Context, response: &Response) -> Option<Self> {
        self.call = Err(cx.now + INTERVAL);
        // A former ID of this node can be a voter that is still listed at this node's address.
        let replies = response.as_ref().ok();
        let replies = replies.filter(|it| it.node != Some(cx.my_id()));
        let patience = cx.config.cluster_node_timeout() * NODE_TIMEOUTS;
        match replies.and_then(|it| it.frames.first()?.as_items()) {
            Some(silent @ ([] | [_])) => {
                self.predecessor = None;
                if replies
                    .and_then(|it| it.node)
                    .is_some_and(|id| self.answered.insert(id))
                {
                    self.call = Err(cx.now);
                }
                return self.is_needed(cx, !silent.is_empty()).then_some(self);
            }
            Some([_, Frame::Integer(0)]) if cx.now.since(self.began) >= patience => return None,
            Some([id, _]) => {
                self.predecessor = id.as_bytes().and_then(|it| NodeId::parse(it).ok());
            }
            _ => {}
        }
        Some(self)
    }

    /// Returns whether this node has yet to learn that `voter` runs. A voter that has only just failed
    /// still counts as online.
    fn awaits(&self, cx: &Context, voter: NodeId) -> bool {
        voter != cx.my_id()
            && !self.answered.contains(&voter)
            && cx.now.since(self.began) < cx.config.cluster_node_timeout() * VOTE_TIMEOUTS
    }

    /// Returns whether this node may yet take the vote of a failed member with another name, or its
    /// place in a shard.
    fn is_needed(&self, cx: &Context, is_member_silent: bool) -> bool {
        let view = &cx.facts.view;
        let is_unplaced = view.my_role() == Role::Primary
            && view.my_slots().is_empty()
            && cx.now.since(self.began) < PLACEMENT_TIME
            && !cx.config.read(options::CLUSTER_ARBITER);
        is_member_silent && is_unplaced
            || cx
                .facts
                .voters()
                .any(|id| self.awaits(cx, id) || id == cx.my_id() && is_unplaced)
    }
}

/// Executes [`ASK`].
pub(super) fn answer(
    cx: &mut Context,
    command: &ManagerCommand,
    addresses: &AddressBook,
    health: &HealthChecks,
) {
    let id = command.args.get(1).and_then(|it| NodeId::parse(it).ok());
    let is_voter = cx.facts.voters().any(|id| id == cx.my_id());
    let asker = id.and_then(|id| cx.facts.view.find(&id));
    let Some(asker) = asker.filter(|_| is_voter).map(|it| addresses.name(it.1)) else {
        let text = "TRYAGAIN This node is no voter, or does not know that node";
        return cx.reply(command, |out| out.error(text));
    };
    let nodes = cx.facts.view.nodes().iter().filter(|it| it.id != asker.id);
    let namesakes = nodes.filter(|it| asker.has_name_of(&addresses.name(it)));
    let (failed, running): (Vec<_>, Vec<_>) =
        namesakes.partition(|it| it.failing || it.suspected || !it.has_address());
    let found = match (&failed[..], &running[..]) {
        ([old, ..], []) => Some((old.id, true)),
        (_, [old]) => Some((old.id, false)),
        _ => None,
    };
    let is_silent = command.args.get(2).is_some_and(|it| it == OR_SILENT)
        && health.misses_member_since(asker.id);
    cx.reply(command, |out| match found {
        Some((id, has_failed)) => {
            out.array(2);
            out.bulk(id.as_bytes());
            out.integer(has_failed.into());
        }
        None if is_silent => {
            out.array(1);
            out.integer(1);
        }
        None => out.array(0),
    });
}
