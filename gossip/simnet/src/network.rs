//! The simulated network, driven by a single event queue.

use core::time::Duration;
use std::collections::BTreeSet;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_prefetch::prefetch_all;
use shoal_slots::Instant;

use crate::conn::{Conn, ConnId, End, Transport};
use crate::faults::Faults;
use crate::host::HostId;
use crate::links::Links;
use crate::queue::EventQueue;
use crate::table::ConnTable;

/// How many events ahead in the queue the connection state is prefetched into the CPU cache.
const PREFETCH_AHEAD: usize = 16;

/// A network event for one host.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Arrival<P> {
    /// The host accepted a connection.
    Accepted {
        /// The listening host.
        host: HostId,
        /// The connection.
        conn: ConnId,
        /// The dialing host.
        from: HostId,
        /// The port that was dialed.
        port: u16,
    },
    /// The host's outbound connection is established.
    Connected {
        /// The dialing host.
        host: HostId,
        /// The connection.
        conn: ConnId,
    },
    /// The connection attempt failed, because the port is closed or the peer is unreachable.
    Refused {
        /// The dialing host.
        host: HostId,
        /// The connection.
        conn: ConnId,
    },
    /// A message arrived.
    Delivered {
        /// The receiving host.
        host: HostId,
        /// The connection.
        conn: ConnId,
        /// The message.
        payload: P,
    },
    /// The other side closed the connection.
    Closed {
        /// The host whose peer closed the connection.
        host: HostId,
        /// The connection.
        conn: ConnId,
    },
}

impl<P> Arrival<P> {
    /// Returns the host that receives this event.
    #[must_use]
    pub const fn host(&self) -> HostId {
        let (Self::Accepted { host, .. }
        | Self::Connected { host, .. }
        | Self::Refused { host, .. }
        | Self::Closed { host, .. }
        | Self::Delivered { host, .. }) = self;
        *host
    }

    /// Returns the connection that this event belongs to.
    #[must_use]
    pub const fn conn(&self) -> ConnId {
        let (Self::Accepted { conn, .. }
        | Self::Connected { conn, .. }
        | Self::Refused { conn, .. }
        | Self::Closed { conn, .. }
        | Self::Delivered { conn, .. }) = self;
        *conn
    }
}

#[derive(Debug)]
enum Step<P> {
    /// The connection request reaches the listener.
    Dial,
    /// The response to the connection request reaches the dialer.
    Answer {
        accepted: bool,
    },
    Next {
        to: End,
    },
    Message {
        to: End,
        payload: P,
    },
    Close {
        to: End,
    },
}

impl<P> Step<P> {
    /// Returns the end of the connection (dialer or listener) at which this queued event arrives.
    const fn end(&self) -> End {
        match self {
            Self::Dial => End::Listener,
            Self::Answer { .. } => End::Dialer,
            Self::Next { to } | Self::Message { to, .. } | Self::Close { to } => *to,
        }
    }
}

/// A simulated network whose messages carry payloads of type `P`.
///
/// ```
/// use shoal_simnet::{Arrival, Faults, HostId, Instant, Network, Transport};
///
/// let mut net = Network::<&str>::new(42, Faults::default());
/// net.listen(HostId(1), 7000);
/// net.dial(Instant::ORIGIN, HostId(0), HostId(1), 7000, Transport::Stream);
/// let at = net.next_arrival().unwrap();
/// assert!(matches!(net.poll(at), Some(Arrival::Accepted { .. })));
/// ```
#[derive(Debug)]
pub struct Network<P> {
    rng: Pcg64Mcg,
    faults: Faults,
    queue: EventQueue<(ConnId, Step<P>)>,
    conns: ConnTable<P>,
    listening: BTreeSet<(HostId, u16)>,
    links: Links,
}

impl<P> Network<P> {
    /// Creates an empty network. Hosts exist implicitly once they listen or dial.
    #[must_use]
    pub fn new(seed: u64, faults: Faults) -> Self {
        Self {
            rng: Pcg64Mcg::seed_from_u64(seed),
            faults,
            queue: EventQueue::new(),
            conns: ConnTable::new(),
            listening: BTreeSet::new(),
            links: Links::default(),
        }
    }

