//! Founding and joining: the driver of [`Membership`], and the first layout of a founded cluster.

mod coverage;
mod discard;
mod facts;
mod layout;
mod notice;
mod probe;
mod repair;
mod requests;
mod superseded;
mod unsharded;

use core::time::Duration;

use rand_core::Rng;
use shoal_autopilot::membership::{
    Action, ClusterId, Data, Identity, Local, Membership, Obstacle, Scope, Standing,
};
use shoal_config::info_fields::{CLUSTER_ID, CLUSTER_MEMBERSHIP, CLUSTER_MEMBERSHIP_DETAIL};
use shoal_core::LogLevel;
use shoal_core::management::ManagerCommand;
use shoal_observer::Info;
use shoal_slots::{Instant, NodeId};

use crate::context::Context;
use crate::links::{Call, Channel, Response, Target};
use crate::output::Id;
use crate::service::{Input, Service};
use discard::Discard;
use facts::{Absence, REGISTER};
use layout::FirstLayout;
use notice::Notice;
use probe::{Findings, Probe};
pub(crate) use repair::Repair;
use requests::Request;
pub(crate) use superseded::Superseded;

/// The suffix of the file with the [`Identity`].
pub(crate) const FILE: &str = "cluster-id";

/// The channel for commands to this node.
const LOCAL: Channel = Channel {
    purpose: "membership",
    target: Target::Local,
};
/// The timeout of a command that may wait for a disk or for the voters.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two rounds is an eighth of the time since the last progress, within these
/// limits.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Runs rounds of questions and actions until the node is a member.
pub(crate) struct MembershipService {
    /// The content of the file when the node started.
    loaded: Identity,
    /// Created by the first input.
    driver: Option<Driver>,
}

impl MembershipService {
    pub(crate) fn new((path, content): (String, Option<Vec<u8>>)) -> Result<Self, String> {
        let loaded = content.map_or(Ok(Identity::default()), |it| Identity::decode(&it));
        let loaded = loaded.map_err(|error| {
            format!(
                "Cannot read {path}: {error}. Delete it if nodes.conf lists the other nodes, and \
                 otherwise empty the data directory"
            )
        })?;
        let driver = None;
        Ok(Self { loaded, driver })
    }
}

impl Service for MembershipService {
    fn handle(&mut self, cx: &mut Context, input: &Input) {
        let new = || Driver::new(cx, self.loaded);
        self.driver.get_or_insert_with(new).handle(cx, input);
    }

    fn accepts(&self, command: &ManagerCommand) -> bool {
        Request::parse(command).is_some()
    }

    fn timeout(&self) -> Option<Instant> {
        self.driver.as_ref()?.timeout()
    }

    fn info(&self, cx: &Context, fields: &mut Vec<(&'static str, String)>) {
        let Some(driver) = &self.driver else { return };
        fields.extend(cx.shared.cluster_id.clone().map(|id| (CLUSTER_ID, id)));
        let label = driver.machine.label(&driver.local);
        fields.push((CLUSTER_MEMBERSHIP, label.into()));
        let detail = driver.detail(cx);
        fields.extend(detail.map(|text| (CLUSTER_MEMBERSHIP_DETAIL, text.into())));
    }

    fn refusal(&self, cx: &Context) -> Option<String> {
        let driver = self.driver.as_ref()?;
        if driver.machine.refuses_clients() {
            let detail = driver
                .notice
                .text()
                .unwrap_or("it is looking for its cluster");
            return Some(detail.into());
        }
        driver.layout.refusal(cx).map(Into::into)
    }
}

struct Driver {
    machine: Membership,
    local: Local,
    absence: Absence,
    round: Round,
    /// The scope and the standing at the last progress, and its time.
    progress: (Option<Scope>, Standing, Instant),
    /// The pending [`Action::Save`].
    save: Option<Id>,
    /// The offer that the pending save stores.
    offer: Option<ManagerCommand>,
    /// The time at which to report a failed save, which the machine then repeats.
    save_fails_at: Option<Instant>,
    search_ends_at: Option<Instant>,
    notice: Notice,
    layout: FirstLayout,
}

/// The phases of a round, in order.
enum Round {
    Idle,
    Pausing(Instant),
    CountingKeys(Id),
    Probing(Probe),
    /// Waits for the result of a call or of a write.
    Acting(Id),
    Discarding(Discard),
}

impl Driver {
    fn new(cx: &Context, stored: Identity) -> Self {
        let local = facts::local(cx, Data::Unknown, true);
        let machine = Membership::new(stored, !probe::founders(cx).is_empty(), &local);
        Self {
            progress: (None, machine.standing(&local), cx.now),
            machine,
            local,
            absence: Absence::new(cx.now),
            round: Round::Idle,
            save: None,
            offer: None,
            save_fails_at: None,
            search_ends_at: Some(cx.now + cx.config.cluster_node_timeout()),
            notice: Notice::default(),
            layout: FirstLayout::new(cx),
        }
    }

