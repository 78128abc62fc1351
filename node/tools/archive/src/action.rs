//! The work that a task passes to its driver.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_slots::{Address, Instant};

use crate::error::Error;
use crate::event::Event;

/// An instruction for the driver of a [`Task`](crate::Task). No action may delay the others.
#[derive(Debug)]
pub enum Action {
    /// Open a connection and log in. Further actions for it follow without waiting. Report a
    /// failure to [`handle_closed`](crate::Task::handle_closed).
    Connect(ConnectionId, Address),
    /// Write these bytes.
    Send(ConnectionId, Bytes),
    /// Read once, and pass the bytes to [`handle_input`](crate::Task::handle_input). Reading only
    /// on request bounds the task's memory.
    Receive(ConnectionId),
    /// Close the connection.
    Close(ConnectionId),
    /// Send a request to the archive's store, and pass the result or a timeout to
    /// [`handle_response`](crate::Task::handle_response).
    Store(RequestId, Request),
    /// Like [`Self::Store`], for private temporary storage that ends with the task.
    Scratch(RequestId, Request),
    /// Report an event.
    Event(Event),
    /// Poll again after the next input, or at this time.
    Wait(Option<Instant>),
    /// The task has ended.
    Finished(Result<(), Error>),
}

/// Identifies a connection within one task.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ConnectionId {
    pub(crate) number: u64,
    pub(crate) is_import_source: bool,
}

impl ConnectionId {
    /// Returns whether the connection leads to the source of an import, which has its own login.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_import_source(self) -> bool {
        self.is_import_source
    }
}

/// Identifies a [`Request`] within one task.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct RequestId(pub(crate) u64);

/// An operation on an object store. Names consist of letters, digits, `-` and `/`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Request {
    /// Creates an object atomically and durably, unless its name is taken.
    Put {
        /// The object's name.
        name: String,
        /// The object's content.
        data: Bytes,
    },
    /// Reads an object.
    Get {
        /// The object's name.
        name: String,
    },
    /// Deletes an object if it exists.
    Delete {
        /// The object's name.
        name: String,
    },
    /// Lists names in ascending order.
    List {
        /// The start of each name.
        prefix: String,
        /// The name after which the list starts.
        after: Option<String>,
        /// The number of names, at most 1000. Return fewer only if there are no more.
        limit: usize,
    },
}

/// The result of a [`Request`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Response {
    /// `Put` or `Delete` has succeeded.
    Done,
    /// `Put` has found the name taken.
    Exists,
    /// `Get` has read this content.
    Data(Bytes),
    /// `Get` has found no object.
    Missing,
    /// `List` has found these names.
    Names(Vec<String>),
}

/// The failure of a [`Request`], which may have been executed nevertheless.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum StoreError {
    /// A failure such as a timeout or a full disk. The task repeats the request.
    #[error("{0}")]
    Temporary(String),
    /// A failure such as a missing permission.
    #[error("{0}")]
    Permanent(String),
}

/// An object store in memory, for tests.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MemoryStore {
    /// The content of each object.
    pub objects: BTreeMap<String, Bytes>,
}

impl MemoryStore {
    /// Executes a request.
    pub fn execute(&mut self, request: Request) -> Response {
        match request {
            Request::Put { name, .. } if self.objects.contains_key(&name) => Response::Exists,
            Request::Put { name, data } => {
                self.objects.insert(name, data);
                Response::Done
            }
            Request::Get { name } => {
                let data = self.objects.get(&name).cloned();
                data.map_or(Response::Missing, Response::Data)
            }
            Request::Delete { name } => {
                self.objects.remove(&name);
                Response::Done
            }
            Request::List {
                prefix,
                after,
                limit,
            } => {
                let is_listed =
                    |it: &&String| it.starts_with(&prefix) && Some(*it) > after.as_ref();
                let names = self.objects.keys().filter(is_listed);
                Response::Names(names.take(limit).cloned().collect())
            }
        }
    }
}
