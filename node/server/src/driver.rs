//! Drives a plane: each call is followed by carrying out what the plane then asks for, and a timer calls it when its next
//! deadline comes. Both planes of `shoal-core` are made for that.
//!
//! Tasks on a thread share the plane through a lock, since the threads of `io-threads` visit it; none holds it across an await.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use shoal_platform::clock::Clock;
use shoal_slots::{Instant, Now};
use tokio::sync::{Notify, mpsc};

use crate::context;
use crate::fairness::others_first;
use crate::timer::Timer;

/// Maximum number of queued messages handled before other tasks run.
pub(crate) const MESSAGES_PER_TURN: usize = 64;

/// A plane, as its driver sees it.
pub(crate) trait Plane: Sized + 'static {
    /// What the shell keeps beside it.
    type Shell;

    /// A deadline that is as near as this is awaited without the timer, which would take longer.
    const NEAR: Duration;

    /// When it wants to be called next.
    fn deadline(&self) -> Option<Instant>;

    /// Something happened that it is about to hear of.
    fn stir(&mut self, shell: &Self::Shell);

    /// Carries out everything that it asks for.
    fn settle(&mut self, driver: &Rc<Driver<Self>>);

    /// Its deadline has come.
    fn wake(driver: &Rc<Driver<Self>>);

    /// Other tasks had a turn while a near deadline was awaited: finishes what they began.
    fn end_turn(_driver: &Rc<Driver<Self>>) {}
}

/// A plane that one thread calls at a time.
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

    /// Waits until no other thread calls it.
    pub(crate) fn lock(&self) -> MutexGuard<'_, P> {
        // A panic or a fatal error may have left the plane inconsistent. The node is stopping.
        self.0.lock().unwrap_or_else(|_| context::unwind())
    }

    /// The plane, if no other thread calls it at this moment.
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, P>> {
        self.0.try_lock().ok()
    }
}

/// A plane and what the shell keeps beside it.
pub(crate) struct Driver<P: Plane> {
    pub(crate) plane: Shared<P>,
    pub(crate) clock: Clock,
    pub(crate) shell: P::Shell,
    /// When the timer is set to ring, and how to set it anew.
    armed: Cell<Instant>,
    rearm: Notify,
}

impl<P: Plane> Driver<P> {
    pub(crate) fn new(plane: Shared<P>, clock: Clock, shell: P::Shell) -> Rc<Self> {
        Rc::new(Self {
            plane,
            clock,
            shell,
            armed: Cell::new(Instant::from_micros(u64::MAX)),
            rearm: Notify::new(),
        })
    }

    /// Calls the plane and carries out what it then asks for.
    pub(crate) fn call<R>(self: &Rc<Self>, call: impl FnOnce(&mut P) -> R) -> R {
        self.call_quietly(|plane| {
            plane.stir(&self.shell);
            call(plane)
        })
    }

    /// The same for what recurs on an idle node.
    pub(crate) fn call_quietly<R>(self: &Rc<Self>, call: impl FnOnce(&mut P) -> R) -> R {
        let mut plane = self.plane.lock();
        let result = call(&mut plane);
        self.settle(&mut plane);
        result
    }

    /// Handles the plane's events, and re-arms the timer if the next deadline is now earlier.
    pub(crate) fn settle(self: &Rc<Self>, plane: &mut P) {
        plane.settle(self);
        if plane
            .deadline()
            .is_some_and(|deadline| deadline < self.armed.get())
        {
            self.set_timer_anew();
        }
    }

    /// The plane wants to be called earlier than it said.
    pub(crate) fn set_timer_anew(&self) {
        self.rearm.notify_one();
    }

    /// Passes the messages of the other plane to `handle` in order, until the queue is closed.
    pub(crate) async fn receive<M>(
        self: Rc<Self>,
        mut queue: mpsc::UnboundedReceiver<M>,
        handle: fn(&mut P, Now, M),
    ) {
        let mut batch = Vec::with_capacity(MESSAGES_PER_TURN);
        while queue.recv_many(&mut batch, MESSAGES_PER_TURN).await > 0 {
            let now = self.clock.now();
            for message in batch.drain(..) {
                self.call(|plane| handle(plane, now, message));
            }
        }
    }

    /// Calls the plane whenever its next deadline comes.
    pub(crate) async fn keep_time(self: Rc<Self>) {
        let timer = Timer::new(self.clock);
        loop {
            let deadline = self.plane.lock().deadline();
            self.armed
                .set(deadline.unwrap_or(Instant::from_micros(u64::MAX)));
            let near = self.clock.now().instant + P::NEAR;
            if let Some(deadline) = deadline.filter(|deadline| *deadline <= near) {
                others_first().await;
                P::end_turn(&self);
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
