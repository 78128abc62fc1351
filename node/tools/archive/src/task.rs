//! The state machine that a driver runs.

use core::fmt;
use core::ops::ControlFlow;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};

use shoal_keyspace::Extensions;
use shoal_slots::{Address, Now};

use crate::action::{Action, ConnectionId, RequestId, Response, StoreError};
use crate::archiver::{self, ArchiveConfig};
use crate::error::Result;
#[cfg(doc)]
use crate::event::Event;
use crate::import::{self, Answer, ImportConfig};
use crate::io::{Io, Job};
use crate::reader::{self, ReadConfig};
use crate::restore::{self, RestoreConfig};
use crate::standby::{self, StandbyConfig};
use crate::writer::{WriteConfig, Writer};
use crate::{listing, verify};

/// A procedure on an archive. The [crate documentation](crate) shows a driver.
///
/// The `seed` of a constructor determines the names of objects and connections, so it must differ
/// between all tasks that use one archive.
pub struct Task {
    io: Io,
    procedure: Job<Result<()>>,
}

impl Task {
    /// Creates an archiver, which starts an archive or continues one. An older archiver of that
    /// archive then fails with [`Error::Superseded`](crate::Error::Superseded).
    #[must_use]
    pub fn archive(config: ArchiveConfig, seed: u64) -> Self {
        Self::new(seed, |io| archiver::run(io, config))
    }

    /// Creates a task that reports [`Event::Listing`].
    #[must_use]
    pub fn list() -> Self {
        Self::new(0, listing::run)
    }

    /// Creates a task that reads every kept object, compares each later snapshot with the replay up
    /// to it, and replays the newest state. It reports a notice for each fault, and [`Event::Plan`] if
    /// the last replay succeeds. It fails if there is any fault.
    #[must_use]
    pub fn verify(extensions: Extensions) -> Self {
        Self::new(0, |io| verify::run(io, extensions))
    }

    /// Creates a restore, which reports [`Event::Plan`] and then [`Event::Restored`]. It writes only
    /// final values, and deletes nothing.
    #[must_use]
    pub fn restore(config: RestoreConfig, seed: u64) -> Self {
        Self::new(seed, |io| restore::run(io, config))
    }

    /// Creates a follower, which applies the archive to a standby and reports [`Event::Applied`]
    /// until a newer follower or a promotion takes over.
    #[must_use]
    pub fn follow(config: StandbyConfig, seed: u64) -> Self {
        Self::new(seed, |io| standby::follow(io, config))
    }

    /// Creates a promotion, which reports [`Event::Promoted`].
    #[must_use]
    pub fn promote(config: StandbyConfig, seed: u64) -> Self {
        Self::new(seed, |io| standby::promote(io, config))
    }

    /// Creates a task that reports [`Event::Standby`] for the standby of `node`. It uses no store.
    #[doc(hidden)]
    #[must_use]
    pub fn inspect_standby(node: Address) -> Self {
        Self::new(0, |io| standby::status::report(io, node))
    }

    /// Creates a task that reports the changes of every primary as [`Event::Read`].
    #[must_use]
    pub fn read(config: ReadConfig, seed: u64) -> Self {
        Self::new(seed, |io| reader::run(io, config))
    }

    /// Creates an import, which reports [`Event::Import`] and needs [`Self::answer`].
    #[doc(hidden)]
    #[must_use]
    pub fn import(config: ImportConfig, seed: u64) -> Self {
        Self::new(seed, |io| import::run(io, config))
    }

    /// Passes the driver's answer or request to an import.
    #[doc(hidden)]
    pub fn answer(&mut self, answer: Answer) {
        self.io.mailbox().answers.insert(answer);
    }

