//! The replication connection to one source shard, which runs as a task and reconnects by itself.

use std::collections::VecDeque;
use std::task::{Context, Poll};
use std::time::Duration;

use shoal_capture::{Capture, CaptureError, Change, Config, Position};
use shoal_platform::clock::Clock;
use shoal_platform::error_text;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};

use super::RETRY_TIMEOUT;
use super::command::is_client_write;
use crate::import::check::psync_error;
use crate::remote::{Access, Address, Client};

const READ_LEN: usize = 64 << 10;
/// The number of reads whose events may wait for the session. When that many are waiting, the link
/// stops reading, and the source buffers the stream.
const READS_MAX: usize = 16;
const RECONNECT_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) enum Event {
    Change(Change),
    /// Keepalive messages have advanced the stream to this offset.
    Offset(u64),
    /// The connection has failed for this reason. The link reconnects.
    Disconnected(String),
    /// The link has stopped with this error message.
    Failed(String),
}

pub(super) struct Link {
    /// The events that have been received from the task.
    events: VecDeque<Event>,
    receiver: mpsc::Receiver<Vec<Event>>,
    primary: watch::Sender<Address>,
    task: JoinHandle<()>,
}

impl Link {
    pub(super) fn start(access: Access, primary: Address) -> Self {
        let (sender, receiver) = mpsc::channel(READS_MAX);
        let (primary, address) = watch::channel(primary);
        let task = Task {
            access,
            sender,
            position: None,
            down_since: Some(Instant::now()),
        };
        Self {
            events: VecDeque::new(),
            receiver,
            primary,
            task: tokio::spawn(task.run(address)),
        }
    }

    /// Reconnects to another primary of the same shard, and resumes at the same position.
    pub(super) fn set_primary(&self, primary: Address) {
        self.primary.send_replace(primary);
    }

    /// Returns the next event, if there is one.
    pub(super) fn pop(&mut self) -> Option<Event> {
        if self.events.is_empty() {
            self.events = self.receiver.try_recv().ok()?.into();
        }
        self.events.pop_front()
    }

    /// Makes `event` the next result of [`Self::pop`].
    pub(super) fn put_back(&mut self, event: Event) {
        self.events.push_front(event);
    }

    /// Returns whether a client's write is among the waiting events.
    pub(super) fn has_client_write(&mut self) -> bool {
        let reads = std::iter::from_fn(|| self.receiver.try_recv().ok());
        self.events.extend(reads.take(READS_MAX).flatten());
        self.events.iter().any(|event| match event {
            Event::Change(Change::Transaction { commands, .. }) => {
                commands.iter().any(|it| is_client_write(&it.args))
            }
            _ => false,
        })
    }

    /// Returns whether there is an event. If not, wakes the caller when there is.
    pub(super) fn has_event(&mut self, cx: &mut Context<'_>) -> bool {
        if self.events.is_empty()
            && let Poll::Ready(Some(events)) = self.receiver.poll_recv(cx)
        {
            self.events = events.into();
        }
        !self.events.is_empty()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Task {
    access: Access,
    sender: mpsc::Sender<Vec<Event>>,
    /// The position after the last event that was sent.
    position: Option<Position>,
    /// The time since which the source has not been replicating to this link.
    down_since: Option<Instant>,
}

/// The reason why a connection has ended.
enum Closed {
    Temporary(String),
    Permanent(String),
}

impl Task {
    async fn run(mut self, mut primary: watch::Receiver<Address>) {
        let message = loop {
            let address = primary.borrow_and_update().clone();
            let closed = tokio::select! {
                Err(closed) = self.replicate(&address) => closed,
                Ok(()) = primary.changed() => Closed::Temporary("the node was replaced".into()),
                else => return,
            };
            let was_up = self.down_since.is_none();
            let down_for = self.down_since.get_or_insert_with(Instant::now).elapsed();
            let why = match closed {
                Closed::Permanent(message) => break message,
                Closed::Temporary(why) => why,
            };
            if down_for > RETRY_TIMEOUT {
                break format!(
                    "Cannot replicate from the source {address}: {why}. When the source is \
                     available, run the command again with --flush"
                );
            }
            if was_up {
                let event = Event::Disconnected(format!("{address}: {why}"));
                // If the session has ended, it aborts this task.
                let _ = self.sender.send(vec![event]).await;
            }
            sleep(RECONNECT_DELAY).await;
        };
        let _ = self.sender.send(vec![Event::Failed(message)]).await;
    }

    /// Forwards the changes of one connection. Returns `Ok` if the session has ended.
    ///
    /// Canceling this future loses no change, because `position` advances only after a send.
    async fn replicate(&mut self, address: &Address) -> Result<(), Closed> {
        let client = Client::connect(&self.access, address).await;
        let client = client.map_err(|failure| Closed::Temporary(failure.to_string()))?;
        let (mut stream, clock) = (client.into_stream(), Clock::start());
        let mut config = Config::default();
        config.keep_encoding = true;
        config.keep_extended_streams = true;
        config.keep_module_values = true;
        let mut capture = Capture::new(config, self.position, clock.instant());
        let io_error = |error: std::io::Error| Closed::Temporary(error_text(&error));
        let mut buffer = vec![0; READ_LEN];
        loop {
            let (now, mut events) = (clock.instant(), Vec::new());
            let result = loop {
                match capture.poll_change(now) {
                    Ok(Some(change)) => events.push(Event::Change(change)),
                    other => break other,
                }
            };
            let position = capture.position();
            if position != self.position {
                events.extend(position.map(|position| Event::Offset(position.offset.0)));
            }
            if !events.is_empty() {
                if self.sender.send(events).await.is_err() {
                    return Ok(());
                }
                (self.position, self.down_since) = (position, None);
            }
            result.map_err(|error| Closed::of(&error, address))?;
            while let Some(bytes) = capture.poll_transmit() {
                stream.write_all(&bytes).await.map_err(io_error)?;
                stream.flush().await.map_err(io_error)?;
            }
            let deadline = clock.deadline(capture.poll_timeout());
            match timeout_at(deadline, stream.read(&mut buffer)).await {
                Ok(Ok(0)) => return Err(Closed::Temporary("closed by the server".into())),
                Ok(Ok(len)) => capture.handle_bytes(clock.instant(), &buffer[..len]),
                Ok(Err(error)) => return Err(io_error(error)),
                Err(_) => {}
            }
            capture.handle_timeout(clock.instant());
        }
    }
}

impl Closed {
    fn of(error: &CaptureError, address: &Address) -> Self {
        let is_denial = |text: &str| {
            let denials = ["NOPERM", "unknown command", "not allowed", "disabled"];
            denials.iter().any(|denial| text.contains(denial))
        };
        match error {
            CaptureError::Refused(text) if is_denial(text) => {
                Self::Permanent(psync_error(address, text))
            }
            CaptureError::PsyncRejected => {
                Self::Permanent(psync_error(address, "the server permits only SYNC"))
            }
            CaptureError::Refused(_) | CaptureError::Timeout => Self::Temporary(error.to_string()),
            CaptureError::TooLarge { key, max } => Self::Permanent(format!(
                "The source {address} has a transaction or key '{}' of more than {max} bytes, \
                 which cannot be copied",
                key.as_deref().unwrap_or_default().escape_ascii()
            )),
            _ => Self::Permanent(format!("Cannot follow the source {address}: {error}")),
        }
    }
}
