//! Broadcasts the cluster monitor's messages to all connected browsers, called subscribers.
//!
//! One [`Watcher`] polls the nodes on behalf of all subscribers. Unless the feed always polls,
//! polling stops while there are none.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use shoal_observer::{Event, Kind, Message, Node};
use shoal_platform::clock::unix_micros;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use super::history::{Entry, History};
use super::runner::Status;
use crate::remote::Watcher;

/// The time that polling continues after the last subscriber leaves, to cover a page reload.
const LINGER: Duration = Duration::from_secs(30);
/// The number of unread messages at which a subscriber is disconnected and must resubscribe.
const LAG_MAX: usize = 1024;
/// The minimum time between two messages about the running operation.
const STATUS_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Subscription {
    /// The messages to send before the live ones: the history that the subscriber has missed,
    /// followed by the current state of the cluster.
    pub(super) before: Vec<Entry>,
    pub(super) live: broadcast::Receiver<Entry>,
}

enum Request {
    Subscribe {
        /// The ID of the last message that a reconnecting subscriber received.
        since: u64,
        reply: oneshot::Sender<Subscription>,
    },
    Nodes(oneshot::Sender<Vec<Node>>),
    PolledNodes(oneshot::Sender<Vec<Node>>),
    Publish(Event),
}

/// A handle to the task that polls the cluster.
#[derive(Clone)]
pub(super) struct Feed(mpsc::Sender<Request>);

impl Feed {
    /// Starts the task, which also broadcasts the changes of the operation `status`.
    pub(super) fn start(
        watcher: Watcher,
        status: watch::Receiver<Status>,
        always_polls: bool,
    ) -> Self {
        let (sender, requests) = mpsc::channel(64);
        tokio::spawn(FeedTask::new(watcher, requests, status, always_polls).run());
        Self(sender)
    }

    pub(super) async fn subscribe(&self, since: u64) -> Option<Subscription> {
        let (reply, subscription) = oneshot::channel();
        self.0
            .send(Request::Subscribe { since, reply })
            .await
            .ok()?;
        subscription.await.ok()
    }

    /// Returns the last known state of all nodes, which is stale while polling is stopped.
    pub(super) async fn nodes(&self) -> Vec<Node> {
        let (reply, nodes) = oneshot::channel();
        let _ = self.0.send(Request::Nodes(reply)).await;
        nodes.await.unwrap_or_default()
    }

    /// Returns the state of all nodes, or no nodes while polling is stopped.
    pub(super) async fn polled_nodes(&self) -> Vec<Node> {
        let (reply, nodes) = oneshot::channel();
        let _ = self.0.send(Request::PolledNodes(reply)).await;
        nodes.await.unwrap_or_default()
    }

    /// Publishes the result of an operator action to all subscribers.
    pub(super) async fn publish(&self, kind: Kind, nodes: Vec<String>, text: String) {
        let event = Event::new(unix_micros() / 1000, kind, nodes, text);
        let _ = self.0.send(Request::Publish(event)).await;
    }
}

struct FeedTask {
    watcher: Watcher,
    requests: mpsc::Receiver<Request>,
    subscribers: broadcast::Sender<Entry>,
    history: History,
    /// The ID of the latest message.
    id: u64,
    /// The last time at which there was a subscriber.
    subscribed_at: Option<Instant>,
    always_polls: bool,
    status: watch::Receiver<Status>,
    /// The earliest time of the next message about the running operation.
    next_status: Instant,
}

impl FeedTask {
    fn new(
        watcher: Watcher,
        requests: mpsc::Receiver<Request>,
        status: watch::Receiver<Status>,
        always_polls: bool,
    ) -> Self {
        Self {
            watcher,
            requests,
            subscribers: broadcast::Sender::new(LAG_MAX),
            history: History::default(),
            // Start the message IDs at the current time, so that they keep increasing across a
            // restart of the dashboard. A reconnecting browser requests the messages after the last
            // ID that it saw.
            id: unix_micros(),
            subscribed_at: None,
            always_polls,
            status,
            next_status: Instant::now(),
        }
    }

    async fn run(mut self) {
        loop {
            if self.subscribers.receiver_count() > 0 {
                self.subscribed_at = Some(Instant::now());
            }
            let watched =
                self.always_polls || self.subscribed_at.is_some_and(|at| at.elapsed() < LINGER);
            let status_changed = async {
                sleep_until(self.next_status).await;
                self.status.changed().await
            };
            tokio::select! {
                request = self.requests.recv() => match request {
                    Some(request) => self.serve(request, watched),
                    None => return,
                },
                message = self.watcher.next(), if watched => self.publish(message),
                Ok(()) = status_changed => self.publish_status(),
            }
        }
    }

    fn serve(&mut self, request: Request, is_polling: bool) {
        match request {
            Request::Subscribe { since, reply } => {
                let live = self.subscribers.subscribe();
                let mut before = self.history.since(since);
                let now = self.watcher.observer().current_state(self.watcher.now());
                before.extend(now.iter().filter_map(|message| self.entry(message)));
                let status = self.status.borrow().clone();
                before.extend(self.entry(&status));
                // The subscriber may have disconnected already.
                let _ = reply.send(Subscription { before, live });
            }
            Request::Nodes(reply) => {
                let _ = reply.send(self.watcher.nodes().nodes);
            }
            Request::PolledNodes(reply) => {
                let nodes = is_polling.then(|| self.watcher.nodes().nodes);
                let _ = reply.send(nodes.unwrap_or_default());
            }
            Request::Publish(event) => {
                self.publish(Message::Event(event));
                self.watcher.boost_polling();
            }
        }
    }

    fn entry(&mut self, message: &impl Serialize) -> Option<Entry> {
        self.id += 1;
        let json: Arc<str> = serde_json::to_string(message).ok()?.into();
        Some(Entry { id: self.id, json })
    }

    fn publish(&mut self, message: Message) {
        let Some(entry) = self.entry(&message) else {
            return;
        };
        // Add only events and cluster summaries to the history that new subscribers receive. For all
        // other messages, a new subscriber needs only the latest one.
        if let Message::Event(_) | Message::Inferred(_) | Message::Cluster(_) = message {
            let now = unix_micros() / 1000;
            self.history.push(now, entry.clone());
        }
        let _ = self.subscribers.send(entry);
    }

    fn publish_status(&mut self) {
        self.next_status = Instant::now() + STATUS_INTERVAL;
        let status = self.status.borrow_and_update().clone();
        if let Some(entry) = self.entry(&status) {
            let _ = self.subscribers.send(entry);
        }
    }
}
