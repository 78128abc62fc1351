//! The driver for the two sans-IO state machines of `shoal-core`, which are called planes: the data
//! plane executes commands, and the control plane runs the cluster protocol. The driver executes a
//! plane's queued outputs after each call, and calls the plane again at its next deadline.
//!
//! A mutex protects each plane, because I/O threads also call the data plane. No task holds the
//! mutex across an await.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use shoal_platform::clock::Clock;
use shoal_slots::{Instant, Now};
use tokio::sync::{Notify, mpsc};

use crate::context;
use crate::fairness::yield_to_others;
use crate::timer::Timer;

/// Maximum number of queued messages handled before other tasks run.
pub(crate) const MESSAGES_PER_POLL: usize = 64;

/// A state machine that a [`Driver`] can run: the data plane or the control plane.
pub(crate) trait Plane: Sized + 'static {
    /// The I/O resources (sockets, threads and channels) that the state machine needs.
    type Io;

    /// A deadline at most this far away is awaited by yielding to other tasks in a loop. For such a
    /// short wait, yielding is faster than arming the timer.
    const YIELD_THRESHOLD: Duration;

    /// Whether to set the timer again when the deadline becomes later. That costs a system call, and
    /// saves a wake-up.
    const POSTPONES_TIMER: bool = false;

    /// Returns the time at which the state machine next needs [`Self::handle_deadline`].
    fn deadline(&self) -> Option<Instant>;

    /// Returns the time by which the driver's own periodic work needs [`Self::handle_deadline`].
    /// This time never becomes earlier.
    fn io_deadline(_io: &Self::Io) -> Option<Instant> {
        None
    }

    /// A hook that runs at the start of each [`Driver::call`].
    ///
    /// - The data plane uses it to mark the node as active.
    /// - The control plane uses it to read the time of the data thread's last heartbeat.
    fn before_call(&mut self, io: &Self::Io);

    /// Executes the events that the state machine has queued, and sends its queued messages to the
    /// other plane.
    fn drain(&mut self, driver: &Rc<Driver<Self>>);

    /// A hook that receives the time for which a thread has held the state machine's mutex.
    fn before_unlock(&mut self, _held: Duration) {}

    /// Handles an expired deadline.
    fn handle_deadline(driver: &Rc<Driver<Self>>);

    /// A hook for handling work that became ready while the driver was yielding to other tasks. The
    /// driver yields instead of arming the timer when the next deadline is very close.
    fn after_yield(_driver: &Rc<Driver<Self>>) {}
}

/// The data plane or the control plane behind a mutex, shared between threads.
pub(crate) struct Shared<P>(Arc<Mutex<P>>);

