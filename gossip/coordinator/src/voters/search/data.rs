//! The data plane of a node: the production `SyncNode`, and a model of the driver around it.

use std::time::Duration;
use std::vec::Vec;

use shoal_replication::{SyncIdentity, SyncNode};
use shoal_slots::{Epoch, Incarnation, Instant, Now, ReplOffset};

use super::control::{Request, View, id};
use super::intern::{Interned, Machine};

/// The value of `sync-read-lease` in scenarios with leases.
pub(super) const LEASE_MS: u16 = 10;
/// Longer than any search, so that a replica times out only in [`DataInput::TimeOut`].
const TIMEOUT: Duration = Duration::from_secs(1);
const MARKER: u8 = 0;
/// A marker that releases the read lease.
const RELEASE: u8 = u8::MAX;

/// A replication stream from its start, with one byte for each write or marker. It also stands for
/// the dataset that the stream produces.
#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
pub(super) struct Stream {
    entries: [u8; 15],
    len: u8,
}

impl Stream {
    /// Returns a stream without writes. Its offset is not zero, which a primary would not accept as
    /// an acknowledgment.
    fn initial() -> Self {
        let mut stream = Self::default();
        stream.push(MARKER);
        stream
    }

    fn push(&mut self, entry: u8) {
        self.entries[usize::from(self.len)] = entry;
        self.len += 1;
    }

    fn entries(&self) -> &[u8] {
        &self.entries[..usize::from(self.len)]
    }

    fn end(&self) -> ReplOffset {
        ReplOffset(self.len.into())
    }

    /// Returns the writes before `offset`.
    fn writes_until(&self, offset: ReplOffset) -> Writes {
        let entries = self.entries().iter().take(offset.0 as usize);
        let writes = entries.filter(|it| !matches!(**it, MARKER | RELEASE)).rev();
        Writes(writes.fold(0, |later, write| later << 4 | u32::from(*write)))
    }

    pub(super) fn writes(&self) -> Writes {
        self.writes_until(self.end())
    }

    fn is_lease_released(&self) -> bool {
        let mut entries = self.entries().iter();
        entries.rfind(|it| matches!(**it, MARKER | RELEASE)) == Some(&RELEASE)
    }

    /// Returns whether a partial resync leads from `earlier` to this stream.
    pub(super) fn continues(&self, earlier: &Self) -> bool {
        earlier.len > 0 && self.entries().starts_with(earlier.entries())
    }
}

/// A sequence of writes, four bits each, with the first in the lowest bits.
#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
pub(super) struct Writes(u32);

impl Writes {
    pub(super) const NONE: Self = Self(0);

    pub(super) const fn starts_with(self, prefix: Self) -> bool {
        let bits = (u32::BITS - prefix.0.leading_zeros()).next_multiple_of(4);
        self.0 % (1 << bits) == prefix.0
    }
}

/// A replica's latest connection to a primary. It lasts while anything is in flight.
#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub(super) struct Link {
    pub(super) primary: usize,
    pub(super) identity: Interned<SyncIdentity>,
    pub(super) is_open: bool,
    /// The snapshot that the replica has yet to load.
    pub(super) snapshot: Option<Stream>,
    /// The acknowledgment that the primary has yet to receive.
    pub(super) ack: Option<ReplOffset>,
}

#[derive(Clone, Eq, Hash, PartialEq)]
pub(super) struct Data {
    me: usize,
    starts: u64,
    now: Instant,
    /// Whether the disk is updated only by [`DataInput::Fsync`].
    has_slow_disk: bool,
    pub(super) node: SyncNode,
    pub(super) view: Interned<View>,
    pub(super) identity: Interned<SyncIdentity>,
    /// Empty once a full resync has discarded the data.
    pub(super) stream: Stream,
    /// The data that a restart can prove to be complete.
    pub(super) disk: Stream,
    pub(super) link: Option<Link>,
    /// The epoch and the incarnation with which this node leads.
    pub(super) leads: Option<(Epoch, Incarnation)>,
    /// The connections of replicas, including half-open ones.
    pub(super) replicas: Vec<Interned<SyncIdentity>>,
    /// The writes that this primary has committed.
    pub(super) committed: Writes,
    /// The commit that the first stale reply waits for.
    pub(super) stale_reply: Option<ReplOffset>,
    pub(super) request: Option<Request>,
}

