//! The list of ready connections.
//!
//! One task serves all connections of a thread. Each connection's waker adds it to this list.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};

/// The clients whose connections can be read or written, in the order of their wake-ups.
#[derive(Debug)]
pub struct ReadyList<T>(Arc<Mutex<State<T>>>);

#[derive(Debug)]
struct State<T> {
    clients: Vec<T>,
    /// The waker of the task that serves the connections. It is `None` while that task runs,
    /// because waking a running task would make tokio run it again before polling for I/O.
    task: Option<Waker>,
}

impl<T> Default for ReadyList<T> {
    fn default() -> Self {
        let (clients, task) = (Vec::new(), None);
        Self(Arc::new(Mutex::new(State { clients, task })))
    }
}

impl<T: Copy + Send + Sync + 'static> ReadyList<T> {
    /// Returns a waker that adds `client` to the list.
    pub fn waker(&self, client: T) -> Waker {
        let list = Self(self.0.clone());
        Arc::new(ConnectionWaker { list, client }).into()
    }

    /// Empties the list of ready clients. Those for which `admit` returns `true` are appended to
    /// `queue`.
    pub fn drain_into(&self, queue: &mut VecDeque<T>, admit: impl FnMut(&T) -> bool) {
        queue.extend(self.lock().clients.drain(..).filter(admit));
    }

    /// Wakes `task` once, as soon as any connection is ready.
    pub fn wait(&self, task: &Waker) {
        let mut state = self.lock();
        if state.clients.is_empty() {
            state.task = Some(task.clone());
        } else {
            task.wake_by_ref();
        }
    }

    /// Wakes the task if it is waiting.
    pub fn wake_task(&self) {
        let task = self.lock().task.take();
        task.into_iter().for_each(Waker::wake);
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct ConnectionWaker<T> {
    list: ReadyList<T>,
    client: T,
}

impl<T: Copy + Send + Sync + 'static> Wake for ConnectionWaker<T> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.list.lock();
        state.clients.push(self.client);
        let task = state.task.take();
        drop(state);
        task.into_iter().for_each(Waker::wake);
    }
}
