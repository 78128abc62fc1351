//! The autopilot: runs the decisions of `shoal-autopilot` on the leader, and serves
//! `CLUSTER AUTOPILOT` on every node.

mod drain;
mod facts;
mod leader;
mod report;
mod status;
mod succession;

use shoal_config::info_fields::CLUSTER_AUTOPILOT_DRAINING;
use shoal_config::options;
use shoal_core::management::ManagerCommand;
use shoal_slots::Instant;

use crate::context::Context;
use crate::health::HealthChecks;
use crate::service::{Input, Service};
use drain::DrainList;
use facts::AddressBook;
use leader::Leader;
use report::{Report, State};
use status::Status;
use succession::Succession;

#[derive(Default)]
pub(crate) struct Autopilot {
    /// Present while this node is the leader, and may act.
    leader: Option<Leader>,
    report: Report,
    addresses: AddressBook,
    drains: DrainList,
    status: Status,
    succession: Succession,
    health: HealthChecks,
}

impl Service for Autopilot {
    fn handle(&mut self, cx: &mut Context, input: &Input) {
        match input {
            Input::Command(command) => return self.execute(cx, command),
            Input::Changed => {
                self.addresses.update(cx);
                self.update_role(cx);
            }
            _ => {}
        }
        self.health.handle(cx, input);
        if let Some(leader) = &mut self.leader {
            if self.health.take_disk_news() {
                leader.note_change(cx, &mut self.report);
            }
            leader.handle(cx, input, &self.addresses, &mut self.report);
            self.drains.remove(cx, leader.take_drained());
        }
        self.drains.handle(cx, input);
        self.status.handle(cx, input);
        self.succession.handle(cx, input);
    }

    fn accepts(&self, command: &ManagerCommand) -> bool {
        let request = command.args.first();
        command.name == "cluster|autopilot"
            || command.name == "cluster|manager" && request.is_some_and(|it| it == succession::ASK)
    }

    fn timeout(&self) -> Option<Instant> {
        let leader = self.leader.as_ref().and_then(Leader::timeout);
        [leader, self.succession.timeout(), self.health.timeout()]
            .into_iter()
            .flatten()
            .min()
    }

    fn info(&self, cx: &Context, fields: &mut Vec<(&'static str, String)>) {
        self.report.info(fields);
        self.succession.info(fields);
        let draining = Vec::from_iter(drain::read(&cx.facts).iter().map(ToString::to_string));
        if !draining.is_empty() {
            fields.push((CLUSTER_AUTOPILOT_DRAINING, draining.join(" ")));
        }
    }
}

impl Autopilot {
    /// Starts or stops leading.
    fn update_role(&mut self, cx: &mut Context) {
        let is_on = cx.config.read(options::CLUSTER_AUTOPILOT);
        let is_leader = facts::leader(&cx.facts) == Some(cx.my_id());
        let obstacle = facts::obstacle(&cx.facts);
        if is_on && is_leader && obstacle.is_none() {
            if self.leader.is_none() {
                self.leader = Some(Leader::new(cx));
                self.report.begin_leading(cx);
            }
            return;
        }
        if let Some(leader) = self.leader.take() {
            leader.stop(cx);
        }
        match obstacle {
            _ if !is_on => self.report.rest(cx, State::Off),
            Some(reason) if is_leader => self.report.wait(cx, reason),
            _ => self.report.rest(cx, State::Standby),
        }
    }

    fn execute(&mut self, cx: &mut Context, command: &ManagerCommand) {
        if command.name == "cluster|manager" {
            return succession::answer(cx, command, &self.addresses, &self.health);
        }
        let name = command.args.first().map(|it| it.to_ascii_uppercase());
        match (name.as_deref(), command.args.len()) {
            (Some(b"STATUS"), 1) => self.status.request(cx, command),
            (Some(b"DRAIN"), 2) => self.drains.request(cx, command, true),
            (Some(b"UNDRAIN"), 2) => self.drains.request(cx, command, false),
            _ => cx.reply(command, |out| {
                out.error("ERR syntax error. Use STATUS, DRAIN node-id or UNDRAIN node-id");
            }),
        }
    }
}
