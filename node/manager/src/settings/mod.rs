//! Shared settings: the driver of [`Distribution`]. See `node/docs/internals/settings.md`.

mod edits;
mod facts;
mod local;
mod notices;
mod retirement;
mod timers;

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_config::info_fields::{
    CLUSTER_LIBRARIES_VERSION, CLUSTER_SETTINGS_ERROR, CLUSTER_SETTINGS_PENDING,
    CLUSTER_SETTINGS_VERSION,
};
use shoal_core::management::{FromManager, ManagerCommand};
use shoal_core::{LogLevel, Ticket};
use shoal_record::Position;
use shoal_resp::{ReplyWriter, Version};
use shoal_settings::distribution::{
    Applied, Distribution, Edited, Edition, Facts, Output, Request, Response, Revision, Store,
    Topic,
};
use shoal_slots::{Instant, NodeId};

use crate::context::{Context, path_of};
use crate::links::{self, Call, CallError, Channel};
use crate::output::{self, Id};
use crate::service::{Input, Service};
use edits::{Edit, Edits};
use facts::REGISTER;
use notices::{Activity, Notices};
pub use retirement::settings_to_retire;
pub(crate) use retirement::{FILE as RETIRED_FILE, Retirement};
use timers::Timers;

/// The suffix of the file with the [`Store`].
pub(crate) const FILE: &str = "settings";
/// The request between managers: `CLUSTER MANAGER SETTINGS message`.
const REQUEST: &[u8] = b"SETTINGS";
/// A register that exists only briefly. Its removal raises the version of all absent registers.
const FENCE_REGISTER: &str = "settings-fence";
/// The timeout of every call, which may wait for one save.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

const OUTDATED_USERS: &str = "it cannot confirm its users with a majority of the voters. Tools can \
    log in with the cluster secret in SHOAL_CLUSTER_SECRET";

/// Commits, fetches and applies the documents.
pub(crate) struct Settings {
    /// The content of the files, until the first input creates the driver.
    loaded: (Store, Retirement),
    driver: Option<Driver>,
}

impl Settings {
    pub(crate) fn new(
        (path, content): (String, Option<Vec<u8>>),
        retirement: Retirement,
    ) -> Result<Self, String> {
        let loaded = content.map_or(Ok(Store::default()), |it| Store::decode(&it));
        let loaded = loaded.map_err(|error| {
            format!(
                "Cannot read {path}: {error}. If another member has the shared settings, delete the \
                 file, and this node fetches them"
            )
        })?;
        let (loaded, driver) = ((loaded, retirement), None);
        Ok(Self { loaded, driver })
    }
}

impl Service for Settings {
    fn handle(&mut self, cx: &mut Context, input: &Input) {
        let new = || Driver::new(cx, core::mem::take(&mut self.loaded));
        let driver = self.driver.get_or_insert_with(new);
        if driver.handle(cx, input) {
            driver.run(cx);
        }
    }

    fn accepts(&self, command: &ManagerCommand) -> bool {
        let is_request = command.args.first().is_some_and(|it| it == REQUEST);
        edits::part_of(command).is_some() || command.name == "cluster|manager" && is_request
    }

    fn timeout(&self) -> Option<Instant> {
        let driver = self.driver.as_ref()?;
        let timeouts = [driver.timers.timeout(), driver.edits.timeout()];
        timeouts.into_iter().flatten().min()
    }

    fn info(&self, cx: &Context, fields: &mut Vec<(&'static str, String)>) {
        let Some(Driver {
            machine, notices, ..
        }) = &self.driver
        else {
            return;
        };
        fields.push((CLUSTER_SETTINGS_VERSION, machine.version().to_string()));
        if facts::is_primary(cx) {
            let version = machine.libraries_version().to_string();
            fields.push((CLUSTER_LIBRARIES_VERSION, version));
        }
        let obstacle = machine.obstacle().map(ToString::to_string);
        let pending = obstacle.or_else(|| facts::reason_without_document(cx));
        fields.extend(pending.map(|text| (CLUSTER_SETTINGS_PENDING, text)));
        fields.extend(notices.failure().map(|it| (CLUSTER_SETTINGS_ERROR, it)));
    }

    fn refusal(&self, _: &Context) -> Option<String> {
        let refusal = self.driver.as_ref()?.machine.refusal();
        refusal.map(|it| it.to_string())
    }

    fn login_refusal(&self) -> Option<&'static str> {
        (self.driver.as_ref()?.machine.refuses_logins()).then_some(OUTDATED_USERS)
    }

    fn holds_clients(&self) -> bool {
        (self.driver.as_ref()).is_some_and(|driver| driver.machine.holds_clients())
    }
}

