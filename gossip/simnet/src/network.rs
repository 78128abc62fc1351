//! The network: one queue of things to happen, ordered by time and then by cause.

use core::time::Duration;
use std::collections::BTreeSet;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_prefetch::prefetch_all;
use shoal_slots::Instant;

use crate::queue::Agenda;
use crate::conn::{Conn, ConnId, End, Transport};
use crate::faults::Faults;
use crate::host::HostId;
use crate::links::Links;
use crate::table::ConnTable;

/// So many arrivals before its own a connection is fetched.
const PREFETCH_AHEAD: usize = 16;

/// Something that happens to a host.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Arrival<P> {
    /// A host connected.
    Accepted {
        /// Who is told.
        host: HostId,
        /// The connection.
        conn: ConnId,
        /// Who dialled.
        from: HostId,
        /// The port that was dialled.
        port: u16,
    },
    /// The connection that this host dialled is established.
    Connected {
        /// Who is told.
        host: HostId,
        /// The connection.
        conn: ConnId,
    },
    /// It could not be made: no process listens, or the host cannot be reached.
    Refused {
        /// Who is told.
        host: HostId,
        /// The connection.
        conn: ConnId,
    },
    /// A message arrived.
    Delivered {
        /// Who is told.
        host: HostId,
        /// The connection.
        conn: ConnId,
        /// The message.
        payload: P,
    },
    /// The other side closed the connection.
    Closed {
        /// Who is told.
        host: HostId,
        /// The connection.
        conn: ConnId,
    },
}

impl<P> Arrival<P> {
    /// The host that it happens to.
    #[must_use]
    pub const fn host(&self) -> HostId {
        let (Self::Accepted { host, .. }
        | Self::Connected { host, .. }
        | Self::Refused { host, .. }
        | Self::Closed { host, .. }
        | Self::Delivered { host, .. }) = self;
        *host
    }

    /// The connection.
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
    /// The dial reaches the host.
    Dial,
    /// The answer to it reaches the dialler.
    Answer { accepted: bool },
    /// The next message of a stream reaches an end.
    Next { to: End },
    /// A message reaches an end.
    Message { to: End, payload: P },
    /// The close reaches an end.
    Close { to: End },
}

impl<P> Step<P> {
    /// Where it happens.
    const fn end(&self) -> End {
        match self {
            Self::Dial => End::Listener,
            Self::Answer { .. } => End::Dialler,
            Self::Next { to } | Self::Message { to, .. } | Self::Close { to } => *to,
        }
    }
}

/// A network of hosts. `P` is what a message carries.
#[derive(Debug)]
pub struct Network<P> {
    rng: Pcg64Mcg,
    faults: Faults,
    agenda: Agenda<(ConnId, Step<P>)>,
    conns: ConnTable<P>,
    listening: BTreeSet<(HostId, u16)>,
    links: Links,
}

impl<P> Network<P> {
    /// A network without hosts; they come to be by listening or dialling.
    #[must_use]
    pub fn new(seed: u64, faults: Faults) -> Self {
        Self {
            rng: Pcg64Mcg::seed_from_u64(seed),
            faults,
            agenda: Agenda::new(),
            conns: ConnTable::new(),
            listening: BTreeSet::new(),
            links: Links::default(),
        }
    }

    /// How bad the network is, to look at and to change.
    pub const fn faults_mut(&mut self) -> &mut Faults {
        &mut self.faults
    }

    /// From now on things arrive only at multiples of this time, and all that a host gets then comes in a row.
    ///
    /// It is for networks of hundreds of hosts: fewer orders of events are tried, but a host's state is still in the processor's
    /// cache for its next arrival.
    pub fn set_grain(&mut self, grain: Duration) {
        self.agenda.set_grain(grain);
    }

    /// The host takes connections at this port from now on.
    pub fn listen(&mut self, host: HostId, port: u16) {
        self.listening.insert((host, port));
    }

    /// The host refuses connections at this port from now on. Established ones stay.
    pub fn unlisten(&mut self, host: HostId, port: u16) {
        self.listening.remove(&(host, port));
    }

