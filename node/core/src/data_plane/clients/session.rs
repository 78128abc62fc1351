//! What the data plane remembers of one client connection.
//!
//! The fields that every command touches come first and are plain; what only `CLIENT LIST` or a replica
//! needs sits behind a box, so that an idle connection is small. Neither the input nor the output buffer
//! exists while the connection is idle (see `buffers.rs`).

use core::time::Duration;
use std::sync::Arc;

use bitflags::bitflags;
use shoal_acl::User;
use shoal_keyspace::command::CommandSpec;
use shoal_resp::{Limits, RequestParser, Version};
use shoal_slots::{Instant, Now, ReplOffset};

use super::blocked::Blocked;
use super::blocking::Waiter;
use super::memory::Counted;
use super::pending::Pending;
use super::pubsub::{Subscriptions, Topic};
use super::replies::barrier::HeldOutput;
use super::replies::shared_output::SharedOutput;
use super::sessions::ClientId;
use super::tracking::ClientTracking;
use super::transactions::Transaction;
use crate::data_plane::event::PeerInfo;

bitflags! {
    /// States of a connection that make a command take the slow path.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub(crate) struct Flags: u32 {
        /// Has not given the password yet.
        const UNAUTHENTICATED = 1;
        /// `ASKING` came: holds for the next command, whatever it is.
        const ASKING = 1 << 1;
        /// `READONLY` came.
        const READONLY = 1 << 2;
        /// `CLIENT REPLY OFF`.
        const REPLY_OFF = 1 << 3;
        /// `CLIENT REPLY SKIP` came: the next command will not be answered.
        const REPLY_SKIP_NEXT = 1 << 4;
        /// This command is not answered.
        const REPLY_SKIP = 1 << 5;
        /// This connection is a replica of ours.
        const REPLICA = 1 << 6;
        /// `CLIENT NO-EVICT ON`.
        const NO_EVICT = 1 << 7;
        /// `CLIENT NO-TOUCH ON`.
        const NO_TOUCH = 1 << 8;
        /// No more input is looked at; it is closed when the output is written.
        const CLOSING = 1 << 9;
        /// An `Output` event for it is queued.
        const ANNOUNCED = 1 << 10;
        /// It waits in the queue of sessions whose left-over input is to be looked at.
        const RESUMING = 1 << 11;
        /// `MULTI` came.
        const MULTI = 1 << 12;
        /// It listens to channels or patterns.
        const SUBSCRIBED = 1 << 14;
        /// A command of its `EXEC` waits for an answer from outside.
        const EXECUTING = 1 << 13;
        /// It is told of changes of what it has read.
        const TRACKING = 1 << 15;
        /// It watches every command.
        const MONITOR = 1 << 16;
        /// Its user may not do everything.
        const LIMITED = 1 << 17;
        /// It is remembered with every key that it reads.
        const REMEMBERED = 1 << 18;
        /// It selected a database, or asked how many a cluster has.
        const KNOWS_DATABASES = 1 << 19;
        /// `CLIENT CAPA redirect` came: it finds the primary when a replica names it.
        const FOLLOWS = 1 << 20;
        /// It is closed without the output that it has not read yet.
        const CUT_OFF = 1 << 21;
        /// The node opened this session itself, for metrics or a probe (`own_queries.rs`).
        const OWN = 1 << 31;
    }
}

impl Flags {
    /// States in which a command must pass every check.
    pub(crate) const CAREFUL: Self = Self::UNAUTHENTICATED
        .union(Self::ASKING)
        .union(Self::REPLY_OFF)
        .union(Self::REPLY_SKIP_NEXT)
        .union(Self::REPLY_SKIP)
        .union(Self::REPLICA)
        .union(Self::CLOSING)
        .union(Self::MULTI)
        .union(Self::SUBSCRIBED);
    /// States in which it depends on the command whether it must pass every check.
    pub(crate) const SPECIAL: Self = Self::CAREFUL
        .union(Self::TRACKING)
        .union(Self::LIMITED)
        .union(Self::FOLLOWS);

    /// What other parts keep a list of.
    pub(crate) const REGISTERED: Self = Self::SUBSCRIBED
        .union(Self::TRACKING)
        .union(Self::REMEMBERED)
        .union(Self::MONITOR);

