//! The control of a server from other threads.

use std::io;
use std::net::TcpListener;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use shoal_proxy::Stats;
use shoal_proxy::shoal_acl::Users;
use shoal_proxy::shoal_commands::clients::ClientFilter;
use shoal_proxy::shoal_relay::Departure;
use tokio::sync::{mpsc, oneshot};

use crate::{Options, Socket};

/// Controls a [`Server`](crate::Server) from any thread. The server handles a request before any
/// input that arrives later. Once the server has stopped, requests have no effect.
#[derive(Clone, Debug)]
pub struct Handle {
    requests: mpsc::UnboundedSender<Request>,
    stats: Arc<Mutex<Stats>>,
}

impl Handle {
    pub(crate) fn new() -> (Self, Inbox) {
        let (sender, requests) = mpsc::unbounded_channel();
        let stats = Arc::<Mutex<Stats>>::default();
        let handle = Self {
            requests: sender,
            stats: stats.clone(),
        };
        (handle, Inbox { requests, stats })
    }

    /// Returns the figures after the server's last turn.
    #[must_use]
    pub fn stats(&self) -> Stats {
        *self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the options. Existing connections keep their certificates and socket options.
    pub fn set_options(&self, options: Options) {
        let _ = self.requests.send(Request::Options(Box::new(options)));
    }

    /// Replaces the listeners, and waits until the old ones are closed.
    ///
    /// # Errors
    /// Fails if a listener cannot be registered with the server's runtime.
    pub async fn set_listeners(&self, listeners: Vec<TcpListener>) -> io::Result<()> {
        let (report, result) = oneshot::channel();
        let _ = self.requests.send(Request::Listeners(listeners, report));
        tokio::select! {
            result = result => result.unwrap_or(Ok(())),
            () = self.stopped() => Ok(()),
        }
    }

    /// Continues a connection that the [`Host`](crate::Host) has served so far.
    #[doc(hidden)]
    pub fn adopt(&self, socket: Socket, departure: Departure) {
        let _ = self
            .requests
            .send(Request::Adopt(Box::new((socket, departure))));
    }

    /// Returns the result of [`Proxy::query_clients`](shoal_proxy::Proxy::query_clients), which is
    /// empty once the server has stopped.
    pub async fn query_clients(&self, filter: ClientFilter, kills: bool) -> Vec<String> {
        let (report, lines) = oneshot::channel();
        let _ = self.requests.send(Request::QueryClients {
            filter,
            kills,
            report,
        });
        tokio::select! {
            lines = lines => lines.unwrap_or_default(),
            () = self.stopped() => Vec::new(),
        }
    }

    /// Calls [`Proxy::close_revoked`](shoal_proxy::Proxy::close_revoked).
    pub fn close_revoked(&self, before: Users, after: Users) {
        let (before, after) = (Box::new(before), Box::new(after));
        let _ = self.requests.send(Request::CloseRevoked { before, after });
    }

    /// Makes the server ask for the cluster's topology soon.
    pub fn refresh_topology(&self) {
        let _ = self.requests.send(Request::RefreshTopology);
    }

    /// Closes the listeners, and closes each client once its commands in flight are answered. The
    /// server stops when no client is left, or after `timeout`. A further call can shorten the time.
    pub fn shut_down(&self, timeout: Duration) {
        let _ = self.requests.send(Request::ShutDown(timeout));
    }

    /// Waits until the server has stopped and closed its connections.
    pub async fn stopped(&self) {
        self.requests.closed().await;
    }
}

pub(crate) enum Request {
    Options(Box<Options>),
    Listeners(Vec<TcpListener>, oneshot::Sender<io::Result<()>>),
    Adopt(Box<(Socket, Departure)>),
    QueryClients {
        filter: ClientFilter,
        kills: bool,
        report: oneshot::Sender<Vec<String>>,
    },
    CloseRevoked {
        before: Box<Users>,
        after: Box<Users>,
    },
    RefreshTopology,
    ShutDown(Duration),
}

/// The server's end of its handles.
pub(crate) struct Inbox {
    requests: mpsc::UnboundedReceiver<Request>,
    stats: Arc<Mutex<Stats>>,
}

impl Inbox {
    pub(crate) fn poll_request(&mut self, cx: &mut Context<'_>) -> Poll<Option<Request>> {
        self.requests.poll_recv(cx)
    }

    pub(crate) fn publish(&self, stats: Stats) {
        *self.stats.lock().unwrap_or_else(PoisonError::into_inner) = stats;
    }
}
