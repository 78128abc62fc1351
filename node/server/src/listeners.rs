//! The listeners for `bind`, `port`, `tls-port`, `sentinel-port` and `unixsocket`, and their accept
//! tasks.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::rc::Rc;

use shoal_config::{Config, options};
use shoal_platform::error_text;
use shoal_platform::net::{backlog, listen};
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::UnixListener;
use tokio::task::JoinHandle;

use crate::context::spawn_local;
use crate::data::Data;
use crate::working_dir::{WorkingDir, resolve};
use crate::{Addresses, StartError, StartErrorKind, clients, log, process};

/// The kind of a client TCP port.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Kind {
    /// The unencrypted port (`port`).
    Plain,
    /// The TLS port (`tls-port`).
    Tls,
    /// The port for Sentinel clients (`sentinel-port`).
    Sentinel,
}

impl Kind {
    pub(crate) const ALL: [Self; 3] = [Self::Plain, Self::Tls, Self::Sentinel];

    fn port(self, config: &Config) -> u16 {
        match self {
            Self::Plain => config.port(),
            Self::Tls => config.tls_port(),
            Self::Sentinel => config.sentinel_port(),
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Plain => "tcp",
            Self::Tls => "tls",
            Self::Sentinel => "sentinel",
        }
    }
}

/// Returns whether `sentinel-port` and `proxy-port` use TLS, and refer to the TLS ports of other
/// nodes. If a node has both kinds of data port, `tls-replication` decides, as it does for the ports
/// that Sentinel reports.
pub(crate) fn prefers_tls(config: &Config) -> bool {
    config.tls_port() != 0 && (config.port() == 0 || config.tls_replication())
}

/// Listeners on ports that the operating system chose, keyed by port. They are bound at the
/// beginning of startup, so that the port numbers can be written into the configuration before
/// anything reads it.
#[derive(Default)]
pub(crate) struct Ports(BTreeMap<u16, Vec<TcpListener>>);

impl Ports {
    /// Binds an ephemeral port for each enabled listener, and stores the port numbers in `config`.
    pub(crate) fn ephemeral(config: &mut Config) -> Result<Self, StartError> {
        /// Number of attempts to find a port that is free on all `bind` addresses. The operating
        /// system chooses the port for the first address only, and it may be in use on another.
        const ATTEMPTS: usize = 16;
        let (mut ports, mut options) = (Self::default(), String::new());
        for (option, enabled) in [
            ("port", config.port() != 0),
            ("tls-port", config.tls_port() != 0),
            ("cluster-port", config.cluster_enabled()),
            ("sentinel-port", config.sentinel_port() != 0),
            ("metrics-port", config.metrics_port() != 0),
            ("proxy-port", config.read(options::PROXY_PORT) != 0),
        ] {
            if !enabled {
                continue;
            }
            let first_success = |result: io::Result<_>, _| result.or_else(|_| tcp(config, 0));
            let listeners = (1..ATTEMPTS).fold(tcp(config, 0), first_success);
            let listeners = listeners.map_err(|error| cannot_listen(0, option, error))?;
            if let Some(address) = addresses(&listeners).first() {
                options.push_str(&format!("{option} {}\n", address.port()));
                ports.0.insert(address.port(), listeners);
            }
        }
        // Set the ports by loading them as redis.conf lines. The `CONFIG SET` code path would
        // reject `cluster-port`, which is immutable.
        let loaded = config.load(None, options.as_bytes(), &mut WorkingDir::private());
        loaded.map_err(|error| StartErrorKind::Config.error(error.to_string()))?;
        Ok(ports)
    }

    /// Returns the listeners for `port`. Takes those that `Self::ephemeral` bound earlier, or binds
    /// new ones if there are none.
    pub(crate) fn listen(&mut self, config: &Config, port: u16) -> io::Result<Vec<TcpListener>> {
        self.0.remove(&port).map_or_else(|| tcp(config, port), Ok)
    }
}

/// Returns the local addresses of `listeners`.
pub(crate) fn addresses(listeners: &[TcpListener]) -> Vec<SocketAddr> {
    listeners.iter().flat_map(TcpListener::local_addr).collect()
}

/// Returns the error for a port that cannot be bound.
pub(crate) fn cannot_listen(port: u16, name: &str, error: io::Error) -> StartError {
    let message = format!("Failed listening on port {port} ({name}), aborting.");
    StartErrorKind::Listen.error(message).caused_by(error)
}

/// Bound client listeners that have no accept task yet.
pub(crate) struct Listeners {
    plain: Vec<tokio::net::TcpListener>,
    tls: Vec<tokio::net::TcpListener>,
    sentinel: Vec<tokio::net::TcpListener>,
    unix: Option<(UnixListener, String)>,
}

impl Listeners {
    /// Binds all configured client listeners. Fails if one cannot be bound.
    pub(crate) fn open(config: &Config, ports: &mut Ports) -> Result<Self, StartError> {
        Ok(Self {
            plain: listen_on(Kind::Plain, config, ports)?,
            tls: listen_on(Kind::Tls, config, ports)?,
            sentinel: listen_on(Kind::Sentinel, config, ports)?,
            unix: listen_unix(config)?,
        })
    }

    /// Returns the addresses on which these listeners accept clients.
    pub(crate) fn addresses(&self) -> Addresses {
        let local = tokio::net::TcpListener::local_addr;
        Addresses {
            client: self.plain.iter().flat_map(local).collect(),
            tls: self.tls.iter().flat_map(local).collect(),
            sentinel: self.sentinel.iter().flat_map(local).collect(),
            unix: self.unix.as_ref().map(|(_, path)| resolve(path)),
            ..Addresses::default()
        }
    }
}

