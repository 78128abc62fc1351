//! The load balancer in front of the recommended setup. It passes each connection to the
//! `proxy-port` of one node, and runs in this process, so it outlives every node.

use std::net::Ipv4Addr;
use std::time::Duration;
use std::{io, thread};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use shoal_observer::reply::Topology;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::nodes::{Nodes, State};
use super::recommended::PROXY_OFFSET;

/// The pause after a failed `accept`, whose usual cause is a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The size of the buffer for each direction of a connection.
const BUFFER_LEN: usize = 16 * 1024;

/// The proxy ports of the nodes.
#[derive(Debug, Default, PartialEq)]
struct Backends {
    /// The ports to try for a new connection, in this order.
    running: Vec<u16>,
    /// The ports of paused nodes, which cannot close their connections themselves.
    paused: Vec<u16>,
}

/// The handle of a running load balancer.
pub(super) struct Balancer(watch::Sender<Backends>);

impl Balancer {
    /// Serves `listener` on a thread of its own, so that traffic does not delay the console.
    pub(super) fn start(listener: std::net::TcpListener) -> io::Result<Self> {
        // Each client takes two descriptors. A failure leaves the old limit.
        let maximum = getrlimit(Resource::Nofile).maximum;
        let current = maximum;
        let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
        let runtime = (tokio::runtime::Builder::new_current_thread().enable_all()).build()?;
        listener.set_nonblocking(true)?;
        let listener = {
            let _context = runtime.enter();
            TcpListener::from_std(listener)?
        };
        let (sender, backends) = watch::channel(Backends::default());
        let thread = thread::Builder::new().name("shoal-balancer".into());
        thread.spawn(move || runtime.block_on(accept(listener, backends)))?;
        Ok(Self(sender))
    }

    /// Updates the choice of nodes. A connection ends with its node, so replicas come first: the
    /// console's commands stop the primary unless they name another node.
    pub(super) fn update(&self, nodes: &Nodes, view: &Topology) {
        let ports = |state| {
            let nodes = nodes.0.iter().filter(move |node| node.state() == state);
            nodes.map(|node| node.port)
        };
        let rank = |port| match view.values().find(|line| line.port == port) {
            Some(line) if view.is_down(line.id) => 2,
            Some(line) if line.primary.is_some() => 0,
            Some(_) => 1,
            None => 3,
        };
        let mut running = Vec::from_iter(ports(State::Running));
        running.sort_by_key(|&port| (rank(port), port));
        let backends = Backends {
            running: running.iter().map(|port| port + PROXY_OFFSET).collect(),
            paused: (ports(State::Paused).map(|port| port + PROXY_OFFSET)).collect(),
        };
        self.0.send_if_modified(|current| {
            let is_new = *current != backends;
            *current = backends;
            is_new
        });
    }
}

async fn accept(listener: TcpListener, backends: watch::Receiver<Backends>) {
    loop {
        match listener.accept().await {
            Ok((client, _)) => drop(tokio::spawn(forward(client, backends.clone()))),
            Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
}

/// Connects `client` to the first node that accepts, whose `maxclients` bounds these connections.
async fn forward(mut client: TcpStream, mut backends: watch::Receiver<Backends>) -> io::Result<()> {
    let ports = backends.borrow().running.clone();
    for port in ports {
        let Ok(mut node) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await else {
            continue;
        };
        client.set_nodelay(true)?;
        node.set_nodelay(true)?;
        let copy = tokio::io::copy_bidirectional_with_sizes(
            &mut client,
            &mut node,
            BUFFER_LEN,
            BUFFER_LEN,
        );
        return tokio::select! {
            copied = copy => copied.map(drop),
            _ = backends.wait_for(|it| it.paused.contains(&port)) => Ok(()),
        };
    }
    Ok(())
}
