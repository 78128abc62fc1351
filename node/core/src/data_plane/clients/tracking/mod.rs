//! Client-side caching: telling clients which of the keys they have read are no longer what they were.
//!
//! A client that tracks is remembered with every key it reads; the first change of that key makes one message, and the
//! key is forgotten. In the broadcasting mode nothing is remembered: the client names prefixes, and hears of every
//! changed key that begins with one of them.

mod commands;
mod prefixes;

use std::collections::{BTreeMap, BTreeSet};

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_keyspace::{KeyName, Keyspace};
use shoal_resp::{Args, ReplyWriter, Version};

use super::Clients;
use super::session::{Flags, Session};
use crate::data_plane::ClientId;
use crate::data_plane::outbox::Outbox;
use prefixes::Prefixes;

pub(crate) use commands::{caching, getredir, tracking, trackinginfo};

/// Where clients listen that do not speak RESP3.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// What a client that tracks wants.
#[derive(Debug)]
pub(crate) struct ClientTracking {
    mode: Mode,
    /// The client that gets the messages in its place: its number and its session.
    redirect: Option<(u64, ClientId)>,
    /// `NOLOOP`: it does not want to hear of what it changed itself.
    no_loop: bool,
    /// `CLIENT CACHING` came: the next command is treated otherwise than the rest.
    caching: bool,
    /// The session that gets the messages is gone.
    broken: bool,
}

/// Which keys it wants to hear of.
#[derive(Debug)]
enum Mode {
    /// Those that it reads.
    Read,
    /// Those that a command reads that follows `CLIENT CACHING YES`.
    OptIn,
    /// Those that it reads, unless `CLIENT CACHING NO` stands before it.
    OptOut,
    /// All that begin with one of these.
    Broadcast(Prefixes),
}

impl ClientTracking {
    /// Whether the keys that the command at hand reads are to be remembered.
    const fn remembers(&self) -> bool {
        match self.mode {
            Mode::Read => true,
            Mode::OptIn => self.caching,
            Mode::OptOut => !self.caching,
            Mode::Broadcast(_) => false,
        }
    }

    pub(crate) const fn broadcasts(&self) -> bool {
        matches!(self.mode, Mode::Broadcast(_))
    }

    pub(crate) const fn is_broken(&self) -> bool {
        self.broken
    }

    /// The number of the client that gets the messages. Zero: itself.
    pub(crate) fn redirect_number(&self) -> i64 {
        self.redirect
            .map_or(0, |(number, _)| i64::try_from(number).unwrap_or(i64::MAX))
    }

    pub(crate) fn memory(&self) -> usize {
        let prefixes = match &self.mode {
            Mode::Broadcast(prefixes) => prefixes.memory(),
            _ => 0,
        };
        size_of::<Self>() + prefixes
    }
}

/// The clients that track, and those that listen to prefixes. Which client has read which keys is remembered by the keyspace.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    /// Clients that track, in whatever mode.
    clients: BTreeSet<ClientId>,
    /// The clients with which keys were remembered, whether they still track or not.
    readers: BTreeSet<ClientId>,
    /// Some of them ended since the last walk through the remembered keys began.
    left: bool,
    /// Such a walk is under way.
    walking: bool,
    prefixes: BTreeMap<Vec<u8>, Prefix>,
    /// Those under which something changed in this turn.
    disturbed: BTreeSet<Vec<u8>>,
}

/// A prefix that clients listen to.
#[derive(Debug, Default)]
struct Prefix {
    clients: BTreeSet<ClientId>,
    /// The keys that changed in this turn.
    changed: BTreeMap<Vec<u8>, Change>,
}

/// What became of a key last.
#[derive(Clone, Copy, Debug)]
struct Change {
    /// The client that did it.
    author: Option<ClientId>,
    /// It was evicted.
    evicted: bool,
}

impl Tracking {
    /// How many clients track.
    pub(crate) fn clients(&self) -> usize {
        self.clients.len()
    }

    /// How many prefixes are listened to.
    pub(crate) fn prefixes(&self) -> usize {
        self.prefixes.len()
    }

    /// Returns `true` if [`Self::send_broadcasts`] has invalidations to send.
    pub(crate) fn has_broadcasts(&self) -> bool {
        !self.disturbed.is_empty()
    }

