//! Runs the driver on its host's thread, which is called a *visit*.
//!
//! During a visit, one thread reads a request for the host, executes it and sends the reply. That
//! thread locks the driver only for a turn, and never while it executes commands. The server's own
//! thread can therefore take the driver back when the host stalls.
//!
//! Listeners, timers and tasks always belong to the runtime of the server's own thread.

use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex, TryLockError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::task::coop::unconstrained;
use tokio::time::timeout;

use crate::driver::Driver;

/// The interval between two checks of the host's thread. A stall ends a visit within three of them.
const CHECK_INTERVAL: Duration = Duration::from_millis(40);

pub(crate) type Visits = mpsc::UnboundedSender<Arc<Visit>>;

/// The part of a server that runs on the thread of its [`Host`](crate::Host).
#[derive(Debug)]
pub struct Guest(pub(crate) mpsc::UnboundedReceiver<Arc<Visit>>);

impl Guest {
    /// Runs until the server has stopped. `scope` must call its argument, in which the server
    /// allocates and frees its buffers.
    pub async fn run(mut self, scope: impl Fn(&mut dyn FnMut())) {
        while let Some(visit) = self.0.recv().await {
            unconstrained(poll_fn(|cx| visit.poll(cx, &scope))).await;
        }
    }
}

/// Runs `driver` on the calling thread, or on the host's while that pays, until it has stopped.
pub(crate) async fn drive(mut driver: Driver, visits: Option<Visits>) -> io::Result<()> {
    loop {
        let turns = poll_fn(|cx| {
            driver.move_sockets();
            match driver.poll(cx) {
                Poll::Pending if driver.should_visit() => Poll::Ready(None),
                polled => polled.map(Some),
            }
        });
        if let Some(result) = turns.await {
            return result;
        }
        let visit = Arc::new(Visit::new(driver));
        // A host that has stopped is treated like one that has stalled.
        let _ = visits.as_ref().map(|it| it.send(visit.clone()));
        let Some(returned) = visit.watch().await? else {
            return Ok(());
        };
        driver = returned;
        driver.change_thread(false);
    }
}

pub(crate) struct Visit {
    state: Mutex<State>,
    /// The runtime of the server's own thread.
    home: Handle,
    stopped: Notify,
}

struct State {
    /// `None` once the visit is over.
    driver: Option<Driver>,
    /// The task on the host's thread, after its first turn.
    guest: Option<Waker>,
    /// The number of checks since the last turn.
    checks: u32,
    /// Set if the driver has stopped.
    result: Option<io::Result<()>>,
}

impl Visit {
    fn new(driver: Driver) -> Self {
        Self {
            state: Mutex::new(State {
                driver: Some(driver),
                guest: None,
                checks: 0,
                result: None,
            }),
            home: Handle::current(),
            stopped: Notify::new(),
        }
    }

    /// Runs one turn on the host's thread. Returns `Ready` when the visit is over.
    fn poll(&self, cx: &mut Context<'_>, scope: impl Fn(&mut dyn FnMut())) -> Poll<()> {
        let Ok(mut guard) = self.state.lock() else {
            return Poll::Ready(());
        };
        let state = &mut *guard;
        let Some(driver) = &mut state.driver else {
            return Poll::Ready(());
        };
        state.checks = 0;
        scope(&mut || {
            let _entered = self.home.enter();
            if state.guest.is_none() {
                state.guest = Some(cx.waker().clone());
                driver.change_thread(true);
            }
            if let Poll::Ready(result) = driver.poll(cx) {
                state.result = Some(result);
            }
        });
        if state.result.is_none() {
            // The registrations are outside of `scope`, because the host's runtime frees them.
            driver.move_sockets();
            return Poll::Pending;
        }
        drop(guard);
        self.stopped.notify_one();
        Poll::Ready(())
    }

    /// Waits on the server's own thread until the visit must end. Returns the driver, unless it has
    /// stopped.
    async fn watch(&self) -> io::Result<Option<Driver>> {
        loop {
            let _ = timeout(CHECK_INTERVAL, self.stopped.notified()).await;
            let mut state = match self.state.try_lock() {
                Ok(state) => state,
                Err(TryLockError::WouldBlock) => continue,
                Err(TryLockError::Poisoned(_)) => return Err(io::Error::other("it has panicked")),
            };
            if let Some(result) = state.result.take() {
                state.driver = None;
                return result.map(|()| None);
            }
            // A host without turns may merely be idle, so it is woken before it counts as stalled.
            state.checks += 1;
            let (is_silent, has_stalled) = (state.checks > 1, state.checks > 2);
            let driver = state.driver.take_if(|it| has_stalled || it.should_return());
            let guest = state.guest.clone();
            drop(state);
            if let Some(guest) = guest.filter(|_| is_silent || driver.is_some()) {
                guest.wake();
            }
            if driver.is_some() {
                return Ok(driver);
            }
        }
    }
}
