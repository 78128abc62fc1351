//! Cluster bus links. Each link is a TCP connection, served by one task that splits the received
//! bytes into packets.
//!
//! The control plane (the cluster state machine) assigns the IDs of outbound links. This module
//! assigns the IDs of inbound links. A link that the control plane closes is not reported back to
//! it as closed.
//!
//! A peer is *unknown* until one of its packets identifies it as a cluster member. This module
//! limits the number of connections and the memory that unknown peers can use.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use shoal_core::LogLevel;
use shoal_gossip::wire::{Dialect, Framer};
use shoal_gossip::{LinkChange, LinkId, Transmit};
use shoal_platform::gate::{Gate, Permit, SHORT_GRACE, pool_size};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinHandle};

use crate::connection::{Protocol, transfer};
use crate::context::spawn_local;
use crate::control::Control;
use crate::outbox::Outbox;
use crate::socket::Purpose;
use crate::tls::{self, Stream};
use crate::{log, socket};

/// Memory limit in bytes for all peers that are not yet identified as cluster members. It covers
/// their partial packets and unsent replies. When the limit is exceeded, the link that buffers the
/// most bytes is closed.
const UNKNOWN_BYTES_MAX: usize = 32 << 20;

/// Time allowed for an inbound connection to complete TLS and deliver its first valid packet.
const FIRST_PACKET_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Bus {
    /// Limits the number of inbound connections from peers that are not yet identified as cluster
    /// members.
    gate: Arc<Gate>,
    links: RefCell<BTreeMap<LinkId, Link>>,
    accepted: Cell<u64>,
    /// Total bytes of partial packets and unsent replies buffered for peers that are not yet
    /// identified as cluster members.
    buffered_bytes: Cell<usize>,
    /// The last TLS error for each peer address, so that each error is logged once.
    failures: RefCell<BTreeMap<(String, u16), String>>,
    /// The read buffer shared by all links.
    buffer: RefCell<Vec<u8>>,
}

#[derive(Debug)]
struct Link {
    outbox: Rc<Outbox>,
    task: AbortHandle,
    /// Whether this link had unsent bytes when its queue size was last reported to the control
    /// plane.
    has_backlog: Cell<bool>,
    /// The bytes that this link contributes to [`Bus::buffered_bytes`].
    buffered_bytes: Cell<usize>,
    /// `Some` while this is an inbound link whose peer is not yet identified as a cluster member.
    unknown: RefCell<Option<Unknown>>,
}

/// The state of an inbound link whose peer is not yet identified as a cluster member.
///
/// Each such link holds a `Permit`, which counts it toward a connection limit. A watchdog task
/// closes the link if it times out, or if its permit is revoked to admit a new connection.
#[derive(Debug)]
struct Unknown {
    permit: Rc<Permit>,
    watchdog: AbortHandle,
}

impl Drop for Unknown {
    fn drop(&mut self) {
        self.watchdog.abort();
    }
}

impl Default for Bus {
    fn default() -> Self {
        Self {
            gate: Gate::new(SHORT_GRACE, FIRST_PACKET_TIMEOUT),
            links: RefCell::default(),
            accepted: Cell::default(),
            buffered_bytes: Cell::default(),
            failures: RefCell::default(),
            buffer: RefCell::default(),
        }
    }
}

impl Bus {
    /// Opens an outbound link.
    pub(crate) fn connect(&self, control: &Rc<Control>, link: LinkId, ip: String, port: u16) {
        let session = Session::new(control, link);
        let outbox = session.outbox.clone();
        self.add(link, outbox, spawn_local(session.dial(ip, port)), None);
    }

    /// Spawns the task that serves an inbound bus connection.
    ///
    /// `permit` counts the connection toward the limit on unidentified peers. A second task closes
    /// the connection if the permit expires.
    fn accept(&self, control: &Rc<Control>, stream: TcpStream, peer: IpAddr, permit: Permit) {
        let number = self.accepted.get();
        self.accepted.set(number + 1);
        let link = LinkId::inbound(number);
        let session = Session::new(control, link);
        let outbox = session.outbox.clone();
        let task = spawn_local(session.accept(stream, peer));
        let permit = Rc::new(permit);
        let (control, watched) = (control.clone(), permit.clone());
        let watchdog = spawn_local(async move {
            watched.expired().await;
            log::log(
                LogLevel::Verbose,
                "Closing an idle cluster bus link from an unknown node",
            );
            control.io.bus.evict(&control, link);
        });
        let watchdog = watchdog.abort_handle();
        self.add(link, outbox, task, Some(Unknown { permit, watchdog }));
    }

