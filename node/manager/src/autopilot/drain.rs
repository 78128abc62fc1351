//! The register `drain`, which lists the IDs of the nodes to retire, separated by spaces.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use shoal_core::LogLevel;
use shoal_core::management::{ManagerCommand, NodeFacts};
use shoal_record::{Outcome, Position, Register};
use shoal_slots::NodeId;

use crate::context::Context;
use crate::output::Id;
use crate::service::Input;

const REGISTER: &str = "drain";
/// The number of IDs that fit into the register.
const DRAINING_MAX: usize = Register::MAX_VALUE_LEN / 41;
/// The maximum number of edits that wait for their turn.
const QUEUE_MAX: usize = 64;
/// The number of writes per edit. Each conflict with another node's edit costs one.
const ATTEMPTS: u32 = 8;

/// Edits the register, one write at a time.
#[derive(Default)]
pub(super) struct DrainList {
    queue: VecDeque<Edit>,
    /// The write for the first edit.
    write: Option<Id>,
}

struct Edit {
    ids: Vec<NodeId>,
    adds: bool,
    /// `None` for the removal of nodes that have left.
    command: Option<ManagerCommand>,
    attempts: u32,
    /// The version of the register that the last write has expected.
    expected: Option<Position>,
}

pub(super) fn read(facts: &NodeFacts) -> BTreeSet<NodeId> {
    let value = facts.register(REGISTER).and_then(|it| it.value);
    let words = value.iter().flat_map(|it| it.split(|byte| *byte == b' '));
    words.filter_map(|it| NodeId::parse(it).ok()).collect()
}

impl DrainList {
    /// Executes `DRAIN` or `UNDRAIN`.
    pub(super) fn request(&mut self, cx: &mut Context, command: &ManagerCommand, adds: bool) {
        let is_known =
            |id: &NodeId| cx.facts.view.find(id).is_some() || !adds && read(&cx.facts).contains(id);
        let error = match NodeId::parse(&command.args[1]).ok().filter(is_known) {
            None => "ERR Unknown node. Pass the full ID of a member, as in CLUSTER NODES",
            Some(_) if self.queue.len() >= QUEUE_MAX => {
                "TRYAGAIN Too many changes of the drain list are pending"
            }
            Some(id) => return self.push(cx, vec![id], adds, Some(command.clone())),
        };
        cx.reply(command, |out| out.error(error));
    }

    /// Removes the IDs of nodes that have left. After a failure, the next survey finds them again.
    pub(super) fn remove(&mut self, cx: &mut Context, ids: Vec<NodeId>) {
        if !ids.is_empty() && self.queue.is_empty() {
            self.push(cx, ids, false, None);
        }
    }

    fn push(
        &mut self,
        cx: &mut Context,
        ids: Vec<NodeId>,
        adds: bool,
        command: Option<ManagerCommand>,
    ) {
        self.queue.push_back(Edit {
            ids,
            adds,
            command,
            attempts: 0,
            expected: None,
        });
        self.advance(cx);
    }

    pub(super) fn handle(&mut self, cx: &mut Context, input: &Input) {
        if let Input::Written(id, outcome) = input
            && self.write.take_if(|it| it == id).is_some()
        {
            let version = cx.facts.register(REGISTER).map(|it| it.version);
            let is_outdated = self.queue.front().is_some_and(|it| it.expected != version);
            match outcome {
                Ok(Outcome::Applied(_)) => self.finish(cx, Ok(())),
                Ok(Outcome::Rejected) => {}
                // The node has refused the write, because it had a newer record than the manager.
                Err(_) if is_outdated => {}
                Ok(Outcome::Unknown) => {
                    let text = "TRYAGAIN The voters have not confirmed the change, which may still \
                                take effect";
                    self.finish(cx, Err(text.into()));
                }
                Err(reason) => {
                    self.finish(
                        cx,
                        Err(format!("ERR The drain list is unchanged: {reason}")),
                    );
                }
            }
            self.advance(cx);
        }
    }

    fn advance(&mut self, cx: &mut Context) {
        while self.write.is_none()
            && let Some(edit) = self.queue.front_mut()
        {
            match edit.write(cx) {
                Ok(Some(write)) => self.write = Some(write),
                result => self.finish(cx, result.map(drop)),
            }
        }
    }

    fn finish(&mut self, cx: &mut Context, result: Result<(), String>) {
        let Some(Edit {
            ids,
            adds,
            command: Some(command),
            ..
        }) = self.queue.pop_front()
        else {
            return;
        };
        if let Err(text) = result {
            return cx.reply(&command, |out| out.error(&text));
        }
        let state = if adds { "to be drained" } else { "to stay" };
        cx.log(
            LogLevel::Notice,
            format!("Autopilot: node {} is {state}", ids[0]),
        );
        cx.reply(&command, |out| out.ok());
    }
}

impl Edit {
    /// Starts a write, unless the edit changes nothing.
    fn write(&mut self, cx: &mut Context) -> Result<Option<Id>, String> {
        let register = cx.facts.register(REGISTER);
        let register = register.ok_or("ERR The autopilot needs a cluster with voters")?;
        if !cx.facts.has_majority() {
            return Err("CLUSTERDOWN This node does not reach a majority of the voters".into());
        }
        let (old, ids) = (
            read(&cx.facts),
            BTreeSet::from_iter(self.ids.iter().copied()),
        );
        let new = if self.adds { &old | &ids } else { &old - &ids };
        if new == old {
            return Ok(None);
        }
        if new.len() > DRAINING_MAX {
            return Err(format!(
                "ERR {DRAINING_MAX} nodes are already draining. Wait until some of them have left"
            ));
        }
        self.attempts += 1;
        self.expected = Some(register.version);
        if self.attempts > ATTEMPTS {
            return Err("TRYAGAIN Other nodes keep changing the drain list".into());
        }
        let text = Vec::from_iter(new.iter().map(NodeId::as_str)).join(" ");
        let value = (!text.is_empty()).then(|| Bytes::from(text));
        Ok(Some(cx.write_register(REGISTER, register.version, value)))
    }
}
