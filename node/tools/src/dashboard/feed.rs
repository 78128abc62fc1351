//! One watcher for all readers of the dashboard. While no reader reads, nodes are left in peace.

use std::sync::Arc;
use std::time::Duration;

use shoal_observer::{Event, Kind, Message, Node};
use shoal_platform::clock::unix_micros;
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::history::{Entry, History};
use crate::remote::Watcher;

/// For so long it is watched on when the last reader has gone: he may only load the page anew.
const LINGER: Duration = Duration::from_secs(30);
/// A reader who is so many messages behind begins anew.
const BEHIND_MAX: usize = 1024;
/// How often all nodes are kept for later readers; less often if they are many.
const SAMPLE: Duration = Duration::from_secs(2);
/// A sample of so many nodes takes one [`SAMPLE`].
const NODES_PER_SAMPLE: u32 = 30;

/// What a reader gets.
pub(super) struct Joined {
    /// What was before, and how everything is now.
    pub(super) before: Vec<Entry>,
    /// What comes.
    pub(super) live: broadcast::Receiver<Entry>,
}

enum Request {
    Join {
        /// The last message that the reader had, if he comes back.
        since: u64,
        reply: oneshot::Sender<Joined>,
    },
    Nodes(oneshot::Sender<Vec<Node>>),
    Tell(Event),
}

/// A way to the task that watches.
#[derive(Clone)]
pub(super) struct Feed(mpsc::Sender<Request>);

impl Feed {
    /// Begins to watch.
    pub(super) fn start(watcher: Watcher) -> Self {
        let (sender, requests) = mpsc::channel(64);
        tokio::spawn(Desk::new(watcher, requests).run());
        Self(sender)
    }

    pub(super) async fn join(&self, since: u64) -> Option<Joined> {
        let (reply, joined) = oneshot::channel();
        self.0.send(Request::Join { since, reply }).await.ok()?;
        joined.await.ok()
    }

    /// All nodes, as they were when a reader looked last.
    pub(super) async fn nodes(&self) -> Vec<Node> {
        let (reply, nodes) = oneshot::channel();
        let _ = self.0.send(Request::Nodes(reply)).await;
        nodes.await.unwrap_or_default()
    }

    /// Tells all readers what a person did, and what came of it.
    pub(super) async fn tell(&self, kind: Kind, nodes: Vec<String>, text: String) {
        let event = Event::new(unix_micros() / 1000, kind, nodes, text);
        let _ = self.0.send(Request::Tell(event)).await;
    }
}

/// The task.
struct Desk {
    watcher: Watcher,
    requests: mpsc::Receiver<Request>,
    readers: broadcast::Sender<Entry>,
    history: History,
    /// The next message has this one.
    id: u64,
    /// When the last reader was there.
    read: Option<Instant>,
    sample: Instant,
}

impl Desk {
    fn new(watcher: Watcher, requests: mpsc::Receiver<Request>) -> Self {
        Self {
            watcher,
            requests,
            readers: broadcast::Sender::new(BEHIND_MAX),
            history: History::default(),
            // Readers of an earlier process have lower ones.
            id: unix_micros(),
            read: None,
            sample: Instant::now(),
        }
    }

    async fn run(mut self) {
        loop {
            if self.readers.receiver_count() > 0 {
                self.read = Some(Instant::now());
            }
            let watched = self.read.is_some_and(|read| read.elapsed() < LINGER);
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
            Request::Join { since, reply } => {
                let live = self.readers.subscribe();
                let mut before = self.history.since(since);
                let now = self.watcher.observer().picture(self.watcher.now());
                before.extend(now.iter().filter_map(|message| self.entry(message)));
                // Who has gone already misses nothing.
                let _ = reply.send(Joined { before, live });
            }
            Request::Nodes(reply) => {
                let _ = reply.send(self.watcher.nodes().nodes);
            }
            Request::Tell(event) => {
                self.publish(Message::Event(event));
                self.watcher.look_closely();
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
        // Samples tell of the nodes, and the rest is only of interest as it is now.
        if let Message::Event(_) | Message::Cluster(_) = message {
            let now = unix_micros() / 1000;
            self.history.push(now, entry.clone());
        }
        let _ = self.readers.send(entry);
    }

    fn take_sample(&mut self) {
        let nodes = self.watcher.nodes();
        let count = u32::try_from(nodes.nodes.len()).unwrap_or(u32::MAX);
        self.sample = Instant::now() + SAMPLE * count.div_ceil(NODES_PER_SAMPLE).max(1);
        let at = nodes.at;
        if let Some(entry) = self.entry(&Message::Nodes(nodes)) {
            self.history.push(at, entry);
        }
    }
}