    fn add(
        &self,
        link: LinkId,
        outbox: Rc<Outbox>,
        task: JoinHandle<()>,
        unknown: Option<Unknown>,
    ) {
        let task = task.abort_handle();
        let (has_backlog, buffered_bytes) = (Cell::new(false), Cell::new(0));
        let entry = Link {
            outbox,
            task,
            has_backlog,
            buffered_bytes,
            unknown: RefCell::new(unknown),
        };
        self.links.borrow_mut().insert(link, entry);
    }

    pub(crate) fn send(&self, transmit: Transmit) {
        if let Some(link) = self.links.borrow().get(&transmit.link) {
            link.outbox.push(transmit.packet);
        }
    }

    /// Closes a link at the control plane's request.
    pub(crate) fn close(&self, link: LinkId) {
        if let Some(link) = self.take(link) {
            link.task.abort();
        }
    }

    /// Closes a link and reports that to the control plane.
    fn evict(&self, control: &Rc<Control>, link: LinkId) {
        if let Some(evicted) = self.take(link) {
            evicted.task.abort();
            report(control, link, LinkChange::Closed);
        }
    }

    /// Records a valid packet on an inbound link whose peer was not yet identified.
    ///
    /// If the packet identified a cluster member, the link stops counting toward the limit on
    /// unidentified peers. If not, the link's idle timeout restarts.
    fn record_packet(&self, control: &Control, link: LinkId) {
        let links = self.links.borrow();
        let Some(mut unknown) = links.get(&link).map(|link| link.unknown.borrow_mut()) else {
            return;
        };
        let Some(Unknown { permit, .. }) = &*unknown else {
            return;
        };
        let plane = control.plane.lock();
        if plane.gossip().packet_max(link) < Framer::DEFAULT_MAX {
            // The peer is not yet identified as a cluster member. It may be a joining node that a
            // later heartbeat will identify, so extend the link's idle timeout.
            permit.extend_timeout(plane.gossip().config().node_timeout * 2);
            permit.touch();
        } else {
            *unknown = None;
        }
    }

    /// Returns the maximum number of inbound links whose peer is not yet identified as a cluster
    /// member.
    ///
    /// Even a member's link is unidentified at first. The limit is therefore a fixed base, plus one
    /// for each member that has no inbound link yet. Without that extra room, members that connect
    /// at the same time would evict each other's links.
    fn unknown_max(&self, control: &Control) -> usize {
        let links = self.links.borrow();
        let is_member =
            |(id, link): &(&LinkId, &Link)| id.is_inbound() && link.unknown.borrow().is_none();
        let connected = links.iter().filter(is_member).count();
        let members = control.plane.lock().gossip().nodes().len();
        pool_size() + members.saturating_sub(connected + 1)
    }

    /// Logs a TLS failure unless it equals the previous one for this address. Connecting is retried
    /// often, so the same error would otherwise flood the log.
    fn log_failure(&self, ip: String, port: u16, reason: String) {
        let mut failures = self.failures.borrow_mut();
        if failures.get(&(ip.clone(), port)) != Some(&reason) {
            log::notice(&format!(
                "Cannot connect to the node at {ip}:{port}: {reason}"
            ));
            failures.insert((ip, port), reason);
        }
    }

    /// Records how many bytes are buffered for an unidentified peer's link.
    ///
    /// If all such links together exceed [`UNKNOWN_BYTES_MAX`], returns the link that buffers the
    /// most bytes. The caller must close that link.
    fn set_buffered_bytes(&self, link: LinkId, bytes: usize) -> Option<LinkId> {
        let links = self.links.borrow();
        let before = links.get(&link)?.buffered_bytes.replace(bytes);
        let all = self.buffered_bytes.get() - before + bytes;
        self.buffered_bytes.set(all);
        let largest = || {
            links
                .iter()
                .max_by_key(|(_, link)| link.buffered_bytes.get())
        };
        (all > UNKNOWN_BYTES_MAX)
            .then(largest)?
            .map(|(link, _)| *link)
    }

