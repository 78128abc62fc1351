//! Client connections, their input and their output.

use core::time::Duration;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use shoal_acl::{Policy, User};
use shoal_relay::Ending;
use shoal_slots::Now;

#[cfg(doc)]
use crate::DataEvent;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, ClientInput, PeerInfo, Rejected};
use crate::data_plane::clients::node_logins::RESERVED_CONNECTIONS;
use crate::data_plane::clients::room::SMALL;
use crate::data_plane::clients::{Flags, key_of, reserve};
use crate::data_plane::commands::sentinel::inherit_login;
use crate::data_plane::execution::{process_input, process_inputs, turns};
use crate::data_plane::gate::Input;
use crate::data_plane::services::{next_output, note_forwarded, note_written, reconcile_clients};
use crate::data_plane::workflows::{run_call, run_input_call, submit};

impl DataPlane {
    /// Registers a new client connection.
    ///
    /// # Errors
    /// Returns [`Rejected`] if `maxclients` is reached or protected mode forbids the peer. A
    /// managed node accepts such a connection for the moment, in case it logs in as a node.
    pub fn connect(&mut self, now: Now, peer: PeerInfo) -> Result<ClientId, Rejected> {
        let users = self.registry.access.users();
        let (user, has_password) = (Arc::clone(users.default_user()), users.must_authenticate());
        let mut flags = Flags::empty();
        flags.set(Flags::STANDALONE, self.env.settings.has_sentinel_port);
        let client = self.admit(now, peer, &user, has_password, flags)?;
        (self.registry.access).check_implicit_login(&mut self.clients, client);
        Ok(client)
    }

    /// Like [`Self::connect`], but accepts a few connections beyond `maxclients`, with which an
    /// operator can inspect the node and make room. Such a connection gets the error of `maxclients`
    /// at its first command that is not administrative, or when it stays silent.
    ///
    /// # Errors
    /// Returns [`Rejected`] if protected mode forbids the peer, or nodes occupy the reserve.
    pub fn connect_with_reserve(&mut self, now: Now, peer: PeerInfo) -> Result<ClientId, Rejected> {
        self.outbox.now = now;
        let (users, settings) = (self.registry.access.users(), &self.env.settings);
        if self.clients.len() < settings.clients_max
            || settings
                .check_protected_mode(users.must_authenticate(), &peer)
                .is_err()
            || !self.clients.make_room_in_reserve(&mut self.outbox)
        {
            return self.connect(now, peer);
        }
        let client = self.clients.connect(peer, users.default_user(), now);
        let is_standalone = settings.has_sentinel_port;
        self.clients
            .set_flag(client, Flags::STANDALONE, is_standalone);
        (self.registry.access).check_implicit_login(&mut self.clients, client);
        self.clients.add_to_reserve(client, now.instant);
        reconcile_clients(self);
        Ok(client)
    }

    /// Registers a new connection to `sentinel-port`. The client can find the primary and subscribe
    /// to failovers as with Redis Sentinel, but has no access to the data. Apart from that, the
    /// driver serves it like a client from [`Self::connect`].
    ///
    /// # Errors
    /// Returns [`Rejected`] if `sentinel-port` is not set, `maxclients` is reached, or protected
    /// mode forbids the peer.
    pub fn connect_sentinel(&mut self, now: Now, peer: PeerInfo) -> Result<ClientId, Rejected> {
        run_call(self, now, inherit_login);
        let Some(sentinel) = &self.sentinel else {
            return Err(Rejected::because("ERR sentinel-port is not set"));
        };
        // An ACL file may leave this port open on purpose, so either password lifts protected mode.
        let users = sentinel.access.users();
        let has_password =
            users.must_authenticate() || self.registry.access.users().must_authenticate();
        let user = Arc::clone(users.default_user());
        let admitted = self.admit(now, peer, &user, has_password, Flags::SENTINEL);
        if let Some(sentinel) = &mut self.sentinel {
            sentinel.count_connection(admitted.is_ok());
        }
        admitted
    }

    /// Registers an internal client that collects metrics on behalf of `peer`. The client has all
    /// permissions. It is exempt from `maxclients`, so that a full server can still be monitored.
    ///
    /// The client's monitoring queries ignore `rename-command`, pauses and running scripts. They
    /// are not counted as commands or errors. These queries are `PING`, `INFO`, `CLUSTER INFO`,
    /// `CONFIG GET`, reads of the slow log and latency data, and the proxy's `CLUSTER SHARDS`,
    /// `CLUSTER MYID` and `CLIENT ORDERED`.
    ///
    /// # Errors
    /// Returns [`Rejected`] if protected mode forbids the peer.
    pub fn connect_internal(&mut self, now: Now, peer: PeerInfo) -> Result<ClientId, Rejected> {
        self.outbox.now = now;
        let has_password = self.registry.access.users().must_authenticate();
        (self.env.settings)
            .check_protected_mode(has_password, &peer)
            .map_err(Rejected::because)?;
        let user = Arc::new(User::default_user(Policy::default()));
        let client = self.clients.connect(peer, &user, now);
        if let Some(session) = self.clients.get_mut(client) {
            session.flags.insert(Flags::INTERNAL);
        }
        Ok(client)
    }

