//! The state that the engines of a client and of its subscribers share.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use shoal_client::Instant;
use tokio::time;

use super::{Engine, Events};

pub(super) struct Family {
    pub(super) events: Events,
    /// The origin of the state machines' clock.
    origin: time::Instant,
    engines: Mutex<Vec<Weak<Engine>>>,
    last_refresh: Mutex<LastRefresh>,
}

/// The last refresh of the slot map by any engine.
#[derive(Default)]
pub(super) struct LastRefresh {
    pub(super) at: Instant,
    /// A hash of the map that it has loaded.
    pub(super) map: u64,
}

impl Family {
    pub(super) fn new() -> Self {
        Self {
            events: Events::default(),
            origin: time::Instant::now(),
            engines: Mutex::default(),
            last_refresh: Mutex::default(),
        }
    }

    pub(super) fn now(&self) -> Instant {
        Instant::ORIGIN + self.origin.elapsed()
    }

    pub(super) fn last_refresh(&self) -> MutexGuard<'_, LastRefresh> {
        lock(&self.last_refresh)
    }

    pub(super) fn add(&self, engine: &Arc<Engine>) {
        let mut engines = lock(&self.engines);
        if engines.len() == engines.capacity() {
            engines.retain(|it| it.strong_count() > 0);
        }
        engines.push(Arc::downgrade(engine));
    }

    pub(super) fn engines(&self) -> Vec<Arc<Engine>> {
        Vec::from_iter(lock(&self.engines).iter().filter_map(Weak::upgrade))
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
