//! Everything that a server knows about a connection, as a value that can move to another server.

use core::fmt;

use bitflags::bitflags;

use crate::Error;
use crate::wire::{Reader, put_list, put_number, put_string};

bitflags! {
    /// The modes of a client.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct ClientFlags: u64 {
        /// No host has admitted the client yet.
        const NEW = 1;
        /// The connection uses TLS.
        const TLS = 1 << 1;
        /// The client connects from outside the entry's networks.
        const OUTSIDE = 1 << 2;
        /// The client has yet to log in.
        const UNAUTHENTICATED = 1 << 3;
        /// `HELLO 3`.
        const RESP3 = 1 << 4;
        /// `READONLY`.
        const READONLY = 1 << 5;
        /// `CLIENT REPLY OFF`.
        const REPLY_OFF = 1 << 6;
        /// `CLIENT REPLY SKIP` was the last command.
        const REPLY_SKIP = 1 << 7;
        /// `CLIENT NO-EVICT ON`.
        const NO_EVICT = 1 << 8;
        /// `CLIENT NO-TOUCH ON`.
        const NO_TOUCH = 1 << 9;
        /// `CLIENT CAPA redirect`.
        const FOLLOWS_REDIRECTS = 1 << 10;
        /// `CLIENT SYNC-REPLICATION ON`.
        const SYNC_ON = 1 << 11;
        /// `CLIENT SYNC-REPLICATION OFF`.
        const SYNC_OFF = 1 << 12;
        /// `MONITOR`.
        const MONITOR = 1 << 13;
        /// `MULTI`.
        const MULTI = 1 << 14;
        /// A command could not be queued, so `EXEC` fails.
        const MULTI_FAILED = 1 << 15;
        /// The client has watched keys. A move counts as a change of them.
        const WATCHING = 1 << 16;
        /// `CLIENT TRACKING ON`.
        const TRACKING = 1 << 17;
        /// The option `BCAST` of tracking.
        const BROADCAST = 1 << 18;
        /// The option `OPTIN` of tracking.
        const OPT_IN = 1 << 19;
        /// The option `OPTOUT` of tracking.
        const OPT_OUT = 1 << 20;
        /// The option `NOLOOP` of tracking.
        const NO_LOOP = 1 << 21;
        /// `CLIENT CACHING` applies to the next command.
        const CACHING = 1 << 22;
        /// The host has released the client, so that a proxy sends its reads to replicas.
        const FOR_PROXY = 1 << 23;
    }
}

/// The state of a client between two commands.
#[derive(Clone, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct ClientState {
    /// The reply to `CLIENT ID`.
    pub id: u64,
    /// The client's modes.
    pub flags: ClientFlags,
    /// The client's address.
    pub address: String,
    /// The address to which the client has connected.
    pub local_address: String,
    /// The seconds since the client has connected.
    pub age: u64,
    /// The user names in the certificate of a [new](ClientFlags::NEW) client. Later, its user if it
    /// is logged in by that certificate.
    pub certified_names: Vec<Vec<u8>>,
    /// The client's user.
    pub user: Vec<u8>,
    /// The password of the last login, which the next host checks again, and a proxy repeats.
    pub password: Option<Vec<u8>>,
    /// The selected database.
    pub database: usize,
    /// The value of `CLIENT SETNAME`.
    pub name: Vec<u8>,
    /// The value of `CLIENT SETINFO LIB-NAME`.
    pub library_name: Vec<u8>,
    /// The value of `CLIENT SETINFO LIB-VER`.
    pub library_version: Vec<u8>,
    /// The channels of `SUBSCRIBE`.
    pub channels: Vec<Vec<u8>>,
    /// The patterns of `PSUBSCRIBE`.
    pub patterns: Vec<Vec<u8>>,
    /// The channels of `SSUBSCRIBE`.
    pub shard_channels: Vec<Vec<u8>>,
    /// The prefixes that the client tracks.
    pub prefixes: Vec<Vec<u8>>,
    /// The ID of the client that receives this one's invalidations, or 0.
    pub redirect: u64,
    /// The RESP-encoded commands since `MULTI`.
    pub queued: Vec<Vec<u8>>,
    /// The command in which the client waits for keys.
    pub blocked: Option<BlockedCommand>,
    /// A digest of the last host's replication ID.
    pub history: u64,
    /// The offset in that history after the client's last write.
    pub write_offset: u64,
    /// The copies of that write when the host released the client: the replicas that had applied it,
    /// 1 if the host had synced it to disk, and the replicas that had. A proxy cannot ask for more.
    pub confirmations: [u64; 3],
}