    fn take(&self, link: LinkId) -> Option<Link> {
        let link = self.links.borrow_mut().remove(&link)?;
        self.buffered_bytes
            .set(self.buffered_bytes.get() - link.buffered_bytes.get());
        Some(link)
    }

    fn has(&self, link: LinkId) -> bool {
        self.links.borrow().contains_key(&link)
    }

    /// Reports the number of unsent bytes of each link to the control plane. Skips links that have
    /// no unsent bytes now and had none at the previous report.
    pub(crate) fn report_queues(&self, control: &Rc<Control>) {
        let links = self.links.borrow();
        let mut sizes = Vec::new();
        for (id, link) in links.iter() {
            let waiting = link.outbox.waiting() as u64;
            if link.has_backlog.replace(waiting > 0) || waiting > 0 {
                sizes.push((*id, waiting));
            }
        }
        drop(links);
        let now = control.clock.now();
        for (link, bytes) in sizes {
            control.call(|plane| plane.handle_link(now, link, LinkChange::SendBuffer { bytes }));
        }
    }
}

/// Accepts inbound bus connections until the node stops.
pub(crate) async fn accept(control: Rc<Control>, listener: TcpListener) {
    loop {
        let (stream, peer) = socket::accept("cluster node", || listener.accept()).await;
        let bus = &control.io.bus;
        let permit = bus.gate.admit(bus.unknown_max(&control)).await;
        bus.accept(&control, stream, peer.ip(), permit);
    }
}

/// The state of the task that sends and receives the packets of one cluster bus link.
struct Session {
    control: Rc<Control>,
    link: LinkId,
    outbox: Rc<Outbox>,
    /// Received bytes that do not yet form a complete packet.
    pending: BytesMut,
    is_paused: Rc<Cell<bool>>,
}

impl Session {
    fn new(control: &Rc<Control>, link: LinkId) -> Self {
        Self {
            control: control.clone(),
            link,
            outbox: Rc::default(),
            pending: BytesMut::new(),
            is_paused: Rc::default(),
        }
    }

    fn bus(&self) -> &Bus {
        &self.control.io.bus
    }

    async fn accept(self, stream: TcpStream, peer: IpAddr) {
        let Ok(stream) = self.control.io.tls.accept_peer(stream).await else {
            // The TLS handshake failed before the control plane learned of this link, so there is
            // no closure to report.
            self.bus().take(self.link);
            return;
        };
        self.report(LinkChange::Accepted {
            peer_ip: peer.to_string(),
            local_ip: local_ip(&stream),
        });
        self.serve(stream).await;
    }

    async fn dial(self, ip: String, port: u16) {
        let tls = &self.control.io.tls;
        match tls.dial(&ip, port, Purpose::Cluster).await {
            Ok(stream) => {
                self.bus().failures.borrow_mut().remove(&(ip, port));
                let local_ip = local_ip(&stream);
                self.report(LinkChange::Connected { local_ip });
                self.serve(stream).await;
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                self.close(LinkChange::ConnectRefused);
            }
            Err(error) => {
                if tls::is_handshake_error(&error) {
                    self.bus().log_failure(ip, port, error.to_string());
                }
                self.close(LinkChange::ConnectFailed);
            }
        }
    }

    /// Sends and receives packets until the link closes.
    async fn serve(mut self, mut stream: Stream) {
        let control = self.control.clone();
        // Enable TCP keepalive on inbound links to detect dead peers. Outbound links do not need
        // it, because a ping timeout detects a dead peer there.
        let idle_time = control.plane.lock().gossip().config().node_timeout * 2;
        let inbound = self.link.is_inbound();
        let keepalive = inbound.then(|| idle_time.max(Duration::from_secs(1)));
        socket::tune(tls::tcp(&stream), keepalive);
        let outbox = self.outbox.clone();
        // Discard the error, because the control plane handles all causes of a disconnection in the
        // same way.
        let _ = transfer(&mut self, &outbox, &mut stream, &control.io.bus.buffer).await;
        self.close(LinkChange::Closed);
    }

