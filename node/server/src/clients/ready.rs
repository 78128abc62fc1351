//! The list of ready connections.
//!
//! One task serves all connections of a thread. Each connection's waker adds it to this list.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};

use shoal_core::ClientId;

/// The clients whose connections can be read or written, in the order of their wake-ups.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadyList(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    clients: Vec<ClientId>,
    /// The waker of the task that serves the connections. It is `None` while that task runs,
    /// because waking a running task would make tokio run it again before polling for I/O.
    task: Option<Waker>,
}

impl ReadyList {
    pub(super) fn waker(&self, client: ClientId) -> Waker {
        let list = self.clone();
        Arc::new(ConnectionWaker { list, client }).into()
    }

    /// Empties the list of ready clients. Those for which `admit` returns `true` are appended to
    /// `queue`.
    pub(super) fn drain_into(
        &self,
        queue: &mut VecDeque<ClientId>,
        admit: impl FnMut(&ClientId) -> bool,
    ) {
        queue.extend(self.lock().clients.drain(..).filter(admit));
    }

    /// Wakes `task` once, as soon as any connection is ready.
    pub(super) fn wait(&self, task: &Waker) {
        let mut state = self.lock();
        if state.clients.is_empty() {
            state.task = Some(task.clone());
        } else {
            task.wake_by_ref();
        }
    }

    pub(super) fn wake_task(&self) {
        let task = self.lock().task.take();
        task.into_iter().for_each(Waker::wake);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct ConnectionWaker {
    list: ReadyList,
    client: ClientId,
}

impl Wake for ConnectionWaker {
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