    /// Creates a task that runs `procedure`, which may wait only for its writer.
    #[doc(hidden)]
    pub fn write<F: Future<Output = Result<()>> + 'static>(
        config: WriteConfig,
        seed: u64,
        procedure: impl FnOnce(Writer) -> F,
    ) -> Self {
        Self::new(seed, |io| procedure(Writer::new(&io, config)))
    }

    /// Creates a writer, and an endless task that runs its calls in [`Self::poll_call`].
    #[doc(hidden)]
    #[deprecated = "use `Task::write`"]
    #[must_use]
    pub fn with_writer(config: WriteConfig, seed: u64) -> (Self, Writer) {
        let task = Self::new(seed, |_| core::future::pending());
        let writer = Writer::new(&task.io, config);
        (task, writer)
    }

    /// Like [`Self::poll`], for a `call` of this task's writer. Ends with the call's output.
    #[doc(hidden)]
    #[deprecated = "use `Task::write`"]
    pub fn poll_call<T>(
        &mut self,
        now: Now,
        call: Pin<&mut impl Future<Output = T>>,
    ) -> ControlFlow<T, Action> {
        if self.io.mailbox().actions.is_empty() {
            self.io.set_now(now);
            self.io.mailbox().wake_at = None;
            if let Poll::Ready(output) = call.poll(&mut Context::from_waker(Waker::noop())) {
                return ControlFlow::Break(output);
            }
        }
        let mut mailbox = self.io.mailbox();
        let wait = Action::Wait(mailbox.wake_at);
        ControlFlow::Continue(mailbox.actions.pop_front().unwrap_or(wait))
    }

    fn new<F: Future<Output = Result<()>> + 'static>(seed: u64, run: impl FnOnce(Io) -> F) -> Self {
        let io = Io::new(seed);
        let procedure = Job::Running(Box::pin(run(io.clone())));
        Self { io, procedure }
    }

    /// Returns the next action. Call it until it returns [`Action::Wait`] or [`Action::Finished`].
    pub fn poll(&mut self, now: Now) -> Action {
        if self.io.mailbox().actions.is_empty() {
            self.io.set_now(now);
            self.io.mailbox().wake_at = None;
            self.procedure.advance();
        }
        let mut mailbox = self.io.mailbox();
        match (mailbox.actions.pop_front(), &self.procedure) {
            (Some(action), _) => action,
            (None, Job::Done(result)) => Action::Finished(result.clone()),
            (None, _) => Action::Wait(mailbox.wake_at),
        }
    }

    /// Handles the bytes that [`Action::Receive`] has requested.
    pub fn handle_input(&mut self, connection: ConnectionId, bytes: &[u8]) {
        if let Some(socket) = self.io.mailbox().sockets.get_mut(&connection) {
            socket.input.extend_from_slice(bytes);
            socket.is_reading = false;
        }
    }

    /// Handles the failure or the end of a connection.
    pub fn handle_closed(&mut self, connection: ConnectionId, reason: &str) {
        if let Some(socket) = self.io.mailbox().sockets.get_mut(&connection) {
            socket.close_reason.get_or_insert_with(|| reason.into());
        }
    }

    /// Handles the result of [`Action::Store`] or [`Action::Scratch`].
    pub fn handle_response(&mut self, request: RequestId, result: Result<Response, StoreError>) {
        if let Some(awaited) = self.io.mailbox().responses.get_mut(&request) {
            *awaited = Some(result);
        }
    }

    /// Replaces the address of the source of an archiver or a reader, for example with that of the
    /// primary that Sentinel has promoted. Other tasks ignore the call.
    pub fn relocate(&mut self, node: Address) {
        self.io.mailbox().relocation = Some(node);
    }

    /// Makes an archiver take a new snapshot of each shard. Other tasks ignore the call.
    pub fn request_snapshots(&mut self) {
        self.io.mailbox().wants_snapshots = true;
    }

    /// Makes an archiver store the writes that it has received, and finish within five seconds.
    /// An import that follows its source releases the target, and fails. Other tasks ignore the call.
    pub fn stop(&mut self) {
        self.io.mailbox().is_stopping = true;
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").finish_non_exhaustive()
    }
}
