//! Client-side caching: sends invalidation messages for changed keys.
//!
//! In the default mode, each key that a client reads is recorded. The first change to the key sends
//! one invalidation and removes the record. In broadcast mode, no keys are recorded, and the client
//! is notified of every changed key that matches one of its prefixes.

pub(crate) mod commands;
mod portable;
mod prefixes;

use std::collections::{BTreeMap, BTreeSet};

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_keyspace::{KeyName, Keyspace};
use shoal_resp::{ReplyWriter, Version};

use super::leaving_keys::LeavingKeys;
use super::{Clients, Flags, Session};
use crate::data_plane::base::{ClientId, Outbox};
use prefixes::Prefixes;

/// The Pub/Sub channel on which RESP2 clients receive invalidations.
const CHANNEL: &[u8] = b"__redis__:invalidate";
/// The memory that the table of tracked keys may use in any budget.
const TABLE_BYTES_MIN: u64 = 64 * 1024;

/// The tracking settings of one client.
#[derive(Debug)]
pub(crate) struct ClientTracking {
    mode: Mode,
    /// The client that receives the invalidations (`REDIRECT`). The `u64` is the number that
    /// `CLIENT ID` returns for that client.
    redirect: Option<(u64, ClientId)>,
    /// `NOLOOP`: suppress invalidations for the client's own writes.
    no_loop: bool,
    /// Whether `CLIENT CACHING` was sent, which opts the next command in to or out of tracking.
    caching: bool,
    /// Whether the redirect target has disconnected.
    broken: bool,
}

/// The set of keys that a client tracks.
#[derive(Debug)]
enum Mode {
    /// The default mode: tracks all keys that the client reads.
    Read,
    /// `OPTIN`: tracks only the keys read by the command that follows `CLIENT CACHING YES`.
    OptIn,
    /// All keys that the client reads, except in the command after `CLIENT CACHING NO`.
    OptOut,
    /// All keys that match one of the prefixes.
    Broadcast(Prefixes),
}

impl ClientTracking {
    /// Returns whether the keys that the current command reads must be recorded.
    const fn tracks_current_reads(&self) -> bool {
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

    /// Returns the `CLIENT ID` of the redirect target, or zero if there is none.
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

/// The clients that use `CLIENT TRACKING`, and their `BCAST` prefixes. The table of tracked keys is
/// stored in the keyspace.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    /// The bytes that the memory budget leaves to the table of tracked keys.
    pub(crate) memory_max: Option<u64>,
    /// Clients with tracking enabled, in any mode.
    clients: BTreeSet<ClientId>,
    /// The connected clients that may have entries in the table of tracked keys. Entries are
    /// removed lazily, so this includes clients that have disabled tracking.
    readers: BTreeSet<ClientId>,
    /// Whether a tracking client has disconnected since the last cleanup. Its entries may still be
    /// in the table of tracked keys.
    reader_disconnected: bool,
    /// Whether a scan is in progress that removes disconnected clients from the table of tracked
    /// keys.
    scanning: bool,
    prefixes: BTreeMap<Vec<u8>, Prefix>,
    /// The prefixes that have pending invalidations.
    dirty_prefixes: BTreeSet<Vec<u8>>,
}

/// The state of one broadcast prefix.
#[derive(Debug, Default)]
struct Prefix {
    clients: BTreeSet<ClientId>,
    /// The keys that have changed since the last broadcast, each with its database.
    changed: BTreeMap<(Vec<u8>, usize), Change>,
}

/// The most recent change to a key.
#[derive(Clone, Copy, Debug)]
struct Change {
    /// The client that changed the key.
    author: Option<ClientId>,
    /// Whether the change was an eviction.
    evicted: bool,
}

impl Tracking {
    /// Returns the size that the table may keep, if it gives up at most `step` bytes now.
    pub(super) fn memory_goal(&self, keyspace: &Keyspace, step: u64) -> Option<u64> {
        let max = self.memory_max?.max(TABLE_BYTES_MIN);
        Some(max.max((keyspace.tracking_memory_bound() as u64).saturating_sub(step)))
    }

    /// Returns the number of clients with tracking enabled.
    pub(crate) fn clients(&self) -> usize {
        self.clients.len()
    }

    /// Returns the number of broadcast prefixes.
    pub(crate) fn prefixes(&self) -> usize {
        self.prefixes.len()
    }

    /// Returns `true` if [`Self::send_broadcasts`] has invalidations to send.
    pub(crate) fn has_broadcasts(&self) -> bool {
        !self.dirty_prefixes.is_empty()
    }

