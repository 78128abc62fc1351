//! Cluster bus links, with one task per TCP connection that splits its bytes into packets.
//!
//! The control plane assigns the IDs of outbound links, and this module those of inbound links. A
//! link that the plane closes is not reported back to the plane.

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
use shoal_platform::tls::{Stream, is_hang_up};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinHandle};

use crate::connection::{Protocol, transfer};
use crate::context::spawn_local;
use crate::control::Control;
use crate::outbox::Outbox;
use crate::tls::Purpose;
use crate::{log, socket};

/// Maximum total bytes of partial packets and unsent replies buffered for unknown peers. Above it,
/// the link with the most bytes is closed.
const UNKNOWN_BYTES_MAX: usize = 32 << 20;

/// Time allowed for an inbound connection to complete TLS and deliver its first valid packet.
const FIRST_PACKET_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Bus {
    /// Bounds the inbound connections that do not belong to a known member.
    gate: Arc<Gate>,
    links: RefCell<BTreeMap<LinkId, Link>>,
    accepted: Cell<u64>,
    /// Total bytes buffered for unknown peers.
    held: Cell<usize>,
    /// The last TLS error for each peer address, so that each error is logged once.
    failures: RefCell<BTreeMap<(String, u16), String>>,
    /// The read buffer shared by all links.
    buffer: RefCell<Vec<u8>>,
}

#[derive(Debug)]
struct Link {
    outbox: Rc<Outbox>,
    task: AbortHandle,
    /// Whether the send buffer size last reported to the plane was nonzero.
    has_backlog: Cell<bool>,
    /// This link's share of [`Bus::held`].
    held: Cell<usize>,
    /// Present on an inbound link until its peer is identified as a member.
    unknown: RefCell<Option<Unknown>>,
}

/// The permit of an unknown peer, and the task that closes the link when the permit expires.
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
            held: Cell::default(),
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

    /// Starts the task and the watchdog for an inbound connection.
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
                "Closing an idle bus link of an unknown node",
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
        let (has_backlog, held) = (Cell::new(false), Cell::new(0));
        let entry = Link {
            outbox,
            task,
            has_backlog,
            held,
            unknown: RefCell::new(unknown),
        };
        self.links.borrow_mut().insert(link, entry);
    }

    pub(crate) fn send(&self, transmit: Transmit) {
        if let Some(link) = self.links.borrow().get(&transmit.link) {
            link.outbox.push(transmit.packet);
        }
    }

    /// Closes a link at the plane's request.
    pub(crate) fn close(&self, link: LinkId) {
        if let Some(link) = self.take(link) {
            link.task.abort();
        }
    }

    /// Closes a link and reports that to the plane.
    fn evict(&self, control: &Rc<Control>, link: LinkId) {
        if let Some(evicted) = self.take(link) {
            evicted.task.abort();
            report(control, link, LinkChange::Closed);
        }
    }

    /// Records a valid packet. Releases the link's permit if the packet identified a member.
    fn note_packet(&self, control: &Control, link: LinkId) {
        let links = self.links.borrow();
        let Some(mut unknown) = links.get(&link).map(|link| link.unknown.borrow_mut()) else {
            return;
        };
        let Some(Unknown { permit, .. }) = &*unknown else {
            return;
        };
        let plane = control.plane.lock();
        if plane.gossip().packet_max(link) < Framer::DEFAULT_MAX {
            // A node that is joining is identified by one of its later heartbeats.
            permit.extend_timeout(plane.gossip().config().node_timeout * 2);
            permit.touch();
        } else {
            *unknown = None;
        }
    }

    /// Returns the maximum number of unidentified inbound links. It includes one for each member
    /// without an inbound link, so that members that all connect at once do not evict each other.
    fn unknown_max(&self, control: &Control) -> usize {
        let links = self.links.borrow();
        let is_member =
            |(id, link): &(&LinkId, &Link)| id.is_inbound() && link.unknown.borrow().is_none();
        let connected = links.iter().filter(is_member).count();
        let members = control.plane.lock().gossip().nodes().len();
        pool_size() + members.saturating_sub(connected + 1)
    }

    /// Logs a TLS failure unless it repeats the last one, because the peer is redialed often.
    fn log_failure(&self, ip: String, port: u16, reason: String) {
        let mut failures = self.failures.borrow_mut();
        if failures.get(&(ip.clone(), port)) != Some(&reason) {
            log::notice(&format!(
                "Cannot connect to the node at {ip}:{port}: {reason}"
            ));
            failures.insert((ip, port), reason);
        }
    }

    /// Sets a link's buffered bytes. Returns a link to close if the total exceeds the limit.
    fn hold(&self, link: LinkId, bytes: usize) -> Option<LinkId> {
        let links = self.links.borrow();
        let before = links.get(&link)?.held.replace(bytes);
        let all = self.held.get() - before + bytes;
        self.held.set(all);
        let largest = || links.iter().max_by_key(|(_, link)| link.held.get());
        (all > UNKNOWN_BYTES_MAX)
            .then(largest)?
            .map(|(link, _)| *link)
    }

    fn take(&self, link: LinkId) -> Option<Link> {
        let link = self.links.borrow_mut().remove(&link)?;
        self.held.set(self.held.get() - link.held.get());
        Some(link)
    }

    fn has(&self, link: LinkId) -> bool {
        self.links.borrow().contains_key(&link)
    }

    /// Reports to the plane the size of each send buffer that is non-empty or has just drained.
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

