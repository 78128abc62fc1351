//! Changes `cluster-unsharded-databases`, whose state is in the register `databases`.
//!
//! A change moves every key of a database to another slot, so it needs proof that there is none:
//!
//! 1. All members report that the databases are empty. This spares clients the next step if not.
//! 2. The register *closes* the databases, so that no client can add a key.
//! 3. All members report that they have closed the databases, and that those are still empty.
//! 4. The register gets the new setting, or else the old one, and the databases open.
//!
//! With `KEEPKEYS`, a member may have keys if its shard owns all slots, and no member may be moving a
//! slot. A node that has closed a database starts no migration, so that stays true until step 4.
//!
//! Each write is a compare-and-set. Any node can therefore reopen the databases with the old setting
//! if the node that has closed them does not continue.

use core::time::Duration;
use std::collections::BTreeMap;

use rand_core::Rng;
use shoal_config::{Config, options};
use shoal_core::LogLevel;
use shoal_core::management::ManagerCommand;
use shoal_record::{Outcome, Position};
use shoal_resp::Frame;
use shoal_slots::{DatabaseLayout, DatabaseSet, Instant, NodeId};

use crate::context::Context;
use crate::links::{Call, Channel, Response};
use crate::output::Id;
use crate::service::{Input, Service};

const OPTION: &str = "cluster-unsharded-databases";
const REGISTER: &str = "databases";
const KEEP_KEYS: &[u8] = b"KEEPKEYS";
const ABANDONED: &str = "the node that began to change it has not finished";
const OVERTAKEN: &str = "TRYAGAIN Another change of cluster-unsharded-databases came first";
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which a survey is repeated until all members agree.
const SURVEY_TIME: Duration = Duration::from_secs(2);
const SURVEY_PAUSE: Duration = Duration::from_millis(50);
/// The delay of the reply to a change. A proxy relies on a topology that is half as old.
const REPLY_DELAY: Duration = Duration::from_millis(200);
/// The time after which a node reopens the databases that another one has closed.
const CLOSED_MAX: Duration = Duration::from_secs(10);
/// The shortest and the longest pause between two attempts that no client has asked for.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(60)];

pub(crate) struct Databases {
    /// The value in the configuration file, which applies until the cluster has chosen one.
    first: DatabaseSet,
    change: Option<Change>,
    /// The version of the layout for which `attempt_at` is set.
    seen: Option<u64>,
    /// The time at which to set the first value, or to reopen closed databases.
    attempt_at: Option<Instant>,
    pause: Duration,
    /// The last failure that was logged.
    logged: String,
}

