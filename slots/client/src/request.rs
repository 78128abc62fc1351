//! Requests and their destinations.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::BuildHasher;
use core::time::Duration;

use foldhash::fast::FixedState;
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::{Address, Slot};

use crate::ConnectionId;
use crate::confirmation::Confirmation;
use crate::scripts::{DigestCall, encode_check};
use crate::shape::{Quirk, Shape, classify};

pub(crate) const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
pub(crate) const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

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
    /// A shorter form of a [`Shape::Script`], for a connection that has sent the script before.
    pub(crate) by_digest: Option<Box<DigestCall>>,
    pub(crate) read_only: bool,
    /// The longest time for which the command blocks, if it is a blocking command.
    pub(crate) blocks_for: Option<Duration>,
    pub(crate) quirk: Option<Quirk>,
    /// Whether the request's connection stays reserved after a success.
    pub(crate) reserves: bool,
    pub(crate) confirmation: Option<Confirmation>,
    pub(crate) sequence: u64,
    /// Whether the request is ordered with those of its sequence that have keys in other slots.
    pub(crate) spans_slots: bool,
    /// The time for which the node may be silent, if that exceeds the response timeout.
    pub(crate) patience: Duration,
}

impl Request {
    /// Creates a request for one command.
    ///
    /// All requests share the connections, so commands that change the state of a connection fail
    /// with [`Cause::Unsupported`](crate::Cause::Unsupported): ASKING, AUTH, CLIENT REPLY, DISCARD,
    /// EXEC, HELLO, MONITOR, MULTI, PSYNC, QUIT, READONLY, READWRITE, REPLCONF, RESET, SCRIPT DEBUG,
    /// SELECT, SYNC and WATCH. For WATCH, see [`Request::watch`].
    ///
    /// EVAL, EVALSHA, FCALL and their read-only variants are sent in a transaction, as the
    /// [crate documentation](crate#scripts) explains. The reply is that of the script.
    ///
    /// SUBSCRIBE, UNSUBSCRIBE and their variants need RESP3. Their reply is [`Frame::Null`] or an
    /// error, and the confirmations arrive as pushes.
    ///
    /// [`Frame::Null`]: crate::Frame::Null
    #[must_use]
    pub fn new(destination: Destination, args: &[impl AsRef<[u8]>]) -> Self {
        // With this much room for the headers, encoding needs only one allocation.
        let len: usize = args.iter().map(|arg| arg.as_ref().len() + 16).sum();
        let mut bytes = Vec::with_capacity(len + 48);
        let (shape, quirk) = classify(args);
        let shape = match shape {
            // Such a request is never retried, and EXEC would end a WATCH on its connection.
            Shape::Script if destination.0.is_fixed() => Shape::BareScript,
            shape => shape,
        };
        if shape == Shape::Script {
            bytes.extend_from_slice(MULTI);
        }
        encode(args, &mut bytes);
        match shape {
            Shape::Script => bytes.extend_from_slice(EXEC),
            Shape::Subscription => encode(&["HELLO", "3"], &mut bytes),
            _ => {}
        }
        Self::encoded(destination, bytes, shape, quirk)
    }

    /// Creates a request that sends WATCH on a connection of its own.
    ///
    /// If WATCH succeeds, [`Reply::connection`](crate::Reply::connection) names the connection.
    /// Send the reads and the transaction to [`Destination::connection`], and then call
    /// [`release`](crate::ClusterClient::release). The request is not ordered with other requests.
    #[must_use]
    pub fn watch(destination: Destination, keys: &[impl AsRef<[u8]>]) -> Self {
        let (mut args, mut bytes) = (alloc::vec![&b"WATCH"[..]], Vec::new());
        args.extend(keys.iter().map(AsRef::as_ref));
        encode(&args, &mut bytes);
        let request = Self::encoded(
            destination,
            bytes,
            Shape::Command,
            Some(Quirk::NeedsPrimary),
        );
        request.read_only().reserving()
    }

