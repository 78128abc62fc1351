//! Health checks, which find a member that answers on the cluster bus but serves badly.
//!
//! Each voter asks one question of every member: would small writes through it have been late? The
//! member reports the delays that it knows of, and the voter adds those of the check itself. A voter
//! *quarantines* a member that keeps failing while another could do better: it reports that member
//! as failing. If most voters do, the member is failed over and replaced like a dead one.

mod member;
mod offsets;
mod verdict;
mod window;

use std::collections::{BTreeMap, BTreeSet};

use shoal_config::options;
use shoal_core::LogLevel;
use shoal_core::management::FromManager;
use shoal_observer::Info;
use shoal_slots::{Instant, NodeId, Rejection, ViewNode};

use crate::context::Context;
use crate::links::{Call, CallError, Channel, Response};
use crate::output::{Id, Output};
use crate::service::Input;
use member::{Check, Member, Outcome};
use verdict::{Evidence, Verdict};
use window::{Cause, Timing};

const PURPOSE: &str = "health check";
/// The number of rounds of checks per part of the window for members that have delays or take
/// writes. The others are checked once, so that an idle cluster uses little CPU time.
const CLOSE_ROUNDS: u32 = 10;
/// The number of parts of the window after which a check opens a new connection.
const CONNECTION_PARTS: u32 = 3;

#[derive(Default)]
pub(crate) struct HealthChecks {
    members: BTreeMap<NodeId, Member>,
    calls: BTreeMap<Id, (NodeId, Check)>,
    /// The time at which the connection to each member was opened.
    connected_at: BTreeMap<NodeId, Instant>,
    /// The members whose recent checks were late.
    delayed: BTreeSet<NodeId>,
    /// The time of the next check of all members.
    next_round: Option<Instant>,
    /// The time of the next check of the `delayed` members, of those they are compared with, and of the
    /// primaries that take writes.
    next_close_round: Option<Instant>,
    verdict: Verdict,
    has_disk_news: bool,
}

impl HealthChecks {
    pub(crate) fn timeout(&self) -> Option<Instant> {
        self.next_round
            .into_iter()
            .chain(self.next_close_round)
            .min()
    }

    pub(crate) fn handle(&mut self, cx: &mut Context, input: &Input) {
        match input {
            Input::Changed => {
                self.update_members(cx);
                self.update_verdict(cx);
            }
            Input::Response(call, response) => {
                if let Some((id, check)) = self.calls.remove(call) {
                    self.record(cx, id, check, response);
                }
            }
            Input::Timeout if self.timeout().is_some_and(|at| at <= cx.now) => {
                self.update_verdict(cx);
                self.start_round(cx);
            }
            _ => {}
        }
    }

    /// Returns whether a member's disk has failed or recovered since the last call.
    pub(crate) const fn take_disk_news(&mut self) -> bool {
        core::mem::replace(&mut self.has_disk_news, false)
    }

    /// Returns whether another member has not replied since `newcomer` has joined.
    pub(crate) fn misses_member_since(&self, newcomer: NodeId) -> bool {
        let joined = self.members.get(&newcomer).map(|member| member.since);
        let mut members = self.members.iter();
        members.any(|(id, member)| *id != newcomer && member.replied_at < joined)
    }

    fn update_members(&mut self, cx: &Context) {
        let mut old = core::mem::take(&mut self.members);
        let is_voter = cx.facts.voters().any(|id| id == cx.my_id());
        for node in cx.facts.view.nodes().iter().filter(|_| is_voter) {
            let mut member = old.remove(&node.id).unwrap_or_else(|| {
                self.next_round = Some(cx.now);
                Member::new(cx.now)
            });
            let primary = node.primary.and_then(|index| cx.facts.view.node(index));
            member.set_primary(cx.now, primary.map(|primary| primary.id));
            self.members.insert(node.id, member);
        }
        for id in old.keys() {
            self.connected_at.remove(id);
            self.delayed.remove(id);
        }
        self.next_round.take_if(|_| self.members.is_empty());
    }

    fn start_round(&mut self, cx: &mut Context) {
        let timing = Timing::new(cx.config.cluster_node_timeout());
        let is_full = self.next_round.is_some_and(|at| at <= cx.now);
        if is_full {
            self.next_round = Some(cx.now + timing.part);
        }
        let is_close = !self.delayed.is_empty() || self.verdict.quarantined.is_some();
        let mut members = self.members.values();
        let has_writes = members.any(|member| member.is_writing_primary(cx.now, &timing));
        self.next_close_round =
            (is_close || has_writes).then(|| cx.now + timing.part / CLOSE_ROUNDS);
        let facts = cx.facts.clone();
        let shard_of = |node: &ViewNode| {
            let primary = node.primary.and_then(|index| facts.view.node(index));
            primary.unwrap_or(node).id
        };
        let delayed = self.delayed.iter().filter_map(|id| facts.view.find(id));
        let shards = BTreeSet::from_iter(delayed.map(|(_, node)| shard_of(node)));
        let pending = BTreeSet::from_iter(self.calls.values().map(|(id, _)| *id));
        for node in facts.view.nodes() {
            // A comparison is fair only among members that are checked in the same way.
            let is_compared = is_close
                && (shards.contains(&shard_of(node)) || facts.voters().any(|id| id == node.id));
            // Rare checks would take long to meet the first lost packet.
            let is_due = |member: &Member| {
                is_full || is_compared || member.is_writing_primary(cx.now, &timing)
            };
            if self.members.get(&node.id).is_some_and(is_due) && !pending.contains(&node.id) {
                let owns_slots = (facts.record.as_ref())
                    .is_some_and(|record| record.shards().contains_key(&node.id));
                self.check(cx, node.id, is_compared || owns_slots, &timing);
            }
        }
    }

