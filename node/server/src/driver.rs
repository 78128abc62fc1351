//! The driver for both sans-IO planes of `shoal-core`. It drains a plane's outputs after each call,
//! and calls the plane again at its next deadline.
//!
//! A mutex protects the plane, because I/O threads also call it. No task holds it across an await.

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

/// The interface between a plane and its [`Driver`].
pub(crate) trait Plane: Sized + 'static {
    /// The sockets, threads and channels that execute the plane's outputs.
    type Io;

    /// Deadlines within this duration are awaited by yielding, which is faster than the timer.
    const NEAR: Duration;

    /// Returns the time of the plane's next timeout.
    fn deadline(&self) -> Option<Instant>;

    /// Records activity. Runs at the start of each [`Driver::call`].
    fn mark_active(&mut self, io: &Self::Io);

    /// Executes all pending events and sends all pending messages.
    fn drain(&mut self, driver: &Rc<Driver<Self>>);

    /// Handles an expired deadline.
    fn wake(driver: &Rc<Driver<Self>>);

    /// Completes the work that became ready while the driver yielded for a near deadline.
    fn after_yield(_driver: &Rc<Driver<Self>>) {}
}

/// A plane behind a mutex.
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
        // A panic or a fatal error may have left the plane inconsistent. The node is stopping.
        self.0.lock().unwrap_or_else(|_| context::unwind())
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, P>> {
        self.0.try_lock().ok()
    }
}

/// A plane with its clock, timer and I/O resources.
pub(crate) struct Driver<P: Plane> {
    pub(crate) plane: Shared<P>,
    pub(crate) clock: Clock,
    pub(crate) io: P::Io,
    /// The deadline that the timer is set to.
    armed: Cell<Instant>,
    rearm: Notify,
}

impl<P: Plane> Driver<P> {
    pub(crate) fn new(plane: Shared<P>, clock: Clock, io: P::Io) -> Rc<Self> {
        Rc::new(Self {
            plane,
            clock,
            io,
            armed: Cell::new(Instant::from_micros(u64::MAX)),
            rearm: Notify::new(),
        })
    }

    /// Records activity, calls the plane, and drains its outputs.
    pub(crate) fn call<R>(self: &Rc<Self>, call: impl FnOnce(&mut P) -> R) -> R {
        self.call_quietly(|plane| {
            plane.mark_active(&self.io);
            call(plane)
        })
    }

    /// Like [`Self::call`], but records no activity. For periodic work on an idle node.
    pub(crate) fn call_quietly<R>(self: &Rc<Self>, call: impl FnOnce(&mut P) -> R) -> R {
        let mut plane = self.plane.lock();
        let result = call(&mut plane);
        self.drain(&mut plane);
        result
    }

    /// Handles the plane's events, and re-arms the timer if the next deadline is now earlier.
    pub(crate) fn drain(self: &Rc<Self>, plane: &mut P) {
        plane.drain(self);
        if plane
            .deadline()
            .is_some_and(|deadline| deadline < self.armed.get())
        {
            self.rearm_timer();
        }
    }

    /// Makes the timer task reread the plane's deadline.
    pub(crate) fn rearm_timer(&self) {
        self.rearm.notify_one();
    }

    /// Passes the messages of the other plane to `handle` in order, until the queue is closed.
    pub(crate) async fn receive<M>(
        self: Rc<Self>,
        mut queue: mpsc::UnboundedReceiver<M>,
        handle: fn(&mut P, Now, M),
    ) {
        let mut batch = Vec::with_capacity(MESSAGES_PER_POLL);
        while queue.recv_many(&mut batch, MESSAGES_PER_POLL).await > 0 {
            let now = self.clock.now();
            for message in batch.drain(..) {
                self.call(|plane| handle(plane, now, message));
            }
        }
    }

    /// Calls the plane at each of its deadlines.
    pub(crate) async fn run_timer(self: Rc<Self>) {
        let timer = Timer::new(self.clock);
        loop {
            let deadline = self.plane.lock().deadline();
            self.armed
                .set(deadline.unwrap_or(Instant::from_micros(u64::MAX)));
            let near = self.clock.now().instant + P::NEAR;
            if let Some(deadline) = deadline.filter(|deadline| *deadline <= near) {
                yield_to_others().await;
                P::after_yield(&self);
                if deadline <= self.clock.now().instant {
                    P::wake(&self);
                }
                continue;
            }
            tokio::select! {
                () = timer.wait(deadline) => P::wake(&self),
                () = self.rearm.notified() => {}
            }
        }
    }
}
