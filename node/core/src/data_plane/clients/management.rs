//! The clients' part of `cluster-managed`: who may connect, and whose commands the manager has.

use core::net::IpAddr;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use shoal_acl::{NodeClaim, NodeLogin, Policy, User};
use shoal_config::{Config, options};

use super::lock_tokens::LockTokens;
use super::shared_settings::SharedSettings;
use super::{Blocked, Clients, Flags};
use crate::data_plane::base::{Call, ClientId, DataEvent, Flow, Outbox, Outcome, PeerInfo};
use crate::management::{ManagerCommand, NodeFacts, ToManager};

pub(crate) const NOT_MANAGED: &str = "ERR This node does not have 'cluster-managed yes'";

/// The state that exists only on a managed node.
#[derive(Debug)]
pub(crate) struct Management {
    /// The `LOADING` error that all clients but nodes get, if there is one.
    pub(crate) refusal: Option<String>,
    pub(crate) facts: Option<Arc<NodeFacts>>,
    pub(crate) settings: SharedSettings,
    /// The user of the connections that have [`Flags::NODE`].
    pub(crate) node_user: Arc<User>,
    /// The credentials of `cluster-auth-secret`, and then those of `cluster-auth-other-secret`.
    pub(crate) logins: Vec<NodeLogin>,
    pub(crate) lock: LockTokens,
    announced_ip: Option<IpAddr>,
    /// The connected clients that have sent a command to the manager.
    callers: BTreeSet<ClientId>,
}

impl Management {
    pub(crate) fn new() -> Self {
        let user = User::unrestricted(NodeLogin::USER.as_bytes(), Policy::default());
        Self {
            refusal: Some(loading_error("the node is starting")),
            facts: None,
            settings: SharedSettings::default(),
            node_user: Arc::new(user),
            logins: Vec::new(),
            lock: LockTokens::default(),
            announced_ip: None,
            callers: BTreeSet::new(),
        }
    }

    pub(super) fn reconfigure(&mut self, config: &Config) {
        let keys = [
            options::CLUSTER_AUTH_SECRET,
            options::CLUSTER_AUTH_OTHER_SECRET,
        ];
        let secrets = keys.into_iter().filter_map(|key| config.read(key));
        self.logins = secrets.map(|secret| NodeLogin::new(&secret)).collect();
        let announced = config.read(options::CLUSTER_ANNOUNCE_IP);
        self.announced_ip = announced.and_then(|ip| ip.parse().ok());
    }

    /// Returns the addresses under which `peer` can have reached this node.
    pub(crate) fn own_ips(&self, peer: &PeerInfo) -> impl Iterator<Item = IpAddr> {
        let local = peer.local_ip().parse::<IpAddr>().ok();
        let ips = local.into_iter().chain(self.announced_ip);
        ips.map(|ip| ip.to_canonical())
    }

    /// Returns whether `password` logs `peer` in as a node.
    pub(crate) fn accepts(&self, peer: &PeerInfo, password: &[u8]) -> bool {
        let mut claims = (self.own_ips(peer).map(Some).chain([None])).map(NodeClaim::Password);
        claims.any(|claim| self.logins.iter().any(|it| it.verify(claim, password)))
    }

    pub(super) fn send_command(&mut self, command: ManagerCommand, outbox: &mut Outbox) {
        self.callers.insert(command.client);
        outbox.push(DataEvent::Manager(ToManager::Command(command)));
    }

    /// Tells the manager of a closed connection, if it knows the client.
    pub(crate) fn handle_closed(&mut self, client: ClientId, outbox: &mut Outbox) {
        self.lock.set_token(client, 0);
        self.lock.set_acquirer(client, false);
        if self.callers.remove(&client) {
            self.settings.handle_closed(client);
            outbox.push(DataEvent::Manager(ToManager::Closed(client)));
        }
    }
}

impl Clients {
    /// Returns the error for the commands of a client with `flags`, while the node refuses them.
    pub(crate) fn refusal_for(&self, flags: Flags) -> Option<&str> {
        let refusal = self.management.as_ref()?.refusal.as_deref();
        refusal.filter(|_| !flags.intersects(NEVER_REFUSED))
    }

    /// Begins or ends the refusal of clients, and closes those that it concerns. A client that has
    /// connected during a refusal has the rights of a default user that may be outdated.
    pub(crate) fn refuse(&mut self, reason: Option<&str>, outbox: &mut Outbox) {
        let Some(management) = &mut self.management else {
            return;
        };
        let old = core::mem::replace(&mut management.refusal, reason.map(loading_error));
        if old.is_some() != reason.is_some() {
            for client in self.ids() {
                if !self.flags_of(client).intersects(NEVER_REFUSED) {
                    self.close_now(client, outbox);
                }
            }
        }
    }

    /// Passes a subcommand to the manager, and blocks the client until the reply.
    pub(crate) fn ask_manager(&mut self, call: &Call<'_>, outbox: &mut Outbox) -> Outcome {
        let args = call.args.slice(2..);
        let args = args.iter().map(Bytes::copy_from_slice).collect();
        let version = self.get(call.client).map(|session| session.version);
        let management = self.management.as_mut().ok_or(NOT_MANAGED)?;
        let (Some(version), client) = (version, call.client) else {
            return Flow::Stop.into();
        };
        let ticket = outbox.new_ticket();
        let command = ManagerCommand {
            ticket,
            client,
            version,
            name: call.spec.name,
            args,
        };
        management.send_command(command, outbox);
        self.block(client, Blocked::Driver(ticket));
        Flow::Stop.into()
    }
}

/// The clients that do not depend on the users of the data port.
const NEVER_REFUSED: Flags = Flags::NODE.union(Flags::INTERNAL).union(Flags::SENTINEL);

fn loading_error(reason: &str) -> String {
    format!("LOADING This node does not serve clients yet: {reason}")
}
