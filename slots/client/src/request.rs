//! Requests and their destinations.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::BuildHasher;

use foldhash::fast::FixedState;
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::{Address, Slot};

/// A command or a transaction, encoded and ready to submit.
///
/// ```
/// use shoal_client::{Destination, Request, Slot};
///
/// let set = Request::new(Destination::key("visits"), &["SET", "visits", "0"]);
/// let get = Request::new(Destination::key("visits"), &["GET", "visits"]).read_only();
/// let transfer = Request::transaction(
///     Destination::slot(Slot::of_key(b"{bank}")),
///     [&["DECRBY", "{bank}a", "5"], &["INCRBY", "{bank}b", "5"]],
/// );
/// ```
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) target: Target,
    pub(crate) bytes: Vec<u8>,
    pub(crate) shape: Shape,
    pub(crate) read_only: bool,
}

impl Request {
    /// Creates a request for one command.
    ///
    /// All requests share the connections, so commands that change the state of a connection fail
    /// with [`Cause::Unsupported`](crate::Cause::Unsupported): ASKING, AUTH, CLIENT REPLY, DISCARD,
    /// EXEC, HELLO, MONITOR, MULTI, PSYNC, QUIT, READONLY, READWRITE, REPLCONF, RESET, SELECT, SYNC
    /// and WATCH.
    ///
    /// SUBSCRIBE, UNSUBSCRIBE and their variants need RESP3. Their reply is [`Frame::Null`] or an
    /// error, and the confirmations arrive as pushes.
    ///
    /// [`Frame::Null`]: crate::Frame::Null
    #[must_use]
    pub fn new(destination: Destination, args: &[impl AsRef<[u8]>]) -> Self {
        // With this much room for the headers, encoding needs only one allocation.
        let len: usize = args.iter().map(|arg| arg.as_ref().len() + 16).sum();
        let mut bytes = Vec::with_capacity(len + 32);
        encode(args, &mut bytes);
        let shape = Shape::of(args);
        if shape == Shape::Subscription {
            encode(&["HELLO", "3"], &mut bytes);
        }
        Self {
            target: destination.0,
            bytes,
            shape,
            read_only: false,
        }
    }

    /// Creates a request that runs `commands` between MULTI and EXEC. The transaction is redirected
    /// and retried as a unit.
    ///
    /// The reply is that of EXEC. If the node aborts the transaction, the reply is the first error.
    #[must_use]
    pub fn transaction<A: AsRef<[u8]>>(
        destination: Destination,
        commands: impl IntoIterator<Item = impl AsRef<[A]>>,
    ) -> Self {
        let (mut bytes, mut count, mut supported) = (Vec::new(), 0, true);
        encode(&["MULTI"], &mut bytes);
        for args in commands {
            encode(args.as_ref(), &mut bytes);
            supported &= Shape::of(args.as_ref()) == Shape::Command;
            count += 1;
        }
        encode(&["EXEC"], &mut bytes);
        Self {
            target: destination.0,
            bytes,
            shape: match supported {
                true => Shape::Transaction { commands: count },
                false => Shape::Unsupported,
            },
            read_only: false,
        }
    }

    /// Declares that the request changes no data. The client then repeats it after a connection
    /// failure, and may send it to a replica if
    /// [`read_from_replicas`](crate::Config::read_from_replicas) is set.
    #[must_use]
    pub const fn read_only(mut self) -> Self {
        self.read_only = true;
        self
    }
}

/// The node that a request goes to, and the requests that it is ordered with.
///
/// ```
/// use shoal_client::{Address, Destination, Request, Slot};
///
/// let one_key = Request::new(Destination::key("{cart}a"), &["INCR", "{cart}a"]);
/// let slot = Destination::slot(Slot::of_key(b"{cart}"));
/// let two_keys = Request::new(slot, &["RENAME", "{cart}a", "{cart}b"]);
/// let no_key = Request::new(Destination::any(), &["TIME"]);
/// let one_node = Request::new(Destination::node(Address::new("10.0.0.1", 7000)), &["DBSIZE"]);
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Destination(Target);

impl Destination {
    /// Routes a request that accesses only `key`. Requests for one key execute in submission order.
    #[must_use]
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        let key = key.as_ref();
        let hash = FixedState::default().hash_one(key);
        Self(Target::Key(Slot::of_key(key), hash))
    }

    /// Routes a request that accesses several keys in `slot`. The request is ordered with all
    /// others for that slot, so it is pipelined with them only if all are read-only.
    #[must_use]
    pub const fn slot(slot: Slot) -> Self {
        Self(Target::Slot(slot))
    }

    /// Routes a request without keys to any reachable node, which may be a replica.
    #[must_use]
    pub const fn any() -> Self {
        Self(Target::Any)
    }

    /// Routes a request to one node. The request is neither redirected nor retried.
    #[must_use]
    pub fn node(address: Address) -> Self {
        Self(Target::Node(Box::new(address)))
    }
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Target {
    /// The slot and a hash of the key. A hash collision only orders two keys needlessly.
    Key(Slot, u64),
    Slot(Slot),
    Any,
    Node(Box<Address>),
}

impl Target {
    pub(crate) const fn slot(&self) -> Option<Slot> {
        match self {
            Self::Key(slot, _) | Self::Slot(slot) => Some(*slot),
            Self::Any | Self::Node(_) => None,
        }
    }
}

/// The sequence of frames that a node sends in response to a request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Shape {
    /// One reply.
    Command,
    /// One reply for MULTI, one for each command, and one for EXEC.
    Transaction { commands: usize },
    /// An optional error, and then the reply to an appended `HELLO 3`. A successful subscription
    /// command sends only pushes, so HELLO marks its end. Unlike PING, HELLO cannot be denied by an
    /// ACL or by the state of the server.
    Subscription,
    /// The request is never sent.
    Unsupported,
}

impl Shape {
    fn of(args: &[impl AsRef<[u8]>]) -> Self {
        let Some(name) = args.first().map(AsRef::as_ref) else {
            return Self::Unsupported;
        };
        let mut buffer = [0; b"PUNSUBSCRIBE".len()];
        let Some(upper) = buffer.get_mut(..name.len()) else {
            return Self::Command;
        };
        upper.copy_from_slice(name);
        upper.make_ascii_uppercase();
        let is_reply = |arg: &[u8]| arg.eq_ignore_ascii_case(b"REPLY");
        match &*upper {
            b"SUBSCRIBE" | b"PSUBSCRIBE" | b"SSUBSCRIBE" | b"UNSUBSCRIBE" | b"PUNSUBSCRIBE"
            | b"SUNSUBSCRIBE" => Self::Subscription,
            b"ASKING" | b"AUTH" | b"DISCARD" | b"EXEC" | b"HELLO" | b"MONITOR" | b"MULTI"
            | b"PSYNC" | b"QUIT" | b"READONLY" | b"READWRITE" | b"REPLCONF" | b"RESET"
            | b"SELECT" | b"SYNC" | b"WATCH" => Self::Unsupported,
            b"CLIENT" if args.get(1).is_some_and(|arg| is_reply(arg.as_ref())) => Self::Unsupported,
            _ => Self::Command,
        }
    }
}

/// Appends a command to `out` as an array of bulk strings.
pub(crate) fn encode(args: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    let mut writer = ReplyWriter::new(out, Version::Resp2);
    writer.array(args.len());
    for arg in args {
        writer.bulk(arg.as_ref());
    }
}