impl<P> Clone for Shared<P> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<P> Shared<P> {
    pub(crate) fn new(plane: P) -> Self {
        Self(Arc::new(Mutex::new(plane)))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, P> {
        // The mutex is poisoned if a panic or a fatal error interrupted the state machine, which
        // may then be inconsistent. The node is already stopping in that case, so end the calling
        // task by unwinding.
        self.0.lock().unwrap_or_else(|_| context::unwind())
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, P>> {
        self.0.try_lock().ok()
    }
}

/// Calls `work` with a state machine that was just locked, reports the time that this took to the
/// state machine, and unlocks it.
pub(crate) fn hold<P: Plane, R>(
    mut plane: MutexGuard<'_, P>,
    clock: Clock,
    work: impl FnOnce(&mut P) -> R,
) -> R {
    let began = clock.nanos();
    let result = work(&mut plane);
    plane.before_unlock(Duration::from_nanos(clock.nanos().saturating_sub(began)));
    result
}

/// A state machine (the data plane or the control plane) with its clock, timer and I/O resources.
pub(crate) struct Driver<P: Plane> {
    pub(crate) plane: Shared<P>,
    pub(crate) clock: Clock,
    pub(crate) io: P::Io,
    /// The deadline that the timer is set to, or `None` if its task is about to read the next one.
    armed: Cell<Option<Instant>>,
    rearm: Notify,
}

impl<P: Plane> Driver<P> {
    pub(crate) fn new(plane: Shared<P>, clock: Clock, io: P::Io) -> Rc<Self> {
        Rc::new(Self {
            plane,
            clock,
            io,
            armed: Cell::new(None),
            rearm: Notify::new(),
        })
    }

    /// Runs [`Plane::before_call`], applies `call` to the locked state machine, and then executes
    /// the events and sends the messages that it has queued.
    pub(crate) fn call<R>(self: &Rc<Self>, call: impl FnOnce(&mut P) -> R) -> R {
        self.call_without_activity(|plane| {
            plane.before_call(&self.io);
            call(plane)
        })
    }

    /// Like [`Self::call`], but skips [`Plane::before_call`], so that periodic work does not make
    /// an idle node count as active.
    pub(crate) fn call_without_activity<R>(self: &Rc<Self>, call: impl FnOnce(&mut P) -> R) -> R {
        self.locked(|plane| {
            let result = call(plane);
            self.drain(plane);
            result
        })
    }

    /// Calls `work` with the locked state machine, and measures the time under the lock.
    pub(crate) fn locked<R>(&self, work: impl FnOnce(&mut P) -> R) -> R {
        hold(self.plane.lock(), self.clock, work)
    }

    /// Executes the state machine's queued events, and re-arms the timer if the next deadline has
    /// moved earlier.
    pub(crate) fn drain(self: &Rc<Self>, plane: &mut P) {
        plane.drain(self);
        self.follow_deadline(plane);
    }

    /// Re-arms the timer if the state machine's next deadline requires that.
    pub(crate) fn follow_deadline(&self, plane: &P) {
        if let (Some(deadline), Some(armed)) = (plane.deadline(), self.armed.get())
            && (deadline < armed || (P::POSTPONES_TIMER && deadline > armed))
        {
            self.rearm_timer();
        }
    }

    /// Makes the timer task read the state machine's next deadline again.
    pub(crate) fn rearm_timer(&self) {
        self.rearm.notify_one();
    }

    /// Passes each message from `queue` to `handle` in order, until the queue is closed. This is
    /// how the data thread and the control thread receive messages from each other.
    pub(crate) async fn receive<M>(
        self: Rc<Self>,
        mut queue: mpsc::UnboundedReceiver<M>,
        handle: fn(&mut P, Now, M),
    ) {
        let mut batch = Vec::with_capacity(MESSAGES_PER_POLL);
        while queue.recv_many(&mut batch, MESSAGES_PER_POLL).await > 0 {
            for message in batch.drain(..) {
                // A message can resume a client whose command takes long.
                let now = self.clock.now();
                self.call(|plane| handle(plane, now, message));
            }
        }
    }

    /// Calls [`Plane::handle_deadline`] whenever the state machine's next deadline passes.
    pub(crate) async fn run_timer(self: Rc<Self>) {
        let timer = Timer::new(self.clock);
        loop {
            let deadline = self.plane.lock().deadline();
            let deadline = deadline.into_iter().chain(P::io_deadline(&self.io)).min();
            let near = self.clock.now().instant + P::YIELD_THRESHOLD;
            if let Some(deadline) = deadline.filter(|deadline| *deadline <= near) {
                yield_to_others().await;
                P::after_yield(&self);
                if deadline <= self.clock.now().instant {
                    P::handle_deadline(&self);
                }
                continue;
            }
            let never = Instant::from_micros(u64::MAX);
            self.armed.set(Some(deadline.unwrap_or(never)));
            let has_fired = tokio::select! {
                () = timer.wait(deadline) => true,
                () = self.rearm.notified() => false,
            };
            self.armed.set(None);
            if has_fired {
                P::handle_deadline(&self);
            }
        }
    }
}