    /// Returns the fault settings for modification.
    pub const fn faults_mut(&mut self) -> &mut Faults {
        &mut self.faults
    }

    /// Rounds future arrival times up to multiples of `granularity`, and delivers the arrivals of
    /// each instant grouped by host.
    ///
    /// This speeds up networks with hundreds of hosts, because a host's state stays in the CPU
    /// cache between its arrivals. In exchange, fewer event orders are tested.
    pub fn set_granularity(&mut self, granularity: Duration) {
        self.queue.set_granularity(granularity);
    }

    /// Makes `host` accept connections on `port`.
    pub fn listen(&mut self, host: HostId, port: u16) {
        self.listening.insert((host, port));
    }

    /// Makes `host` refuse new connections on `port`. Established connections stay open.
    pub fn unlisten(&mut self, host: HostId, port: u16) {
        self.listening.remove(&(host, port));
    }

    /// Starts a connection. `from` later receives [`Arrival::Connected`] or [`Arrival::Refused`].
    pub fn dial(
        &mut self,
        now: Instant,
        from: HostId,
        to: HostId,
        port: u16,
        transport: Transport,
    ) -> ConnId {
        let deadline = now + self.faults.dial_timeout;
        let conn = Conn::new(from, to, port, transport, deadline);
        let conn = self.conns.add(conn);
        let delay = self.faults.draw_delay(&mut self.rng) + self.links.extra_latency(from, to);
        self.schedule(now + delay, conn, Step::Dial);
        conn
    }

    /// Sends a message to the other end. The message is dropped if the connection is not open.
    pub fn send(&mut self, now: Instant, conn: ConnId, from: HostId, payload: P) {
        let Some(entry) = self.conns.get_mut(conn) else {
            return;
        };
        let Some(end) = entry.end_at(from).filter(|&end| entry.side(end).open) else {
            return;
        };
        let (to, transport) = (end.other(), entry.transport);
        let extra_latency = self.links.extra_latency(from, entry.side(to).host);
        let delay = self.faults.draw_delay(&mut self.rng) + extra_latency;
        let lost = Faults::draw(self.faults.loss_percent, &mut self.rng);
        let overtakes = Faults::draw(self.faults.reorder_percent, &mut self.rng);
        let side = entry.side_mut(to);
        match transport {
            Transport::Stream => {
                let late = if lost {
                    self.faults.retransmit
                } else {
                    Duration::ZERO
                };
                let at = (now + delay + late).max(side.not_before);
                side.not_before = at;
                side.incoming.push_back(payload);
                self.schedule(at, conn, Step::Next { to });
            }
            Transport::Messages if lost => {}
            Transport::Messages => {
                let mut at = now + delay;
                if !overtakes {
                    at = at.max(side.not_before);
                    side.not_before = at;
                }
                self.schedule(at, conn, Step::Message { to, payload });
            }
        }
    }

    /// Closes this end immediately. The other end is notified after the data already in flight.
    pub fn close(&mut self, now: Instant, conn: ConnId, host: HostId) {
        let Some(entry) = self.conns.get_mut(conn) else {
            return;
        };
        let Some(end) = entry.end_at(host) else {
            return;
        };
        let side = entry.side_mut(end);
        side.open = false;
        side.closed = true;
        let to = end.other();
        let extra_latency = self.links.extra_latency(host, entry.side(to).host);
        let delay = self.faults.draw_delay(&mut self.rng) + extra_latency;
        let side = entry.side_mut(to);
        let at = (now + delay).max(side.not_before);
        side.not_before = at;
        self.schedule(at, conn, Step::Close { to });
    }

    /// Simulates a crash of `host` by closing its connections and listening ports.
    pub fn crash(&mut self, now: Instant, host: HostId) {
        self.listening.retain(|(listener, _)| *listener != host);
        for conn in self.conns.of_host(host) {
            self.close(now, conn, host);
        }
    }

    /// Blocks all traffic between `host` and `others`.
    pub fn isolate(&mut self, host: HostId, others: impl IntoIterator<Item = HostId>) {
        for other in others {
            if other != host {
                self.cut(host, other);
                self.cut(other, host);
            }
        }
    }

