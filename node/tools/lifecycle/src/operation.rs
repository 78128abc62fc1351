//! The state machine that a driver runs.

use core::fmt;
use core::net::IpAddr;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::sync::Arc;

use shoal_slots::{Address, Instant};

use crate::apply::{self, Target};
use crate::change::{Change, Failure};
use crate::cluster::Cluster;
use crate::create::Summary;
use crate::drain::{self, Members};
use crate::error::Error;
use crate::goal::{Config, Goal};
use crate::io::{Counters, Effect, Io, Request, Response};
use crate::run::run;
use crate::steer::steer;
use crate::step::{Plan, Step};
use crate::survey::Surveyor;

/// A procedure on a cluster, which yields a `T` if it succeeds.
///
/// Call [`poll`](Self::poll) and perform the returned [`Action`], until the action is
/// [`Action::Finished`]. Dropping the operation at any point is safe: all of its progress is stored
/// in the cluster.
pub struct Operation<T = ()> {
    io: Io,
    procedure: Option<Procedure<T>>,
    counters: Counters,
}

/// An `async` block that awaits only [`Io`], and therefore needs no runtime.
type Procedure<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// The next duty of an [`Operation`]'s driver.
#[derive(Debug)]
#[non_exhaustive]
pub enum Action<T = ()> {
    /// Send these requests, in any order or concurrently. Then pass one response per request to
    /// [`Operation::handle_responses`].
    Send(Vec<Request>),
    /// Poll again at this time.
    Sleep(Instant),
    /// Show the plan. Poll again to execute it, or drop the operation, which has changed nothing so
    /// far. The plan is empty if the cluster has already reached the goal.
    Confirm(Plan),
    /// This step begins. If the cluster has changed since the plan was made, the steps can differ.
    Begin(Step),
    /// The text describes the progress of the current step, or a condition that delays the next.
    Progress(String),
    /// The operation has ended.
    Finished(Result<T, Error>),
    /// Open a TCP connection to this address, unless one is open, and send nothing. Then pass the
    /// result to [`Operation::handle_probe`]. Only [`Goal::Create`] has this action.
    Probe(Address),
    /// Show this text at once. It explains a delay of [`Goal::Create`] that the operator may be able
    /// to end, or why an operation with [`Config::lock`] runs without the lock.
    Notice(String),
    /// The cluster of [`Goal::Create`] is ready. The next action is [`Self::Finished`].
    Created(Summary),
    /// Choose the next changes from this survey, and pass them to [`Operation::handle_changes`].
    /// Only [`Operation::steer`] has this and the next action.
    Surveyed(Arc<Cluster>),
    /// The changes have ended, each with this result.
    Changed(Vec<Result<(), Failure>>),
}

impl Operation {
    /// Creates an operation that brings a cluster to `goal`. `member` is the address of any node
    /// that stays in the cluster. [`Goal::Create`] ignores it.
    #[must_use]
    pub fn new(member: Address, goal: Goal, config: Config) -> Self {
        Self::start(|io| Box::pin(run(io, member, goal, config)))
    }

    /// Creates an operation that surveys the cluster of `member`, makes the changes that its driver
    /// chooses, and repeats that until the driver chooses none. It never forces anything, moves slots
    /// only atomically, and ignores the `allow_*` settings.
    #[must_use]
    pub fn steer(member: Address, config: Config) -> Self {
        Self::start(|io| Box::pin(steer(io, member, config)))
    }

    /// Creates an operation that brings the managed Shoal cluster of `member` to `target`. It checks
    /// all differences before its plan, and fails if the autopilot does no work that it waits for
    /// within [`Config::timeout`].
    ///
    /// The driver should log in as a node, and accept both the old and the new cluster secret.
    #[must_use]
    pub fn apply(member: Address, target: Target, config: Config) -> Self {
        Self::start(|io| Box::pin(apply::run(io, member, target, config)))
    }

    /// Creates an operation that has the autopilot retire `members`, and waits until they have left.
    /// If the autopilot does no work for [`Config::timeout`], it cancels the drains and fails.
    #[must_use]
    pub fn drain(member: Address, members: Vec<Members>, config: Config) -> Self {
        Self::start(|io| Box::pin(drain::run(io, member, members, config)))
    }

    /// Returns the result of the last comparison of [`Self::apply`]. At the end, it shows what the
    /// operation has left undone, which can differ from the confirmed plan.
    #[must_use]
    pub fn last_plan(&self) -> Option<Plan> {
        self.io.last_plan()
    }

    /// Passes the answer to the last [`Action::Surveyed`]. The changes must be independent of each
    /// other, because they can be made in any order. Without any, the operation ends.
    pub fn handle_changes(&mut self, changes: Vec<Change>) {
        self.io.set_changes(changes);
    }
}

impl Operation<Cluster> {
    /// Creates an operation that queries every node of the cluster of `member`, and changes nothing.
    #[must_use]
    pub fn survey(member: Address) -> Self {
        Self::start(|io| Box::pin(async { Surveyor::new(io, member, Vec::new()).survey().await }))
    }
}

impl<T> Operation<T> {
    fn start(procedure: impl FnOnce(Io) -> Procedure<T>) -> Self {
        let io = Io::default();
        Self {
            procedure: Some(procedure(io.clone())),
            io,
            counters: Counters::new(),
        }
    }

    /// Advances the operation to its next action.
    ///
    /// # Panics
    /// Panics if the operation has already returned [`Action::Finished`].
    pub fn poll(&mut self, now: Instant) -> Action<T> {
        self.io.set_now(now);
        let procedure = self.procedure.as_mut().expect("the operation has finished");
        let mut context = Context::from_waker(Waker::noop());
        if let Poll::Ready(result) = procedure.as_mut().poll(&mut context) {
            self.procedure = None;
            return Action::Finished(result);
        }
        match self.io.take_effect().expect("only `Io` suspends") {
            Effect::Send(requests) => Action::Send(requests),
            Effect::Sleep(until) => Action::Sleep(until),
            Effect::Confirm(plan) => Action::Confirm(plan),
            Effect::Begin(step) => Action::Begin(step),
            Effect::Probe(address) => Action::Probe(address),
            Effect::Notice(text) => Action::Notice(text),
            Effect::Created(summary) => Action::Created(summary),
            Effect::Abort(error) => {
                self.procedure = None;
                Action::Finished(Err(error))
            }
            Effect::Surveyed(cluster) => Action::Surveyed(cluster),
            Effect::Changed(results) => Action::Changed(results),
            Effect::Progress(text, counters) => {
                self.counters = counters;
                Action::Progress(text)
            }
        }
    }

    /// Returns the amounts in the last [`Action::Progress`], as far as the nodes report them:
    /// `keys_done`, `keys_total`, `bytes_done`, `bytes_total`, `slots_done` and `slots_total`.
    #[must_use]
    pub fn counters(&self) -> &[(&'static str, u64)] {
        &self.counters
    }

    /// Passes the responses to the last [`Action::Send`], in the order of its requests. A missing
    /// response counts as a failed connection.
    pub fn handle_responses(&mut self, responses: Vec<Response>) {
        self.io.set_responses(responses);
    }

    /// Passes the result of the last [`Action::Probe`]: the IP address of the connection's peer. A
    /// missing result counts as a failed connection.
    pub fn handle_probe(&mut self, result: std::io::Result<IpAddr>) {
        self.io.set_probe(result);
    }
}

impl<T> fmt::Debug for Operation<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Operation")
            .field("is_finished", &self.procedure.is_none())
            .finish_non_exhaustive()
    }
}