    fn encoded(
        destination: Destination,
        bytes: Vec<u8>,
        shape: Shape,
        quirk: Option<Quirk>,
    ) -> Self {
        Self {
            target: destination.0,
            bytes,
            shape,
            by_digest: None,
            read_only: false,
            blocks_for: None,
            quirk,
            reserves: false,
            confirmation: None,
            sequence: 0,
            spans_slots: false,
            patience: Duration::ZERO,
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
        let (mut bytes, mut count, mut supported) = (MULTI.to_vec(), 0_usize, true);
        let mut quirk = None;
        for args in commands {
            encode(args.as_ref(), &mut bytes);
            let (shape, own) = classify(args.as_ref());
            supported &= matches!(shape, Shape::Command | Shape::Script);
            if own == Some(Quirk::NeedsPrimary) || (quirk, own) == (None, Some(Quirk::Publishes)) {
                quirk = own;
            }
            count += 1;
        }
        bytes.extend_from_slice(EXEC);
        let shape = match u32::try_from(count) {
            Ok(commands) if supported => Shape::Transaction { commands },
            _ => Shape::Unsupported,
        };
        Self::encoded(destination, bytes, shape, quirk)
    }

    /// Lets the client send `call`, an EVALSHA with the same effect, in place of this request's EVAL.
    #[doc(hidden)]
    #[must_use]
    pub fn or_by_digest(mut self, call: &[impl AsRef<[u8]>]) -> Self {
        let digest = call.get(1).and_then(|it| it.as_ref().try_into().ok());
        if let Some(digest) = digest.filter(|_| self.shape == Shape::Script) {
            let mut bytes = Vec::with_capacity(256);
            encode_check(&digest, call, &mut bytes);
            self.by_digest = Some(Box::new(DigestCall {
                digest,
                bytes,
                has_failed: false,
            }));
        }
        self
    }

    /// Declares that the request changes no data. The client then repeats it after a connection
    /// failure, and may send it to a replica if
    /// [`read_from_replicas`](crate::Config::read_from_replicas) is set.
    #[must_use]
    pub const fn read_only(mut self) -> Self {
        self.read_only = true;
        self
    }

    /// Declares that the command may block for up to `timeout`, which is [`Duration::MAX`] for a
    /// command without a limit. The request then gets a connection of its own, and is not ordered
    /// with other requests. Each retry waits for the whole timeout again.
    ///
    /// With [`Destination::connection`], the connection must be [reserved](Self::reserving).
    #[must_use]
    pub const fn blocking(mut self, timeout: Duration) -> Self {
        self.blocks_for = Some(timeout);
        self
    }

    /// Sends the request on a connection of its own, which stays reserved after a success, as it
    /// does for [`watch`](Self::watch).
    #[must_use]
    pub const fn reserving(mut self) -> Self {
        self.reserves = true;
        self
    }

    /// Withholds the reply until WAIT reports that `replicas` replicas have the write. If fewer do
    /// after `timeout`, the request fails with [`Cause::Unconfirmed`](crate::Cause::Unconfirmed),
    /// which contains the reply. An error reply, and the reply to a [read-only](Self::read_only)
    /// request, are returned without WAIT.
    ///
    /// Confirmed requests share a second connection to each primary, and are ordered only with each
    /// other. One WAIT covers all writes that are in flight on it, with the highest `replicas` and
    /// the longest `timeout` among them, and the next writes are sent when it returns.
    ///
    /// A [blocking](Self::blocking) request is confirmed on its own connection. So is one for
    /// [`Destination::connection`], which must be reserved. A [reserving](Self::reserving) request
    /// or a subscription cannot be confirmed.
    #[must_use]
    pub fn confirmed(mut self, replicas: u32, timeout: Duration) -> Self {
        self.confirmation = Some(Confirmation::new(replicas, timeout));
        self
    }

    /// Orders the request only with others of the same `sequence`, which is 0 by default. With a
    /// sequence for each independent caller, one caller's retries do not delay the others.
    #[must_use]
    pub const fn in_sequence(mut self, sequence: u64) -> Self {
        self.sequence = sequence;
        self
    }

    /// Orders the request with the other such requests of its sequence, whatever their keys, as
    /// [`strict_order`](crate::Config::strict_order) does for all. With several shards, that costs a
    /// round trip whenever the slot changes.
    #[must_use]
    pub const fn across_slots(mut self, spans_slots: bool) -> Self {
        self.spans_slots = spans_slots;
        self
    }

    /// Keeps the request's connection open until its node has been silent for `timeout`, if that is
    /// longer than [`response_timeout`](crate::Config::response_timeout). The silence may have begun
    /// before the request.
    ///
    /// Meanwhile, the other requests on the connection fail without a retry, after one to two times
    /// the usual timeout.
    #[must_use]
    pub const fn response_timeout(mut self, timeout: Duration) -> Self {
        self.patience = timeout;
        self
    }

    /// Returns the size in bytes that counts toward
    /// [`max_request_bytes`](crate::Config::max_request_bytes).
    #[must_use]
    pub const fn encoded_len(&self) -> usize {
        match &self.by_digest {
            Some(call) => self.bytes.len() + call.bytes.len(),
            None => self.bytes.len(),
        }
    }

    /// Returns whether the request needs a connection of its own.
    pub(crate) const fn is_exclusive(&self) -> bool {
        self.blocks_for.is_some() || self.reserves
    }

    /// Returns the WAIT that must follow the request, if any.
    pub(crate) fn wait(&self) -> Option<Confirmation> {
        self.confirmation.filter(|_| !self.read_only)
    }

    pub(crate) fn is_supported(&self, protocol: Version) -> bool {
        let is_confirmed = self.confirmation.is_some();
        match self.shape {
            Shape::Unsupported => false,
            Shape::Subscription => {
                protocol == Version::Resp3 && !self.is_exclusive() && !is_confirmed
            }
            _ => !(self.reserves && (is_confirmed || matches!(self.target, Target::Connection(_)))),
        }
    }

    /// Turns a [`Shape::Script`] into a [`Shape::BareScript`].
    pub(crate) fn remove_transaction(&mut self) {
        self.bytes.truncate(self.bytes.len() - EXEC.len());
        self.bytes.drain(..MULTI.len());
        (self.shape, self.by_digest) = (Shape::BareScript, None);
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
        Self(Target::Key(Slot::of_key(key), hash(key)))
    }

    /// Routes a request that accesses only `keys` to the owner of `slot`. The request is pipelined
    /// with all others, and ordered with those that share a key with it.
    ///
    /// While a slot migrates key by key, a node can reject such a request and execute the next one.
    /// The request then fails with [`Cause::Overtaken`](crate::Cause::Overtaken) if the next one
    /// writes one of its keys. [`slot`](Self::slot) avoids that, at the cost of a round trip.
    #[must_use]
    pub fn keys(slot: Slot, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let mut hashes = keys.into_iter().map(|key| hash(key.as_ref()));
        Self(match (hashes.next(), hashes.next()) {
            (None, _) => Target::Slot(slot),
            (Some(only), None) => Target::Key(slot, only),
            (Some(first), Some(second)) => {
                Target::Keys(slot, [first, second].into_iter().chain(hashes).collect())
            }
        })
    }

    /// Routes a request that accesses several keys in `slot`. The request is ordered with all
    /// others for that slot, so it is pipelined with them only if all are read-only.
    #[must_use]
    pub const fn slot(slot: Slot) -> Self {
        Self(Target::Slot(slot))
    }

    /// Routes a request without keys to a primary that responds. If there is none, it goes to any
    /// known node.
    #[must_use]
    pub const fn any() -> Self {
        Self(Target::Any)
    }

    /// Routes a request to one node. The request is neither redirected nor retried.
    #[must_use]
    pub fn node(address: Address) -> Self {
        Self(Target::Node(Box::new(address)))
    }

    /// Routes a request to an open connection, such as that of a [WATCH](Request::watch) or of a
    /// subscription. The request is neither redirected nor retried. If the node rejects it, it
    /// fails with [`Cause::Rejected`](crate::Cause::Rejected).
    #[must_use]
    pub const fn connection(connection: ConnectionId) -> Self {
        Self(Target::Connection(connection))
    }
}

fn hash(key: &[u8]) -> u64 {
    FixedState::default().hash_one(key)
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Target {
    /// The slot and a hash of the key. A hash collision only orders two keys needlessly.
    Key(Slot, u64),
    Keys(Slot, Box<[u64]>),
    Slot(Slot),
    Any,
    Node(Box<Address>),
    Connection(ConnectionId),
}

impl Target {
    pub(crate) const fn slot(&self) -> Option<Slot> {
        match self {
            Self::Key(slot, _) | Self::Keys(slot, _) | Self::Slot(slot) => Some(*slot),
            Self::Any | Self::Node(_) | Self::Connection(_) => None,
        }
    }

    /// Returns whether the caller has chosen the node, so that the request is never retried.
    pub(crate) const fn is_fixed(&self) -> bool {
        matches!(self, Self::Node(_) | Self::Connection(_))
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