struct Change {
    /// `None` to reopen the databases.
    wanted: Option<DatabaseSet>,
    command: Option<ManagerCommand>,
    /// The layout that all members must have, and the version of the register that has it.
    layout: DatabaseLayout,
    version: Position,
    stage: Stage,
    survey: Survey,
    /// The write in flight, and its value.
    write: Option<(Id, DatabaseLayout)>,
    /// The reason why the write in flight restores the old setting.
    failure: Option<String>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Stage {
    Checking,
    Closed,
    Committed,
}

/// One round of `CLUSTER MANAGER DATABASES` on all members.
#[derive(Default)]
struct Survey {
    calls: BTreeMap<Id, NodeId>,
    /// The hash of the members and slot owners. If it differs, a key may have moved between two
    /// answers.
    digest: Option<i64>,
    /// The number of members that were asked.
    members: i64,
    problem: Option<String>,
    /// Whether a member has keys, too few databases or an earlier release, which waiting will not change.
    is_refused: bool,
    ends_at: Instant,
    /// The time of the next round, or of the reply.
    resumes_at: Option<Instant>,
}

impl Databases {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            first: config.read(options::CLUSTER_UNSHARDED_DATABASES),
            change: None,
            seen: None,
            attempt_at: None,
            pause: RETRY_PAUSES[0],
            logged: String::new(),
        }
    }

    fn request(&mut self, cx: &mut Context, command: &ManagerCommand) {
        let started = match String::from_utf8_lossy(&command.args[1]).parse() {
            Err(error) => Err(format!("ERR Invalid {OPTION}: {error}")),
            Ok(_) if self.change.is_some() || is_changing(cx) => {
                Err(format!("TRYAGAIN Another change of {OPTION} is running"))
            }
            Ok(wanted) => Change::start(cx, Some(wanted), Some(command.clone())),
        };
        match started {
            Ok(change) => self.change = Some(change),
            Err(text) => cx.reply(command, |out| out.error(&text)),
        }
    }

    /// Schedules the work that no client asks for, and starts it when it is due.
    fn tend(&mut self, cx: &mut Context) {
        let (layout, is_changing) = (*cx.facts.view.databases(), is_changing(cx));
        let has_work = is_changing || (!layout.is_chosen && !self.first.is_empty());
        if !has_work || !cx.facts.has_majority() || self.change.is_some() {
            self.attempt_at = None;
            return;
        }
        if self.seen.replace(layout.version) != Some(layout.version) || self.attempt_at.is_none() {
            // The nodes of a new cluster all want to set the first value.
            let pause = self.pause + self.pause * (cx.rng.next_u32() % 100) / 100;
            self.attempt_at = Some(cx.now + if is_changing { CLOSED_MAX } else { pause });
        }
        if self.attempt_at.take_if(|at| *at <= cx.now).is_some() {
            self.pause = (self.pause * 2).min(RETRY_PAUSES[1]);
            self.change = Change::start(cx, (!is_changing).then_some(self.first), None).ok();
            self.attempt_at = self.change.is_none().then(|| cx.now + self.pause);
        }
    }

    fn finish(&mut self, cx: &mut Context, result: Result<(), String>) {
        let Some(change) = self.change.take() else {
            return;
        };
        match (&change.command, result) {
            (Some(command), Ok(())) => cx.reply(command, |out| out.ok()),
            (Some(command), Err(text)) => cx.reply(command, |out| out.error(&text)),
            (None, Err(text)) if text != self.logged && !text.starts_with("TRYAGAIN") => {
                cx.log(LogLevel::Warning, text.trim_start_matches("ERR "));
                self.logged = text;
            }
            (None, _) => {}
        }
    }
}

/// Returns whether a change has closed databases.
fn is_changing(cx: &Context) -> bool {
    let layout = cx.facts.view.databases();
    layout.version > 0 && !layout.closed.is_empty()
}

fn keeps_keys(command: &ManagerCommand) -> bool {
    matches!(&command.args[..], [_, _, word] if word.eq_ignore_ascii_case(KEEP_KEYS))
}

impl Service for Databases {
    fn handle(&mut self, cx: &mut Context, input: &Input) {
        if let Input::Command(command) = input {
            self.request(cx, command);
        } else if let Some(result) = self.change.as_mut().and_then(|it| it.handle(cx, input)) {
            self.finish(cx, result);
        }
        self.tend(cx);
    }

    fn accepts(&self, command: &ManagerCommand) -> bool {
        command.name == "cluster|config-set"
            && (command.args.len() == 2 || keeps_keys(command))
            && command.args[0].eq_ignore_ascii_case(OPTION.as_bytes())
    }

    fn timeout(&self) -> Option<Instant> {
        (self.change.as_ref()).map_or(self.attempt_at, |it| it.survey.resumes_at)
    }
}

impl Change {
    fn start(
        cx: &mut Context,
        wanted: Option<DatabaseSet>,
        command: Option<ManagerCommand>,
    ) -> Result<Self, String> {
        let register = (cx.facts.register(REGISTER)).filter(|_| cx.facts.has_majority());
        let register = register.ok_or_else(|| unchanged("it needs a majority of the voters"))?;
        let layout = *cx.facts.view.databases();
        // The register is absent before the first change, and after a reset of the voters.
        if (register.value.as_ref()).is_some_and(|it| **it != *layout.to_string().as_bytes()) {
            return Err(format!("TRYAGAIN Another change of {OPTION} is running"));
        }
        let mut change = Self {
            wanted,
            command,
            layout,
            version: register.version,
            stage: Stage::Checking,
            survey: Survey::default(),
            write: None,
            failure: None,
        };
        match (wanted, register.value) {
            (None, Some(_)) => change.reopen(cx, ABANDONED.into()),
            _ => change.begin_survey(cx),
        }
        Ok(change)
    }

