//! `Send` handles to values that are not `Send`.
//!
//! Each value stays in a thread-local store, and its handle holds only the key into that store.
//!
//! Lua states need such handles, because they cannot move to another thread. They are shared
//! through `Rc`, and the stack frames of a paused script may refer to thread-local variables.

use core::any::Any;
use core::cell::RefCell;
use core::marker::PhantomData;
use core::sync::atomic::{AtomicU64, Ordering};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// A handle to a value that stays on the thread that created it.
///
/// Dropping the handle on that thread drops the value. If the handle is dropped elsewhere, the
/// value is dropped when its thread next uses any handle, or exits.
#[derive(Debug)]
pub(crate) struct ThreadBound<T> {
    /// The key of the value in its thread's store. Keys are unique in the process, so a lookup on
    /// another thread finds nothing.
    key: u64,
    release: Sender<u64>,
    value: PhantomData<fn() -> T>,
}

impl<T: 'static> ThreadBound<T> {
    pub(crate) fn new(value: Rc<T>) -> Self {
        static NEXT_KEY: AtomicU64 = AtomicU64::new(0);
        let key = NEXT_KEY.fetch_add(1, Ordering::Relaxed);
        let release = with_store(|store| {
            store.values.borrow_mut().insert(key, value);
            store.release.clone()
        });
        Self {
            key,
            release: release.unwrap_or_else(|| channel().0),
            value: PhantomData,
        }
    }

    /// Returns the value, or `None` on another thread.
    pub(crate) fn get(&self) -> Option<Rc<T>> {
        let value = with_store(|store| store.values.borrow().get(&self.key).cloned())??;
        value.downcast().ok()
    }
}

impl<T> Drop for ThreadBound<T> {
    fn drop(&mut self) {
        // Ask the owning thread to drop the value. Sending fails only if that thread has exited,
        // and then the value is already dropped. If this is the owning thread, `with_store` drops
        // the value right away.
        let _ = self.release.send(self.key);
        with_store(|_| ());
    }
}

struct Store {
    values: RefCell<BTreeMap<u64, Rc<dyn Any>>>,
    release: Sender<u64>,
    /// The keys of handles that were dropped.
    released: Receiver<u64>,
}

/// Calls `access` with this thread's store of values. First removes the values whose `ThreadBound`
/// handles were dropped. Returns `None` if the thread is exiting.
fn with_store<R>(access: impl FnOnce(&Store) -> R) -> Option<R> {
    thread_local! {
        static STORE: Store = {
            let (values, (release, released)) = (RefCell::default(), channel());
            Store { values, release, released }
        };
    }
    let result = STORE.try_with(|store| {
        for key in store.released.try_iter() {
            // Bind the removed value to a variable, so that it is dropped only after `values` is no
            // longer borrowed. The value's destructor may use another `ThreadBound`, which would
            // borrow `values` again and panic.
            let _value = store.values.borrow_mut().remove(&key);
        }
        access(store)
    });
    result.ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;

    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test needs a second thread")]
    fn thread_bound_value_is_dropped_only_by_the_thread_that_created_it() {
        let owners = Arc::new(());
        let bind = || ThreadBound::new(Rc::new(Arc::clone(&owners)));
        drop(bind());
        assert_eq!(Arc::strong_count(&owners), 1);

        let (moved, kept) = (bind(), bind());
        assert!(thread::spawn(move || moved.get().is_none()).join().unwrap());
        assert_eq!(Arc::strong_count(&owners), 3);
        assert!(kept.get().is_some());
        assert_eq!(Arc::strong_count(&owners), 2);

        let orphan = thread::scope(|scope| scope.spawn(bind).join().unwrap());
        assert!(orphan.get().is_none());
        assert_eq!(Arc::strong_count(&owners), 2);
    }
}
