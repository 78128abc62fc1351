//! The connections that are logged in as `shoal-node`, or are admitted only to do so.

use core::net::IpAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use shoal_acl::{NodeClaim, NodeLogin};
use shoal_config::{Config, options};
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, Group, attributes};
use shoal_resp::Args;
use shoal_slots::Instant;

use super::Flags;
use crate::data_plane::base::{ClientId, MAY_WRITE, PeerInfo, is_word};

/// The number of connections beyond `maxclients` that only nodes may use.
pub(crate) const RESERVED_CONNECTIONS: usize = 32;
/// The time that a provisional connection has for the login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The accepted credentials, and the connections that depend on them.
#[derive(Debug, Default)]
pub(crate) struct NodeLogins {
    /// The credentials of `cluster-auth-secret`, and then those of `cluster-auth-other-secret`.
    accepted: Vec<NodeLogin>,
    announced_ip: Option<IpAddr>,
    /// The credentials with which each connection last logged in.
    used: BTreeMap<ClientId, NodeLogin>,
    /// The connections that `maxclients` or protected mode forbids unless they log in as nodes,
    /// each with its error and its deadline.
    provisional: BTreeMap<ClientId, (&'static str, Instant)>,
}

impl NodeLogins {
    pub(super) fn reconfigure(&mut self, config: &Config) {
        let keys = [
            options::CLUSTER_AUTH_SECRET,
            options::CLUSTER_AUTH_OTHER_SECRET,
        ];
        let secrets = keys.into_iter().filter_map(|key| config.read(key));
        self.accepted = secrets.map(|secret| NodeLogin::new(&secret)).collect();
        let announced = config.read(options::CLUSTER_ANNOUNCE_IP);
        self.announced_ip = announced.and_then(|ip| ip.parse().ok());
    }

    /// Returns the accepted credentials that have signed `claim`.
    pub(crate) fn signer(&self, claim: NodeClaim<'_>, signature: &[u8]) -> Option<&NodeLogin> {
        self.accepted.iter().find(|it| it.verify(claim, signature))
    }

    /// Returns the addresses under which `peer` can have reached this node.
    pub(crate) fn own_ips(&self, peer: &PeerInfo) -> impl Iterator<Item = IpAddr> {
        let local = peer.local_ip().parse::<IpAddr>().ok();
        let ips = local.into_iter().chain(self.announced_ip);
        ips.map(|ip| ip.to_canonical())
    }

    /// Returns whether `password` logs the client in as a node, and records the login.
    pub(super) fn log_in(&mut self, client: ClientId, peer: &PeerInfo, password: &[u8]) -> bool {
        let login = (self.own_ips(peer).map(Some).chain([None]))
            .find_map(|ip| self.signer(NodeClaim::Password(ip), password));
        let Some(login) = login.cloned() else {
            return false;
        };
        self.used.insert(client, login);
        self.provisional.remove(&client);
        true
    }

    /// Returns the clients whose secret is no longer accepted, and forgets their logins.
    pub(super) fn take_revoked(&mut self) -> Vec<ClientId> {
        let revoked = self
            .used
            .extract_if(.., |_, it| !self.accepted.contains(it));
        revoked.map(|(client, _)| client).collect()
    }

    /// Restricts a new connection to the login. Anything else is answered with `error`.
    pub(crate) fn add_provisional(&mut self, client: ClientId, error: &'static str, now: Instant) {
        self.provisional
            .insert(client, (error, now + LOGIN_TIMEOUT));
    }

    /// Returns the error for a provisional connection, or `None` for any other.
    pub(super) fn provisional_error(&self, client: ClientId) -> Option<&'static str> {
        self.provisional.get(&client).map(|(error, _)| *error)
    }

    /// Returns the provisional connections whose time is up.
    pub(super) fn overdue(&self, now: Instant) -> Vec<ClientId> {
        let all = self.provisional.iter();
        let overdue = all.filter(|(_, (_, deadline))| *deadline <= now);
        overdue.map(|(client, _)| *client).collect()
    }

    /// Forgets a closed connection. Returns whether it was still provisional.
    pub(crate) fn handle_closed(&mut self, client: ClientId) -> bool {
        self.used.remove(&client);
        self.provisional.remove(&client).is_some()
    }
}

/// Returns whether a request is `CLUSTER IDENTIFY`, or `AUTH` or `HELLO` with the user of nodes.
pub(crate) fn is_node_login(spec: &CommandSpec, args: Args<'_>) -> bool {
    let is_user = |index| args.get(index) == Some(NodeLogin::USER.as_bytes());
    let has = |attribute| attributes(spec).contains(attribute);
    let is_auth = || has(Attributes::SECRET_ARGS) && args.len() == 3 && is_user(1);
    let is_hello = || {
        has(Attributes::SECRET_HELLO_OPTIONS)
            && args.get(2).is_some_and(|arg| is_word(arg, "auth"))
            && is_user(3)
            // A second `AUTH` option would replace the first.
            && (args.iter().skip(5).step_by(2)).all(|option| is_word(option, "setname"))
    };
    spec.flags.contains(CommandFlags::NO_AUTH)
        && (spec.group == Group::Cluster || is_auth() || is_hello())
}

/// Returns whether a command is of the kind with which managers poll the nodes. Such commands and
/// their errors appear in no statistics, slow log or `MONITOR` output.
#[inline]
pub(crate) fn is_management_traffic(caller: Flags, spec: &CommandSpec) -> bool {
    caller & (Flags::NODE | Flags::REPLICA) == Flags::NODE
        && matches!(
            spec.group,
            Group::Cluster | Group::Connection | Group::Server
        )
        && !spec.flags.intersects(MAY_WRITE)
}