    /// Blocks all traffic between hosts in different groups.
    pub fn partition(&mut self, groups: &[&[HostId]]) {
        for (index, group) in groups.iter().enumerate() {
            let others = groups
                .iter()
                .enumerate()
                .filter(|(other, _)| *other != index);
            for other in others.flat_map(|(_, other)| other.iter()) {
                for host in *group {
                    self.cut(*host, *other);
                }
            }
        }
    }

    /// Blocks traffic from `from` to `to`, in that direction only.
    pub fn cut(&mut self, from: HostId, to: HostId) {
        self.links.cut(from, to);
    }

    /// Blocks all current and future connections to `port` of `host`, as a firewall would. This ends
    /// like a partition, with [`Self::heal`] or [`Self::recover`].
    pub fn block_port(&mut self, host: HostId, port: u16) {
        self.links.blocked_ports.insert((host, port));
    }

    /// Adds the latency `by` to traffic from `from` to `to`.
    pub fn slow_down(&mut self, from: HostId, to: HostId, by: Duration) {
        self.links.slow_down(from, to, by);
    }

    /// Removes all partitions and extra latency.
    pub fn heal(&mut self) {
        self.links.heal();
    }

    /// Removes all partitions and extra latency that involve `host`.
    pub fn recover(&mut self, host: HostId) {
        self.links.recover(host);
    }

    /// Returns `true` if traffic is blocked between any two hosts.
    #[must_use]
    pub fn is_partitioned(&self) -> bool {
        self.links.any_blocked()
    }

    /// Returns `true` if traffic between the two hosts is unblocked in both directions.
    #[must_use]
    pub fn can_communicate(&self, one: HostId, other: HostId) -> bool {
        !self.links.is_blocked(one, other) && !self.links.is_blocked(other, one)
    }

    /// Returns the time of the next scheduled event.
    #[must_use]
    pub fn next_arrival(&self) -> Option<Instant> {
        self.queue.next()
    }

    /// Returns the next arrival that is due by `now`.
    pub fn poll(&mut self, now: Instant) -> Option<Arrival<P>> {
        while let Some((at, (conn, step))) = self.queue.take(now) {
            self.prefetch();
            if let Some(arrival) = self.process(at, conn, step) {
                return Some(arrival);
            }
        }
        None
    }

    /// Returns the host at the other end of `conn` from `host`.
    #[must_use]
    pub fn peer(&self, conn: ConnId, host: HostId) -> Option<HostId> {
        let entry = self.conns.get(conn)?;
        let end = entry.end_at(host)?;
        Some(entry.side(end.other()).host)
    }

