//! The state that the engines of a client and of its subscribers share.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::{Engine, Events};

pub(super) struct Family {
    pub(super) events: Events,
    engines: Mutex<Vec<Weak<Engine>>>,
}

impl Family {
    pub(super) fn new() -> Self {
        Self {
            events: Events::new(),
            engines: Mutex::default(),
        }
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
