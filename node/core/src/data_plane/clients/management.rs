//! The clients' part of `cluster-managed`: who may connect, and whose commands the manager has.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use shoal_acl::{NodeLogin, Policy, User};
use shoal_slots::{Instant, Now};

use super::lock_tokens::LockTokens;
use super::node_logins::NodeLogins;
use super::shared_settings::SharedSettings;
use super::{Blocked, Clients, Flags};
use crate::data_plane::base::{Call, ClientId, DataEvent, Flow, Outbox, Outcome, PeerInfo};
use crate::management::{ManagerCommand, NodeFacts, ToManager};

pub(crate) const NOT_MANAGED: &str = "ERR This node does not have 'cluster-managed yes'";
pub(crate) const RESERVED_USER: &str =
    "The user name shoal-node is reserved for the nodes of a managed cluster";

/// The state that exists only on a managed node.
#[derive(Debug)]
pub(crate) struct Management {
    /// The `LOADING` error that all clients but nodes get, if there is one.
    pub(crate) refusal: Option<String>,
    pub(crate) facts: Option<Arc<NodeFacts>>,
    /// The number of databases that all nodes of this shard have, if this node has more.
    pub(crate) database_limit: Option<usize>,
    pub(crate) settings: SharedSettings,
    /// The user of the connections that have [`Flags::NODE`].
    pub(crate) node_user: Arc<User>,
    /// The user of the sessions that have [`Flags::RELAYING`]. Only their host knows the real one.
    pub(crate) relayed_user: Arc<User>,
    pub(crate) logins: NodeLogins,
    pub(crate) lock: LockTokens,
    /// The connected clients that have sent a command to the manager.
    callers: BTreeSet<ClientId>,
}

impl Management {
    pub(crate) fn new() -> Self {
        let user = User::unrestricted(NodeLogin::USER.as_bytes(), Policy::default());
        Self {
            refusal: Some(loading_error("the node is starting")),
            facts: None,
            database_limit: None,
            settings: SharedSettings::default(),
            node_user: Arc::new(user),
            relayed_user: Arc::new(User::new(b"(relayed)", Policy::default())),
            logins: NodeLogins::default(),
            lock: LockTokens::default(),
            callers: BTreeSet::new(),
        }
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
        refusal.filter(|_| flags.depends_on_users())
    }

    /// Begins or ends the refusal of clients, and closes those that it concerns. A client that has
    /// connected during a refusal has the rights of a default user that may be outdated.
    pub(crate) fn refuse(&mut self, reason: Option<&str>, outbox: &mut Outbox) {
        let Some(management) = &mut self.management else {
            return;
        };
        let old = core::mem::replace(&mut management.refusal, reason.map(loading_error));
        if old.is_some() != reason.is_some() {
            management.settings.tentative.clear();
            for client in self.ids() {
                if self.flags_of(client).depends_on_users() {
                    self.close_now(client, outbox);
                }
            }
        }
    }

    /// Registers a connection that gets `error` and is closed, unless it logs in as a node.
    pub(crate) fn connect_provisionally(
        &mut self,
        peer: PeerInfo,
        error: &'static str,
        now: Now,
    ) -> ClientId {
        // A user without rights keeps the connection off the fast path.
        let user = Arc::new(User::new(b"(provisional)", Policy::default()));
        let client = self.connect(peer, &user, now);
        if let Some(management) = &mut self.management {
            management
                .logins
                .add_provisional(client, error, now.instant);
        }
        client
    }

    /// Returns the user of nodes, if `password` logs the client in as one.
    pub(super) fn log_in_node(&mut self, client: ClientId, password: &[u8]) -> Option<Arc<User>> {
        let (management, session) = (self.management.as_mut()?, self.sessions.get(client)?);
        let is_accepted = management
            .logins
            .log_in(client, &session.info.peer, password);
        is_accepted.then(|| Arc::clone(&management.node_user))
    }

    /// Returns the error for a connection that may only log in as a node, or `None` for any other.
    pub(crate) fn provisional_error(&self, client: ClientId) -> Option<&'static str> {
        self.management.as_ref()?.logins.provisional_error(client)
    }

    /// Sends a provisional connection its error, and closes it.
    pub(crate) fn reject_provisional(&mut self, client: ClientId) -> Flow {
        if let Some(error) = self.provisional_error(client)
            && !self.flags_of(client).contains(Flags::CLOSING)
        {
            self.error(client, error);
            self.close_after_reply(client);
        }
        Flow::Stop
    }

    /// Rejects the provisional connections that have not logged in as nodes in time.
    pub(super) fn reject_overdue(&mut self, now: Instant, outbox: &mut Outbox) {
        let overdue = self.management.as_ref().map(|it| it.logins.overdue(now));
        for client in overdue.into_iter().flatten() {
            if !self.flags_of(client).contains(Flags::CLOSING) {
                self.reject_provisional(client);
                self.announce(client, outbox);
            }
        }
    }

    /// Closes the connections that have logged in with a secret that is no longer accepted. Returns
    /// `true` if `issuer` is one of them, which the caller must close after replying to it.
    pub(crate) fn close_revoked(&mut self, issuer: Option<ClientId>, outbox: &mut Outbox) -> bool {
        let revoked = self.management.as_mut().map(|it| it.logins.take_revoked());
        let mut revoked = revoked.unwrap_or_default();
        revoked.retain(|client| self.flags_of(*client).contains(Flags::NODE));
        for client in revoked.iter().filter(|it| Some(**it) != issuer) {
            self.close_now(*client, outbox);
        }
        issuer.is_some_and(|it| revoked.contains(&it))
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
            login: None,
        };
        management.send_command(command, outbox);
        self.block(client, Blocked::Driver(ticket));
        Flow::Stop.into()
    }
}

pub(super) fn loading_error(reason: &str) -> String {
    format!("LOADING This node does not serve clients yet: {reason}")
}