    /// Returns the databases whose keys would change slots.
    fn affected(&self) -> DatabaseSet {
        let unsharded = &self.layout.unsharded;
        unsharded.symmetric_difference(self.wanted.as_ref().unwrap_or(unsharded))
    }

    fn keeps_keys(&self) -> bool {
        self.command.as_ref().is_some_and(keeps_keys)
    }

    /// Handles an input. Returns the result once the change has ended.
    fn handle(&mut self, cx: &mut Context, input: &Input) -> Option<Result<(), String>> {
        match input {
            Input::Response(id, response) => {
                let node = self.survey.calls.remove(id)?;
                if let Err(problem) = self.check(node, response) {
                    self.survey.problem = Some(format!("node {node} {problem}"));
                }
                self.survey.calls.is_empty().then(|| self.end_round(cx))?
            }
            Input::Timeout => {
                self.survey.resumes_at.take_if(|at| *at <= cx.now)?;
                if self.stage == Stage::Committed && self.survey.problem.is_none() {
                    return Some(Ok(()));
                }
                self.begin_round(cx);
                None
            }
            Input::Written(id, outcome) => {
                let (_, layout) = self.write.take_if(|it| it.0 == *id)?;
                self.handle_written(cx, layout, outcome)
            }
            _ => None,
        }
    }

    fn begin_survey(&mut self, cx: &mut Context) {
        self.survey.ends_at = cx.now + SURVEY_TIME;
        self.begin_round(cx);
    }

    fn begin_round(&mut self, cx: &mut Context) {
        self.survey = Survey {
            ends_at: self.survey.ends_at,
            members: cx.facts.view.nodes().len() as i64,
            ..Survey::default()
        };
        let (view, set) = (cx.facts.view.clone(), self.affected().to_string());
        let mut request: Vec<&[u8]> = vec![b"CLUSTER", b"MANAGER", b"DATABASES", set.as_bytes()];
        request.extend((self.keeps_keys() && !set.is_empty()).then_some(KEEP_KEYS));
        for node in view.nodes() {
            let Some(target) = cx.target_of(node.id) else {
                self.survey.problem = Some(format!("node {} has no address", node.id));
                continue;
            };
            let (purpose, call) = (REGISTER, Call::new(CALL_TIMEOUT).with(&request));
            let id = cx.call(Channel { purpose, target }, call);
            self.survey.calls.insert(id, node.id);
        }
    }

    /// Checks one member's answer. The error completes a sentence about that node.
    fn check(&mut self, node: NodeId, response: &Response) -> Result<(), String> {
        let replies = (response.as_ref()).map_err(|error| format!("does not answer: {error}"))?;
        let frame = replies.frames.first().unwrap_or(&Frame::Null);
        if let Some(error) = frame.as_error() {
            let refusals: [&[u8]; 2] = [b"ERR syntax error", b"ERR cluster-databases"];
            self.survey.is_refused |= refusals.iter().any(|it| error.starts_with(it));
            return Err(match error.strip_prefix(b"ERR ") {
                Some(b"syntax error") => "runs an earlier release".into(),
                text => format!("replies: {}", text.unwrap_or(error).escape_ascii()),
            });
        }
        let items = frame.as_items();
        let Some(
            [
                layout,
                Frame::Integer(members),
                Frame::Integer(digest),
                Frame::Integer(keys),
            ],
        ) = items.filter(|_| replies.node.is_none_or(|it| it == node))
        else {
            return Err("is not at its address".into());
        };
        let layout = str::from_utf8(layout.as_bytes().unwrap_or_default());
        let layout = layout.ok().and_then(|it| it.parse::<DatabaseLayout>().ok());
        // Layouts with version 0 come from the nodes' own files.
        if !layout.is_some_and(|it| it == self.layout || it.version + self.layout.version == 0) {
            return Err("has not applied the last change".into());
        }
        if self.stage == Stage::Committed {
            return Ok(());
        }
        if *keys > 0 {
            self.survey.is_refused = true;
            let advice = match self.keeps_keys() {
                true => ", and runs an earlier release",
                false => ". To keep them, use shoal shard or shoal unshard",
            };
            let set = self.affected();
            return Err(format!("has {keys} keys in the databases {set}{advice}"));
        }
        let is_same = *self.survey.digest.get_or_insert(*digest) == *digest;
        match is_same && *members == self.survey.members {
            true => Ok(()),
            false => Err("knows other members or slot owners".into()),
        }
    }