    /// Stops reading for as long as the [inbox](crate::inbox) requires.
    fn pause(&self) {
        const POLL_INTERVAL: Duration = Duration::from_millis(2);
        let (control, outbox) = (self.control.clone(), self.outbox.clone());
        let is_paused = self.is_paused.clone();
        is_paused.set(true);
        spawn_local(async move {
            while control.io.inbox.should_pause(control.clock.now().instant) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            is_paused.set(false);
            outbox.waker.wake();
        });
    }

    fn report(&self, change: LinkChange) {
        report(&self.control, self.link, change);
    }

    /// Removes the link and reports `change`, unless the control plane has already closed the link.
    fn close(&self, change: LinkChange) {
        if self.bus().take(self.link).is_some() {
            self.report(change);
        }
    }
}

impl Protocol for Session {
    /// The read size in bytes. One read can hold several packets, even in a large cluster.
    const READ_LEN: usize = 32 * 1024;

    fn is_open(&self) -> bool {
        self.bus().has(self.link)
    }

    fn is_paused(&self) -> bool {
        self.is_paused.get()
    }

    /// Enforces the memory limit for peers that are not yet identified as cluster members.
    /// Returning an error closes this link.
    fn sent(&mut self, _: usize) -> io::Result<()> {
        let (control, link) = (&self.control, self.link);
        let max = control.plane.lock().gossip().packet_max(link);
        let is_unknown = max < Framer::DEFAULT_MAX;
        // Count unsent output toward the memory limit only on an inbound link. An inbound peer can
        // make the output grow by sending requests and never reading the replies. On an outbound
        // link, this node decides how much to send.
        let unread = if link.is_inbound() {
            self.outbox.waiting()
        } else {
            0
        };
        let buffered_bytes = if is_unknown {
            self.pending.len() + unread
        } else {
            0
        };
        if is_unknown && unread > max {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        if let Some(largest) = self.bus().set_buffered_bytes(link, buffered_bytes) {
            log::log(
                LogLevel::Verbose,
                "Bus buffer limit for unknown nodes exceeded: closing the link that uses the most",
            );
            if largest == link {
                return Err(io::ErrorKind::OutOfMemory.into());
            }
            self.bus().evict(control, largest);
        }
        Ok(())
    }

    /// Passes complete packets to the control plane. Returns an error, which closes the link, if
    /// the data is so malformed that the start of the next packet cannot be found.
    fn received(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (control, link, pending) = (&self.control, self.link, &mut self.pending);
        pending.extend_from_slice(bytes);
        let now = control.clock.now();
        let mut large = false;
        let (inbox, messages) = (&control.io.inbox, control.io.inbox.received.get());
        loop {
            // Look up the link's maximum packet size again on every iteration. The previous packet
            // may have identified the peer as a cluster member, and members may send larger
            // packets.
            let max = control.plane.lock().gossip().packet_max(link);
            let result = match Framer::with_max(Dialect::default(), max).next(pending) {
                Ok(Some(packet)) => {
                    large |= packet.len() > Self::READ_LEN;
                    let handled = control.call(|plane| plane.handle_packet(now, link, &packet));
                    handled.map(|()| control.io.bus.record_packet(control, link))
                }
                Ok(None) => {
                    if large {
                        // Copy the remaining bytes to a new buffer, to free the memory that the
                        // large packet needed.
                        *pending = BytesMut::from(&pending[..]);
                    }
                    if inbox.should_pause(now.instant) && inbox.received.get() > messages {
                        self.pause();
                    }
                    return Ok(());
                }
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                log::log(
                    LogLevel::Verbose,
                    &format!("Invalid packet on a cluster bus link: {error}"),
                );
                if error.is_fatal() {
                    return Err(io::ErrorKind::InvalidData.into());
                }
            }
            if !control.io.bus.has(link) {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
        }
    }
}

fn local_ip(stream: &Stream) -> String {
    stream
        .local_addr()
        .map(|address| address.ip().to_string())
        .unwrap_or_default()
}

fn report(control: &Rc<Control>, link: LinkId, change: LinkChange) {
    let now = control.clock.now();
    control.call(|plane| plane.handle_link(now, link, change));
}
