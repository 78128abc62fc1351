//! The driver of the sans-IO client.
//!
//! The state machine lives in [`State`], behind a mutex. Callers lock it to submit requests. One
//! task per connection moves bytes, and one task serves the timer. No system call is made while the
//! mutex is held.

mod calls;
mod events;
mod family;
mod handle;
mod inbox;
mod link;
mod state;
mod subscriptions;
mod topic;

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use shoal_client::{Address, Config, Frame, Instant, SlotMap};
use shoal_commands::Catalog;
use tokio::{runtime, time};

pub use events::ConnectionEvent;
use events::Events;
use family::Family;
pub(crate) use handle::Handle;
pub use inbox::{Event, Message};
use state::State;
pub use topic::Topic;

use crate::connector::Connector;

/// The result of one request.
pub(crate) type Answer = Result<Frame, shoal_client::Error>;

/// The longest time for which the timer sleeps, which keeps its deadline from overflowing.
const SLEEP_MAX: Duration = Duration::from_secs(86_400);

/// The state that the callers and the tasks share.
struct Engine {
    state: Mutex<State>,
    config: Config,
    catalog: Catalog,
    connector: Connector,
    seed: u64,
    family: Arc<Family>,
    /// The last sequence that a caller has taken.
    sequence: AtomicU64,
    runtime: runtime::Handle,
}

impl Engine {
    fn new(
        mut config: Config,
        catalog: Catalog,
        connector: Connector,
        seed: u64,
        family: Arc<Family>,
        runtime: runtime::Handle,
    ) -> Self {
        (config.ordered_replies, config.limits_per_node) = (false, true);
        // Each pipeline orders its own requests.
        config.strict_order = false;
        // The pushes are drained after each read.
        config.max_pushes = usize::MAX;
        Self {
            state: Mutex::new(State::new(config.clone(), seed, family.clone())),
            config,
            catalog,
            connector,
            seed,
            family,
            sequence: AtomicU64::new(0),
            runtime,
        }
    }

    /// Gives an input to the state machine, acts on its outputs, and updates the timer.
    fn with<T>(self: &Arc<Self>, input: impl FnOnce(&mut State, Instant) -> T) -> T {
        let (mut state, now) = (self.lock(), self.now());
        let value = input(&mut state, now);
        state.dispatch(now, self);
        state.update_timer();
        value
    }

    /// Like [`Self::with`], for new requests. Finding the next timeout takes a pass over all
    /// connections, so this leaves it to the task that writes the requests, if that task is running.
    fn submit<T>(self: &Arc<Self>, input: impl FnOnce(&mut State, Instant) -> T) -> T {
        let (mut state, now) = (self.lock(), self.now());
        let value = input(&mut state, now);
        if state.dispatch(now, self) {
            state.update_timer();
        }
        value
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        family::lock(&self.state)
    }

    fn now(&self) -> Instant {
        self.family.now()
    }
}

/// The task that calls the state machine when a timeout is due. If its runtime shuts down, it stops
/// the engine, so that callers on other runtimes fail instead of waiting forever.
struct TimerTask(Arc<Engine>);

impl TimerTask {
    async fn run(self) {
        let (engine, mut sleep) = (&self.0, pin!(time::sleep(SLEEP_MAX)));
        poll_fn(|cx| {
            let deadline = engine.with(|state, now| state.poll_timer(now, cx.waker()));
            let Some(wait) = deadline.map(|at| at.since(engine.now()).min(SLEEP_MAX)) else {
                return Poll::Ready(());
            };
            sleep.as_mut().reset(time::Instant::now() + wait);
            if sleep.as_mut().poll(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await;
    }
}

impl Drop for TimerTask {
    fn drop(&mut self) {
        self.0.lock().stop();
    }
}

/// Returns the primaries and the replicas in a slot map.
pub(crate) fn members(map: &SlotMap) -> BTreeSet<Address> {
    let replicas = map
        .ranges()
        .flat_map(|(slots, _)| map.replicas(*slots.start()));
    map.primaries().chain(replicas).cloned().collect()
}