    fn end_round(&mut self, cx: &mut Context) -> Option<Result<(), String>> {
        let is_outdated = cx.facts.view.databases().version > self.layout.version;
        if self.survey.problem.is_some() && cx.now < self.survey.ends_at && !is_outdated {
            self.survey.resumes_at = Some(cx.now + SURVEY_PAUSE);
            return None;
        }
        let mut next = self.layout;
        match (self.stage, self.survey.problem.take(), self.wanted) {
            // A member that lags keeps the databases closed until it learns of the change.
            (Stage::Committed, ..) => self.survey.resumes_at = Some(cx.now + REPLY_DELAY),
            _ if is_outdated => return Some(Err(OVERTAKEN.into())),
            (Stage::Closed, Some(problem), _) => self.reopen(cx, problem),
            // New nodes have closed the databases of their files, and wait for any version.
            (_, Some(problem), _) if next.version == 0 && self.survey.is_refused => {
                self.reopen(cx, problem);
            }
            (_, Some(problem), _) => return Some(Err(unchanged(&problem))),
            (_, None, None) => self.reopen(cx, ABANDONED.into()),
            (_, None, Some(_)) if next.is_chosen && self.affected().is_empty() => {
                return Some(Ok(()));
            }
            (Stage::Checking, None, Some(_)) if !self.affected().is_empty() => {
                next.closed = self.affected();
                self.write(cx, next);
            }
            (_, None, Some(wanted)) => {
                (next.unsharded, next.is_chosen) = (wanted, true);
                next.closed = DatabaseSet::default();
                self.write(cx, next);
            }
        }
        None
    }

    fn reopen(&mut self, cx: &mut Context, reason: String) {
        let mut next = self.layout;
        (next.closed, self.failure) = (DatabaseSet::default(), Some(reason));
        self.write(cx, next);
    }

    fn write(&mut self, cx: &mut Context, mut layout: DatabaseLayout) {
        layout.version += 1;
        let id = cx.write_register(REGISTER, self.version, Some(layout.to_string().into()));
        self.write = Some((id, layout));
    }

    fn handle_written(
        &mut self,
        cx: &mut Context,
        layout: DatabaseLayout,
        outcome: &Result<Outcome, String>,
    ) -> Option<Result<(), String>> {
        let text = match (self.failure.take(), outcome) {
            (Some(reason), _) => unchanged(&reason),
            (None, Ok(Outcome::Applied(version))) => {
                (self.layout, self.version, self.stage) = (layout, *version, Stage::Closed);
                if layout.closed.is_empty() {
                    self.stage = Stage::Committed;
                    let text = format!("The unsharded databases are now '{}'", layout.unsharded);
                    cx.log(LogLevel::Notice, text);
                }
                self.begin_survey(cx);
                return None;
            }
            (None, Ok(Outcome::Rejected)) => OVERTAKEN.into(),
            (None, Ok(Outcome::Unknown)) => {
                "TRYAGAIN The voters have not confirmed the change, which may still take effect"
                    .into()
            }
            (None, Err(reason)) => format!("TRYAGAIN {OPTION} is unchanged: {reason}"),
        };
        Some(Err(text))
    }
}

fn unchanged(reason: &str) -> String {
    format!("ERR {OPTION} is unchanged, because {reason}")
}