/// The data with which a node restarts.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Recovery {
    /// All that the node has synced, with its incarnation.
    Proven,
    /// The same data, without the incarnation.
    Unproven,
    Nothing,
}

#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub(super) enum DataInput {
    View(Interned<View>),
    RequestSent,
    Restart(Recovery, Interned<View>),
    Wipe,
    Fsync,
    /// The clock advances by this time.
    Elapse(Duration),
    // On a primary:
    Release,
    Write(u8),
    Read {
        is_stale: bool,
    },
    TimeOut,
    Accept(Interned<SyncIdentity>),
    Ack(Interned<SyncIdentity>, ReplOffset),
    Close(usize),
    // On a replica:
    Connected(usize, Option<Stream>),
    Discard,
    Load,
    Receive(Stream),
    AckSent,
    ClosedByPrimary,
}

impl Data {
    pub(super) fn new(me: usize, view: Interned<View>, has_slow_disk: bool) -> Self {
        let mut data = Self::start(me, 0, view, has_slow_disk);
        data.advance();
        data
    }

    fn start(me: usize, starts: u64, view: Interned<View>, has_slow_disk: bool) -> Self {
        let node = SyncNode::new(id(me), Incarnation(starts * 100), view.shard.clone());
        Self {
            me,
            starts,
            now: Instant::ORIGIN,
            has_slow_disk,
            identity: Interned::new(node.identity(true)),
            node,
            view,
            stream: Stream::initial(),
            disk: Stream::initial(),
            link: None,
            leads: None,
            replicas: Vec::new(),
            committed: Writes::NONE,
            stale_reply: None,
            request: None,
        }
    }

    fn restart(&mut self, recovery: Recovery, view: Interned<View>) {
        self.disconnect();
        let new = Self::start(self.me, self.starts + 1, view, self.has_slow_disk);
        let old = std::mem::replace(self, new);
        (self.link, self.now) = (old.link, old.now);
        if recovery != Recovery::Nothing {
            (self.stream, self.disk) = (old.disk, old.disk);
        }
        if recovery == Recovery::Proven {
            self.node.restore(old.node.incarnation());
        }
    }

    pub(super) fn is_primary(&self) -> bool {
        self.view.shard.primary == self.identity.node
    }

    pub(super) const fn is_discarded(&self) -> bool {
        self.stream.len == 0
    }

    const fn clocks(&self) -> Now {
        Now {
            instant: self.now,
            unix_micros: self.now.as_micros(),
        }
    }

    /// Returns whether this node would answer a read without a barrier.
    pub(super) fn reads_locally(&self) -> bool {
        self.view.owns_data_slot
            && self.committed == self.stream.writes()
            && self
                .node
                .set()
                .is_some_and(|set| set.has_lease(self.clocks()))
    }

    /// Returns the offset up to which the stream is on disk.
    fn stored(&self) -> ReplOffset {
        if self.stream.continues(&self.disk) {
            self.disk.end()
        } else {
            ReplOffset(0)
        }
    }

    /// Closes the replica's end of the link. The last acknowledgment may still arrive.
    const fn disconnect(&mut self) {
        if let Some(link) = &mut self.link {
            (link.is_open, link.snapshot) = (false, None);
        }
    }

    /// Returns the commit that a reply waits for.
    fn barrier(&mut self) -> Option<ReplOffset> {
        let (now, set, end) = (self.clocks(), self.node.set_mut()?, self.stream.end());
        let offset = set.barrier(end);
        if set.needs_marker(end) {
            self.stream.push(MARKER);
            set.marker_appended(end..self.stream.end());
            set.request_lease(now, self.stream.end());
        }
        Some(offset)
    }

