//! Links of the cluster bus: one task per TCP connection, cutting bytes into packets.
//!
//! The plane names outbound links; inbound ones are named here as they are accepted. A link that the plane
//! closes ends without another word about it, since the plane has forgotten it already.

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

use crate::connection::{Protocol, carry};
use crate::context::spawn_local;
use crate::control::Control;
use crate::outbox::Outbox;
use crate::tls::Purpose;
use crate::{log, socket};

/// What we hold at most for all strangers together: packets that have not come to their end, and answers that are not taken.
/// The one with most of it goes first.
const STRANGERS_MAX: usize = 32 << 20;

/// Time allowed for an inbound connection to complete TLS and deliver its first valid packet.
const FIRST_PACKET_TIMEOUT: Duration = Duration::from_secs(10);

/// All links.
#[derive(Debug)]
pub(crate) struct Bus {
    /// Bounds the inbound connections that do not belong to a known member.
    gate: Arc<Gate>,
    links: RefCell<BTreeMap<LinkId, Link>>,
    accepted: Cell<u64>,
    /// The sum of what is held for strangers.
    held: Cell<usize>,
    /// Why TLS kept us apart from the node at an address. Logged once.
    failures: RefCell<BTreeMap<(String, u16), String>>,
    /// One buffer for all reads; a link keeps only the beginning of a packet whose end has not come.
    buffer: RefCell<Vec<u8>>,
}

#[derive(Debug)]
struct Link {
    outbox: Rc<Outbox>,
    task: AbortHandle,
    /// The plane knows that something waits on it.
    behind: Cell<bool>,
    /// How many bytes we hold for it as for a stranger.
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
    /// Dials a peer for the plane.
    pub(crate) fn connect(&self, control: &Rc<Control>, link: LinkId, ip: String, port: u16) {
        let session = Session::new(control, link);
        let outbox = session.outbox.clone();
        self.add(link, outbox, spawn_local(session.dial(ip, port)), None);
    }

