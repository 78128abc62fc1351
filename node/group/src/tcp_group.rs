//! The event loop that connects a [`Group`] to sockets, a file and the clocks.

use std::collections::BTreeMap;
use std::future;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use shoal_group::{Config, Event, Group, LinkId, Member, Now, Output};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{self, JoinHandle};
use tokio::time::{self, Instant};

use crate::connection::{Connection, Report, Reports};
use crate::error::Error;
use crate::state_file::StateFile;

/// The number of reads that may wait for the group. Beyond that, the connections stop reading.
const MAX_REPORTS: usize = 64;

/// One process's part in a group, over TCP. See the crate documentation for a program.
///
/// The member works only while [`Self::next_event`] is being awaited. Dropping it closes its
/// connections, which the other members treat like a crash. A save in progress still completes, and
/// keeps the state file [in use](Error::StateInUse) until then.
#[derive(Debug)]
pub struct TcpGroup {
    group: Group,
    started_at: Instant,
    listener: TcpListener,
    /// Whether accepting has failed since the last timeout, for example for lack of descriptors.
    is_listener_paused: bool,
    connections: BTreeMap<LinkId, Connection>,
    reports: Reports,
    inbox: mpsc::Receiver<(LinkId, Report)>,
    file: Arc<StateFile>,
    /// The save in progress. It is kept here, so that it outlasts a canceled call.
    save: Option<JoinHandle<io::Result<()>>>,
    /// The time at which that save counts as slow, until it has been reported as such.
    save_deadline: Option<Instant>,
    /// [`Config::timeout`]
    timeout: Duration,
    is_stopped: bool,
}

impl TcpGroup {
    /// Listens on [`Config::address`], and starts a member that keeps its state in `state_file`.
    ///
    /// The file is created if necessary, but its directory must exist. Two more files have the same
    /// name with `.lock` and `.tmp` appended. If `state_file` is a symbolic link, they are created
    /// next to its target.
    ///
    /// # Errors
    /// Returns an error if the address cannot be bound, if the configuration is invalid, or if the
    /// state file is damaged, inaccessible or in use.
    pub async fn bind(config: Config, state_file: impl AsRef<Path>) -> Result<Self, Error> {
        let address = config.address;
        if address.ip().is_unspecified() {
            return Err(Error::UnspecifiedAddress(address));
        }
        let listener = TcpListener::bind(address).await;
        let listener = listener.map_err(|cause| Error::Listen { address, cause })?;
        Self::with_listener(config, state_file, listener).await
    }

    /// Like [`Self::bind`], with a listener that the other members reach at [`Config::address`],
    /// for example one on `0.0.0.0`, or behind a forwarded port.
    ///
    /// # Errors
    /// Returns the errors of [`Self::bind`], except [`Error::UnspecifiedAddress`]. A listener outside
    /// loopback needs [`Config::secret`], whatever the addresses of the members are.
    pub async fn with_listener(
        config: Config,
        state_file: impl AsRef<Path>,
        listener: TcpListener,
    ) -> Result<Self, Error> {
        let address = config.address;
        let local = listener.local_addr();
        config.check_exposure(local.map_err(|cause| Error::Listen { address, cause })?)?;
        let path = state_file.as_ref();
        let owned_path = path.to_owned();
        let opened = task::spawn_blocking(move || {
            let file = StateFile::lock(&owned_path)?;
            let saved = file.read().map_err(|error| file.error(error))?;
            Ok::<_, Error>((file, saved))
        });
        let canceled = |error| Error::state_file(path, error);
        let (file, saved) = opened.await.map_err(canceled)??;
        let seed = getrandom::u64().map_err(|error| Error::Random(error.into()))?;
        let now = Now::from_system(Duration::ZERO, SystemTime::now());
        let (reports, inbox) = mpsc::channel(MAX_REPORTS);
        Ok(Self {
            timeout: config.timeout,
            group: Group::new(config, saved.as_deref(), seed, now)?,
            started_at: Instant::now(),
            listener,
            is_listener_paused: false,
            connections: BTreeMap::new(),
            reports,
            inbox,
            file: Arc::new(file),
            save: None,
            save_deadline: None,
            is_stopped: false,
        })
    }

