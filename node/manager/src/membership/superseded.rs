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
    let (own, (cluster, _)) = (cx.facts.record.as_ref()?.id(), facts::registered(cx)?);
    let reports = findings.survey.answers.iter().flat_map(|it| &it.reply);
    let members = reports.filter(|it| it.standing == Standing::Established(cluster));
    let mut contacts = members.filter_map(|it| findings.contacts.get(&it.node));
    contacts
        .any(|it| it.generation > own.generation)
        .then_some(own)
}