    /// Applies `tls-auth-clients-user` to a client from [`Self::connect`], before its first input.
    /// `names` are the values of that field in the client's verified certificate.
    pub fn authenticate_certificate(&mut self, client: ClientId, names: &[Vec<u8>]) {
        let (clients, outbox) = (&mut self.clients, &mut self.outbox);
        let access = &mut self.registry.access;
        access.authenticate_certificate(clients, client, names, outbox);
    }

    /// Creates a session with `flags`, unless `maxclients` or protected mode forbids it.
    fn admit(
        &mut self,
        now: Now,
        peer: PeerInfo,
        user: &Arc<User>,
        has_password: bool,
        flags: Flags,
    ) -> Result<ClientId, Rejected> {
        self.outbox.now = now;
        let (count, max) = (self.clients.len(), self.env.settings.clients_max);
        // While the node refuses clients, it may not know the default user's password yet.
        let is_protected = has_password || self.clients.refusal_for(flags).is_some();
        let admitted = if count >= max {
            Err(reserve::FULL)
        } else {
            (self.env.settings).check_protected_mode(is_protected, &peer)
        };
        if let Err(error) = admitted {
            if self.clients.management.is_some()
                && !flags.contains(Flags::SENTINEL)
                && count < max.saturating_add(RESERVED_CONNECTIONS)
            {
                return Ok(self.clients.connect_provisionally(peer, error, now));
            }
            self.telemetry.stats.connections_rejected += 1;
            return Err(Rejected::because(error));
        }
        self.telemetry.stats.connections_received += u64::from(!peer.is_own_proxy());
        let client = self.clients.connect(peer, user, now);
        self.clients.set_flag(client, flags, true);
        Ok(client)
    }

    /// Executes the complete requests in a client's input. [`Self::output`] returns the replies.
    pub fn handle_input(&mut self, now: Now, client: ClientId, bytes: &[u8]) {
        run_input_call(self, now, |plane| process_input(plane, client, bytes));
    }

    /// Like [`Self::handle_input`] for each of `inputs` in order, but faster, because the keys of
    /// all commands are prefetched together.
    pub fn handle_inputs(&mut self, now: Now, buffer: &[u8], inputs: &[ClientInput]) {
        run_input_call(self, now, |plane| process_inputs(plane, buffer, inputs));
    }

    /// Returns whether the last call was [`Self::handle_input`] or [`Self::handle_inputs`], and has
    /// only read keys. Apart from the replies, the driver then has nothing new to poll.
    #[must_use]
    #[inline]
    pub const fn has_only_read(&self) -> bool {
        self.schedule.has_only_read
    }

    /// Limits the time for which one client's pipeline runs in one call. By default, there is no
    /// limit. The time comes from [`Self::set_stopwatch`], and constant-time commands such as `GET`
    /// usually do not count.
    ///
    /// Beyond `budget`, the client's remaining requests wait for [`Self::handle_timeout`], which is
    /// due at once. The driver should serve the other clients first, obey
    /// [`DataEvent::PauseInput`], and call [`Self::handle_end_of_input`].
    pub fn set_turn_budget(&mut self, budget: Duration) {
        self.executor.turns.set_budget(budget);
    }

    /// Shrinks the batches and buffers that the bits of `selection` choose to about `len` bytes, for
    /// simulations with little data. Call this before any other method.
    #[doc(hidden)]
    pub fn shrink_sizes(&mut self, selection: u32, len: usize) {
        self.outbox.sizes.shrink(selection, len);
    }

    /// Reports that a client sends no more input, and executes the requests that
    /// [`Self::set_turn_budget`] has delayed. Call this before the last write to the connection,
    /// because a half-closed client still reads their replies.
    pub fn handle_end_of_input(&mut self, now: Now, client: ClientId) {
        run_call(self, now, |plane| {
            if !turns::end_input(plane, client) {
                let max = plane.env.settings.clients_max;
                (plane.clients).close_after_barrier(client, max, &mut plane.outbox);
            }
        });
    }

    /// Returns whether requests of a client are still waiting after [`Self::handle_end_of_input`],
    /// for example for memory or the disk, or their replies for an fsync, a commit or the socket.
    /// The requests run in any case. To deliver the replies, keep the connection open until
    /// [`DataEvent::Close`].
    #[must_use]
    pub fn has_delayed_requests(&self, client: ClientId) -> bool {
        let flags = self.clients.flags_of(client);
        flags.contains(Flags::INPUT_ENDED)
            && (!flags.contains(Flags::CLOSING) || self.clients.has_last_replies(client))
    }

    /// Returns whether to close a client without [delayed requests](Self::has_delayed_requests) at
    /// once. Otherwise the driver first sends the bytes that it has buffered, as for TLS.
    #[must_use]
    pub fn drops_last_output(&self, client: ClientId) -> bool {
        self.clients.drops_last_output(client)
    }