    /// A client tracks from now on, or otherwise than before. `prefixes` are new ones.
    fn start(
        &mut self,
        session: &mut Session,
        wanted: ClientTracking,
        prefixes: Vec<Vec<u8>>,
        keyspace: &mut Keyspace,
    ) {
        let client = session.id;
        let remembered = matches!(wanted.mode, Mode::Read);
        session.flags.insert(Flags::TRACKING);
        session.flags.set(Flags::REMEMBERED, remembered);
        if !wanted.broadcasts() {
            self.readers.insert(client);
        }
        self.clients.insert(client);
        session.tracking = Some(Box::new(wanted));
        for prefix in prefixes {
            let state = self.prefixes.entry(prefix).or_default();
            state.clients.insert(client);
            keyspace.attend_everything(true);
        }
    }

    /// A client does not track any more. Keys that it has read are forgotten when they change.
    pub(crate) fn forget(
        &mut self,
        client: ClientId,
        tracking: &ClientTracking,
        keyspace: &mut Keyspace,
    ) {
        self.clients.remove(&client);
        let Mode::Broadcast(prefixes) = &tracking.mode else {
            return;
        };
        for prefix in prefixes.iter() {
            if let Some(state) = self.prefixes.get_mut(prefix) {
                state.clients.remove(&client);
                if state.clients.is_empty() {
                    self.prefixes.remove(prefix);
                }
            }
        }
        if self.prefixes.is_empty() {
            keyspace.attend_everything(false);
        }
    }

    /// The connection of a client ended.
    pub(crate) fn forget_reader(&mut self, client: ClientId) {
        self.left |= self.readers.remove(&client);
    }

    /// Forgets some of what was remembered for connections that ended.
    pub(crate) fn forget_gone_readers(&mut self, keyspace: &mut Keyspace) {
        /// So many places of the table are looked at in less than a millisecond.
        const PLACES_PER_TURN: usize = 50_000;
        if core::mem::take(&mut self.left) || self.walking {
            let is_there = |reader| self.readers.contains(&ClientId::from_u64(reader));
            self.walking = keyspace.forget_gone_readers(PLACES_PER_TURN, is_there);
        }
    }

    /// A key changed. `author`: the client whose command did it.
    pub(crate) fn invalidate(
        &mut self,
        name: &KeyName,
        author: Option<ClientId>,
        clients: &mut Clients,
        keyspace: &mut Keyspace,
        outbox: &mut Outbox,
    ) {
        let evicted = clients.echo.sounds();
        for (prefix, state) in &mut self.prefixes {
            if name.key.starts_with(prefix) {
                if state.changed.is_empty() {
                    self.disturbed.insert(prefix.clone());
                }
                let change = Change { author, evicted };
                state.changed.insert(name.key.clone(), change);
            }
        }
        tell_readers(name, author, clients, keyspace, outbox);
    }

    /// Whole databases went: nothing that any client remembers is as it was.
    pub(crate) fn invalidate_everything(
        &self,
        clients: &mut Clients,
        keyspace: &mut Keyspace,
        outbox: &mut Outbox,
    ) {
        keyspace.forget_all_copies();
        for &client in &self.clients {
            send(client, clients, outbox, |reply| reply.null());
        }
    }

    /// At the end of a turn: what changed under each prefix, in one message per listener.
    pub(crate) fn send_broadcasts(&mut self, clients: &mut Clients, outbox: &mut Outbox) {
        for prefix in core::mem::take(&mut self.disturbed) {
            let Some(state) = self.prefixes.get_mut(&prefix) else {
                continue;
            };
            let changed = core::mem::take(&mut state.changed);
            for &listener in &state.clients {
                let session = clients.get(listener);
                let tracking = session.and_then(|session| session.tracking.as_ref());
                let no_loop = tracking.is_some_and(|tracking| tracking.no_loop);
                let mut keys: Vec<&[u8]> = Vec::with_capacity(changed.len());
                let (mut evicted, mut all) = (0, 0);
                for (key, change) in &changed {
                    if !(no_loop && change.author == Some(listener)) {
                        keys.push(key);
                        all += key.len() as u64;
                        evicted += if change.evicted { key.len() as u64 } else { 0 };
                    }
                }
                if !keys.is_empty() {
                    clients.echo.sound((evicted > 0).then_some((evicted, all)));
                    send_invalid(listener, &keys, clients, outbox);
                    clients.echo.sound(None);
                }
            }
        }
    }
}