    fn timeout(&self) -> Option<Instant> {
        let round = match &self.round {
            Round::Pausing(until) => Some(*until),
            Round::Probing(probe) => probe.timeout(),
            Round::Discarding(discard) => discard.timeout(),
            _ => None,
        };
        let own = [round, self.save_fails_at, self.search_ends_at];
        own.into_iter().flatten().chain(self.layout.timeout()).min()
    }

    fn detail(&self, cx: &Context) -> Option<&str> {
        self.notice.text().or_else(|| self.layout.detail(cx))
    }

    fn handle(&mut self, cx: &mut Context, input: &Input) {
        match input {
            Input::Changed => {
                let was_away = self.absence.update(cx);
                self.local = facts::local(cx, self.local.data, was_away);
            }
            Input::Command(command) => self.serve(cx, command),
            Input::Saved(id, result) if self.save == Some(*id) => self.handle_saved(cx, result),
            _ => {}
        }
        if self.save_fails_at.take_if(|at| *at <= cx.now).is_some() {
            self.machine.handle_saved(false);
        }
        if self.search_ends_at.take_if(|at| *at <= cx.now).is_some() {
            self.machine.handle_search_timeout();
        }
        self.observe(cx);
        self.advance(cx, input);
        self.layout.handle(cx, input);
    }

    /// Passes the node's state to the machine, and starts a round at once if that is progress.
    fn observe(&mut self, cx: &mut Context) {
        if let Some(Action::Save(identity)) = self.machine.observe(&self.local) {
            self.save(cx, identity);
        }
        cx.shared.cluster_id = self.machine.cluster().map(|id| id.to_string());
        let scope = self.machine.scope(&self.local);
        let standing = self.machine.standing(&self.local);
        if (scope, standing) != (self.progress.0, self.progress.1) {
            if standing != self.progress.1 {
                notice::log_standing(cx, standing);
            }
            self.progress = (scope, standing, cx.now);
            self.wake(cx.now);
        }
        if scope.is_none() && self.save_fails_at.is_none() {
            self.round = Round::Idle;
            self.notice.set_now(cx, self.machine.conflict(&self.local));
        }
    }

    fn wake(&mut self, now: Instant) {
        if matches!(self.round, Round::Idle | Round::Pausing(_)) {
            self.round = Round::Pausing(now);
        }
    }

    fn advance(&mut self, cx: &mut Context, input: &Input) {
        match (&mut self.round, input) {
            (Round::Pausing(until), _) if *until <= cx.now => {
                let call = Call::new(COMMAND_TIMEOUT).with(&[b"INFO", b"persistence", b"keyspace"]);
                self.round = Round::CountingKeys(cx.call(LOCAL, call));
            }
            (Round::CountingKeys(call), Input::Response(id, response)) if call == id => {
                self.local.data = data_in(response);
                self.local.was_away = self.absence.update(cx);
                self.observe(cx);
                if let Some(scope) = self.machine.scope(&self.local) {
                    self.round = Round::Probing(Probe::start(cx, scope));
                    self.advance(cx, input);
                }
            }
            (Round::Probing(probe), _) => {
                if let Some(findings) = probe.handle(cx, input) {
                    self.decide(cx, &findings);
                }
            }
            (Round::Acting(call), Input::Response(id, response)) if call == id => {
                let obstacle = first_error(response).map(|error| {
                    Obstacle::wait(format!(
                        "a command for founding or joining has failed: {error}"
                    ))
                });
                self.end_round(cx, obstacle);
            }
            (Round::Acting(write), Input::Written(id, result)) if write == id => {
                let obstacle = result.as_ref().err().map(|error| {
                    Obstacle::wait(format!("the voters cannot store the cluster ID: {error}"))
                });
                self.end_round(cx, obstacle);
            }
            (Round::Discarding(discard), _) => {
                if let Some(result) = discard.handle(cx, input) {
                    self.end_round(cx, result.err());
                }
            }
            _ => {}
        }
    }

    fn decide(&mut self, cx: &mut Context, findings: &Findings) {
        let bits = u128::from(cx.rng.next_u64()) << 64 | u128::from(cx.rng.next_u64());
        // A removed node receives no shared settings, so its own `cluster-autopilot` can be outdated.
        let mut reports = findings.survey.answers.iter().flat_map(|it| &it.reply);
        self.local.was_away |=
            self.absence.is_abandoned(cx) && reports.any(|it| it.has_majority && it.has_autopilot);
        match (self.machine).decide(&self.local, &findings.survey, ClusterId::new(bits)) {
            Ok(action) => self.perform(cx, action, findings),
            Err(obstacle) => self.end_round(cx, Some(obstacle)),
        }
        self.observe(cx);
    }

