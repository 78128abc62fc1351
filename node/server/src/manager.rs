//! The manager thread of a node with `cluster-managed`, which drives the [`Manager`].

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use shoal_config::Config;
use shoal_core::management::{FromManager, ToManager};
use shoal_core::{LinkInput, PeerInfo, Rejected};
use shoal_manager::{Id, Manager, Output};
use shoal_platform::clock::Clock;
use shoal_platform::error_text;
use shoal_platform::fs::{replace_secret, sync_directory_of};
use shoal_slots::Instant;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::lookup_host;
use tokio::sync::{Notify, mpsc};
use tokio::task::{AbortHandle, spawn_blocking};

use crate::context::spawn_local;
use crate::disk::Reserve;
use crate::driver::{Driver, Plane, Shared};
use crate::local::Connector;
use crate::server_thread::ServerThread;
use crate::socket::{self, Purpose};
use crate::tls::Tls;
use crate::working_dir::resolve;
use crate::{StartError, StartErrorKind, log, repair};

/// Maximum number of bytes per read.
const READ_LEN: usize = 16 * 1024;

/// The data thread's handle to the manager thread.
pub(crate) struct ManagerThread {
    pub(crate) thread: ServerThread,
    pub(crate) to_manager: mpsc::UnboundedSender<ToManager>,
    pub(crate) from_manager: mpsc::UnboundedReceiver<FromManager>,
}

impl ManagerThread {
    /// Reads the manager's files, and starts its thread.
    pub(crate) fn start(
        config: &Config,
        (clock, seed): (Clock, u64),
        tls: Tls,
        connector: Connector,
    ) -> Result<Self, StartError> {
        let manager = Manager::new(config.clone(), read_file, seed);
        let manager = manager.map_err(|text| StartErrorKind::NodesFile.error(text))?;
        let reserve = Reserve::beside(&resolve(config.cluster_config_file()));
        let (to_manager, from_node) = mpsc::unbounded_channel();
        let (to_node, from_manager) = mpsc::unbounded_channel();
        let run = move |_| async move {
            let (saves, queued) = mpsc::unbounded_channel();
            let io = ManagerIo {
                to_node,
                connector,
                tls,
                saves,
                links: RefCell::default(),
                repaired: Notify::new(),
            };
            let driver = Driver::new(Shared::new(manager), clock, io);
            spawn_local(driver.clone().run_timer());
            spawn_local(save_files(driver.clone(), queued, reserve));
            let handle = |it: &mut Manager, now: shoal_slots::Now, message| {
                it.handle_node(now.instant, message);
            };
            driver.receive(from_node, handle).await;
        };
        let thread = ServerThread::start("shoal-manager", config.bio_cpulist(), Vec::new(), run);
        Ok(Self {
            thread: thread
                .map_err(|error| StartError::cannot_start("the manager thread", error))?,
            to_manager,
            from_manager,
        })
    }
}

/// Moves the shared settings aside if the node is no longer managed.
pub(crate) fn retire_settings(config: &Config) -> Result<(), StartError> {
    let paths = shoal_manager::settings_to_retire(config);
    let Some([from, to]) = paths.filter(|[from, _]| resolve(from).exists()) else {
        return Ok(());
    };
    log::warning(&format!(
        "This node has no 'cluster-managed yes', so it uses its own users and options. Moving the \
         shared settings to {to}"
    ));
    let to = resolve(&to);
    let moved = std::fs::rename(resolve(&from), &to).and_then(|()| sync_directory_of(&to));
    moved.map_err(|error| {
        StartErrorKind::NodesFile.error(format!("Cannot move {from}: {}", error_text(&error)))
    })
}

