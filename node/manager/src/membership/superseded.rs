//! Detects that an operator has replaced this node's voters while it was away.
//!
//! Lost voters that return together have a majority of their record, so nothing on the cluster bus
//! stops them from serving outdated data. The evidence is a member of the same cluster with a later
//! record. Every member must accept a record before it is enabled, so this node is no longer one.

use std::sync::Arc;

use shoal_autopilot::membership::{Scope, Standing};
use shoal_core::LogLevel;
use shoal_record::RecordId;
use shoal_slots::Instant;

use super::facts;
use super::probe::{Findings, Probe};
use super::requests::Contact;
use crate::context::Context;
use crate::service::{Input, Service};

const REASON: &str = "the cluster has reset its voters, and has removed this node";

/// Makes such a node count as forgotten. It amends the facts, and so must be the first service.
#[derive(Default)]
pub(crate) struct Superseded {
    /// The record that is known to have a successor.
    outdated: Option<RecordId>,
    /// The number of peers that were down in the previous facts.
    down: Option<usize>,
    is_due: bool,
    pause_ends_at: Option<Instant>,
    probe: Option<Probe>,
}

impl Service for Superseded {
    fn handle(&mut self, cx: &mut Context, input: &Input) {
        if let Input::Changed = input {
            self.handle_facts(cx);
        }
        self.pause_ends_at.take_if(|at| *at <= cx.now);
        let is_idle = self.probe.is_none() && self.pause_ends_at.is_none();
        if is_idle
            && (core::mem::take(&mut self.is_due) || cx.facts.unaware_voters > 0)
            && self.outdated.is_none()
            && facts::registered(cx).is_some()
        {
            self.probe = Some(Probe::start(cx, Scope::Sample));
        }
        if let Some(findings) = self.probe.as_mut().and_then(|it| it.handle(cx, input)) {
            self.probe = None;
            self.pause_ends_at = Some(cx.now + cx.config.cluster_node_timeout());
            self.outdated = outdated_record(cx, &findings);
            warn_of_rival(cx, &findings);
            if self.outdated.is_some() {
                cx.log(LogLevel::Warning, format!("Not serving clients: {REASON}"));
                cx.inputs.push_back(Input::Changed);
            }
        }
    }

    fn timeout(&self) -> Option<Instant> {
        (self.probe.as_ref()).map_or(self.pause_ends_at, Probe::timeout)
    }

    fn refusal(&self, _: &Context) -> Option<String> {
        self.outdated.map(|_| REASON.into())
    }
}

impl Superseded {
    fn handle_facts(&mut self, cx: &mut Context) {
        let record = cx.facts.record.as_ref().map(|it| it.id());
        self.outdated.take_if(|id| Some(*id) != record);
        if self.outdated.is_some() {
            Arc::make_mut(&mut cx.facts).is_forgotten = true;
        }
        // The node may have been away if it has just started, or if a peer is reachable again.
        let nodes = cx.facts.view.nodes().iter();
        let down = nodes.filter(|it| facts::is_down(it)).count();
        self.is_due |= self.down.replace(down).is_none_or(|before| down < before);
    }
}

/// Returns the ID of this node's record, if a member has reported a later one.
fn outdated_record(cx: &Context, findings: &Findings) -> Option<RecordId> {
    let own = cx.facts.record.as_ref()?.id();
    members(cx, findings)
        .filter(|member| !is_rival(own, member))
        .any(|member| member.generation > own.generation)
        .then_some(own)
}

fn warn_of_rival(cx: &mut Context, findings: &Findings) {
    let Some(own) = cx.facts.record.as_ref().map(|record| record.id()) else {
        return;
    };
    if let Some(rival) = members(cx, findings).find(|member| is_rival(own, member)) {
        let text = format!(
            "The voters were also reset on the side of {}, so two clusters may serve the same \
             slots. Stop the nodes of one side, and wipe them",
            rival.address
        );
        cx.log(LogLevel::Warning, text);
    }
}

/// Returns whether `member` has another record than `own` after equally many resets. The order of
/// such records does not show which side has the data to keep.
fn is_rival(own: RecordId, member: &Contact) -> bool {
    let generation = member.generation;
    let theirs = RecordId { generation, ..own };
    own.resets() > 0 && own.resets() == theirs.resets() && own != theirs
}

/// Returns the nodes that have answered as members of this node's cluster.
fn members<'a>(
    cx: &Context,
    findings: &'a Findings,
) -> impl Iterator<Item = &'a Contact> + use<'a> {
    let standing = facts::registered(cx).map(|(cluster, _)| Standing::Established(cluster));
    let answers = findings.survey.answers.iter();
    let reports = answers.flat_map(|answer| &answer.reply);
    let members = reports.filter(move |report| Some(report.standing) == standing);
    members.filter_map(|report| findings.contacts.get(&report.node))
}