    /// Starts to connect. `from` is told how it ended.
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
        let delay = self.faults.draw_delay(&mut self.rng) + self.links.detour(from, to);
        self.schedule(now + delay, conn, Step::Dial);
        conn
    }

    /// Sends a message to the other end. On a connection that is not established, or not any more, it
    /// vanishes.
    pub fn send(&mut self, now: Instant, conn: ConnId, from: HostId, payload: P) {
        let Some(entry) = self.conns.get_mut(conn) else {
            return;
        };
        let Some(end) = entry.end_at(from).filter(|&end| entry.side(end).open) else {
            return;
        };
        let (to, transport) = (end.other(), entry.transport);
        let detour = self.links.detour(from, entry.side(to).host);
        let delay = self.faults.draw_delay(&mut self.rng) + detour;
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

    /// Closes this end at once; the other end is told after what was sent before.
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
        let detour = self.links.detour(host, entry.side(to).host);
        let delay = self.faults.draw_delay(&mut self.rng) + detour;
        let side = entry.side_mut(to);
        let at = (now + delay).max(side.not_before);
        side.not_before = at;
        self.schedule(at, conn, Step::Close { to });
    }

    /// The process at this host ends: its connections close and it listens to nothing any more.
    pub fn crash(&mut self, now: Instant, host: HostId) {
        self.listening.retain(|(listener, _)| *listener != host);
        for conn in self.conns.of_host(host) {
            self.close(now, conn, host);
        }
    }

    /// Nothing passes between this host and the others any more.
    pub fn isolate(&mut self, host: HostId, others: impl IntoIterator<Item = HostId>) {
        for other in others {
            if other != host {
                self.cut(host, other);
                self.cut(other, host);
            }
        }
    }

    /// Nothing passes between hosts of different groups any more.
    pub fn partition(&mut self, groups: &[&[HostId]]) {
        for (place, group) in groups.iter().enumerate() {
            let others = groups
                .iter()
                .enumerate()
                .filter(|(other, _)| *other != place);
            for other in others.flat_map(|(_, other)| other.iter()) {
                for host in *group {
                    self.cut(*host, *other);
                }
            }
        }
    }

    /// Nothing passes in this direction any more.
    pub fn cut(&mut self, from: HostId, to: HostId) {
        self.links.cut(from, to);
    }

    /// Everything takes longer in this direction from now on.
    pub fn slow_down(&mut self, from: HostId, to: HostId, by: Duration) {
        self.links.slow_down(from, to, by);
    }

    /// All hosts reach each other again, equally quickly.
    pub fn heal(&mut self) {
        self.links.heal();
    }

    /// This host reaches every host again, and every host reaches it.
    pub fn recover(&mut self, host: HostId) {
        self.links.recover(host);
    }

    /// Whether some way is cut.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.links.are_cut()
    }

    /// Whether these two can talk: no way between them is cut.
    #[must_use]
    pub fn joins(&self, one: HostId, other: HostId) -> bool {
        !self.links.is_blocked(one, other) && !self.links.is_blocked(other, one)
    }

    /// When something happens next.
    #[must_use]
    pub fn next_arrival(&self) -> Option<Instant> {
        self.agenda.next()
    }

    /// The next thing that has happened by now.
    pub fn poll(&mut self, now: Instant) -> Option<Arrival<P>> {
        while let Some((at, (conn, step))) = self.agenda.take(now) {
            self.prefetch();
            if let Some(arrival) = self.happen(at, conn, step) {
                return Some(arrival);
            }
        }
        None
    }

    /// Who is at the other end of a connection of this host.
    #[must_use]
    pub fn peer(&self, conn: ConnId, host: HostId) -> Option<HostId> {
        let entry = self.conns.get(conn)?;
        let end = entry.end_at(host)?;
        Some(entry.side(end.other()).host)
    }

    /// How many connections are remembered, for leak checks.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.conns.len()
    }

    /// Of a million connections none is in the processor's cache when its turn comes.
    fn prefetch(&self) {
        let Some((soon, _)) = self.agenda.behind(PREFETCH_AHEAD) else {
            return;
        };
        self.conns.get(*soon).into_iter().for_each(prefetch_all);
        if let Some((later, _)) = self.agenda.behind(2 * PREFETCH_AHEAD) {
            self.conns.prefetch_place(*later);
        }
    }

    fn schedule(&mut self, at: Instant, conn: ConnId, step: Step<P>) {
        if let Some(entry) = self.conns.get(conn) {
            let host = entry.side(step.end()).host;
            self.agenda.add(at, host, (conn, step));
        }
    }

    fn is_blocked(&self, conn: &Conn<P>, to: End) -> bool {
        let (from, to) = (conn.side(to.other()).host, conn.side(to).host);
        self.links.is_blocked(from, to)
    }

    fn happen(&mut self, at: Instant, conn: ConnId, step: Step<P>) -> Option<Arrival<P>> {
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
        let (listener, dialler) = (
            entry.side(End::Listener).host,
            entry.side(End::Dialler).host,
        );
        let port = entry.port;
        let accepted = self.listening.contains(&(listener, port));
        let detour = self.links.detour(listener, dialler);
        let back = at + self.faults.draw_delay(&mut self.rng) + detour;
        self.schedule(back, conn, Step::Answer { accepted });
        if !accepted {
            return None;
        }
        let side = self.conns.get_mut(conn)?.side_mut(End::Listener);
        side.open = true;
        // Nothing overtakes the answer.
        let reply = self.conns.get_mut(conn)?.side_mut(End::Dialler);
        reply.not_before = back;
        Some(Arrival::Accepted {
            host: listener,
            conn,
            from: dialler,
            port,
        })
    }

    /// No host answers: dial again, until it is too late.
    fn dial_again(&mut self, at: Instant, conn: ConnId) -> Option<Arrival<P>> {
        let entry = self.conns.get(conn)?;
        let again = at + self.faults.retransmit.max(Duration::from_millis(1));
        if again <= entry.deadline {
            self.schedule(again, conn, Step::Dial);
            return None;
        }
        let side = entry.side(End::Dialler);
        let (host, closed) = (side.host, side.closed);
        self.conns.remove(conn);
        (!closed).then_some(Arrival::Refused { host, conn })
    }

    fn answer_arrives(&mut self, at: Instant, conn: ConnId, accepted: bool) -> Option<Arrival<P>> {
        let entry = self.conns.get(conn)?;
        if self.is_blocked(entry, End::Dialler) {
            self.schedule_later(at, conn, Step::Answer { accepted });
            return None;
        }
        let side = entry.side(End::Dialler);
        let (host, closed) = (side.host, side.closed);
        if !accepted {
            self.conns.remove(conn);
            return (!closed).then_some(Arrival::Refused { host, conn });
        }
        if closed {
            return None;
        }
        self.conns.get_mut(conn)?.side_mut(End::Dialler).open = true;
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
        // A dialler is told even if the answer to its dial is still on its way.
        let told = side.open || (to == End::Dialler && !side.closed);
        let host = side.host;
        self.conns.remove(conn);
        told.then_some(Arrival::Closed { host, conn })
    }

    fn schedule_later(&mut self, at: Instant, conn: ConnId, step: Step<P>) {
        let pause = self.faults.retransmit.max(Duration::from_millis(1));
        self.schedule(at + pause, conn, step);
    }
}
