//! The state machine, and the tasks and callers that wait for its outputs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use rand_core::SeedableRng;
use rand_pcg::Pcg32;
use shoal_client::{Address, Cause, ClusterClient, Config, ConnectionId, Event, Instant};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use super::calls::Calls;
use super::subscriptions::Subscriptions;
use super::{ConnectionEvent, Engine, Family, link};

const NEVER: Instant = Instant::from_micros(u64::MAX);

type RefreshCaller = oneshot::Sender<Result<(), Cause>>;

pub(super) struct State {
    pub(super) machine: ClusterClient,
    pub(super) calls: Calls,
    /// The callers that wait for the end of the next refresh.
    pub(super) refreshes: Vec<RefreshCaller>,
    /// The callers that wait for the refresh after that, because the next one began too early.
    pub(super) later_refreshes: Vec<RefreshCaller>,
    pub(super) subscriptions: Subscriptions,
    pub(super) random: Pcg32,
    links: BTreeMap<ConnectionId, Link>,
    /// The waker of the timer task, and the time at which that task wakes by itself.
    timer: Option<(Waker, Instant)>,
    pub(super) is_stopped: bool,
}

/// The task of one connection.
struct Link {
    node: Address,
    task: AbortHandle,
    /// The task's waker, if the task is waiting for output.
    writer: Option<Waker>,
}

impl State {
    pub(super) fn new(config: Config, seed: u64, family: Arc<Family>) -> Self {
        let now = family.now();
        Self {
            subscriptions: Subscriptions::new(family, !config.standalone),
            machine: ClusterClient::new(config, seed, now),
            calls: Calls::default(),
            refreshes: Vec::new(),
            later_refreshes: Vec::new(),
            random: Pcg32::seed_from_u64(seed),
            links: BTreeMap::new(),
            timer: None,
            is_stopped: false,
        }
    }

    /// Drains the outputs of the state machine. Returns whether there was an event.
    pub(super) fn dispatch(&mut self, now: Instant, engine: &Arc<Engine>) -> bool {
        if self.is_stopped {
            self.stop();
            return false;
        }
        // The pushes of a connection must be handled before its `Close` event.
        while let Some(push) = self.machine.poll_push() {
            self.subscriptions.handle_push(now, push, &mut self.machine);
        }
        while let Some(reply) = self.machine.poll_reply() {
            if let Some(reply) = self.calls.deliver(now, reply, &mut self.machine) {
                self.subscriptions
                    .handle_reply(now, reply, &mut self.machine);
            }
        }
        let mut has_events = false;
        while let Some(event) = self.machine.poll_event() {
            self.handle_event(now, event, engine);
            has_events = true;
        }
        while let Some(connection) = self.machine.poll_writable() {
            let link = self.links.get_mut(&connection);
            if let Some(writer) = link.and_then(|link| link.writer.take()) {
                writer.wake();
            }
        }
        has_events
    }

    fn handle_event(&mut self, now: Instant, event: Event, engine: &Arc<Engine>) {
        match event {
            Event::Connect {
                connection,
                address,
            } => {
                let task = link::run(engine.clone(), connection, address.clone());
                let task = engine.runtime.spawn(task).abort_handle();
                self.links.insert(
                    connection,
                    Link {
                        node: address,
                        task,
                        writer: None,
                    },
                );
            }
            Event::Close { connection } => {
                if let Some(link) = self.links.remove(&connection) {
                    engine
                        .family
                        .events
                        .report(match self.machine.close_cause() {
                            Some(cause) => {
                                ConnectionEvent::Failed(link.node.clone(), cause.clone())
                            }
                            None => ConnectionEvent::Closed(link.node.clone()),
                        });
                }
                self.subscriptions
                    .handle_closed(now, connection, &mut self.machine);
            }
            Event::Refreshed => {
                self.subscriptions.handle_refreshed(now, &mut self.machine);
                self.end_refresh(&Ok(()));
            }
            Event::RefreshFailed(cause) => {
                // A caller that waits gets the error instead. For `connect`, it may only show that the server
                // is standalone.
                if self.refreshes.is_empty() {
                    engine
                        .family
                        .events
                        .report(ConnectionEvent::RefreshFailed(cause.clone()));
                }
                self.end_refresh(&Err(cause));
            }
            _ => {}
        }
    }

    fn end_refresh(&mut self, result: &Result<(), Cause>) {
        let later = std::mem::take(&mut self.later_refreshes);
        for caller in std::mem::replace(&mut self.refreshes, later) {
            // The caller may have stopped waiting.
            let _ = caller.send(result.clone());
        }
    }

    /// Arranges for `waker` to be woken when `connection` has new output.
    pub(super) fn wait_for_output(&mut self, connection: ConnectionId, waker: &Waker) {
        if let Some(link) = self.links.get_mut(&connection) {
            link.writer.get_or_insert_with(|| waker.clone());
        }
    }

    /// Handles the timeouts that are due. Returns the time at which the timer task must call this
    /// method again, or `None` if the engine has stopped.
    pub(super) fn poll_timer(&mut self, now: Instant, waker: &Waker) -> Option<Instant> {
        if self.is_stopped {
            return None;
        }
        self.machine.handle_timeout(now);
        self.subscriptions.handle_timeout(now, &mut self.machine);
        let deadline = self.next_timeout();
        self.timer = Some((waker.clone(), deadline));
        Some(deadline)
    }

    /// Wakes the timer task if it would wake too late. Timeouts move with every reply, so waking
    /// too early is much cheaper than keeping the timer exact.
    pub(super) fn update_timer(&mut self) {
        let deadline = self.next_timeout();
        if let Some((waker, _)) = self.timer.take_if(|(_, at)| deadline < *at) {
            waker.wake();
        }
    }

    fn next_timeout(&self) -> Instant {
        let deadlines = [self.machine.poll_timeout(), self.subscriptions.deadline()];
        deadlines.into_iter().flatten().min().unwrap_or(NEVER)
    }

    /// Ends all tasks, and disconnects all callers that are waiting.
    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
        self.links.clear();
        self.calls = Calls::default();
        self.refreshes.clear();
        self.later_refreshes.clear();
        self.subscriptions.inbox.close();
        if let Some((waker, _)) = self.timer.take() {
            waker.wake();
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}