    /// Sends a check. With `tries_connecting`, the member must accept a new connection at times.
    fn check(&mut self, cx: &mut Context, id: NodeId, tries_connecting: bool, timing: &Timing) {
        let Some(target) = cx.target_of(id) else {
            return;
        };
        let channel = Channel {
            purpose: PURPOSE,
            target,
        };
        let is_old = |at: &Instant| cx.now.since(*at) >= timing.part * CONNECTION_PARTS;
        if tries_connecting && id != cx.my_id() && self.connected_at.get(&id).is_some_and(is_old) {
            cx.disconnect(channel);
        }
        let check = Check {
            began: cx.now,
            opens_connection: !cx.links.is_open(channel),
        };
        if check.opens_connection {
            self.connected_at.insert(id, cx.now);
        }
        // Four checks that time out then span more than three parts.
        let call = Call::new(timing.part * 4 / 5).with(&[b"INFO", b"health"]);
        self.calls.insert(cx.call(channel, call), (id, check));
    }

    fn record(&mut self, cx: &mut Context, id: NodeId, check: Check, response: &Response) {
        let Some(member) = self.members.get_mut(&id) else {
            return;
        };
        let timing = Timing::new(cx.config.cluster_node_timeout());
        let replies = response.as_ref().ok();
        let replies = replies.filter(|replies| replies.node.is_none_or(|node| node == id));
        let frame = replies.and_then(|replies| replies.frames.first());
        let info = frame
            .filter(|frame| frame.as_error().is_none())
            .map(Info::from);
        let is_rejection = |text: &str| Rejection::parse(text.as_bytes()) == Some(Rejection::Busy);
        // A node that is blocked for longer replies `BUSY`, or is flagged on the cluster bus.
        let script_time = cx.config.read(options::BUSY_REPLY_THRESHOLD);
        let patience = timing
            .node_timeout
            .saturating_add(script_time.max(timing.node_timeout));
        let outcome = match (&info, response) {
            (Some(info), _) => Outcome::Reply(info),
            (_, Err(CallError::NotConnected(_))) => Outcome::NoConnection,
            (_, Err(CallError::Unreachable(text))) if !is_rejection(text) => {
                Outcome::NoReply(patience)
            }
            _ => Outcome::Error,
        };
        let was_disk_failing = member.is_disk_failing;
        member.record(cx.now, check, outcome, &timing);
        member.replied_at = replies.map(|_| cx.now).or(member.replied_at);
        self.has_disk_news |= member.is_disk_failing != was_disk_failing;
        let is_failed = cx
            .facts
            .view
            .find(&id)
            .is_some_and(|(_, node)| node.failing);
        if is_failed && member.is_unanswered() && self.verdict.quarantined != Some(id) {
            member.excuse(cx.now);
        }

        if member.is_unanswered() || !member.window.has_recovered(cx.now, &timing) {
            self.delayed.insert(id);
            self.next_close_round.get_or_insert(cx.now);
        } else {
            self.delayed.remove(&id);
        }
    }

    fn update_verdict(&mut self, cx: &mut Context) {
        let (old, timing) = (
            self.verdict.quarantined,
            Timing::new(cx.config.cluster_node_timeout()),
        );
        self.verdict.update(&Evidence {
            now: cx.now,
            timing,
            facts: &cx.facts,
            members: &self.members,
        });
        let new = self.verdict.quarantined;
        if old == new {
            return;
        }
        cx.outbox.push(Output::Node(FromManager::Quarantine(new)));
        if let Some(id) = old {
            cx.log(
                LogLevel::Notice,
                format!("Node {id} is no longer quarantined"),
            );
        }
        if let Some((id, member)) = new.and_then(|id| self.members.get_key_value(&id)) {
            let [unreachable, lost] = [Cause::Unreachable, Cause::Lost]
                .map(|cause| member.window.delay(cx.now, &timing, &[cause]).as_millis());
            let text = format!(
                "Node {id} is quarantined, and counts as failed until it recovers. In the last {} ms, \
                 its client port did not respond for {unreachable} ms, and it was frozen, restarting, \
                 waiting for its disk or unable to commit for {lost} ms",
                timing.window().as_millis()
            );
            cx.log(LogLevel::Warning, text);
        }
    }
}