    /// Enables tracking for a client or changes its settings. `prefixes` lists only the `BCAST`
    /// prefixes to add.
    fn start(
        &mut self,
        session: &mut Session,
        settings: ClientTracking,
        prefixes: Vec<Vec<u8>>,
        keyspace: &mut Keyspace,
    ) {
        let client = session.id;
        let remembered = matches!(settings.mode, Mode::Read);
        session.flags.insert(Flags::TRACKING);
        if session.flags.contains(Flags::SENTINEL) {
            // The Sentinel port has no keys, and invalidations would reveal those of the data port.
            session.tracking = Some(Box::new(settings));
            return;
        }
        session.flags.set(Flags::TRACKS_READS, remembered);
        if !settings.broadcasts() {
            self.readers.insert(client);
        }
        self.clients.insert(client);
        session.tracking = Some(Box::new(settings));
        for prefix in prefixes {
            let state = self.prefixes.entry(prefix).or_default();
            state.clients.insert(client);
            keyspace.set_report_all_changes(true);
        }
    }

    /// Disables tracking for a client. Its tracked keys are removed lazily when they change.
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
            keyspace.set_report_all_changes(false);
        }
    }

    /// Schedules the cleanup of a disconnected client's tracked keys.
    pub(crate) fn schedule_cleanup(&mut self, client: ClientId) {
        self.reader_disconnected |= self.readers.remove(&client);
    }

    /// Runs one step of the scan that removes the tracked keys of disconnected clients.
    pub(crate) fn clean_up_disconnected(&mut self, keyspace: &mut Keyspace) {
        /// The number of tracking table entries to scan per cron tick. Scanning this many takes
        /// less than a millisecond.
        const ENTRIES_PER_TICK: usize = 50_000;
        if core::mem::take(&mut self.reader_disconnected) || self.scanning {
            let is_connected = |reader| self.readers.contains(&ClientId::from_u64(reader));
            self.scanning = keyspace.untrack_disconnected_clients(ENTRIES_PER_TICK, is_connected);
        }
    }

    /// Invalidates a changed key. `author` is the client that changed it.
    pub(crate) fn invalidate(
        &mut self,
        name: &KeyName,
        author: Option<ClientId>,
        clients: &mut Clients,
        keyspace: &mut Keyspace,
        outbox: &mut Outbox,
    ) {
        let evicted = clients.eviction_output.is_active();
        for (prefix, state) in &mut self.prefixes {
            if name.key.starts_with(prefix) {
                if state.changed.is_empty() {
                    self.dirty_prefixes.insert(prefix.clone());
                }
                let change = Change { author, evicted };
                state.changed.insert((name.key.clone(), name.db), change);
            }
        }
        invalidate_readers(name, author, clients, keyspace, outbox);
    }

    /// Invalidates all keys for all tracking clients, after a database flush.
    pub(crate) fn invalidate_everything(
        &self,
        clients: &mut Clients,
        keyspace: &mut Keyspace,
        outbox: &mut Outbox,
    ) {
        keyspace.clear_tracking();
        for &client in &self.clients {
            send(client, clients, outbox, |reply| reply.null());
        }
    }

    /// Invalidates the keys that leave this shard. A client in broadcast mode may have cached any
    /// of them, so its whole cache is invalidated.
    pub(super) fn invalidate_leaving(
        &self,
        keys: &LeavingKeys,
        clients: &mut Clients,
        keyspace: &mut Keyspace,
        outbox: &mut Outbox,
    ) {
        for name in keyspace.tracked_keys(|db, key| keys.contains(db, key, keyspace)) {
            invalidate_readers(&name, None, clients, keyspace, outbox);
        }
        let listeners = self.prefixes.values().flat_map(|prefix| &prefix.clients);
        for &client in listeners.collect::<BTreeSet<_>>() {
            send(client, clients, outbox, |reply| reply.null());
        }
    }

    /// Sends the pending broadcast invalidations, in one message per prefix and client.
    pub(crate) fn send_broadcasts(&mut self, clients: &mut Clients, outbox: &mut Outbox) {
        for prefix in core::mem::take(&mut self.dirty_prefixes) {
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
                let visibility = clients.visibility(listener);
                for ((key, db), change) in &changed {
                    let is_own = no_loop && change.author == Some(listener);
                    // An invalidation names no database.
                    let is_repeated = keys.last() == Some(&key.as_slice());
                    if !is_own && !is_repeated && visibility.has_key(*db, key) {
                        keys.push(key);
                        all += key.len() as u64;
                        evicted += if change.evicted { key.len() as u64 } else { 0 };
                    }
                }
                if !keys.is_empty() {
                    clients
                        .eviction_output
                        .set_share((evicted > 0).then_some((evicted, all)));
                    send_invalidation(listener, &keys, clients, outbox);
                    clients.eviction_output.set_share(None);
                }
            }
        }
    }
}