/// The state of a link's task.
struct Session {
    control: Rc<Control>,
    link: LinkId,
    outbox: Rc<Outbox>,
    /// Received bytes that do not yet form a complete packet.
    pending: BytesMut,
}

impl Session {
    fn new(control: &Rc<Control>, link: LinkId) -> Self {
        Self {
            control: control.clone(),
            link,
            outbox: Rc::default(),
            pending: BytesMut::new(),
        }
    }

    fn bus(&self) -> &Bus {
        &self.control.io.bus
    }

    async fn accept(self, stream: TcpStream, peer: IpAddr) {
        let Ok(stream) = self.control.io.tls.accept_peer(stream).await else {
            // The link was never reported to the plane.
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
                self.end(LinkChange::ConnectRefused);
            }
            Err(error) => {
                if error.kind() == io::ErrorKind::InvalidData || is_hang_up(&error) {
                    self.bus().log_failure(ip, port, error.to_string());
                }
                self.end(LinkChange::ConnectFailed);
            }
        }
    }

    /// Sends and receives packets until the link closes.
    async fn serve(mut self, mut stream: Stream) {
        let control = self.control.clone();
        // Pings detect dead peers only on outbound links, so inbound links need TCP keepalive.
        let silence = control.plane.lock().gossip().config().node_timeout * 2;
        let inbound = self.link.is_inbound();
        let keepalive = inbound.then(|| silence.max(Duration::from_secs(1)));
        socket::tune(stream.tcp(), keepalive);
        let outbox = self.outbox.clone();
        // The plane treats all causes of a disconnection alike.
        let _ = transfer(&mut self, &outbox, &mut stream, &control.io.bus.buffer).await;
        self.end(LinkChange::Closed);
    }

    fn report(&self, change: LinkChange) {
        report(&self.control, self.link, change);
    }

    /// Removes the link and reports `change`, unless the plane has already closed the link.
    fn end(&self, change: LinkChange) {
        if self.bus().take(self.link).is_some() {
            self.report(change);
        }
    }
}

impl Protocol for Session {
    /// Large enough for several packets of a large cluster.
    const READ_LEN: usize = 32 * 1024;

    fn is_open(&self) -> bool {
        self.bus().has(self.link)
    }

    /// Enforces the limits on bytes buffered for unknown peers.
    fn sent(&mut self, _: usize) -> io::Result<()> {
        let (control, link) = (&self.control, self.link);
        let max = control.plane.lock().gossip().packet_max(link);
        let is_unknown = max < Framer::DEFAULT_MAX;
        // Output on an outbound link is not caused by the peer, so it does not count.
        let unread = if link.is_inbound() {
            self.outbox.waiting()
        } else {
            0
        };
        let held = if is_unknown {
            self.pending.len() + unread
        } else {
            0
        };
        if is_unknown && unread > max {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        if let Some(largest) = self.bus().hold(link, held) {
            log::log(
                LogLevel::Verbose,
                "Too many bytes are held for unknown nodes: closing the link with most of them",
            );
            if largest == link {
                return Err(io::ErrorKind::OutOfMemory.into());
            }
            self.bus().evict(control, largest);
        }
        Ok(())
    }

    /// Passes complete packets to the plane. Fails, closing the link, if framing is lost.
    fn received(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (control, link, pending) = (&self.control, self.link, &mut self.pending);
        pending.extend_from_slice(bytes);
        let now = control.clock.now();
        let mut large = false;
        loop {
            // The previous packet may have identified the peer, which raises the limit.
            let max = control.plane.lock().gossip().packet_max(link);
            let result = match Framer::with_max(Dialect::default(), max).next(pending) {
                Ok(Some(packet)) => {
                    large |= packet.len() > Self::READ_LEN;
                    let handled = control.call(|plane| plane.handle_packet(now, link, &packet));
                    handled.map(|()| control.io.bus.note_packet(control, link))
                }
                Ok(None) => {
                    if large {
                        // Free the allocation of the large packet.
                        *pending = BytesMut::from(&pending[..]);
                    }
                    return Ok(());
                }
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                log::log(
                    LogLevel::Verbose,
                    &format!("Bad data on a bus link: {error}"),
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