    /// Begins with a peer that came to us.
    fn welcome(&self, control: &Rc<Control>, stream: TcpStream, peer: IpAddr, permit: Permit) {
        let number = self.accepted.get();
        self.accepted.set(number + 1);
        let link = LinkId::inbound(number);
        let session = Session::new(control, link);
        let outbox = session.outbox.clone();
        let task = spawn_local(session.welcome(stream, peer));
        let permit = Rc::new(permit);
        let (control, watched) = (control.clone(), permit.clone());
        let watchdog = spawn_local(async move {
            watched.expired().await;
            log::log(
                LogLevel::Verbose,
                "Closing an idle bus link of an unknown node",
            );
            control.shell.bus.evict(&control, link);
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
        let (behind, held) = (Cell::new(false), Cell::new(0));
        let entry = Link {
            outbox,
            task,
            behind,
            held,
            unknown: RefCell::new(unknown),
        };
        self.links.borrow_mut().insert(link, entry);
    }

    /// Queues a packet.
    pub(crate) fn send(&self, transmit: Transmit) {
        if let Some(link) = self.links.borrow().get(&transmit.link) {
            link.outbox.push(transmit.packet);
        }
    }

    /// Ends a link for the plane.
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

    /// TLS keeps us apart from a peer. It is dialled again and again, so only news are worth a line.
    fn complain(&self, ip: String, port: u16, reason: String) {
        let mut failures = self.failures.borrow_mut();
        if failures.get(&(ip.clone(), port)) != Some(&reason) {
            log::notice(&format!(
                "Cannot connect to the node at {ip}:{port}: {reason}"
            ));
            failures.insert((ip, port), reason);
        }
    }

    /// So much is held for a stranger now. If that is too much for all of them, answers with the link that has to go.
    fn hold(&self, link: LinkId, bytes: usize) -> Option<LinkId> {
        let links = self.links.borrow();
        let before = links.get(&link)?.held.replace(bytes);
        let all = self.held.get() - before + bytes;
        self.held.set(all);
        let largest = || links.iter().max_by_key(|(_, link)| link.held.get());
        (all > STRANGERS_MAX).then(largest)?.map(|(link, _)| *link)
    }

    /// Forgets a link, if it is still there.
    fn take(&self, link: LinkId) -> Option<Link> {
        let link = self.links.borrow_mut().remove(&link)?;
        self.held.set(self.held.get() - link.held.get());
        Some(link)
    }

    fn has(&self, link: LinkId) -> bool {
        self.links.borrow().contains_key(&link)
    }

    /// Tells the plane how much waits on links that are behind, and when nothing does any more.
    pub(crate) fn report_queues(&self, control: &Rc<Control>) {
        let links = self.links.borrow();
        let mut sizes = Vec::new();
        for (id, link) in links.iter() {
            let waiting = link.outbox.waiting() as u64;
            if link.behind.replace(waiting > 0) || waiting > 0 {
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

/// Accepts peers for as long as the node lives.
pub(crate) async fn accept(control: Rc<Control>, listener: TcpListener) {
    loop {
        let (stream, peer) = socket::accept("cluster node", || listener.accept()).await;
        let bus = &control.shell.bus;
        let permit = bus.gate.admit(bus.unknown_max(&control)).await;
        bus.welcome(&control, stream, peer.ip(), permit);
    }
}

/// What the task of a link works with.
struct Session {
    control: Rc<Control>,
    link: LinkId,
    outbox: Rc<Outbox>,
    /// The beginning of a packet whose end has not come.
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
        &self.control.shell.bus
    }

    async fn welcome(self, stream: TcpStream, peer: IpAddr) {
        let Ok(stream) = self.control.shell.tls.accept_peer(stream).await else {
            // The plane never heard of it.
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
        let tls = &self.control.shell.tls;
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
                    self.bus().complain(ip, port, error.to_string());
                }
                self.end(LinkChange::ConnectFailed);
            }
        }
    }

    /// Carries packets both ways until the link ends.
    async fn serve(mut self, mut stream: Stream) {
        let control = self.control.clone();
        // Our pings watch the links that we open. That the other side of an inbound one is gone only probes can show.
        let silence = control.plane.lock().gossip().config().node_timeout * 2;
        let inbound = self.link.is_inbound();
        let keepalive = inbound.then(|| silence.max(Duration::from_secs(1)));
        socket::tune(stream.tcp(), keepalive);
        let outbox = self.outbox.clone();
        // However it ended: the plane decides what that means.
        let _ = carry(&mut self, &outbox, &mut stream, &control.shell.bus.buffer).await;
        self.end(LinkChange::Closed);
    }

    fn report(&self, change: LinkChange) {
        report(&self.control, self.link, change);
    }

    /// Forgets a link that ended by itself and says so; one that the plane closed is gone already.
    fn end(&self, change: LinkChange) {
        if self.bus().take(self.link).is_some() {
            self.report(change);
        }
    }
}

impl Protocol for Session {
    /// Several packets of a big cluster.
    const READ_LEN: usize = 32 * 1024;

    fn is_open(&self) -> bool {
        self.bus().has(self.link)
    }

    /// Bounds what strangers can make us hold.
    fn sent(&mut self, _: usize) -> io::Result<()> {
        let (control, link) = (&self.control, self.link);
        let max = control.plane.lock().gossip().packet_max(link);
        let is_stranger = max < Framer::DEFAULT_MAX;
        // On connections that we open there is much that we have to say, and short answers.
        let unread = if link.is_inbound() {
            self.outbox.waiting()
        } else {
            0
        };
        let held = if is_stranger {
            self.pending.len() + unread
        } else {
            0
        };
        if is_stranger && unread > max {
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

    /// Hands complete packets to the plane. An error ends the link: after it, nothing can be told apart any more.
    fn received(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (control, link, pending) = (&self.control, self.link, &mut self.pending);
        pending.extend_from_slice(bytes);
        let now = control.clock.now();
        let mut large = false;
        loop {
            // It may have become a member with its last packet.
            let max = control.plane.lock().gossip().packet_max(link);
            let result = match Framer::with_max(Dialect::default(), max).next(pending) {
                Ok(Some(packet)) => {
                    large |= packet.len() > Self::READ_LEN;
                    let handled = control.call(|plane| plane.handle_packet(now, link, &packet));
                    handled.map(|()| control.shell.bus.note_packet(control, link))
                }
                Ok(None) => {
                    if large {
                        // Else its memory would be kept for the next one.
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
            if !control.shell.bus.has(link) {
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
