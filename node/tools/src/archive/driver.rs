//! Sockets, store requests and timers for a [`Task`] of `shoal-archive`.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use shoal_archive::{
    Action, ConnectionId, Error, Event, Request, RequestId, Response, StoreError, Task,
};
use shoal_platform::clock::Clock;
use shoal_platform::error_text;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep_until};

use super::connection::{Connection, Input};
use super::scratch::Scratch;
use crate::remote::Access;
use crate::store::Store;

/// The size above which an object cannot belong to an archive.
const OBJECT_LEN_MAX: u64 = 4 << 30;

pub(crate) struct Driver {
    pub(crate) task: Task,
    access: Access,
    /// The login for the source of an import.
    pub(crate) source_access: Access,
    clock: Clock,
    connections: BTreeMap<ConnectionId, Connection>,
    inputs: (UnboundedSender<Input>, UnboundedReceiver<Input>),
    store: Option<Store>,
    requests: JoinSet<(RequestId, Result<Response, StoreError>)>,
    scratch: Scratch,
    /// The number of store requests that have failed.
    pub(super) store_errors: Arc<AtomicU64>,
}

impl Driver {
    pub(crate) fn new(task: Task, access: Access) -> Self {
        Self {
            task,
            access,
            source_access: Access::default(),
            clock: Clock::start(),
            connections: BTreeMap::new(),
            inputs: unbounded_channel(),
            store: None,
            requests: JoinSet::new(),
            scratch: Scratch::default(),
            store_errors: Arc::default(),
        }
    }

    pub(super) fn with_store(mut self, store: &Store) -> Self {
        self.store = Some(store.clone());
        self
    }

    /// Runs the task until its next event. Returns `None` at its end. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Event>, Error> {
        loop {
            match self.task.poll(self.clock.now()) {
                Action::Event(event) => return Ok(Some(event)),
                Action::Finished(result) => return result.map(|()| None),
                action => self.perform(action).await,
            }
        }
    }

    async fn perform(&mut self, action: Action) {
        match action {
            Action::Connect(id, address) => {
                let access = match id.is_import_source() {
                    true => self.source_access.clone(),
                    false => self.access.clone(),
                };
                let inputs = self.inputs.0.clone();
                let connection = Connection::open(id, access, (&address).into(), inputs);
                self.connections.insert(id, connection);
            }
            Action::Send(id, bytes) => {
                self.connections.get(&id).inspect(|it| it.send(bytes));
            }
            Action::Receive(id) => {
                self.connections.get(&id).inspect(|it| it.receive());
            }
            Action::Close(id) => drop(self.connections.remove(&id)),
            Action::Store(id, request) => {
                let store = self.store.clone();
                (self.requests).spawn_blocking(move || (id, execute(store, request)));
            }
            Action::Scratch(id, request) => {
                self.task.handle_response(id, self.scratch.execute(request));
                // A long evaluation would otherwise show no progress.
                yield_now().await;
            }
            Action::Wait(until) => self.wait(self.clock.deadline(until)).await,
            Action::Event(_) | Action::Finished(_) => {}
        }
    }

    /// Passes the next input to the task, unless `deadline` comes first.
    async fn wait(&mut self, deadline: Instant) {
        tokio::select! {
            biased;
            Some(joined) = self.requests.join_next() => {
                let (id, result) =
                    joined.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
                self.store_errors.fetch_add(result.is_err().into(), Ordering::Relaxed);
                self.task.handle_response(id, result);
            }
            Some((id, result)) = self.inputs.1.recv() => match result {
                _ if !self.connections.contains_key(&id) => {}
                Ok(bytes) => self.task.handle_input(id, &bytes),
                Err(failure) => {
                    self.connections.remove(&id);
                    self.task.handle_closed(id, &failure.to_string());
                }
            },
            () = sleep_until(deadline) => {}
        }
    }
}

fn execute(store: Option<Store>, request: Request) -> Result<Response, StoreError> {
    let store = store.ok_or(StoreError::Permanent("this command has no store".into()))?;
    let result = match &request {
        Request::Put { name, data } => store.put_new(name, data).map(|()| Response::Done),
        Request::Get { name } => {
            (store.get(name, OBJECT_LEN_MAX)).map(|it| Response::Data(it.into()))
        }
        Request::Delete { name } => store.delete(name).map(|()| Response::Done),
        Request::List {
            prefix,
            after,
            limit,
        } => {
            let after = after.as_deref().unwrap_or_default();
            store.list(prefix, after, *limit).map(Response::Names)
        }
    };
    result.or_else(|error| {
        let text = format!("{store}: {}", error_text(&error));
        match error.kind() {
            ErrorKind::AlreadyExists => Ok(Response::Exists),
            ErrorKind::NotFound if matches!(request, Request::Get { .. }) => Ok(Response::Missing),
            ErrorKind::InvalidData
            | ErrorKind::InvalidInput
            | ErrorKind::NotADirectory
            | ErrorKind::PermissionDenied
            | ErrorKind::ReadOnlyFilesystem => Err(StoreError::Permanent(text)),
            _ => Err(StoreError::Temporary(text)),
        }
    })
}