    fn perform(&mut self, cx: &mut Context, action: Action, findings: &Findings) {
        let call = Call::new(COMMAND_TIMEOUT);
        let pending = match action {
            Action::Save(identity) => {
                self.save(cx, identity);
                None
            }
            Action::Offer(cluster, founders) => {
                let contacts = founders.iter().filter_map(|id| findings.contacts.get(id));
                let offer = |it: &requests::Contact| {
                    cx.call(
                        probe::channel(it.address),
                        Request::Offer(it.node, cluster).call(),
                    )
                };
                contacts.map(offer).fold(None, |_, id| Some(id))
            }
            Action::Meet(nodes) => {
                let contacts = nodes.iter().filter_map(|id| findings.contacts.get(id));
                contacts.for_each(|it| _ = cx.call(LOCAL, it.meet()));
                let text = "this node is waiting for the others on the cluster bus. Their bus ports \
                            must be reachable";
                return self.end_round(cx, Some(Obstacle::wait(text)));
            }
            Action::Forget(nodes) => {
                let forget =
                    |call: Call, id: &NodeId| call.with(&[b"CLUSTER", b"FORGET", id.as_bytes()]);
                Some(cx.call(LOCAL, nodes.iter().fold(call, forget)))
            }
            Action::AddVoters(nodes) => {
                let mut args = vec![&b"CLUSTER"[..], b"ADDVOTER"];
                args.extend(nodes.iter().map(|id| &id.as_bytes()[..]));
                Some(cx.call(LOCAL, call.with(&args)))
            }
            Action::Register { cluster, is_new } => (cx.facts.register(REGISTER)).map(|register| {
                let value = facts::register_value(cluster, is_new);
                cx.write_register(REGISTER, register.version, Some(value))
            }),
            Action::Reset => {
                let text =
                    "This node is empty and in no cluster. Resetting it, to join as a new node";
                self.notice.log_once(cx, LogLevel::Notice, text);
                Some(cx.call(LOCAL, call.with(&[b"CLUSTER", b"RESET", b"HARD"])))
            }
            Action::Discard(member) => {
                if let Some(contact) = findings.contacts.get(&member) {
                    self.round = Round::Discarding(Discard::new(cx, contact.address));
                    return self.advance(cx, &Input::Changed);
                }
                None
            }
            _ => None,
        };
        match pending {
            Some(id) => self.round = Round::Acting(id),
            None => self.end_round(cx, None),
        }
    }

    fn end_round(&mut self, cx: &mut Context, obstacle: Option<Obstacle>) {
        if self.save_fails_at.is_none() {
            self.notice.set(cx, obstacle);
        }
        let pause = (cx.now.since(self.progress.2) / 8).clamp(PAUSE_MIN, PAUSE_MAX);
        self.round = Round::Pausing(cx.now + pause);
    }

    fn save(&mut self, cx: &mut Context, identity: Identity) {
        self.save = Some(cx.save(FILE, identity.encode().into()));
    }

    fn handle_saved(&mut self, cx: &mut Context, result: &Result<(), String>) {
        self.save = None;
        match result {
            Ok(()) => self.machine.handle_saved(true),
            Err(error) => {
                self.save_fails_at = Some(cx.now + PAUSE_MAX);
                let path = crate::context::path_of(&cx.config, FILE);
                let obstacle = Obstacle::fault(format!("this node cannot write {path}: {error}"));
                self.notice.set_now(cx, Some(obstacle));
            }
        }
        if let Some(command) = self.offer.take() {
            cx.reply(&command, |out| match result {
                Ok(()) => out.ok(),
                Err(_) => out.error("ERR A founder cannot store the cluster ID"),
            });
        }
    }

    /// Answers a request of another node's manager.
    fn serve(&mut self, cx: &mut Context, command: &ManagerCommand) {
        match Request::parse(command) {
            Some(Request::Report { asker, is_member }) => {
                let standing = self.machine.standing(&self.local);
                let text = requests::report(cx, standing, asker);
                cx.reply(command, |out| out.bulk(text.as_bytes()));
                // The first layout waits only briefly for the nodes that it has asked.
                if is_member && standing == Standing::Fresh {
                    self.wake(cx.now);
                }
            }
            Some(Request::Offer(node, cluster)) if node == cx.my_id() => {
                match self.machine.handle_offer(&self.local, cluster) {
                    Some(Action::Save(identity)) => {
                        self.save(cx, identity);
                        self.offer = Some(command.clone());
                    }
                    _ => cx.reply(command, |out| out.error("ERR A founder is no longer fresh")),
                }
            }
            Some(Request::Successor(shard)) => {
                let text = discard::describe_shard(cx, shard);
                cx.reply(command, |out| out.bulk(text.as_bytes()));
            }
            _ => cx.reply(command, |out| out.error("ERR A founder has a new node ID")),
        }
    }
}

/// Reads the reply to `INFO persistence keyspace`.
fn data_in(response: &Response) -> Data {
    let frame = response.as_ref().ok().and_then(|it| it.frames.first());
    let info = frame.map(Info::from);
    match info.filter(|it| it.get("loading") == Some("0")) {
        None => Data::Unknown,
        Some(info) if info.key_count() == 0 => Data::Empty,
        Some(_) => Data::Keys,
    }
}

fn first_error(response: &Response) -> Option<String> {
    match response {
        Ok(replies) => (replies.frames.iter())
            .find_map(|it| Some(String::from_utf8_lossy(it.as_error()?).into_owned())),
        Err(error) => Some(error.to_string()),
    }
}