    /// Runs the member until it has an event. This method is cancel safe.
    ///
    /// Call it again promptly. A member that is not run for [`Config::timeout`] counts as down, and
    /// loses its leadership. So does one whose disk blocks a save for that long.
    ///
    /// # Errors
    /// Returns [`Error::StateFile`] if the state cannot be saved, and then [`Error::Stopped`] from
    /// every later call. A leader must treat an error like [`Event::LeadershipLost`].
    pub async fn next_event(&mut self) -> Result<Event, Error> {
        loop {
            if let Some(deadline) = self.save_deadline {
                let outcome = time::timeout_at(deadline, self.finish_save()).await;
                self.save_deadline = None;
                if let Ok(result) = outcome {
                    result?;
                } else if let Some(event) = self.group.handle_slow_save() {
                    return Ok(event);
                }
            }
            self.finish_save().await?;
            match self.group.poll_output() {
                None => self.handle_input().await,
                Some(Output::Event(event)) => return Ok(event),
                Some(Output::Save(state)) => {
                    let file = Arc::clone(&self.file);
                    self.save = Some(task::spawn_blocking(move || file.write(&state)));
                    self.save_deadline = Some(Instant::now() + self.timeout);
                }
                Some(Output::Connect { link, address }) => {
                    self.open(link, TcpStream::connect(address));
                }
                Some(Output::Send { link, bytes }) => {
                    let connection = self.connections.get(&link);
                    if connection.is_some_and(|connection| !connection.send(bytes)) {
                        self.handle_report(link, Report::Closed);
                    }
                }
                Some(Output::Close { link }) => drop(self.connections.remove(&link)),
            }
        }
    }

    /// Returns this process.
    #[must_use]
    pub fn myself(&self) -> Member {
        self.group.myself()
    }

    async fn finish_save(&mut self) -> Result<(), Error> {
        if self.is_stopped {
            return Err(Error::Stopped);
        }
        let Some(save) = &mut self.save else {
            return Ok(());
        };
        let result = save.await.unwrap_or_else(|error| Err(error.into()));
        self.save = None;
        result.map_err(|error| {
            self.is_stopped = true;
            self.connections.clear();
            self.file.error(error)
        })
    }

    /// Waits for one input, and passes it to the group.
    async fn handle_input(&mut self) {
        let deadline = Duration::from_micros(self.group.poll_timeout().as_micros());
        tokio::select! {
            () = time::sleep_until(self.started_at + deadline) => {
                self.is_listener_paused = false;
                self.group.handle_timeout(self.now());
            }
            accepted = self.listener.accept(), if !self.is_listener_paused => match accepted {
                Ok((stream, _)) => {
                    let link = self.group.handle_accepted(self.now());
                    self.open(link, future::ready(Ok(stream)));
                }
                Err(_) => self.is_listener_paused = true,
            },
            Some((link, report)) = self.inbox.recv() => self.handle_report(link, report),
        }
    }

    fn handle_report(&mut self, link: LinkId, report: Report) {
        let now = self.now();
        match report {
            Report::Connected => self.group.handle_connected(now, link),
            Report::Received(bytes) => self.group.handle_bytes(now, link, &bytes),
            Report::Closed => {
                self.connections.remove(&link);
                self.group.handle_closed(now, link);
            }
        }
    }

    fn open(
        &mut self,
        link: LinkId,
        stream: impl Future<Output = io::Result<TcpStream>> + Send + 'static,
    ) {
        let connection = Connection::spawn(link, stream, self.reports.clone());
        self.connections.insert(link, connection);
    }

    fn now(&self) -> Now {
        Now::from_system(self.started_at.elapsed(), SystemTime::now())
    }
}