    /// Whether the reply of the command at hand is to be thrown away.
    pub(crate) const fn is_mute(self) -> bool {
        self.intersects(Self::REPLY_OFF.union(Self::REPLY_SKIP))
    }
}

/// What went to and fro, counted once for all that comes or goes together.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    /// Bytes that came.
    pub(crate) input: u64,
    /// Bytes that were written.
    pub(crate) output: u64,
    /// Commands that were executed.
    pub(crate) commands: u64,
}

/// What is asked for only by `CLIENT LIST` and its like.
#[derive(Debug)]
pub(crate) struct About {
    pub(crate) peer: PeerInfo,
    pub(crate) name: Vec<u8>,
    pub(crate) lib_name: Vec<u8>,
    pub(crate) lib_version: Vec<u8>,
    pub(crate) created: Instant,
}

/// One client connection.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) id: ClientId,
    pub(crate) flags: Flags,
    pub(crate) version: Version,
    pub(crate) db: usize,
    /// The user that it has authenticated as.
    pub(crate) user: Arc<User>,
    /// Replies not yet written to the socket, from `sent` on.
    pub(crate) output: Vec<u8>,
    pub(crate) sent: usize,
    /// What is written before `output`.
    pub(super) shared: SharedOutput,
    /// How much has left here for another thread, and waits there.
    pub(super) in_shell: usize,
    pub(crate) last_command: Option<&'static CommandSpec>,
    /// The stream's offset after its last write: what `WAIT` waits for.
    pub(crate) write_offset: ReplOffset,
    /// The log's position after its last write: what `WAITAOF` waits for.
    pub(crate) write_position: u64,
    /// When something last came from it or went to it.
    pub(crate) last_active: Instant,
    pub(crate) traffic: Traffic,
    pub(crate) pending: Option<Box<Pending>>,
    pub(crate) blocked: Option<Blocked>,
    /// The command that waits to be executed again.
    pub(crate) waiter: Option<Box<Waiter>>,
    /// What it queues and watches.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// What it listens to.
    pub(crate) subscriptions: Option<Box<Subscriptions>>,
    /// The part of `output` that the reply barrier withholds.
    pub(super) held: Option<Box<HeldOutput>>,
    /// What it wants to be told of.
    pub(crate) tracking: Option<Box<ClientTracking>>,
    /// What of its memory is counted with that of all clients.
    pub(super) counted: Counted,
    /// Since when the output is over the soft limit of its class.
    pub(super) soft_limit_since: Option<Instant>,
    /// What `CLIENT ID` answers.
    pub(crate) number: u64,
    pub(crate) about: Box<About>,
}

impl Session {
    /// What every connection needs, however little it says.
    pub(crate) const FIXED_MEMORY: usize = size_of::<Self>() + size_of::<About>();

    pub(crate) fn new(
        id: ClientId,
        number: u64,
        peer: PeerInfo,
        user: &Arc<User>,
        now: Now,
    ) -> Self {
        let mut flags = Flags::default();
        flags.set(Flags::LIMITED, !user.is_unrestricted());
        Self {
            id,
            flags,
            version: Version::Resp2,
            db: 0,
            user: Arc::clone(user),
            output: Vec::new(),
            sent: 0,
            shared: SharedOutput::default(),
            in_shell: 0,
            last_command: None,
            write_offset: ReplOffset::default(),
            write_position: 0,
            last_active: now.instant,
            traffic: Traffic::default(),
            pending: None,
            blocked: None,
            waiter: None,
            transaction: None,
            subscriptions: None,
            held: None,
            tracking: None,
            counted: Counted::default(),
            soft_limit_since: None,
            number,
            about: Box::new(About {
                peer,
                name: Vec::new(),
                lib_name: Vec::new(),
                lib_version: Vec::new(),
                created: now.instant,
            }),
        }
    }

    /// Replies that wait to be written.
    pub(crate) fn unsent(&self) -> usize {
        self.shared.len() + self.output.len() - self.sent.min(self.output.len())
    }

    /// The same with those that wait in the shell. What a replica gets there is the stream, which has its own limit.
    pub(crate) fn untaken(&self) -> usize {
        self.unsent() + if self.is_replica() { 0 } else { self.in_shell }
    }

