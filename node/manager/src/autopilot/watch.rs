//! Health checks, which find a member that answers on the cluster bus but cannot serve.
//!
//! Each voter checks all members, and each other replica its primary. A node that finds exactly one
//! broken member *quarantines* it: it reports that member as failing. If most voters do, the member
//! is failed over and replaced like a dead one.

use std::collections::BTreeMap;

use shoal_config::info_fields::LIMITS_ACTING_MS;
use shoal_config::options;
use shoal_core::LogLevel;
use shoal_core::management::FromManager;
use shoal_observer::Info;
use shoal_slots::{Instant, NodeId, ViewNode};

use super::symptoms::{Outcome, Symptoms};
use crate::context::Context;
use crate::links::{Call, CallError, Channel, Response};
use crate::output::{Id, Output};
use crate::service::Input;

const PURPOSE: &str = "health check";
/// The number of node timeouts without a write after which a broken primary gives way to any replica.
const SERVING_TIMEOUTS: u32 = 6;

#[derive(Default)]
pub(super) struct Watch {
    members: BTreeMap<NodeId, Watched>,
    calls: BTreeMap<Id, NodeId>,
    next_round: Option<Instant>,
    quarantined: Option<NodeId>,
    has_disk_news: bool,
}

#[derive(Default)]
struct Watched {
    since: Instant,
    is_pending: bool,
    replied_at: Option<Instant>,
    is_disk_failing: bool,
    symptoms: Symptoms,
    /// The replication ID and offset in the last reply.
    position: Option<(String, u64)>,
    /// The last time at which the member has added to its replication stream.
    advanced_at: Option<Instant>,
}

impl Watched {
    fn record_replication(&mut self, now: Instant, info: &Info) -> Option<()> {
        let (id, offset) = (
            info.get("master_replid")?,
            info.number("master_repl_offset")?,
        );
        let old = self.position.replace((id.into(), offset))?;
        // A primary takes a new ID when it restarts, but a connected replica only when it synchronizes.
        let has_advanced = match old.0 == id {
            true => old.1 < offset,
            false => info.get("master_link_status") == Some("up"),
        };
        has_advanced.then(|| self.advanced_at = Some(now))
    }
}

impl Watch {
    pub(super) const fn timeout(&self) -> Option<Instant> {
        self.next_round
    }

    pub(super) fn handle(&mut self, cx: &mut Context, input: &Input) {
        match input {
            Input::Changed => {
                self.update_members(cx);
                self.update_quarantine(cx);
            }
            Input::Response(id, response) => {
                let has_news = self.record(cx, *id, response) == Some(true);
                if has_news {
                    self.update_quarantine(cx);
                }
            }
            Input::Timeout if self.next_round.is_some_and(|at| at <= cx.now) => {
                self.start_round(cx)
            }
            _ => {}
        }
    }

    /// Returns whether a member's disk has failed or recovered since the last call.
    pub(super) const fn take_disk_news(&mut self) -> bool {
        core::mem::replace(&mut self.has_disk_news, false)
    }

    /// Returns whether another member has not replied since `newcomer` has joined.
    pub(super) fn misses_member_since(&self, newcomer: NodeId) -> bool {
        let joined = self.members.get(&newcomer).map(|it| it.since);
        self.members
            .iter()
            .any(|(id, it)| *id != newcomer && it.replied_at < joined)
    }

    fn update_members(&mut self, cx: &Context) {
        let (view, mut old) = (&cx.facts.view, core::mem::take(&mut self.members));
        let is_on = cx.config.read(options::CLUSTER_AUTOPILOT) && cx.facts.record.is_some();
        let is_voter = cx.facts.voters().any(|id| id == cx.my_id());
        let is_watched =
            |it: &&ViewNode| is_on && (is_voter || is_replica_of(cx, view.me(), it.id));
        for node in view.nodes().iter().filter(is_watched) {
            let member = old.remove(&node.id).unwrap_or_else(|| {
                self.next_round = Some(cx.now);
                Watched {
                    since: cx.now,
                    ..Watched::default()
                }
            });
            self.members.insert(node.id, member);
        }
        self.next_round.take_if(|_| self.members.is_empty());
    }

    fn start_round(&mut self, cx: &mut Context) {
        let interval = cx.config.cluster_node_timeout() / 2;
        self.next_round = Some(cx.now + interval);
        for (id, member) in self.members.iter_mut().filter(|it| !it.1.is_pending) {
            let Some(target) = cx.target_of(*id) else {
                continue;
            };
            let call = Call::new(interval).with(&[b"INFO", b"server", b"stats", b"replication"]);
            let purpose = PURPOSE;
            self.calls
                .insert(cx.call(Channel { purpose, target }, call), *id);
            member.is_pending = true;
        }
    }