struct Driver {
    machine: Distribution,
    /// The last facts that the machine has received.
    facts: Option<(NodeId, Facts)>,
    /// The document whose users are in force, whether or not it is saved.
    applied: Option<Edition>,
    pending: BTreeMap<Id, Pending>,
    edits: Edits,
    /// The result of the current edit if its library has timed out. The machine tries a failed edit
    /// on several documents, and each attempt would block the node for the whole time limit.
    timed_out: Option<Edited>,
    timers: Timers,
    notices: Notices,
    retirement: Retirement,
}

/// The output of the machine that a call, a write or a save performs.
enum Pending {
    Send(NodeId, Topic),
    Save,
    Write(Topic),
    Export,
    Edit,
    Apply(Edition),
    ApplyLibraries,
}

impl Driver {
    fn new(cx: &Context, (store, retirement): (Store, Retirement)) -> Self {
        Self {
            machine: Distribution::new(cx.my_id(), store),
            facts: None,
            applied: None,
            pending: BTreeMap::new(),
            edits: Edits::default(),
            timed_out: None,
            timers: Timers::default(),
            notices: Notices::default(),
            retirement,
        }
    }

    /// Passes an input to the machine. Returns `false` if the input concerns only other services.
    fn handle(&mut self, cx: &mut Context, input: &Input) -> bool {
        match input {
            Input::Changed => {
                let mut facts = (cx.my_id(), facts::read(cx));
                facts.1.was_unmanaged = self.retirement.applies(&facts.1);
                if self.facts.as_ref() == Some(&facts) {
                    return false;
                }
                if !facts.1.is_primary {
                    self.notices.set(cx, Activity::Libraries, None);
                }
                self.machine.handle_facts(facts.0, facts.1.clone());
                self.facts = Some(facts);
                self.timers.hasten_retries(cx.now);
            }
            Input::CheckSettings => {
                self.machine.begin_check();
                self.timers.hasten_retries(cx.now);
            }
            Input::Timeout => {
                self.edits.expire(cx, self.reason_without_document(cx));
                self.timers.fire(cx.now, &mut self.machine);
            }
            Input::Command(command) if command.name == "cluster|manager" => {
                match command.args.get(1).and_then(|it| Request::decode(it)) {
                    Some(request) => self.machine.handle_request(command.ticket.0, request),
                    None => cx.reply(command, |out| out.error("ERR The request is invalid")),
                }
            }
            Input::Command(command) => match self.reason_without_document(cx) {
                // Without voters, waiting is of no use.
                Some(reason) if cx.facts.record.is_none() => {
                    edits::not_shared(cx, command, &reason)
                }
                _ => self.edits.push(cx, command),
            },
            Input::Response(id, response) => match self.pending.remove(id) {
                Some(pending) => self.handle_response(cx, pending, response),
                None => return false,
            },
            Input::Saved(id, result) if self.pending.remove(id).is_some() => {
                let path = path_of(&cx.config, FILE);
                let failure = result.as_ref().err().map(|it| format!("{path}: {it}"));
                self.notices.set(cx, Activity::Save, failure);
                self.machine.handle_saved(result.is_ok());
            }
            Input::Written(id, result) => match self.pending.remove(id) {
                Some(Pending::Write(topic)) => {
                    (self.machine).handle_written(topic, result.as_ref().ok().copied());
                }
                _ => return false,
            },
            _ => return false,
        }
        true
    }

    /// Returns why an edit must wait, if the cluster has never had a document.
    fn reason_without_document(&self, cx: &Context) -> Option<String> {
        let general = facts::reason_without_document(cx).filter(|_| self.applied.is_none())?;
        Some(self.machine.obstacle().map_or(general, ToString::to_string))
    }

    fn handle_response(&mut self, cx: &mut Context, pending: Pending, response: &links::Response) {
        match pending {
            Pending::Send(node, topic) => {
                (self.machine).handle_response(node, topic, response_of(topic, node, response));
            }
            Pending::Export => self.machine.handle_exported(local::exported(response)),
            Pending::Edit => {
                let edited = local::edited(response);
                self.timed_out = local::is_load_timeout(&edited).then(|| edited.clone());
                self.machine.handle_edited(edited);
            }
            Pending::Apply(edition) => {
                let (result, failure) = local::applied(response);
                self.notices.set(cx, Activity::Apply, failure);
                if result != Applied::Failed {
                    let version = edition.revision().version();
                    self.applied = Some(edition.clone());
                    cx.shared.has_settings = true;
                    let text = format!("Applied version {version} of the shared settings");
                    cx.log(LogLevel::Notice, text);
                    if let Some(offered) = self.machine.offered(&edition) {
                        self.edits.carry_over(offered, local::exported(response));
                    }
                }
                self.machine.handle_applied(result);
            }
            Pending::ApplyLibraries => {
                let (result, failure) = local::applied(response);
                let failure = failure.filter(|_| facts::is_primary(cx));
                self.notices.set(cx, Activity::Libraries, failure);
                self.machine.handle_libraries_applied(result);
            }
            Pending::Save | Pending::Write(_) => {}
        }
    }

