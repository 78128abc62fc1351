//! Clients inside the node's process: those of the host program, the metrics thread and the manager.
//!
//! Such a client exchanges RESP with the data thread over an in-memory pipe. The data thread serves
//! its end of the pipe like a Unix socket, so commands take the same path as those of any client.

mod client;
mod error;
mod pipe;
mod request;

use std::rc::Rc;

use shoal_core::{ClientId, DataPlane, PeerInfo, Rejected};
use shoal_slots::Now;
use tokio::io::{DuplexStream, duplex};
use tokio::sync::{mpsc, oneshot};

use crate::data::Data;

pub use client::LocalClient;
pub use error::LocalClientError;

/// Capacity in bytes of each direction of a pipe. Further replies stay in the data plane, where
/// they count toward the client's output buffer limit.
const PIPE_CAPACITY: usize = 64 * 1024;
/// Maximum number of connection requests that are queued for the data thread.
const BACKLOG: usize = 256;

/// The method of the data plane that registers a client, and so determines its privileges.
type Admit = fn(&mut DataPlane, Now, PeerInfo) -> Result<ClientId, Rejected>;

/// Opens connections to a node from any thread.
#[derive(Clone, Debug)]
pub(crate) struct Connector(mpsc::Sender<ConnectRequest>);

impl Connector {
    pub(crate) fn new() -> (Self, Listener) {
        let (sender, receiver) = mpsc::channel(BACKLOG);
        (Self(sender), Listener(receiver))
    }

    /// Waits until the data thread has registered a client with `admit`.
    pub(crate) async fn connect(
        &self,
        peer: PeerInfo,
        admit: Admit,
    ) -> Result<LocalClient, LocalClientError> {
        self.open(peer, admit).await.map(LocalClient::new)
    }

    /// Like [`Self::connect`], but returns the caller's end of the pipe.
    pub(crate) async fn open(
        &self,
        peer: PeerInfo,
        admit: Admit,
    ) -> Result<DuplexStream, LocalClientError> {
        let (answer, answered) = oneshot::channel();
        let request = ConnectRequest {
            peer,
            admit,
            answer,
        };
        self.0
            .send(request)
            .await
            .map_err(|_| LocalClientError::Closed)?;
        // A request that is queued while the node exits may be neither answered nor dropped.
        let answered = tokio::select! {
            answered = answered => answered,
            () = self.0.closed() => return Err(LocalClientError::Closed),
        };
        match answered {
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(Rejected { reply })) => {
                let reply = String::from_utf8_lossy(&reply);
                let reason = reply.trim_start_matches('-').trim_end();
                Err(LocalClientError::Rejected(reason.to_owned()))
            }
            Err(_) => Err(LocalClientError::Closed),
        }
    }
}

/// The data thread's end of a [`Connector`].
pub(crate) struct Listener(mpsc::Receiver<ConnectRequest>);

impl Listener {
    /// Accepts clients until the node stops.
    pub(crate) async fn accept(mut self, data: Rc<Data>) {
        while let Some(ConnectRequest {
            peer,
            admit,
            answer,
        }) = self.0.recv().await
        {
            let now = data.clock.now();
            let admitted = data.call(|plane| admit(plane, now, peer)).map(|client| {
                let (ours, theirs) = duplex(PIPE_CAPACITY);
                data.io.connections.borrow_mut().add(client, Box::new(ours));
                theirs
            });
            // If the caller has given up, its end of the pipe is dropped, which disconnects it.
            let _ = answer.send(admitted);
        }
    }
}

/// A request for a connection.
struct ConnectRequest {
    peer: PeerInfo,
    admit: Admit,
    answer: oneshot::Sender<Result<DuplexStream, Rejected>>,
}