    /// The memory of its output. A message counts for each subscriber that keeps it alive.
    pub(super) const fn output_memory(&self) -> usize {
        self.output.capacity() + self.shared.len() + self.in_shell
    }

    /// Bytes of input that wait to be executed.
    pub(crate) fn unread(&self) -> usize {
        self.pending.as_ref().map_or(0, |pending| pending.len())
    }

    pub(crate) const fn is_replica(&self) -> bool {
        self.flags.contains(Flags::REPLICA)
    }

    /// Returns whether the client is limited to the Pub/Sub commands. In RESP2, replies cannot be
    /// distinguished from messages.
    pub(crate) fn is_in_subscriber_mode(&self) -> bool {
        self.flags.contains(Flags::SUBSCRIBED) && self.version == Version::Resp2
    }

    pub(crate) const fn is_closing(&self) -> bool {
        self.flags.contains(Flags::CLOSING)
    }

    /// For how long it has said and read nothing, though it could.
    pub(crate) fn idle_for(&self, now: Instant) -> Duration {
        let quiet = Flags::REPLICA | Flags::CLOSING | Flags::SUBSCRIBED | Flags::MONITOR;
        match self.flags.intersects(quiet) || self.blocked.is_some() {
            true => Duration::ZERO,
            false => now.since(self.last_active),
        }
    }

    /// From now on this session is that user's.
    pub(crate) fn become_user(&mut self, user: &Arc<User>) {
        self.flags.set(Flags::LIMITED, !user.is_unrestricted());
        self.user = Arc::clone(user);
    }

    /// Memory this connection holds, roughly.
    pub(crate) fn memory(&self) -> usize {
        let pending = self.pending.as_ref().map_or(0, |pending| pending.memory());
        let waiter = self.waiter.as_ref().map_or(0, |waiter| waiter.memory());
        let subscriptions = self.subscriptions.as_ref().map_or(0, |all| all.memory());
        Self::FIXED_MEMORY
            + subscriptions
            + self
                .tracking
                .as_ref()
                .map_or(0, |tracking| tracking.memory())
            + self.output_memory()
            + pending
            + waiter
            + self.transaction_memory()
    }

    /// What it has announced beyond the memory that it holds: the rest of a large argument.
    pub(crate) fn announced(&self) -> usize {
        self.pending
            .as_ref()
            .map_or(0, |pending| pending.announced())
    }

    /// Memory of what it queues and watches.
    pub(crate) fn transaction_memory(&self) -> usize {
        self.transaction
            .as_ref()
            .map_or(0, |transaction| transaction.memory())
    }

    /// How many names of a kind it listens to.
    pub(crate) fn subscribed_to(&self, topic: Topic) -> usize {
        self.subscriptions
            .as_ref()
            .map_or(0, |all| all.of(topic).len())
    }

    /// What `RESET` does, and a fresh connection has.
    pub(crate) fn reset(&mut self) {
        let kept =
            Flags::LIMITED | Flags::CLOSING | Flags::ANNOUNCED | Flags::RESUMING | Flags::FOLLOWS;
        // RESET itself is the command that has no reply after CLIENT REPLY SKIP.
        self.flags &= kept | Flags::REPLY_SKIP;
        self.version = Version::Resp2;
        self.db = 0;
        self.about.name.clear();
    }

    /// Whether it executes something before it looks at its input again.
    pub(crate) const fn keeps_command(&self) -> bool {
        self.waiter.is_some() || self.flags.contains(Flags::EXECUTING)
    }

    /// After `AUTH` or `RESET` the next request may look different: gives the parser other limits. Returns whether that is so.
    #[inline]
    pub(crate) fn adjust(&self, parser: &mut RequestParser, authenticated: &Limits) -> bool {
        let locked = self.flags.contains(Flags::UNAUTHENTICATED);
        let changed = locked != parser.limits().unauthenticated;
        if changed {
            *parser.limits_mut() = self.limits(authenticated);
        }
        changed
    }

    /// The ceilings for its requests.
    pub(crate) fn limits(&self, authenticated: &Limits) -> Limits {
        if self.flags.contains(Flags::UNAUTHENTICATED) {
            Limits::unauthenticated()
        } else {
            *authenticated
        }
    }
}