impl Session {
    /// `CLIENT CACHING` holds for one command, or for a transaction.
    #[inline]
    pub(crate) fn forget_caching(&mut self) {
        if let Some(tracking) = &mut self.tracking
            && !self.flags.contains(Flags::MULTI)
            && !self
                .last_command
                .is_some_and(|spec| attributes(spec).contains(Attributes::KEEPS_CACHING))
        {
            tracking.caching = false;
        }
    }

    /// Whether the keys that this command has read are to be remembered with this client.
    pub(crate) fn remembers_keys_of(&self, spec: &CommandSpec) -> bool {
        self.flags.contains(Flags::TRACKING)
            && spec.flags.contains(CommandFlags::READONLY)
            && !spec.flags.contains(CommandFlags::PUBSUB)
            && self.tracking.as_ref().is_some_and(|it| it.remembers())
    }
}

/// Remembers a client with the keys that a command has read.
pub(crate) fn remember_keys(
    client: ClientId,
    db: usize,
    spec: &CommandSpec,
    args: Args<'_>,
    keyspace: &mut Keyspace,
) {
    for position in spec.keys(args) {
        keyspace.remember_copy(db, position.key, client.to_u64());
    }
}

/// More keys than `max` are not remembered: readers of some are told as if these had changed.
pub(crate) fn limit_remembered_keys(
    max: usize,
    clients: &mut Clients,
    keyspace: &mut Keyspace,
    outbox: &mut Outbox,
) {
    while max > 0
        && keyspace.copy_counts().keys > max
        && let Some(name) = keyspace.next_copied()
    {
        tell_readers(&name, None, clients, keyspace, outbox);
    }
}

/// Tells the clients that have read a key that it is not what it was.
fn tell_readers(
    name: &KeyName,
    author: Option<ClientId>,
    clients: &mut Clients,
    keyspace: &mut Keyspace,
    outbox: &mut Outbox,
) {
    let readers = keyspace.forget_copies(name.db, &name.key);
    // Some may be gone, or have stopped tracking.
    for reader in readers.iter().map(ClientId::from_u64) {
        let session = clients.get(reader);
        let Some(tracking) = session.and_then(|session| session.tracking.as_ref()) else {
            continue;
        };
        let is_author = author == Some(reader);
        if !(tracking.broadcasts() || tracking.no_loop && is_author) {
            send_invalid(reader, &[&name.key], clients, outbox);
        }
    }
}

fn send_invalid(client: ClientId, keys: &[&[u8]], clients: &mut Clients, outbox: &mut Outbox) {
    send(client, clients, outbox, |reply| {
        reply.array(keys.len());
        for key in keys {
            reply.bulk(key);
        }
    });
}

/// Sends a message to a client, or to the one that listens in its place.
fn send(
    client: ClientId,
    clients: &mut Clients,
    outbox: &mut Outbox,
    write: impl FnOnce(&mut ReplyWriter<'_>),
) {
    let session = clients.get(client);
    let Some(tracking) = session.and_then(|session| session.tracking.as_ref()) else {
        return;
    };
    let redirect = tracking.redirect;
    let target = redirect.map_or(client, |(_, target)| target);
    let Some(session) = clients.get(target).filter(|it| !it.is_closing()) else {
        return note_broken_redirect(client, clients, outbox);
    };
    let subscribed = session.flags.contains(Flags::SUBSCRIBED);
    let is_new = session.version == Version::Resp3;
    if !is_new && (redirect.is_none() || !subscribed) {
        return;
    }
    clients.push(target, outbox, |message| {
        if is_new {
            message.push(2);
            message.bulk(b"invalidate");
        } else {
            message.push(3);
            message.bulk(b"message");
            message.bulk(CHANNEL);
        }
        write(message);
    });
}

/// The client that was to get the messages is gone.
fn note_broken_redirect(client: ClientId, clients: &mut Clients, outbox: &mut Outbox) {
    let Some(session) = clients.get_mut(client) else {
        return;
    };
    let is_new = session.version == Version::Resp3;
    let Some(tracking) = &mut session.tracking else {
        return;
    };
    tracking.broken = true;
    let number = tracking.redirect_number();
    if is_new {
        clients.push(client, outbox, |message| {
            message.push(2);
            message.bulk(b"tracking-redir-broken");
            message.integer(number);
        });
    }
}