/// Returns the content of one of the manager's files, or `None` if it does not exist.
pub(crate) fn read_file(path: &str) -> Result<Option<Vec<u8>>, String> {
    match std::fs::read(resolve(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(|error| error_text(&error)),
    }
}

/// Drives a manager that has no node on the calling thread, until its [`Output::Repaired`].
pub(crate) async fn run_alone(manager: Manager, clock: Clock, tls: Tls) {
    let io = ManagerIo {
        to_node: mpsc::unbounded_channel().0,
        connector: Connector::new().0,
        tls,
        saves: mpsc::unbounded_channel().0,
        links: RefCell::default(),
        repaired: Notify::new(),
    };
    let driver = Driver::new(Shared::new(manager), clock, io);
    spawn_local(driver.clone().run_timer());
    driver.call(|_| ());
    driver.io.repaired.notified().await;
}

/// The I/O resources of the manager.
pub(crate) struct ManagerIo {
    to_node: mpsc::UnboundedSender<FromManager>,
    connector: Connector,
    tls: Tls,
    saves: mpsc::UnboundedSender<(Id, PathBuf, Bytes)>,
    /// The write queue and the task of each connection.
    links: RefCell<BTreeMap<Id, (mpsc::UnboundedSender<Bytes>, AbortHandle)>>,
    repaired: Notify,
}

type ManagerDriver = Rc<Driver<Manager>>;

impl Plane for Manager {
    type Io = ManagerIo;

    const YIELD_THRESHOLD: Duration = Duration::ZERO;

    fn deadline(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn before_call(&mut self, _: &ManagerIo) {}

    fn drain(&mut self, driver: &ManagerDriver) {
        let io = &driver.io;
        // Sends fail only if the node is stopping, or if the end of a link is about to be reported.
        while let Some(output) = self.poll_output() {
            match output {
                Output::Node(message) => drop(io.to_node.send(message)),
                Output::Connect { link, peer } => {
                    let (writes, queued) = mpsc::unbounded_channel();
                    let task = spawn_local(run_link(driver.clone(), link, peer, queued));
                    (io.links.borrow_mut()).insert(link, (writes, task.abort_handle()));
                }
                Output::Write(link, bytes) => {
                    if let Some((writes, _)) = io.links.borrow().get(&link) {
                        let _ = writes.send(bytes);
                    }
                }
                Output::Close(link) => {
                    if let Some((_, task)) = io.links.borrow_mut().remove(&link) {
                        task.abort();
                    }
                }
                Output::LookUp(id, host) => drop(spawn_local(look_up(driver.clone(), id, host))),
                Output::Save { id, path, content } => {
                    drop(io.saves.send((id, resolve(path), content)))
                }
                Output::Log(level, text) => log::log(level, &text),
                Output::Rename { id, from, to } => {
                    let result = repair::rename(&from, &to).map_err(|error| error_text(&error));
                    self.handle_saved(driver.clock.instant(), id, result);
                }
                Output::Repaired => io.repaired.notify_one(),
                _ => {}
            }
        }
    }

    fn handle_deadline(driver: &ManagerDriver) {
        driver.call(|manager| manager.handle_timeout(driver.clock.instant()));
    }
}

async fn run_link(
    driver: ManagerDriver,
    link: Id,
    peer: Option<SocketAddr>,
    writes: mpsc::UnboundedReceiver<Bytes>,
) {
    let report = |input: LinkInput<'_>| {
        driver.call(|manager| manager.handle_link(driver.clock.instant(), link, input));
    };
    // The manager handles all causes of a disconnection in the same way.
    if let Some(peer) = peer {
        let (host, tls) = (peer.ip().to_string(), &driver.io.tls);
        if let Ok(stream) = tls.connect(&host, peer.port()).await {
            socket::tune(&stream, None);
            // A slow handshake shows a busy peer, and must not look like a blocked port.
            report(LinkInput::Connected);
            if let Ok(stream) = tls.secure(stream, &host, Purpose::Cluster).await {
                let _ = transfer(stream, writes, &report).await;
            }
        }
    } else {
        let admit = |plane: &mut shoal_core::DataPlane, now, _| {
            plane
                .connect_manager(now)
                .ok_or(Rejected { reply: Vec::new() })
        };
        if let Ok(stream) = driver.io.connector.open(PeerInfo::default(), admit).await {
            report(LinkInput::Connected);
            let _ = transfer(stream, writes, &report).await;
        }
    }
    report(LinkInput::Closed);
}

/// Reports the input of a connection, and writes its output, until it ends.
async fn transfer(
    stream: impl AsyncRead + AsyncWrite,
    mut writes: mpsc::UnboundedReceiver<Bytes>,
    report: &impl Fn(LinkInput<'_>),
) -> io::Result<()> {
    let (mut reader, mut writer) = tokio::io::split(stream);

    let read = async {
        let mut buffer = vec![0; READ_LEN];
        while let len @ 1.. = reader.read(&mut buffer).await? {
            report(LinkInput::Bytes(&buffer[..len]));
        }
        Ok(())
    };
    let write = async {
        while let Some(bytes) = writes.recv().await {
            writer.write_all(&bytes).await?;
            writer.flush().await?;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        result = read => result,
        result = write => result,
    }
}

async fn look_up(driver: ManagerDriver, id: Id, host: String) {
    let found = lookup_host((host, 0)).await.into_iter().flatten();
    let ips: BTreeSet<_> = found.map(|it| it.ip().to_canonical()).collect();
    driver.call(|manager| manager.handle_lookup(driver.clock.instant(), id, Vec::from_iter(ips)));
}

/// Saves files one at a time, on a thread that may block.
async fn save_files(
    driver: ManagerDriver,
    mut queue: mpsc::UnboundedReceiver<(Id, PathBuf, Bytes)>,
    reserve: Reserve,
) {
    while let Some((id, path, content)) = queue.recv().await {
        let reserve = reserve.clone();
        let save = move || reserve.save(content.len(), |_| replace_secret(&path, &content));
        let saved = spawn_blocking(save).await;
        let result = saved.unwrap_or_else(|error| Err(io::Error::other(error)));
        let result = result.map_err(|error| error_text(&error));
        driver.call(|manager| manager.handle_saved(driver.clock.instant(), id, result));
    }
}
