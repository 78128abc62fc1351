//! `cluster-start-unsharded`: the steps that precede the first layout.
//!
//! No slot has an owner yet, so no key exists, and the databases need not be closed. A node adopts
//! their layout before the slot owners of the same record or a later one.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_config::{Config, options};
use shoal_slots::{DatabaseLayout, DatabaseSet, NodeId, ViewNode};

use super::{LOCAL, facts, first_error};
use crate::context::Context;
use crate::links::{Call, Channel};
use crate::output::Id;
use crate::service::Input;

const REGISTER: &str = "databases";
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The options of a node with `cluster-start-unsharded yes`.
#[derive(Clone, Copy)]
pub(super) struct UnshardedStart {
    /// `cluster-unsharded-databases` in the file. The option later shows the cluster's value.
    listed: DatabaseSet,
}

impl UnshardedStart {
    pub(super) fn new(config: &Config) -> Option<Self> {
        config.read(options::CLUSTER_START_UNSHARDED).then(|| Self {
            listed: config.read(options::CLUSTER_UNSHARDED_DATABASES),
        })
    }

    /// Returns the databases that have yet to become unsharded, in a new cluster without slots.
    pub(super) fn missing_databases(self, cx: &Context) -> Option<DatabaseSet> {
        if cx.facts.view.databases().version > 0 {
            return None;
        }
        if !self.listed.is_empty() {
            return Some(self.listed);
        }
        // Such a cluster accepts any keys already, and would only lose `MOVE` and `SWAPDB`.
        if facts::needs_one_shard(cx) {
            return None;
        }
        let has_shards = cx.config.read(options::CLUSTER_AUTOPILOT_SHARDS) > Some(1);
        Some((usize::from(has_shards)..cx.config.databases() as usize).collect())
    }

    /// Starts the next step in a new cluster without slots. Returns `None` if none is left.
    pub(super) fn next_step(self, cx: &mut Context) -> Option<Step> {
        if cx.config.read(options::CLUSTER_AUTOPILOT_SHARDS).is_none() {
            let edit: [&[u8]; 4] = [b"CLUSTER", b"CONFIG-SET", b"cluster-autopilot-shards", b"1"];
            let call = Call::new(CALL_TIMEOUT).with(&edit);
            return Some(Step::FixingShards(cx.call(LOCAL, call)));
        }
        let databases = self.missing_databases(cx)?;
        let (view, list) = (cx.facts.view.clone(), databases.to_string());
        let request: [&[u8]; 4] = [b"CLUSTER", b"MANAGER", b"DATABASES", list.as_bytes()];
        let is_running = |it: &&ViewNode| !facts::is_down(it) || it.id == view.me().id;
        let calls = view.nodes().iter().filter(is_running).filter_map(|node| {
            let (purpose, target) = (LOCAL.purpose, cx.target_of(node.id)?);
            let call = Call::new(CALL_TIMEOUT).with(&request);
            Some((cx.call(Channel { purpose, target }, call), node.id))
        });
        Some(Step::Checking(databases, calls.collect()))
    }
}

/// A step in progress.
pub(super) enum Step {
    /// Replaces `auto` in the shared settings.
    FixingShards(Id),
    /// Asks the running members whether they support these unsharded databases.
    Checking(DatabaseSet, BTreeMap<Id, NodeId>),
    Writing(Id),
}

impl Step {
    /// Handles an input, and returns the result once the step has ended.
    pub(super) fn handle(&mut self, cx: &mut Context, input: &Input) -> Option<Result<(), String>> {
        match (&mut *self, input) {
            (Self::FixingShards(call), Input::Response(id, response)) if call == id => {
                Some(first_error(response).map_or(Ok(()), Err))
            }
            (Self::Checking(databases, calls), Input::Response(id, response)) => {
                let node = calls.remove(id)?;
                if let Some(error) = first_error(response) {
                    let reason = match error.trim_start_matches("ERR ") {
                        "syntax error" => "it runs an earlier release. Upgrade it",
                        reason => reason,
                    };
                    return Some(Err(format!(
                        "node {node} has not accepted the unsharded databases {databases}: {reason}"
                    )));
                }
                if !calls.is_empty() {
                    return None;
                }
                let register = cx.facts.register(REGISTER).filter(|it| it.value.is_none());
                let Some(register) = register.filter(|_| facts::assigned_slots(cx) == 0) else {
                    return Some(Ok(()));
                };
                let mut layout = DatabaseLayout::default();
                (layout.version, layout.unsharded, layout.is_chosen) = (1, *databases, true);
                let value = Some(layout.to_string().into());
                *self = Self::Writing(cx.write_register(REGISTER, register.version, value));
                None
            }
            (Self::Writing(write), Input::Written(id, outcome)) if write == id => {
                Some(outcome.clone().map(drop))
            }
            _ => None,
        }
    }
}