    /// Returns the number of tracked connections, for leak checks.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.conns.len()
    }

    /// Prefetches the connections of upcoming events, which miss the CPU cache in large networks.
    fn prefetch(&self) {
        let Some((soon, _)) = self.queue.peek_nth(PREFETCH_AHEAD) else {
            return;
        };
        self.conns.get(*soon).into_iter().for_each(prefetch_all);
        if let Some((later, _)) = self.queue.peek_nth(2 * PREFETCH_AHEAD) {
            self.conns.prefetch_entry(*later);
        }
    }

    fn schedule(&mut self, at: Instant, conn: ConnId, step: Step<P>) {
        if let Some(entry) = self.conns.get(conn) {
            let host = entry.side(step.end()).host;
            self.queue.add(at, host, (conn, step));
        }
    }

    fn is_blocked(&self, conn: &Conn<P>, to: End) -> bool {
        let (from, to) = (conn.side(to.other()).host, conn.side(to).host);
        let port = (conn.side(End::Listener).host, conn.port);
        self.links.is_blocked(from, to) || self.links.blocked_ports.contains(&port)
    }

    fn process(&mut self, at: Instant, conn: ConnId, step: Step<P>) -> Option<Arrival<P>> {
        match step {
            Step::Dial => self.dial_arrives(at, conn),
            Step::Answer { accepted } => self.answer_arrives(at, conn, accepted),
            Step::Message { to, payload } => {
                let entry = self.conns.get(conn)?;
                let side = entry.side(to);
                let arrives = side.open && !self.is_blocked(entry, to);
                arrives.then_some(Arrival::Delivered {
                    host: side.host,
                    conn,
                    payload,
                })
            }
            Step::Next { to } => self.next_arrives(at, conn, to),
            Step::Close { to } => self.close_arrives(at, conn, to),
        }
    }

    fn dial_arrives(&mut self, at: Instant, conn: ConnId) -> Option<Arrival<P>> {
        let entry = self.conns.get(conn)?;
        if self.is_blocked(entry, End::Listener) {
            return self.dial_again(at, conn);
        }
        let (listener, dialer) = (entry.side(End::Listener).host, entry.side(End::Dialer).host);
        let port = entry.port;
        let accepted = self.listening.contains(&(listener, port));
        let extra_latency = self.links.extra_latency(listener, dialer);
        let back = at + self.faults.draw_delay(&mut self.rng) + extra_latency;
        self.schedule(back, conn, Step::Answer { accepted });
        if !accepted {
            return None;
        }
        let side = self.conns.get_mut(conn)?.side_mut(End::Listener);
        side.open = true;
        // Hold back data for the dialer until the response to its connection request has arrived.
        let reply = self.conns.get_mut(conn)?.side_mut(End::Dialer);
        reply.not_before = back;
        Some(Arrival::Accepted {
            host: listener,
            conn,
            from: dialer,
            port,
        })
    }

    /// Retries a blocked connection request until its deadline.
    fn dial_again(&mut self, at: Instant, conn: ConnId) -> Option<Arrival<P>> {
        let entry = self.conns.get(conn)?;
        let again = at + self.faults.retransmit.max(Duration::from_millis(1));
        if again <= entry.deadline {
            self.schedule(again, conn, Step::Dial);
            return None;
        }
        let side = entry.side(End::Dialer);
        let (host, closed) = (side.host, side.closed);
        self.conns.remove(conn);
        (!closed).then_some(Arrival::Refused { host, conn })
    }

    fn answer_arrives(&mut self, at: Instant, conn: ConnId, accepted: bool) -> Option<Arrival<P>> {
        let entry = self.conns.get(conn)?;
        if self.is_blocked(entry, End::Dialer) {
            self.schedule_later(at, conn, Step::Answer { accepted });
            return None;
        }
        let side = entry.side(End::Dialer);
        let (host, closed) = (side.host, side.closed);
        if !accepted {
            self.conns.remove(conn);
            return (!closed).then_some(Arrival::Refused { host, conn });
        }
        if closed {
            return None;
        }
        self.conns.get_mut(conn)?.side_mut(End::Dialer).open = true;
        Some(Arrival::Connected { host, conn })
    }

    fn next_arrives(&mut self, at: Instant, conn: ConnId, to: End) -> Option<Arrival<P>> {
        let entry = self.conns.get(conn)?;
        if self.is_blocked(entry, to) {
            self.schedule_later(at, conn, Step::Next { to });
            return None;
        }
        let side = self.conns.get_mut(conn)?.side_mut(to);
        let payload = side.incoming.pop_front()?;
        side.open.then_some(Arrival::Delivered {
            host: side.host,
            conn,
            payload,
        })
    }

    fn close_arrives(&mut self, at: Instant, conn: ConnId, to: End) -> Option<Arrival<P>> {
        let entry = self.conns.get(conn)?;
        if self.is_blocked(entry, to) || !entry.side(to).incoming.is_empty() {
            self.schedule_later(at, conn, Step::Close { to });
            return None;
        }
        let side = entry.side(to);
        // Report the close if this end is open, or if it is a dialer that is still waiting for the
        // response to its connection request.
        let notify = side.open || (to == End::Dialer && !side.closed);
        let host = side.host;
        self.conns.remove(conn);
        notify.then_some(Arrival::Closed { host, conn })
    }

    fn schedule_later(&mut self, at: Instant, conn: ConnId, step: Step<P>) {
        let pause = self.faults.retransmit.max(Duration::from_millis(1));
        self.schedule(at + pause, conn, step);
    }
}