impl Session {
    /// Clears `CLIENT CACHING`, which applies to one command or one transaction.
    #[inline]
    pub(crate) fn clear_caching_flag(&mut self) {
        if let Some(tracking) = &mut self.tracking
            && !self.flags.contains(Flags::MULTI)
            && !self
                .last_command
                .is_some_and(|spec| attributes(spec).contains(Attributes::KEEPS_CACHING))
        {
            tracking.caching = false;
        }
    }

    /// Returns whether the keys that this command reads must be tracked for this client.
    pub(crate) fn tracks_keys_of(&self, spec: &CommandSpec) -> bool {
        self.flags.contains(Flags::TRACKING)
            && spec.flags.contains(CommandFlags::READONLY)
            && !spec.flags.contains(CommandFlags::PUBSUB)
            && self
                .tracking
                .as_ref()
                .is_some_and(|it| it.tracks_current_reads())
    }
}

/// Invalidates tracked keys until at most `keys` remain, unless that is zero, and they need at most
/// `bytes`.
pub(crate) fn limit_tracked_keys(
    keys: usize,
    bytes: Option<u64>,
    clients: &mut Clients,
    keyspace: &mut Keyspace,
    outbox: &mut Outbox,
) {
    while ((keys > 0 && keyspace.tracking_stats().keys > keys)
        || bytes.is_some_and(|max| keyspace.tracking_memory_bound() as u64 > max))
        && let Some(name) = keyspace.next_tracked_key()
    {
        invalidate_readers(&name, None, clients, keyspace, outbox);
    }
}

/// Sends an invalidation to the clients that have read a key, and stops tracking the key.
fn invalidate_readers(
    name: &KeyName,
    author: Option<ClientId>,
    clients: &mut Clients,
    keyspace: &mut Keyspace,
    outbox: &mut Outbox,
) {
    let readers = keyspace.untrack_key(name.db, &name.key);
    // Skip clients that have disconnected or disabled tracking since they read the key.
    for reader in readers.iter().map(ClientId::from_u64) {
        let session = clients.get(reader);
        let Some(tracking) = session.and_then(|session| session.tracking.as_ref()) else {
            continue;
        };
        let is_author = author == Some(reader);
        if !(tracking.broadcasts() || tracking.no_loop && is_author) {
            send_invalidation(reader, &[&name.key], clients, outbox);
        }
    }
}

fn send_invalidation(client: ClientId, keys: &[&[u8]], clients: &mut Clients, outbox: &mut Outbox) {
    send(client, clients, outbox, |reply| {
        reply.array(keys.len());
        for key in keys {
            reply.bulk(key);
        }
    });
}

/// Sends an invalidation message to a client or to its redirect target.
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
    let mut redirect = tracking.redirect;
    if let Some((number, ClientId::REPLAY)) = redirect.filter(|_| !tracking.broken) {
        redirect = clients.find_redirect(client, number).or(redirect);
    }
    let target = redirect.map_or(client, |(_, target)| target);
    let Some(session) = clients.get(target).filter(|it| !it.is_closing()) else {
        return mark_redirect_broken(client, clients, outbox);
    };
    let subscribed = session.flags.contains(Flags::SUBSCRIBED);
    let is_resp3 = session.version == Version::Resp3;
    if !is_resp3 && (redirect.is_none() || !subscribed) {
        return;
    }
    clients.push(target, outbox, |message| {
        if is_resp3 {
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

/// Records that a client's redirect target has disconnected, and notifies a RESP3 client.
fn mark_redirect_broken(client: ClientId, clients: &mut Clients, outbox: &mut Outbox) {
    let Some(session) = clients.get_mut(client) else {
        return;
    };
    let is_resp3 = session.version == Version::Resp3;
    let Some(tracking) = &mut session.tracking else {
        return;
    };
    tracking.broken = true;
    let number = tracking.redirect_number();
    if is_resp3 {
        clients.push(client, outbox, |message| {
            message.push(2);
            message.bulk(b"tracking-redir-broken");
            message.integer(number);
        });
    }
}