    /// Performs the machine's outputs, and begins the next edit.
    fn run(&mut self, cx: &mut Context) {
        loop {
            while let Some(output) = self.machine.poll_output() {
                let started = self.perform(cx, output);
                self.pending.extend(started);
            }
            let may_begin = self.reason_without_document(cx).is_none();
            let Some(part) = may_begin.then(|| self.edits.begin_next()).flatten() else {
                break;
            };
            let has_begun = self.machine.begin_edit(part);
            debug_assert!(has_begun, "the previous edit has finished");
            self.timers.hasten_retries(cx.now);
        }
        if self.machine.needs_retry() {
            self.timers.schedule_retry(cx.now);
        }
        let obstacle = self.machine.obstacle().map(ToString::to_string);
        self.notices.set(cx, Activity::Publish, obstacle);
    }

    fn perform(&mut self, cx: &mut Context, output: Output) -> Option<(Id, Pending)> {
        match output {
            Output::Send(node, topic, request) => {
                if let Some(id) = send(cx, node, &request) {
                    return Some((id, Pending::Send(node, topic)));
                }
                self.machine.handle_response(node, topic, Response::FAILED);
            }
            Output::Respond(asker, response) => {
                let mut reply = Vec::new();
                ReplyWriter::new(&mut reply, Version::Resp2).bulk(&response.encode());
                reply_with(cx, Ticket(asker), reply);
            }
            Output::Save(store) => {
                return Some((cx.save(FILE, store.encode().into()), Pending::Save));
            }
            Output::Write(topic, version, value) => {
                return Some((write(cx, version, value), Pending::Write(topic)));
            }
            Output::Withdraw(version) => {
                let text = "Self-management was turned off, and no member has the shared settings. \
                            The nodes use their own users and options until they share them again";
                cx.log(LogLevel::Warning, text);
                let id = cx.write_register(REGISTER, version, None);
                return Some((id, Pending::Write(Topic::Withdraw)));
            }
            Output::Export => return Some((local::export(cx), Pending::Export)),
            Output::Edit(edition) => match self.edits.current()? {
                Edit::Command(command) => match self.timed_out.clone() {
                    Some(edited) => self.machine.handle_edited(edited),
                    None => return Some((local::edit(cx, &edition, command), Pending::Edit)),
                },
                Edit::CarryOver(change) => self.machine.handle_edited(change.effect_on(&edition)),
            },
            Output::Apply(edition) => {
                let has_offered = self.machine.offered(&edition).is_some();
                let id = local::apply(cx, &edition, self.applied.as_ref(), has_offered);
                return Some((id, Pending::Apply(edition)));
            }
            Output::ApplyLibraries(edition) => {
                let id = local::apply_libraries(cx, &edition);
                return Some((id, Pending::ApplyLibraries));
            }
            Output::Finish(result) => {
                self.pending.retain(|_, it| !matches!(it, Pending::Edit));
                self.timed_out = None;
                self.edits.finish(cx, result);
            }
            Output::Start(timer) => self.timers.start(cx, timer),
            _ => {}
        }
        None
    }
}

/// Sends a request to a member's manager. Returns `None` if the member has no address.
fn send(cx: &mut Context, node: NodeId, request: &Request) -> Option<Id> {
    let (purpose, target) = ("settings", cx.target_of(node)?);
    let call = Call::new(CALL_TIMEOUT).with(&[b"CLUSTER", b"MANAGER", REQUEST, &request.encode()]);
    Some(cx.call(Channel { purpose, target }, call))
}

fn response_of(topic: Topic, node: NodeId, response: &links::Response) -> Response {
    match response {
        // Another node may have taken over the address.
        Ok(replies) if replies.node.is_none_or(|it| it == node) => {
            let bytes = replies.frames.first().and_then(|it| it.as_bytes());
            bytes.and_then(Response::decode).unwrap_or(Response::FAILED)
        }
        // A wrong name or secret is no evidence that the peer lacks the document.
        Err(CallError::Refused(text))
            if topic != Topic::Withdraw || text.contains("cluster-managed yes") =>
        {
            Response::UNMANAGED
        }
        _ => Response::FAILED,
    }
}

fn write(cx: &mut Context, version: Position, value: Option<Revision>) -> Id {
    if let Some(revision) = value {
        return cx.write_register(REGISTER, version, Some(revision.to_register().into()));
    }
    // The machine repeats the fence until it has worked, so one write creates the register, and the
    // next one removes it.
    let existing = cx.facts.register(FENCE_REGISTER);
    match existing.filter(|it| it.value.is_some()) {
        Some(register) => cx.write_register(FENCE_REGISTER, register.version, None),
        None => cx.write_register(FENCE_REGISTER, version, Some(Bytes::from_static(b"1"))),
    }
}

/// Sends an encoded reply that is the same in RESP2 and RESP3.
fn reply_with(cx: &mut Context, ticket: Ticket, reply: Vec<u8>) {
    (cx.outbox).push(output::Output::Node(FromManager::Reply(ticket, reply)));
}
