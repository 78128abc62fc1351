//! The handle of a node that runs on its own threads.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use shoal_config::Config;
use shoal_core::{DataPlane, PeerInfo};
use tokio::sync::{mpsc, oneshot, watch};

use crate::block_on::block_on;
use crate::context::{Context, lock};
use crate::local::Connector;
use crate::{
    Builder, Exit, LocalClient, LocalClientError, ShutdownError, StartError, StartErrorKind, node,
};

/// The stack size of an embedded node's data thread. The `shoal` binary uses its main thread as the
/// data thread, so this matches the usual stack size of a main thread.
const STACK_SIZE: usize = 8 << 20;

/// The address of a [`LocalClient`] in `CLIENT LIST`, in the format of a Unix socket.
const LOCAL_ADDRESS: &str = "in-process:0";

/// A running node.
///
/// Dropping the handle [kills](Self::kill) the node. Call [`Self::shutdown`] first to save its
/// data.
///
/// The `_async` methods work on any executor. The other methods block the calling thread. They
/// never depend on the caller's runtime, so they cannot deadlock inside one.
///
/// ```
/// use shoal_server::{Builder, Exit};
///
/// let dir = tempfile::tempdir().unwrap();
/// let config = format!("dir {:?}\nbind 127.0.0.1\nlogfile node.log", dir.path());
/// let server = Builder::parse(config).unwrap().ephemeral_ports(true).start().unwrap();
/// println!("listening on {}", server.addresses().client[0]);
/// assert_eq!(server.shutdown().unwrap(), Exit::Shutdown);
/// ```
#[derive(Debug)]
#[must_use = "dropping the handle kills the node"]
pub struct Server {
    addresses: Addresses,
    config: Config,
    connector: Connector,
    shutdowns: mpsc::Sender<oneshot::Sender<ShutdownError>>,
    thread: DataThread,
}

/// The addresses that a node bound when it started, one for each usable entry of `bind`.
///
/// A disabled listener has none. Later changes by `CONFIG SET` are not reflected.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Addresses {
    /// The addresses for clients without TLS (`port`).
    pub client: Vec<SocketAddr>,
    /// The addresses for clients with TLS (`tls-port`).
    pub tls: Vec<SocketAddr>,
    /// The addresses of the cluster bus (`cluster-port`).
    pub bus: Vec<SocketAddr>,
    /// The addresses of the HTTP endpoints (`metrics-port`).
    pub metrics: Vec<SocketAddr>,
    /// The addresses for Sentinel clients (`sentinel-port`).
    pub sentinel: Vec<SocketAddr>,
    /// The addresses of the proxy (`proxy-port`).
    pub proxy: Vec<SocketAddr>,
    /// The path of the Unix socket (`unixsocket`).
    pub unix: Option<PathBuf>,
}

impl Server {
    /// Starts a node. This is short for `Builder::new(config).start()`.
    ///
    /// # Errors
    /// See [`Builder::start`].
    pub fn start(config: Config) -> Result<Self, StartError> {
        Builder::new(config).start()
    }

    /// Returns the addresses that the node bound.
    pub const fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Returns the configuration that the node started with, including its ephemeral ports.
    ///
    /// To restart an exited node on the same ports and files, pass a clone of this to
    /// [`Self::start`], or to [`Builder::new`] if the node needs the settings of a builder.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Opens a connection to the node that needs no socket.
    ///
    /// # Errors
    /// Returns an error if the node has exited or has reached `maxclients`.
    pub fn connect(&self) -> Result<LocalClient, LocalClientError> {
        block_on(self.connect_async())
    }

    /// Opens a connection like [`Self::connect`], without blocking. This method is cancel safe.
    ///
    /// # Errors
    /// See [`Self::connect`].
    pub async fn connect_async(&self) -> Result<LocalClient, LocalClientError> {
        let peer = PeerInfo {
            addr: LOCAL_ADDRESS.into(),
            local_addr: LOCAL_ADDRESS.into(),
            unix: true,
            ..PeerInfo::default()
        };
        self.connector.connect(peer, DataPlane::connect).await
    }

