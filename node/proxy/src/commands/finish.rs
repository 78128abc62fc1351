//! The steps of a command that is a job of its own.

use shoal_slots::Instant;

use super::batch::Batch;
use super::confirm::Confirm;
use super::connection::{Change, Label};
use super::ping::Ping;
use super::topics::Topics;
use super::tracking::Activation;
use super::wait::Wait;
use crate::context::Context;
use crate::exchange::{Exchange, Mode, Replies};
use crate::merge::{Cursor, Merge, Split};
use crate::request::Request;

pub(crate) const TOO_LARGE: &str = "OOM The merged reply exceeds a third of proxy-maxmemory";

/// The result of planning a command, or of one of its later steps.
#[must_use]
pub(crate) enum Next {
    /// The command is answered, or is a part of the job whose reply will be forwarded.
    Done,
    /// The command must be planned again after the current job.
    Later,
    /// The job is this one command, which has a further step.
    Finish(Box<Finish>),
}

impl Next {
    pub(crate) fn finish(finish: Finish) -> Self {
        Self::Finish(Box::new(finish))
    }

    /// Ends the job with the client's reply.
    pub(crate) fn conclude(exchange: &mut Exchange, reply: &[u8]) -> Self {
        exchange.conclude(reply);
        Self::Done
    }

    /// Ends the job with the reply of one part.
    pub(crate) fn forward(exchange: &mut Exchange, index: usize) -> Self {
        let reply = core::mem::take(&mut exchange.job.parts[index].reply);
        Self::conclude(exchange, &reply)
    }
}

/// What happens once all parts are done.
pub(crate) enum Finish {
    /// Replies with these bytes, unless the only part has failed.
    Replace(Vec<u8>),
    /// Contains the field of `CLIENT LIST` to set, and its value.
    Label(Label, Vec<u8>),
    Replies(Replies),
    /// Lets the proxy execute `CLIENT INFO`, `CLIENT LIST` or `CLIENT KILL`.
    Clients,
    Ping(Ping),
    /// Ends a `SELECT` after the topology query with this number.
    Select {
        query: u64,
        until: Instant,
    },
    /// Learns whether the `default` user needs a password.
    Anonymous,
    Setting(Change),
    TrackingOn(Activation),
    TrackingOff,
    /// Answers a queued command, once the node has reported whether it would refuse it.
    Probe {
        needs_memory: bool,
    },
    /// Answers the `EXEC` of a failed transaction, with `BUSY` as the cause during a long script.
    FailedExec,
    Watch,
    WatchedExec,
    /// A transaction that is passed on as it arrives.
    Upload,
    Batch(Batch),
    /// Splits the command after all if the only shard refuses keys of several slots.
    Whole,
    /// Splits a command or a transaction that has suspended its pipeline.
    Divide,
    Split(Split),
    ConfigSet,
    /// Contains the hash of the slot map at the start, if it must be confirmed.
    Broadcast(Merge, Option<u64>),
    Scan(Cursor),
    ScriptSearch,
    ScriptChange {
        is_load: bool,
    },
    Wait(Wait),
    Subscribe(Topics),
    Unsubscribe(Topics),
    Confirm(Confirm),
    /// Plans the original request again, after the topology query with this number.
    Again {
        query: u64,
    },
}

impl Finish {
    /// Returns whether this step holds the result of a write from an earlier step.
    pub(crate) const fn has_results(&self) -> bool {
        match self {
            Self::Confirm(confirm) => confirm.is_write,
            Self::Batch(batch) => batch.has_run(),
            _ => false,
        }
    }

    /// Returns the mode of the job that this step ends.
    pub(crate) const fn mode(&self) -> Mode {
        match self {
            Self::WatchedExec => Mode::Chain,
            Self::Batch(batch) => batch.mode(),
            Self::Anonymous | Self::Setting(_) | Self::TrackingOn(_) => Mode::Verification,
            // The client must not be closed because a node that it does not need refuses its login.
            Self::ScriptSearch | Self::ScriptChange { .. } => Mode::Verification,
            Self::Subscribe(_) | Self::Again { .. } | Self::Confirm(_) => Mode::HoldingPushes,
            Self::Unsubscribe(_) | Self::Wait(_) | Self::Ping(_) => Mode::PassingPushes,
            _ => Mode::Merged,
        }
    }
}

/// Removes the parts of the job, and lets `plan` continue with its original request.
pub(crate) fn replan(
    cx: &mut Context,
    exchange: &mut Exchange,
    plan: impl FnOnce(&mut Context, &mut Exchange, Request<'_>) -> Next,
) -> Next {
    exchange.job.clear_parts();
    let original = exchange.job.original.clone();
    let next = Request::with(cx, &original, |cx, request| plan(cx, exchange, request));
    next.unwrap_or(Next::Done)
}