    /// Does what the driver does at the end of each call.
    fn advance(&mut self) {
        if !self.has_slow_disk && !self.is_discarded() {
            self.disk = self.stream;
        }
        self.node.advance(self.now, self.is_primary());
        self.identity = Interned::new(self.node.identity(true));
        let leads = (self.identity.epoch, self.identity.incarnation);
        let leads = self.node.set().map(|_| leads);
        if std::mem::replace(&mut self.leads, leads) != leads {
            (self.replicas, self.stale_reply) = (Vec::new(), None);
        }
        if self.is_primary() || self.link.is_some_and(|it| it.identity != self.identity) {
            self.disconnect();
        }
        self.link
            .take_if(|it| !it.is_open && it.snapshot.is_none() && it.ack.is_none());
        let (end, stored) = (self.stream.end(), self.stored());
        let committed = self.node.set_mut().map(|set| {
            set.advance(self.now, end, stored, TIMEOUT);
            set.committed()
        });
        self.committed = self.stream.writes_until(committed.unwrap_or_default());
        self.request = self.node.poll_request().map(Interned::new).or(self.request);
    }
}

impl Machine for Data {
    type Input = DataInput;

    fn handle(&mut self, input: DataInput) -> Option<()> {
        let (end, stored) = (self.stream.end(), self.stored());
        match input {
            DataInput::View(view) => {
                self.view = view;
                self.node.handle_shard(self.now, view.shard.clone());
            }
            DataInput::RequestSent => self.request = None,
            DataInput::Restart(recovery, view) => self.restart(recovery, view),
            DataInput::Wipe => {
                self.node.renew();
                self.stream = Stream::initial();
            }
            DataInput::Fsync => self.disk = self.stream,
            DataInput::Elapse(time) => self.now += time,
            DataInput::Release => {
                let set = self.node.set_mut()?;
                set.release_lease().then_some(())?;
                self.stream.push(RELEASE);
                set.marker_appended(end..self.stream.end());
            }
            DataInput::Write(write) => {
                self.stream.push(write);
                self.barrier()?;
            }
            DataInput::Read { is_stale } => {
                let offset = self.barrier()?;
                self.stale_reply = self.stale_reply.or(is_stale.then_some(offset));
            }
            DataInput::TimeOut => {
                self.node
                    .set_mut()?
                    .advance(self.now, end, stored, Duration::ZERO)
            }
            DataInput::Accept(replica) => {
                self.node.may_feed(&replica).then_some(())?;
                self.node.set_mut()?.connect(self.now, &replica, end);
                self.replicas.push(replica);
            }
            DataInput::Ack(replica, offset) => {
                self.node
                    .set_mut()?
                    .acknowledge(self.now, &replica, offset, end);
            }
            DataInput::Close(index) => {
                let replica = self.replicas.remove(index);
                self.node.set_mut()?.disconnect(self.now, &replica);
            }
            DataInput::Connected(primary, snapshot) => {
                self.link = Some(Link {
                    primary,
                    identity: self.identity,
                    is_open: true,
                    snapshot,
                    ack: None,
                });
            }
            DataInput::Discard => {
                self.node.begin_resync();
                self.stream = Stream::default();
            }
            DataInput::Load => {
                self.stream = self.link.as_mut()?.snapshot.take()?;
                self.node.finish_resync();
            }
            DataInput::Receive(stream) => self.stream = stream,
            DataInput::AckSent => self.link.as_mut()?.ack = None,
            DataInput::ClosedByPrimary => {
                let link = self.link.as_mut()?;
                (link.is_open, link.ack) = (false, None);
            }
        }
        if matches!(
            input,
            DataInput::Connected(..) | DataInput::Load | DataInput::Receive(_)
        ) {
            // A snapshot has no markers.
            let is_released = input != DataInput::Load && self.stream.is_lease_released();
            self.node
                .handle_stream(self.now, self.stream.end(), is_released);
        }
        self.advance();
        let is_resynced = matches!(input, DataInput::Connected(..) | DataInput::Load);
        let ack = Some(self.stored()).filter(|it| is_resynced || *it != stored);
        if let Some(link) = &mut self.link
            && link.is_open
            && link.snapshot.is_none()
        {
            link.ack = ack.or(link.ack);
        }
        Some(())
    }
}
