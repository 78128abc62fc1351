//! Broadcasts the cluster monitor's messages to all connected browsers, called subscribers.
//!
//! One [`Watcher`] polls the nodes on behalf of all subscribers. Polling stops while there are
//! none.

use std::sync::Arc;
use std::time::Duration;

use shoal_observer::{Event, Kind, Message, Node};
use shoal_platform::clock::unix_micros;
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::history::{Entry, History};
use crate::remote::Watcher;

/// The time that polling continues after the last subscriber leaves, to cover a page reload.
const LINGER: Duration = Duration::from_secs(30);
/// The number of unread messages at which a subscriber is disconnected and must resubscribe.
const LAG_MAX: usize = 1024;
/// The interval at which the state of all nodes is saved to the history that new subscribers
/// receive. Large clusters use a multiple of this interval.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// The number of nodes per [`SAMPLE_INTERVAL`] between two saves of the node states to the history.
/// Up to 30 nodes are saved at every interval, up to 60 nodes at every second interval, and so on.
const NODES_PER_SAMPLE: u32 = 30;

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
    Publish(Event),
}

/// A handle to the task that polls the cluster.
#[derive(Clone)]
pub(super) struct Feed(mpsc::Sender<Request>);

impl Feed {
    pub(super) fn start(watcher: Watcher) -> Self {
        let (sender, requests) = mpsc::channel(64);
        tokio::spawn(FeedTask::new(watcher, requests).run());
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

    /// Returns the last known state of all nodes, which is stale if there are no subscribers.
    pub(super) async fn nodes(&self) -> Vec<Node> {
        let (reply, nodes) = oneshot::channel();
        let _ = self.0.send(Request::Nodes(reply)).await;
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
    sample: Instant,
}

impl FeedTask {
    fn new(watcher: Watcher, requests: mpsc::Receiver<Request>) -> Self {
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
            sample: Instant::now(),
        }
    }

    async fn run(mut self) {
        loop {
            if self.subscribers.receiver_count() > 0 {
                self.subscribed_at = Some(Instant::now());
            }
            let watched = self
                .subscribed_at
                .is_some_and(|subscribed_at| subscribed_at.elapsed() < LINGER);
            tokio::select! {
                request = self.requests.recv() => match request {
                    Some(request) => self.serve(request),
                    None => return,
                },
                message = self.watcher.next(), if watched => self.publish(message),
                () = sleep_until(self.sample), if watched => self.take_sample(),
            }
        }
    }

    fn serve(&mut self, request: Request) {
        match request {
            Request::Subscribe { since, reply } => {
                let live = self.subscribers.subscribe();
                let mut before = self.history.since(since);
                let now = self.watcher.observer().current_state(self.watcher.now());
                before.extend(now.iter().filter_map(|message| self.entry(message)));
                // The subscriber may have disconnected already.
                let _ = reply.send(Subscription { before, live });
            }
            Request::Nodes(reply) => {
                let _ = reply.send(self.watcher.nodes().nodes);
            }
            Request::Publish(event) => {
                self.publish(Message::Event(event));
                self.watcher.boost_polling();
            }
        }
    }

    fn entry(&mut self, message: &Message) -> Option<Entry> {
        self.id += 1;
        let json: Arc<str> = serde_json::to_string(message).ok()?.into();
        Some(Entry { id: self.id, json })
    }

    fn publish(&mut self, message: Message) {
        let Some(entry) = self.entry(&message) else {
            return;
        };
        // Add only events and cluster summaries to the history that new subscribers receive. Node
        // states are added separately, by `take_sample`. For all other messages, a new subscriber
        // needs only the latest one.
        if let Message::Event(_) | Message::Cluster(_) = message {
            let now = unix_micros() / 1000;
            self.history.push(now, entry.clone());
        }
        let _ = self.subscribers.send(entry);
    }

    fn take_sample(&mut self) {
        let nodes = self.watcher.nodes();
        let count = u32::try_from(nodes.nodes.len()).unwrap_or(u32::MAX);
        self.sample = Instant::now() + SAMPLE_INTERVAL * count.div_ceil(NODES_PER_SAMPLE).max(1);
        let at = nodes.at;
        if let Some(entry) = self.entry(&Message::Nodes(nodes)) {
            self.history.push(at, entry);
        }
    }
}
