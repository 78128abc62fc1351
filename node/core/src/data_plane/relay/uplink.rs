//! An entry's link to its host: the login, the greeting, and the attempts.

use core::time::Duration;

use bytes::Bytes;
use shoal_resp::write_command;
use shoal_slots::{Instant, NodeId};

use crate::data_plane::base::{DataEvent, Env, MemberLogin, Outbox};
use crate::data_plane::resharding::link_login::LinkLogin;
use crate::link::{DataLinkId, LinkInput};

/// The pause after an attempt that has failed for a temporary reason.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The longest reply to the greeting.
const REPLY_MAX: usize = 1024;

/// The current connection, or the result of the last attempt.
#[derive(Default)]
pub(crate) struct Uplink {
    connection: Option<Connection>,
    attempts: u64,
    retry: Option<Retry>,
    /// Whether the last answer was that the node cannot take clients, as from an earlier release.
    is_unsupported: bool,
    /// The bytes of the frames that have yet to be handled.
    pub(crate) input: Vec<u8>,
    pub(crate) silent_ticks: u32,
}

struct Connection {
    id: DataLinkId,
    host: NodeId,
    /// Present until the host has accepted the greeting.
    login: Option<Box<LinkLogin>>,
}

/// The node of the last attempt, and the time of the next one to it.
#[derive(Clone, Copy)]
struct Retry {
    host: NodeId,
    at: Instant,
}

/// The meaning of an event on the connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Progress {
    None,
    /// The host has accepted the link. Frames may already have followed.
    Opened,
    /// [`Uplink::input`] has grown.
    Frames,
    /// The attempt has failed, or the link is lost.
    Closed,
}

impl Uplink {
    /// Returns the node to which a connection exists or is being made.
    pub(crate) fn host(&self) -> Option<NodeId> {
        self.connection.as_ref().map(|it| it.host)
    }

    pub(crate) fn is_open(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|it| it.login.is_none())
    }

    pub(crate) const fn is_unsupported(&self) -> bool {
        self.is_unsupported
    }

    /// Forgets [`Self::is_unsupported`], which says nothing about a later host.
    pub(crate) const fn forget_refusal(&mut self) {
        self.is_unsupported = false;
    }

    /// Connects to `host`, unless there is a connection, or the last attempt was too recent.
    pub(crate) fn connect(&mut self, host: NodeId, env: &mut Env, outbox: &mut Outbox) {
        let now = outbox.now.instant;
        let is_too_early = self.retry.is_some_and(|it| it.host == host && now < it.at);
        if self.connection.is_some() || is_too_early {
            return;
        }
        if self.retry.is_some_and(|it| it.host != host) {
            self.forget_refusal();
        }
        let Some((_, node)) = env.view.find(&host) else {
            return;
        };
        let port = node.client_port(env.config.tls_replication());
        let Some(member) = MemberLogin::at((&node.ip, port), &env.config, &env.view, &mut env.rng)
        else {
            return;
        };
        self.attempts += 1;
        let link = DataLinkId::of_relay(self.attempts);
        outbox.push(DataEvent::LinkConnect {
            link,
            host: member.ip.to_string(),
            port,
        });
        let login = Some(Box::new(LinkLogin::new(Some(member))));
        self.connection = Some(Connection {
            id: link,
            host,
            login,
        });
        self.silent_ticks = 0;
    }

    pub(crate) fn close(&mut self, outbox: &mut Outbox) {
        if let Some(Connection { id, host, .. }) = self.connection.take() {
            outbox.push(DataEvent::LinkClose { link: id });
            let at = outbox.now.instant + RETRY_PAUSE;
            self.retry = Some(Retry { host, at });
            self.input = Vec::new();
        }
    }

    pub(crate) fn write(&self, bytes: Vec<u8>, outbox: &mut Outbox) {
        if let Some(connection) = &self.connection {
            let (link, bytes) = (connection.id, Bytes::from(bytes));
            outbox.push(DataEvent::LinkWrite { link, bytes });
        }
    }

    /// Handles an event of `link`. After [`Progress::Closed`], there is no connection.
    pub(crate) fn handle(
        &mut self,
        link: DataLinkId,
        input: LinkInput<'_>,
        env: &Env,
        outbox: &mut Outbox,
    ) -> Progress {
        let Some(connection) = self.connection.as_mut().filter(|it| it.id == link) else {
            return Progress::None;
        };
        let (input, is_logged_in) = match &mut connection.login {
            Some(login) => (login.filter(link, input, outbox), login.succeeded),
            None => (Some(input), Some(true)),
        };
        match input {
            None | Some(LinkInput::Written(_)) => Progress::None,
            Some(LinkInput::Connected) if is_logged_in == Some(true) => {
                let (version, me) = (shoal_relay::VERSION.to_string(), env.view.me().id);
                let words = ["CLIENT", "PROXY", "RELAY", &version, me.as_str()];
                let mut greeting = Vec::new();
                write_command(&mut greeting, &words.map(str::as_bytes));
                self.write(greeting, outbox);
                Progress::None
            }
            Some(LinkInput::Bytes(bytes)) => {
                self.input.extend_from_slice(bytes);
                self.silent_ticks = 0;
                match self.is_open() {
                    true => Progress::Frames,
                    false => self.read_answer(env, outbox),
                }
            }
            Some(LinkInput::Connected | LinkInput::Closed) => {
                self.close(outbox);
                Progress::Closed
            }
        }
    }

    fn read_answer(&mut self, env: &Env, outbox: &mut Outbox) -> Progress {
        let end = self.input.iter().position(|byte| *byte == b'\n');
        if end.is_none() && self.input.len() <= REPLY_MAX {
            return Progress::None;
        }
        if self.input.starts_with(b"-ERR") {
            return self.give_up(env, outbox);
        }
        match (end, &mut self.connection) {
            (Some(end), Some(connection)) if self.input.starts_with(b"+") => {
                (connection.login, self.is_unsupported) = (None, false);
                self.input.drain(..=end);
                Progress::Opened
            }
            _ => {
                self.close(outbox);
                Progress::Closed
            }
        }
    }

    /// Leaves the clients to the proxy, and asks the same node again only after a node timeout.
    fn give_up(&mut self, env: &Env, outbox: &mut Outbox) -> Progress {
        self.close(outbox);
        if let Some(retry) = &mut self.retry {
            retry.at += env.config.cluster_node_timeout();
        }
        self.is_unsupported = true;
        Progress::Closed
    }
}