    /// Lets a driver read the rest of a large argument from a client's socket directly into the
    /// query buffer, which saves the copy that [`Self::handle_input`] makes.
    ///
    /// Calls `read` with a buffer that accepts at most the missing bytes, and returns the number of
    /// bytes that `read` appended. Returns `None` without calling `read` if the client is not in
    /// the middle of an argument of 100 KiB or more.
    ///
    /// The driver must have passed in all earlier input of the client. After appending bytes, it
    /// must call [`Self::handle_input`], if necessary with an empty slice, to enforce the limits
    /// and to execute the request.
    pub fn receive_argument(
        &mut self,
        client: ClientId,
        read: impl FnOnce(&mut dyn BufMut),
    ) -> Option<usize> {
        let session = self.clients.get_mut(client).filter(|it| !it.is_closing())?;
        let len = session.pending.as_mut()?.receive_argument(read)?;
        session.traffic.input += len as u64;
        self.telemetry.stats.net_input += len as u64;
        Some(len)
    }

    /// Returns the number of bytes missing from the argument that a client is sending, according to
    /// its length prefix. No command of the client runs until they arrive.
    #[must_use]
    pub fn missing_input_len(&self, client: ClientId) -> usize {
        (self.clients.get(client)).map_or(0, |session| session.missing_input_len())
    }

    /// Returns whether `maxmemory-rss` limits the node.
    #[must_use]
    pub const fn has_memory_budget(&self) -> bool {
        self.dataset.budget.size() > 0
    }

    /// Returns whether `maxmemory-rss` has little room left for requests. The driver should then
    /// read only a few KiB beyond [`Self::missing_input_len`] at a time, because each client holds
    /// its last read while it waits for [`DataEvent::PauseInput`] to end.
    #[must_use]
    pub const fn is_short_of_input_room(&self) -> bool {
        self.clients.room.is_short_of_input()
    }

    /// Returns the next bytes to write to a client. More may follow, so call this again after
    /// [`Self::output_written`].
    pub fn output(&self, client: ClientId) -> &[u8] {
        next_output(&self.clients, &self.replication, client)
    }

    /// Returns the pieces of a client's output that follow [`Self::output`], for a vectored write.
    /// Their bytes may be included in the count for [`Self::output_written`].
    #[inline]
    pub fn later_output(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        let is_stream = self.is_replica_client(client) && self.clients.output(client).is_none();
        let stream = is_stream.then(|| self.replication.primary.later_output(key_of(client)));
        let replies = self.clients.later_output(client).into_iter().flatten();
        replies.chain(stream.into_iter().flatten())
    }

    /// Removes and returns up to `max` bytes of a client's output, for a driver that writes on
    /// another thread. Combines [`Self::output`] and [`Self::output_written`]. Pub/Sub messages and
    /// large replies are not copied.
    pub fn take_output(&mut self, client: ClientId, max: usize) -> Option<Bytes> {
        let len = self.output(client).len().min(max);
        if len == 0 {
            return None;
        }
        let bytes = match self.clients.share_output(client) {
            Some(shared) => shared.slice(..len),
            None => Bytes::copy_from_slice(self.output(client).get(..len)?),
        };
        let is_counted =
            len >= SMALL && self.has_memory_budget() && !self.is_replica_client(client);
        let bytes = if is_counted {
            self.clients.room.count_in_flight(bytes)
        } else {
            bytes
        };
        self.output_written(client, len);
        Some(bytes)
    }

    /// Reports that the driver is buffering `len` bytes from [`Self::take_output`] because the
    /// client is not reading. These bytes count toward the client's output limits.
    pub fn report_buffered_output(&mut self, now: Now, client: ClientId, len: usize) {
        run_call(self, now, |plane| {
            plane
                .clients
                .report_buffered_output(client, len, &mut plane.outbox);
            note_forwarded(plane, client);
        });
    }

    /// Returns whether the driver must discard the client's unsent output after
    /// [`DataEvent::Close`], instead of waiting for the client to read it.
    #[must_use]
    pub fn should_discard_output(&self, client: ClientId) -> bool {
        self.clients
            .flags_of(client)
            .contains(Flags::DISCARD_OUTPUT)
    }

    /// Reports that the first `n` bytes of [`Self::output`] were written.
    pub fn output_written(&mut self, client: ClientId, n: usize) {
        note_written(self, client, n);
    }

    /// Returns `true` if `client` is a replica, whose output is the replication stream.
    #[must_use]
    pub fn is_replica_client(&self, client: ClientId) -> bool {
        self.clients.flags_of(client).contains(Flags::REPLICA)
    }

    /// Reports that a client connection has closed for any reason, including [`DataEvent::Close`].
    pub fn handle_closed(&mut self, now: Now, client: ClientId) {
        run_call(self, now, |plane| match turns::end_input(plane, client) {
            true if !plane.relays.moving.contains(&client) => {
                plane.clients.detach(client, &plane.outbox);
                (plane.relays.entry).end(client.to_u64(), Ending::Disconnected);
            }
            _ => submit(plane, Input::Closed(client)),
        });
    }
}
