//! Moves the keys of a forgotten node to a file and resets it, if the cluster has no use for them.
//!
//! No survey proves that the cluster has those keys: an operator may have promoted an empty node,
//! which clients have filled since.

use core::net::SocketAddr;
use core::time::Duration;

use shoal_autopilot::membership::{Obstacle, Remains, check_discard};
use shoal_core::LogLevel;
use shoal_lifecycle::{Action, Address, Cluster, Operation};
use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_slots::{Instant, NodeId, ShardId, Slot};

use super::requests::Request;
use super::{COMMAND_TIMEOUT, LOCAL, first_error, layout, probe};
use crate::context::Context;
use crate::links::{Call, Response};
use crate::output::Id;
use crate::runner::Runner;
use crate::service::Input;

/// The timeout for writing the whole dataset.
const SAVE_TIMEOUT: Duration = Duration::from_secs(3600);

/// One attempt to discard the keys.
pub(super) struct Discard {
    /// The member that has confirmed the removal.
    member: SocketAddr,
    remains: Remains,
    phase: Phase,
}

enum Phase {
    ReadingOwnShard(Id),
    AskingForSuccessor(Id),
    Surveying(Runner<Cluster>),
    SettingAside(Id),
    Resetting(Id),
}

impl Discard {
    pub(super) fn start(cx: &mut Context, member: SocketAddr) -> Self {
        let view = &cx.facts.view;
        let is_own = |slot: &Slot| view.is_mine(*slot) || view.is_owned_by_my_primary(*slot);
        let slots = Slot::all().filter(is_own).count();
        let call = Call::new(COMMAND_TIMEOUT)
            .with(&[b"CLUSTER", b"MYSHARDID"])
            .with(&[b"INFO", b"keyspace"]);
        Self {
            member,
            remains: Remains::new(cx.my_id(), 0, slots, None),
            phase: Phase::ReadingOwnShard(cx.call(LOCAL, call)),
        }
    }

    pub(super) const fn timeout(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Surveying(runner) => runner.timeout(),
            _ => None,
        }
    }

    /// Handles an input, and returns the result once the attempt has ended.
    pub(super) fn handle(
        &mut self,
        cx: &mut Context,
        input: &Input,
    ) -> Option<Result<(), Obstacle>> {
        match self.advance(cx, input) {
            Ok(has_ended) => has_ended.then_some(Ok(())),
            Err(obstacle) => Some(Err(obstacle)),
        }
    }

    fn advance(&mut self, cx: &mut Context, input: &Input) -> Result<bool, Obstacle> {
        match (&mut self.phase, input) {
            (Phase::ReadingOwnShard(call), Input::Response(id, response)) if call == id => {
                let frames = frames_of(response)?;
                let shard = ShardId::parse(frames[0].as_bytes().unwrap_or_default());
                let call = Request::Successor(shard.map_err(failure)?).call();
                self.remains.keys = Info::from(&frames[1]).key_count();
                self.phase = Phase::AskingForSuccessor(cx.call(probe::channel(self.member), call));
            }
            (Phase::AskingForSuccessor(call), Input::Response(id, response)) if call == id => {
                let info = Info::from(&frames_of(response)?[0]);
                let successor = info.get("successor").unwrap_or_default();
                self.remains.successor = NodeId::parse(successor.as_bytes()).ok();
                let member = Address::new(self.member.ip().to_string(), self.member.port());
                self.phase = Phase::Surveying(Runner::new("membership", Operation::survey(member)));
                return self.advance(cx, input);
            }
            (Phase::Surveying(runner), _) => {
                runner.handle(input);
                if let Some(Action::Finished(cluster)) = runner.poll(cx) {
                    // A shard may lack a replica until this node has joined.
                    check_discard(&self.remains, &cluster.map_err(failure)?, false)?;
                    let call =
                        Call::new(SAVE_TIMEOUT).with(&[b"CLUSTER", b"MANAGER", b"SET-ASIDE"]);
                    self.phase = Phase::SettingAside(cx.call(LOCAL, call));
                }
            }
            (Phase::SettingAside(call), Input::Response(id, response)) if call == id => {
                if let Some(error) = first_error(response) {
                    return Err(failure(format!("it cannot save its keys: {error}")));
                }
                let file = frames_of(response)?[0].as_bytes().unwrap_or_default();
                self.reset(cx, &String::from_utf8_lossy(file))?;
            }
            (Phase::Resetting(call), Input::Response(id, response)) if call == id => {
                return frames_of(response).map(|_| true);
            }
            _ => {}
        }
        Ok(false)
    }

    fn reset(&mut self, cx: &mut Context, file: &str) -> Result<(), Obstacle> {
        if cx.facts.has_majority() || cx.my_id() != self.remains.node {
            return Err(Obstacle::wait("the state of this node has just changed"));
        }
        let fate = match file {
            "" => "deleted, because set-aside-max-files is 0".into(),
            _ => format!("now in {file}. Delete that file unless they are missing"),
        };
        let text = format!(
            "This node was forgotten, and its shard is healthy without it. Resetting it, to join \
             as a new node. Its {} keys are {fate}",
            self.remains.keys,
        );
        cx.log(LogLevel::Warning, text);
        // After a crash between the two commands, the node has keys, and so stays out.
        let call = Call::new(COMMAND_TIMEOUT)
            .with(&[b"CLUSTER", b"RESET", b"HARD"])
            .with(&[b"FLUSHALL"]);
        self.phase = Phase::Resetting(cx.call(LOCAL, call));
        Ok(())
    }
}

/// Returns a member's reply to [`Request::Successor`].
pub(super) fn describe_shard(cx: &Context, shard: ShardId) -> String {
    let mut shards = cx.facts.record.iter().flat_map(|it| it.shards());
    let successor = shards
        .find(|it| it.1.id == shard)
        .map_or("", |it| it.0.as_str());
    // Only earlier releases read this number.
    let replicas = layout::target_replicas(cx);
    format!("successor:{successor}\r\nreplicas:{replicas}\r\n")
}

/// Returns one reply per command, if all have succeeded.
fn frames_of(response: &Response) -> Result<&[Frame], Obstacle> {
    first_error(response).map_or(Ok(()), |error| Err(failure(error)))?;
    response.as_ref().map(|it| &*it.frames).map_err(failure)
}

fn failure(error: impl core::fmt::Display) -> Obstacle {
    Obstacle::wait(format!(
        "this node was forgotten, and cannot start over yet: {error}"
    ))
}
