//! Which connections the runtime has woken.
//!
//! One task serves all connections of a thread. Each has a waker of its own, which puts it on this list.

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
    /// The task, while it waits. It does not wake itself: it would run again before the system is asked for news.
    task: Option<Waker>,
}

impl ReadyList {
    /// The waker of a client's connection.
    pub(super) fn waker(&self, client: ClientId) -> Waker {
        let list = self.clone();
        Arc::new(ConnectionWaker { list, client }).into()
    }

    /// Moves the clients that were woken to the end of a queue, if `admit` agrees.
    pub(super) fn drain_into(
        &self,
        queue: &mut VecDeque<ClientId>,
        admit: impl FnMut(&ClientId) -> bool,
    ) {
        queue.extend(self.lock().clients.drain(..).filter(admit));
    }

    /// The task is to be woken once, as soon as a connection is.
    pub(super) fn wait(&self, task: &Waker) {
        let mut state = self.lock();
        match state.clients.is_empty() {
            true => state.task = Some(task.clone()),
            false => task.wake_by_ref(),
        }
    }

    /// Wakes the task, if it waits.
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