    /// Shuts the node down as `SHUTDOWN` does, and [waits](Self::wait) for its exit.
    ///
    /// The node waits for lagging replicas, syncs the AOF, and saves if it has save points.
    ///
    /// # Errors
    /// Returns an error if saving fails or a client sends `SHUTDOWN ABORT`. The node keeps running.
    pub fn shutdown(&self) -> Result<Exit, ShutdownError> {
        block_on(self.shutdown_async()).map(|_| self.wait())
    }

    /// Shuts the node down like [`Self::shutdown`], without blocking.
    ///
    /// # Errors
    /// See [`Self::shutdown`].
    pub async fn shutdown_async(&self) -> Result<Exit, ShutdownError> {
        let (report, failure) = oneshot::channel();
        // Ignore a send error. It means that the node has exited, in which case `wait_async` below
        // completes.
        let _ = self.shutdowns.send(report).await;
        tokio::select! {
            Ok(error) = failure => Err(error),
            exit = self.wait_async() => Ok(exit),
        }
    }

    /// Stops the node without saving, like `kill -9`, and [waits](Self::wait) for its exit.
    ///
    /// A command or file operation in progress is not interrupted.
    pub fn kill(&self) -> Exit {
        self.thread.context.lifetime.stop(Exit::Killed);
        self.wait()
    }

    /// Blocks until the node has exited and released its threads, ports, files and memory.
    pub fn wait(&self) -> Exit {
        let exit = block_on(self.wait_async());
        self.thread.join();
        exit
    }

    /// Waits like [`Self::wait`], without blocking. This method is cancel safe.
    pub async fn wait_async(&self) -> Exit {
        self.thread.finished().await
    }

    pub(crate) async fn spawn(builder: Builder, context: Arc<Context>) -> Result<Self, StartError> {
        let (started, ready) = oneshot::channel();
        let (shutdowns, requests) = mpsc::channel(1);
        let (running, finished) = watch::channel(());
        let inherited = context.clone();
        let run = move || {
            let _running = running;
            node::run(
                builder,
                inherited,
                Some(HandleChannels { started, requests }),
            )
            .err()
        };
        let thread = thread::Builder::new().name("shoal-data".into());
        let handle = thread.stack_size(STACK_SIZE).spawn(run);
        let handle = handle.map_err(|error| StartError::cannot_start("the data thread", error))?;
        let thread = DataThread {
            context,
            handle: Mutex::new(Some(handle)),
            finished,
        };
        let Ok((addresses, config, connector)) = ready.await else {
            let message = match thread.finished().await {
                Exit::Failed(reason) | Exit::Crashed(reason) => reason,
                _ => "The node was shut down before it accepted clients.".into(),
            };
            return Err(thread
                .join()
                .unwrap_or(StartErrorKind::Exited.error(message)));
        };
        Ok(Self {
            addresses,
            config,
            connector,
            shutdowns,
            thread,
        })
    }
}

/// The node's ends of the channels that connect it to its [`Server`] handle.
pub(crate) struct HandleChannels {
    pub(crate) started: oneshot::Sender<(Addresses, Config, Connector)>,
    /// Shutdown requests, each with a channel that reports a failure.
    pub(crate) requests: mpsc::Receiver<oneshot::Sender<ShutdownError>>,
}

/// A handle to the data thread. Dropping the handle kills the node. The data thread joins the
/// node's other threads before it exits.
#[derive(Debug)]
struct DataThread {
    context: Arc<Context>,
    handle: Mutex<Option<JoinHandle<Option<StartError>>>>,
    /// A channel that is closed once the data thread has released all resources of the node.
    finished: watch::Receiver<()>,
}

impl DataThread {
    async fn finished(&self) -> Exit {
        let _ = self.finished.clone().changed().await;
        self.context.lifetime.exit().unwrap_or(Exit::Killed)
    }

    /// Joins the data thread. Returns the startup error if the node failed to start.
    fn join(&self) -> Option<StartError> {
        lock(&self.handle).take()?.join().ok()?
    }
}

impl Drop for DataThread {
    fn drop(&mut self) {
        self.context.lifetime.stop(Exit::Killed);
        self.join();
    }
}