/// The tasks that accept clients.
pub(crate) struct Accepting {
    data: Rc<Data>,
    plain: Vec<JoinHandle<()>>,
    tls: Vec<JoinHandle<()>>,
    sentinel: Vec<JoinHandle<()>>,
}

impl Accepting {
    /// Spawns an accept task for each listener.
    pub(crate) fn start(data: &Rc<Data>, listeners: Listeners) -> Self {
        let mut accepting = Self {
            data: data.clone(),
            plain: Vec::new(),
            tls: Vec::new(),
            sentinel: Vec::new(),
        };
        for (kind, sockets) in [
            (Kind::Plain, listeners.plain),
            (Kind::Tls, listeners.tls),
            (Kind::Sentinel, listeners.sentinel),
        ] {
            if !sockets.is_empty() {
                log::notice(&format!("Ready to accept connections {}", kind.name()));
            }
            accepting.accept(kind, sockets);
        }
        if let Some((listener, path)) = listeners.unix {
            log::notice("Ready to accept connections unix");
            spawn_local(clients::accept_unix(data.clone(), listener, path));
        }
        accepting
    }

    fn accept(&mut self, kind: Kind, listeners: Vec<tokio::net::TcpListener>) {
        let data = &self.data;
        let tasks = listeners.into_iter().map(|listener| match kind {
            Kind::Plain => spawn_local(clients::accept_tcp(data.clone(), listener)),
            Kind::Tls => spawn_local(clients::accept_tls(data.clone(), listener)),
            Kind::Sentinel => spawn_local(clients::accept_sentinel(data.clone(), listener)),
        });
        let tasks = tasks.collect();
        *self.tasks(kind) = tasks;
    }

    const fn tasks(&mut self, kind: Kind) -> &mut Vec<JoinHandle<()>> {
        match kind {
            Kind::Plain => &mut self.plain,
            Kind::Tls => &mut self.tls,
            Kind::Sentinel => &mut self.sentinel,
        }
    }

    /// Closes the listeners of `kind` and binds new ones. If binding fails, logs the error, and the
    /// old listeners stay closed.
    pub(crate) async fn rebind(&mut self, kind: Kind, config: &Config) -> Result<(), ()> {
        // Close the old listeners first, because they may hold some of the new addresses.
        for task in self.tasks(kind).drain(..) {
            task.abort();
            let _ = task.await;
        }
        let listeners = listen_on(kind, config, &mut Ports::default());
        let listeners = listeners.map_err(|error| log::warning(&error.to_string()))?;
        self.accept(kind, listeners);
        Ok(())
    }
}

fn listen_on(
    kind: Kind,
    config: &Config,
    ports: &mut Ports,
) -> Result<Vec<tokio::net::TcpListener>, StartError> {
    let (port, name) = (kind.port(config), kind.name());
    if port == 0 {
        return Ok(Vec::new());
    }
    let register = |listeners: Vec<_>| {
        listeners
            .into_iter()
            .map(tokio::net::TcpListener::from_std)
            .collect()
    };
    let listeners = ports.listen(config, port).and_then(register);
    listeners.map_err(|error| cannot_listen(port, name, error))
}

fn listen_unix(config: &Config) -> Result<Option<(UnixListener, String)>, StartError> {
    let Some(path) = config.unixsocket() else {
        return Ok(None);
    };
    match unix(&resolve(&path), config) {
        Ok(listener) => Ok(Some((listener, path))),
        Err(error) => {
            let text = error_text(&error);
            log::warning(&format!("Failed opening Unix socket: bind: {text}"));
            let message = "Failed listening on unix socket, aborting.";
            Err(StartErrorKind::Listen.error(message).caused_by(error))
        }
    }
}

/// Returns the listener descriptions for INFO.
pub(crate) fn info_lines(config: &Config) -> Vec<String> {
    let bind: String = config
        .bind()
        .iter()
        .map(|address| format!("bind={address},"))
        .collect();
    let mut info_lines = Vec::new();
    for kind in Kind::ALL {
        let (port, name) = (kind.port(config), kind.name());
        if port != 0 {
            info_lines.push(format!("name={name},{bind}port={port}"));
        }
    }
    if let Some(path) = config.unixsocket() {
        info_lines.push(format!("name=unix,bind={path}"));
    }
    info_lines
}

fn tcp(config: &Config, port: u16) -> io::Result<Vec<TcpListener>> {
    listen(config, port, log::warning)
}

/// Listens on a Unix socket, replacing any stale file at `path`.
fn unix(path: &Path, config: &Config) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let socket = bind_unix(path, config.unixsocketperm())?;
    if let Some(group) = config.read(options::UNIXSOCKETGROUP)
        && let Err(error) = process::group_id(&group).and_then(|id| chown(path, None, Some(id)))
    {
        // Earlier releases ignored the option, so a wrong group must not prevent startup.
        log::warning(&format!(
            "Cannot give the Unix socket to the group '{group}': {}. Check unixsocketgroup, and \
             that the server's user is a member of the group",
            error_text(&error)
        ));
    }
    socket.listen(backlog(config))?;
    socket.set_nonblocking(true)?;
    UnixListener::from_std(socket.into())
}

/// Binds a Unix socket and sets its file permissions. The caller calls `listen` afterward, so no
/// client can connect before the permissions apply.
fn bind_unix(path: &Path, mode: Option<u32>) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    if let Some(mode) = mode {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn unix_socket_mode_is_set_before_listen() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let socket = bind_unix(&path, Some(0o700)).unwrap();
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
        let early = UnixStream::connect(&path).unwrap_err();
        assert_eq!(early.kind(), io::ErrorKind::ConnectionRefused);
        socket.listen(1).unwrap();
        assert!(UnixStream::connect(&path).is_ok());
    }
}
