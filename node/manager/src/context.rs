//! The state that all services share, and their means to act.

use core::net::{IpAddr, SocketAddr};
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use rand_pcg::Pcg64Mcg;
use shoal_config::Config;
use shoal_core::LogLevel;
use shoal_core::management::{FromManager, ManagerCommand, NodeFacts, RegisterWrite};
use shoal_record::Position;
use shoal_resp::ReplyWriter;
use shoal_slots::{Instant, NodeId, ViewNode};

use crate::links::{Call, Channel, Links, Target};
use crate::output::{Id, Outbox, Output};
use crate::service::Input;

/// What the services tell each other. A change leads to [`Input::Changed`].
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Shared {
    /// The ID of this node's cluster, once that has reached the disk.
    pub(crate) cluster_id: Option<String>,
    /// Whether this node has applied shared settings since it started.
    pub(crate) has_settings: bool,
}

/// The surroundings of the services.
pub(crate) struct Context {
    pub(crate) now: Instant,
    /// The node's current options, including the shared ones that it has applied.
    pub(crate) config: Config,
    pub(crate) facts: Arc<NodeFacts>,
    pub(crate) shared: Shared,
    pub(crate) rng: Pcg64Mcg,
    pub(crate) links: Links,
    pub(crate) outbox: Outbox,
    /// The inputs that the services have yet to receive.
    pub(crate) inputs: VecDeque<Input>,
}

impl Context {
    pub(crate) fn my_id(&self) -> NodeId {
        self.facts.view.me().id
    }

    /// Returns the way to reach a member, or `None` if it is unknown or has no address.
    pub(crate) fn target_of(&self, id: NodeId) -> Option<Target> {
        if id == self.my_id() {
            return Some(Target::Local);
        }
        let (_, node) = self.facts.view.find(&id)?;
        self.address_of(node).map(Target::Peer)
    }

    /// Returns the address of the client port that managers use.
    pub(crate) fn address_of(&self, node: &ViewNode) -> Option<SocketAddr> {
        let port = node.client_port(self.config.tls_cluster());
        Some(SocketAddr::new(node.ip.parse().ok()?, port))
    }

    /// Sends commands on a channel, and connects and logs in first if necessary. Exactly one
    /// [`Input::Response`] follows. The calls of a channel are answered in order.
    pub(crate) fn call(&mut self, channel: Channel, call: Call) -> Id {
        self.disconnect_if_rejoined(channel);
        (self.links).call(self.now, channel, call, &mut self.outbox)
    }

    /// Closes the connection of a channel if its peer has a new node ID. A node keeps its
    /// connections when it rejoins, and only a new login shows that ID.
    pub(crate) fn disconnect_if_rejoined(&mut self, channel: Channel) {
        // The view may still list the former ID, but without its address.
        let view = &self.facts.view;
        let is_gone = |id| {
            view.find(&id)
                .is_none_or(|it| self.address_of(it.1).is_none())
        };
        let is_at_target = |it: &ViewNode| self.target_of(it.id) == Some(channel.target);
        if self.links.node_of(channel).is_some_and(is_gone) && view.nodes().iter().any(is_at_target)
        {
            self.disconnect(channel);
        }
    }

    /// Closes the connection of a channel. Its pending calls fail.
    pub(crate) fn disconnect(&mut self, channel: Channel) {
        (self.links).disconnect(channel, &mut self.outbox, &mut self.inputs);
    }

    /// Resolves a host name or an IP address. Exactly one [`Input::Resolved`] follows.
    pub(crate) fn look_up(&mut self, host: &str) -> Id {
        let id = self.outbox.new_id();
        match host.parse::<IpAddr>() {
            Ok(ip) => self.inputs.push_back(Input::Resolved(id, vec![ip])),
            Err(_) => self.outbox.push(Output::LookUp(id, host.into())),
        }
        id
    }

    /// Sets or removes a register, if it still has `version`. Exactly one [`Input::Written`] follows.
    pub(crate) fn write_register(
        &mut self,
        name: &str,
        version: Position,
        value: Option<Bytes>,
    ) -> Id {
        let id = self.outbox.new_id();
        let write = RegisterWrite::new(id.0, name, version, value);
        self.outbox.push(Output::Node(FromManager::Write(write)));
        id
    }

    /// Replaces the file [`path_of`] `suffix`. Exactly one [`Input::Saved`] follows.
    pub(crate) fn save(&mut self, suffix: &str, content: Bytes) -> Id {
        let (id, path) = (self.outbox.new_id(), path_of(&self.config, suffix));
        self.outbox.push(Output::Save { id, path, content });
        id
    }

    pub(crate) fn reply(
        &mut self,
        command: &ManagerCommand,
        write: impl FnOnce(&mut ReplyWriter<'_>),
    ) {
        let mut reply = Vec::new();
        write(&mut ReplyWriter::new(&mut reply, command.version));
        let message = FromManager::Reply(command.ticket, reply);
        self.outbox.push(Output::Node(message));
    }

    pub(crate) fn log(&mut self, level: LogLevel, text: impl Into<String>) {
        self.outbox.push(Output::Log(level, text.into()));
    }
}

/// Returns the path of one of the manager's files, such as `nodes.conf.settings`.
pub(crate) fn path_of(config: &Config, suffix: &str) -> String {
    format!("{}.{suffix}", config.cluster_config_file())
}
