//! The mailbox between a task's procedure and its driver.
//!
//! Procedures are `async` functions without a runtime or wakers. Each poll of the task polls the
//! whole procedure, and every part that waits for a time registers that time again.

use core::cell::{RefCell, RefMut};
use core::future::poll_fn;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use bytes::BytesMut;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_slots::{Address, Instant, Now, UnixMillis};

use crate::action::{Action, ConnectionId, Request, RequestId, Response, StoreError};
use crate::event::Event;
use crate::import::{Answers, ImportEvent};

/// A handle to the mailbox.
#[derive(Clone)]
pub(crate) struct Io {
    shared: Rc<Shared>,
    /// Whether the connections of this handle lead to the source of an import.
    pub(crate) is_import_source: bool,
}

struct Shared {
    mailbox: RefCell<Mailbox>,
    rng: RefCell<Pcg64Mcg>,
}

#[derive(Default)]
pub(crate) struct Mailbox {
    now: Instant,
    unix_micros: u64,
    /// The time by which [`Io::unix`] is ahead of the driver's wall clock.
    pub(crate) clock_lead: Duration,
    pub(crate) wake_at: Option<Instant>,
    pub(crate) actions: VecDeque<Action>,
    pub(crate) sockets: BTreeMap<ConnectionId, Socket>,
    /// The requests that are awaited, and their results.
    pub(crate) responses: BTreeMap<RequestId, Option<Result<Response, StoreError>>>,
    /// The names of the objects in temporary storage.
    pub(crate) scratch: BTreeSet<String>,
    pub(crate) store_errors: u64,
    pub(crate) is_stopping: bool,
    pub(crate) wants_snapshots: bool,
    /// The address that replaces the configured one of the source.
    pub(crate) relocation: Option<Address>,
    pub(crate) answers: Answers,
}

#[derive(Default)]
pub(crate) struct Socket {
    pub(crate) input: BytesMut,
    pub(crate) is_reading: bool,
    pub(crate) close_reason: Option<String>,
}

impl Io {
    pub(crate) fn new(seed: u64) -> Self {
        let shared = Shared {
            mailbox: RefCell::default(),
            rng: RefCell::new(Pcg64Mcg::seed_from_u64(seed)),
        };
        Self {
            shared: Rc::new(shared),
            is_import_source: false,
        }
    }

    /// Returns a handle whose connections use the login for the source of an import.
    pub(crate) fn for_source(&self) -> Self {
        Self {
            is_import_source: true,
            ..self.clone()
        }
    }

    pub(crate) fn mailbox(&self) -> RefMut<'_, Mailbox> {
        self.shared.mailbox.borrow_mut()
    }

    pub(crate) fn random(&self) -> u64 {
        self.shared.rng.borrow_mut().next_u64()
    }

    pub(crate) fn now(&self) -> Instant {
        self.mailbox().now
    }

    /// Returns the wall clock time, which never decreases.
    pub(crate) fn unix(&self) -> UnixMillis {
        UnixMillis((self.mailbox().unix_micros / 1000) as i64)
    }

    /// Sets the clocks. After the driver's wall clock has stepped back, [`Self::unix`] runs at half
    /// speed until the two agree again.
    pub(crate) fn set_now(&self, now: Now) {
        let mut mailbox = self.mailbox();
        let elapsed = now.instant.since(mailbox.now).as_micros() as u64;
        mailbox.unix_micros =
            (now.unix_micros).max(mailbox.unix_micros.saturating_add(elapsed / 2));
        mailbox.clock_lead = Duration::from_micros(mailbox.unix_micros - now.unix_micros);
        mailbox.now = now.instant;
    }

    /// Makes [`Self::unix`] later than `time`.
    pub(crate) fn skip_past(&self, time: UnixMillis) {
        let mut mailbox = self.mailbox();
        mailbox.unix_micros = mailbox.unix_micros.max((time.0 as u64 + 1) * 1000);
    }

    /// Returns whether `time` has come. If not, the task is polled again at that time.
    pub(crate) fn is_due(&self, time: Instant) -> bool {
        let is_due = time <= self.now();
        if !is_due {
            self.wake_at(time);
        }
        is_due
    }

    pub(crate) fn wake_at(&self, time: Instant) {
        let wake_at = &mut self.mailbox().wake_at;
        *wake_at = Some(wake_at.map_or(time, |it| it.min(time)));
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        let end = self.now() + duration;
        while !self.is_due(end) {
            suspend().await;
        }
    }

    pub(crate) fn act(&self, action: Action) {
        let mut mailbox = self.mailbox();
        match &action {
            Action::Scratch(_, Request::Put { name, .. }) => {
                _ = mailbox.scratch.insert(name.clone())
            }
            Action::Scratch(_, Request::Delete { name }) => _ = mailbox.scratch.remove(name),
            _ => {}
        }
        mailbox.actions.push_back(action);
    }

    pub(crate) fn emit(&self, event: Event) {
        self.act(Action::Event(event));
    }

    pub(crate) fn notice(&self, text: String) {
        self.emit(Event::Notice(text));
    }

    pub(crate) fn unverified(&self, reason: String) {
        self.emit(Event::Unverified(reason));
    }

    /// Reports a warning of an import.
    pub(crate) fn warn(&self, text: String) {
        self.emit(ImportEvent::Warning(text).into());
    }

    pub(crate) fn progress(&self, stage: &'static str, done: u64, total: u64) {
        self.emit(Event::Progress { stage, done, total });
    }
}

/// Suspends a procedure until the driver has taken all actions and polls again.
pub(crate) async fn suspend() {
    let mut has_waited = false;
    poll_fn(|_| match core::mem::replace(&mut has_waited, true) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
    .await;
}

/// Awaits `work`, and calls `interrupt` before each poll. An output of that call cancels `work`.
pub(crate) async fn interruptible<T>(
    mut interrupt: impl FnMut() -> Option<T>,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    poll_fn(|context| match interrupt() {
        Some(output) => Poll::Ready(output),
        None => work.as_mut().poll(context),
    })
    .await
}

/// A future that runs beside its owner, whenever the owner polls it.
pub(crate) enum Job<T> {
    Idle,
    Running(Pin<Box<dyn Future<Output = T>>>),
    Done(T),
}

impl<T> Job<T> {
    /// Runs `future` until it first waits.
    pub(crate) fn start(future: impl Future<Output = T> + 'static) -> Self {
        let mut job = Self::Running(Box::pin(future));
        job.advance();
        job
    }

    pub(crate) const fn is_idle(&self) -> bool {
        matches!(self, Self::Idle)
    }

    pub(crate) fn advance(&mut self) {
        if let Self::Running(future) = self
            && let Poll::Ready(output) = future
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
        {
            *self = Self::Done(output);
        }
    }

    /// Advances the job, and takes its output if it has ended.
    pub(crate) fn poll(&mut self) -> Option<T> {
        self.advance();
        match core::mem::replace(self, Self::Idle) {
            Self::Done(output) => return Some(output),
            other => *self = other,
        }
        None
    }

    pub(crate) async fn join(mut self) -> T {
        poll_fn(|_| self.poll().map_or(Poll::Pending, Poll::Ready)).await
    }
}
