//! Moves the keys of a former member to a file and resets it, once the cluster serves all slots.
//!
//! No survey proves that the cluster has those keys: an operator may have promoted an empty node,
//! which clients have filled since.

use core::net::SocketAddr;
use core::time::Duration;

use shoal_autopilot::membership::Obstacle;
use shoal_core::LogLevel;
use shoal_resp::Frame;
use shoal_slots::{Instant, NodeId, ShardId};

use super::coverage::Coverage;
use super::{COMMAND_TIMEOUT, LOCAL, first_error, layout};
use crate::context::Context;
use crate::links::{Call, Response};
use crate::output::Id;
use crate::service::Input;

/// The timeout for writing the whole dataset.
const SAVE_TIMEOUT: Duration = Duration::from_secs(3600);

/// One attempt to discard the keys.
pub(super) struct Discard {
    /// The ID of this node when the attempt began.
    node: NodeId,
    phase: Phase,
}

enum Phase {
    Surveying(Coverage),
    SettingAside(Id),
    Resetting(Id),
}

impl Discard {
    /// Starts at `member`. Call [`Self::handle`] afterward, with any input.
    pub(super) fn new(cx: &Context, member: SocketAddr) -> Self {
        Self {
            node: cx.my_id(),
            phase: Phase::Surveying(Coverage::new(member)),
        }
    }

    pub(super) fn timeout(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Surveying(coverage) => coverage.timeout(),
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
            (Phase::Surveying(coverage), _) => {
                if let Some(verdict) = coverage.handle(cx, input) {
                    verdict.map_err(failure)?;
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
        if cx.facts.has_majority() || cx.my_id() != self.node {
            return Err(Obstacle::wait("the state of this node has just changed"));
        }
        let fate = match file {
            "" => "deleted, because set-aside-max-files is 0".into(),
            _ => format!("now in {file}. Delete that file unless they are missing"),
        };
        let text = format!(
            "This node is no longer a member, and its cluster serves all slots. Resetting it, to \
             join as a new node. Its keys are {fate}"
        );
        cx.log(LogLevel::Warning, text);
        // After a crash between the two commands, the node has keys, and so starts over again.
        let call = Call::new(COMMAND_TIMEOUT)
            .with(&[b"CLUSTER", b"RESET", b"HARD"])
            .with(&[b"FLUSHALL"]);
        self.phase = Phase::Resetting(cx.call(LOCAL, call));
        Ok(())
    }
}

/// Returns a member's reply to `SUCCESSOR`, which only earlier releases send.
pub(super) fn describe_shard(cx: &Context, shard: ShardId) -> String {
    let mut shards = cx.facts.record.iter().flat_map(|it| it.shards());
    let successor = shards
        .find(|it| it.1.id == shard)
        .map_or("", |it| it.0.as_str());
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
        "this node is no longer a member, and cannot start over yet: {error}"
    ))
}
