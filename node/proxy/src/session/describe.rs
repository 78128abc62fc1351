//! A session's line of `CLIENT LIST`.

use core::net::SocketAddr;

use shoal_commands::clients::{ClientFlags, ClientInfo};
use shoal_resp::Version;

use super::Session;
use crate::commands::Traffic;
use crate::context::Context;
use crate::profile::Setting;

/// The address that Redis shows if it cannot determine one.
const UNKNOWN_ADDRESS: &str = "?:0";

impl Session {
    pub(crate) const fn set_local_address(&mut self, address: SocketAddr) {
        self.connection.local = Some(address);
    }

    #[inline]
    pub(crate) const fn traffic(&mut self) -> &mut Traffic {
        &mut self.connection.traffic
    }

    /// Returns the state of the client, except for its input, its idle time and its memory.
    pub(crate) fn describe(&self, cx: &Context) -> ClientInfo<'_> {
        let (connection, exchange) = (&self.connection, &self.exchange);
        let mut info = ClientInfo::default();
        info.id = connection.number;
        info.addr = connection.peer.to_string().into();
        info.local_addr = match connection.local {
            Some(address) => address.to_string().into(),
            None => UNKNOWN_ADDRESS.into(),
        };
        info.descriptor = exchange.router.client.index() + 8;
        [info.name, info.lib_name, info.lib_version] =
            connection.labels.each_ref().map(Vec::as_slice);
        info.age_seconds = cx.now.since(connection.connected_at).as_secs();
        info.flags = self.flags(cx);
        info.follows_redirects = connection.follows_redirects;
        info.db = exchange.router.database();
        if let Some(subscriptions) = &self.subscriptions {
            [info.channels, info.patterns, info.shard_channels] = subscriptions.counts();
        }
        info.queued = self.transactions.queued();
        info.watched_keys = self.transactions.watched_keys();
        info.arguments_len = exchange.job.requests.len();
        info.transaction_memory = self.transactions.memory();
        info.output_capacity = exchange.output.capacity();
        info.output_len = exchange.output.len();
        info.last_command = connection.last_command.map(|command| command.name);
        info.user = &connection.user;
        info.redirect = exchange.router.is_tracking().then_some(0);
        info.is_resp3 = exchange.router.version() == Version::Resp3;
        info.bytes_received = connection.traffic.bytes_received;
        info.bytes_sent = connection.traffic.bytes_sent;
        // As on a node, the command in progress does not count yet.
        let in_progress = u64::from(!self.is_idle());
        info.commands = connection.traffic.commands.saturating_sub(in_progress);
        info
    }

    fn flags(&self, cx: &Context) -> ClientFlags {
        let router = &self.exchange.router;
        let profile = router.profile(cx);
        let mut flags = ClientFlags::empty();
        flags.set(ClientFlags::SUBSCRIBED, self.is_subscribed());
        flags.set(ClientFlags::MULTI, self.transactions.is_open());
        flags.set(ClientFlags::BLOCKED, self.is_blocking());
        flags.set(ClientFlags::TRACKING, router.is_tracking());
        flags.set(ClientFlags::TRACKING_BROADCAST, self.tracking.is_broadcast);
        flags.set(ClientFlags::READONLY, profile.reads_replicas);
        flags.set(ClientFlags::NO_EVICT, profile.is_on(Setting::NoEvict));
        flags.set(ClientFlags::NO_TOUCH, profile.is_on(Setting::NoTouch));
        flags
    }
}