/// A command that waits for keys.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct BlockedCommand {
    /// The RESP-encoded command, with the IDs that `$` stood for.
    pub request: Vec<u8>,
    /// The milliseconds until its timeout, if it has one.
    pub timeout: Option<u64>,
    /// Orders the waiting commands of one host by their arrival.
    pub rank: u64,
}

impl ClientState {
    /// Returns whether the client receives messages, of which it must not miss any.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        let names = [&self.channels, &self.patterns, &self.shard_channels];
        self.flags.contains(ClientFlags::MONITOR) || names.iter().any(|list| !list.is_empty())
    }

    /// Returns whether a proxy can continue with the client. It would subscribe anew, while messages
    /// pass. It can repeat a login only with a password, and sends invalidations only as pushes.
    #[must_use]
    pub fn suits_proxy(&self) -> bool {
        let has_login = self.password.is_some() || self.user.is_empty() || self.user == b"default";
        let pushes = self.redirect == 0 && self.flags.contains(ClientFlags::RESP3);
        has_login && !self.is_listening() && (pushes || !self.flags.contains(ClientFlags::TRACKING))
    }

    /// Returns the state as it appears in a frame. The caller must check
    /// [`STATE_MAX`](crate::STATE_MAX).
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(160);
        let out = &mut bytes;
        put_number(out, self.id);
        put_number(out, self.flags.bits());
        put_string(out, self.address.as_bytes());
        put_string(out, self.local_address.as_bytes());
        put_number(out, self.age);
        put_list(out, &self.certified_names);
        put_string(out, &self.user);
        put_list(out, self.password.as_slice());
        put_number(out, self.database as u64);
        put_string(out, &self.name);
        put_string(out, &self.library_name);
        put_string(out, &self.library_version);
        put_list(out, &self.channels);
        put_list(out, &self.patterns);
        put_list(out, &self.shard_channels);
        put_list(out, &self.prefixes);
        put_number(out, self.redirect);
        put_list(out, &self.queued);
        put_number(out, self.blocked.is_some().into());
        if let Some(blocked) = &self.blocked {
            put_string(out, &blocked.request);
            put_number(out, blocked.timeout.is_some().into());
            put_number(out, blocked.timeout.unwrap_or(0));
            put_number(out, blocked.rank);
        }
        put_number(out, self.history);
        put_number(out, self.write_offset);
        for count in self.confirmations {
            put_number(out, count);
        }
        bytes
    }

    /// Reverses [`Self::encode`].
    ///
    /// # Errors
    /// Fails if `bytes` are not exactly one state.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let mut fields = Reader(bytes);
        let state = Self {
            id: fields.number()?,
            flags: ClientFlags::from_bits(fields.number()?).ok_or(Error::Malformed)?,
            address: fields.text()?,
            local_address: fields.text()?,
            age: fields.number()?,
            certified_names: fields.list()?,
            user: fields.string()?,
            password: fields.list()?.pop(),
            database: fields.size()?,
            name: fields.string()?,
            library_name: fields.string()?,
            library_version: fields.string()?,
            channels: fields.list()?,
            patterns: fields.list()?,
            shard_channels: fields.list()?,
            prefixes: fields.list()?,
            redirect: fields.number()?,
            queued: fields.list()?,
            blocked: match fields.flag()? {
                true => Some(BlockedCommand {
                    request: fields.string()?,
                    timeout: fields.flag()?.then_some(fields.number()?),
                    rank: fields.number()?,
                }),
                false => None,
            },
            history: fields.number()?,
            write_offset: fields.number()?,
            confirmations: [fields.number()?, fields.number()?, fields.number()?],
        };
        fields.finish()?;
        Ok(state)
    }
}

/// Omits the password and the user's data.
impl fmt::Debug for ClientState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientState")
            .field("id", &self.id)
            .field("flags", &self.flags)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}