    /// Records the result of a check. Returns whether that may change the quarantine.
    fn record(&mut self, cx: &Context, call: Id, response: &Response) -> Option<bool> {
        let id = self.calls.remove(&call)?;
        let member = self.members.get_mut(&id)?;
        member.is_pending = false;
        let replies = response
            .as_ref()
            .ok()
            .filter(|it| it.node.is_none_or(|it| it == id));
        let info = replies.and_then(|it| it.frames.first()).map(Info::from);
        let field = |name| info.as_ref()?.get(name);
        let outcome = match (field("run_id"), response) {
            (Some(run_id), _) => Outcome::Reply(run_id),
            (_, Err(CallError::NotConnected(_))) => Outcome::NoConnection,
            (_, Err(CallError::Unreachable(_))) => Outcome::NoReply,
            _ => Outcome::Error,
        };
        if let Some(limits) = field(LIMITS_ACTING_MS) {
            let is_failing = Info::subfield(limits, "disk").is_some();
            self.has_disk_news |= member.is_disk_failing != is_failing;
            member.is_disk_failing = is_failing;
        }
        if let Some(info) = &info {
            member.record_replication(cx.now, info);
        }
        member.replied_at = replies.map(|_| cx.now).or(member.replied_at);
        member
            .symptoms
            .record(cx.now, outcome, cx.config.cluster_node_timeout());
        let is_quarantined = self.quarantined == Some(id);
        if !is_quarantined
            && !is_alive(cx.facts.view.find(&id)?.1)
            && member.symptoms.defect(cx.now).is_none()
        {
            member.symptoms.excuse_failures();
        }
        Some(is_quarantined != member.symptoms.defect(cx.now).is_some())
    }

    fn update_quarantine(&mut self, cx: &mut Context) {
        let peers = self.members.iter().filter(|it| *it.0 != cx.my_id());
        let worst = peers.clone().map(|it| it.1.symptoms.severity(cx.now)).max();
        let mut broken = peers
            .clone()
            .filter(|it| Some(it.1.symptoms.severity(cx.now)) == worst)
            .filter_map(|(id, it)| Some((*id, it.symptoms.defect(cx.now)?)));
        // Several broken members have a common cause, which may be this node.
        let is_alone = |id| {
            self.quarantined == Some(id)
                || peers
                    .clone()
                    .all(|it| *it.0 == id || !it.1.symptoms.has_failures())
        };
        let chosen = broken.next().filter(|it| {
            broken.next().is_none() && is_alone(it.0) && self.is_dispensable(cx, it.0)
        });
        let new = chosen.map(|it| it.0);
        let old = core::mem::replace(&mut self.quarantined, new);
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
        if let Some((id, defect)) = chosen {
            let text = format!(
                "Node {id} {defect}. It is quarantined, and counts as failed until that ends"
            );
            cx.log(LogLevel::Warning, text);
        }
    }

    /// Returns whether the shard of a member can serve without it. A primary that still serves must
    /// not give way to an outdated replica.
    fn is_dispensable(&self, cx: &Context, id: NodeId) -> bool {
        let Some((_, node)) = cx.facts.view.find(&id) else {
            return false;
        };
        let owns_slots = cx
            .facts
            .record
            .as_ref()
            .is_some_and(|it| it.shards().contains_key(&id));
        let member = self.members.get(&id);
        // Such a primary may be paused on purpose, and detects a hung disk by itself.
        if owns_slots && member.is_some_and(|it| it.symptoms.withholds_replies()) {
            return false;
        }
        let advanced_at = member.and_then(|it| it.advanced_at);
        let patience = cx.config.cluster_node_timeout() * SERVING_TIMEOUTS;
        let advanced_at = advanced_at.filter(|at| cx.now.since(*at) < patience);
        let is_current = |replica| {
            let followed_at = self.members.get(&replica).map(|it| it.advanced_at);
            // Only the voters check all replicas, and only their reports count.
            followed_at
                .is_none_or(|it| it.map(|at| at + cx.config.cluster_node_timeout()) >= advanced_at)
        };
        let mut others = cx.facts.view.nodes().iter().filter(|it| is_alive(it));
        !owns_slots && node.primary.is_none()
            || others.any(|it| {
                is_replica_of(cx, it, id) && is_current(it.id) || is_replica_of(cx, node, it.id)
            })
    }
}

fn is_replica_of(cx: &Context, node: &ViewNode, primary: NodeId) -> bool {
    node.primary.is_some() && node.primary == cx.facts.view.find(&primary).map(|it| it.0)
}

const fn is_alive(node: &ViewNode) -> bool {
    !node.failing && !node.suspected
}
