//! Logins that an operator revokes while a node is frozen.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Draw, Session, SimError};

use super::{Action, Workload, encode, split};
use crate::harness::cluster::Cluster;
use crate::harness::tool::{Command, open_session};

const PASSWORD: &str = "leaked";

/// Checks that no client of a revoked login gets data or a success from a node that was frozen.
#[derive(Default)]
pub(crate) struct Revocations {
    /// The number of the current user. No name is used twice.
    number: u32,
    phase: Phase,
    clients: Vec<Client>,
}

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    Granting(Box<Command>),
    Granted,
    /// Contains the command, and the node that has received it.
    Revoking(Box<Command>, HostId),
    /// The revocation is acknowledged.
    Revoked,
}

/// A connection that knows the password.
struct Client {
    host: HostId,
    session: Session,
    kind: Kind,
    /// The number of early commands that have not succeeded. The client is used only at 0.
    missing_replies: usize,
    /// Whether the client has acted after the revocation, so that it may only receive errors.
    is_late: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Kind {
    /// Logs in after the revocation.
    Login,
    /// Logs in early, and then reads and creates an administrator.
    Commands,
    /// Subscribes early to a channel that later gets a message.
    Subscriber,
}

impl Workload for Revocations {
    fn act(
        &mut self,
        action: Action,
        cluster: &mut Cluster,
        draw: &mut Draw,
    ) -> Result<bool, SimError> {
        if !matches!(action, Action::GrantLogin | Action::RevokeLogin) {
            return Ok(false);
        }
        let is_active = |host| cluster.is_member(host) && cluster.machine(host).frozen.is_none();
        let Some(host) = cluster.pick(draw, is_active) else {
            return Ok(false);
        };
        self.phase = match (action, &self.phase) {
            (Action::GrantLogin, Phase::Idle | Phase::Granted | Phase::Revoked) => {
                self.stop(cluster);
                self.number += 1;
                let grant = format!("ACL SETUSER {} on >{PASSWORD} ~* &* +@all", self.user());
                Phase::Granting(send(cluster, host, &grant))
            }
            (Action::RevokeLogin, Phase::Granted) => {
                let forms = ["DELUSER _", "SETUSER _ off", "SETUSER _ resetpass >other"];
                let revocation = format!("ACL {}", draw.pick(&forms).replace('_', &self.user()));
                Phase::Revoking(send(cluster, host, &revocation), host)
            }
            _ => return Ok(false),
        };
        Ok(true)
    }

    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        self.follow_edit(cluster);
        if matches!(self.phase, Phase::Revoked) {
            self.use_login(cluster);
        }
        for client in &mut self.clients {
            client.check_replies(cluster)?;
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        for client in self.clients.drain(..) {
            client.session.disconnect(&mut cluster.world);
        }
    }
}

impl Revocations {
    /// Returns the name of the user, which is also that of its channel.
    fn user(&self) -> String {
        format!("leak{}", self.number)
    }

    fn login(&self) -> String {
        format!("AUTH {} {PASSWORD}", self.user())
    }

    fn follow_edit(&mut self, cluster: &mut Cluster) {
        let (Phase::Granting(command) | Phase::Revoking(command, _)) = &mut self.phase else {
            return;
        };
        let Some(result) = command.poll(&mut cluster.world) else {
            return;
        };
        match core::mem::take(&mut self.phase) {
            Phase::Granting(command) => {
                command.close(&mut cluster.world);
                if result.is_ok() {
                    self.phase = Phase::Granted;
                    self.connect(cluster);
                }
            }
            Phase::Revoking(command, host) => {
                command.close(&mut cluster.world);
                if result.is_ok() {
                    self.phase = Phase::Revoked;
                    cluster.send(host, &format!("PUBLISH {} secret", self.user()));
                }
            }
            _ => {}
        }
    }

    /// Opens a client of each kind on every member.
    fn connect(&mut self, cluster: &mut Cluster) {
        let setup = [self.login(), format!("SUBSCRIBE {}", self.user())];
        for host in cluster.hosts_where(|host, _| cluster.is_member(host)) {
            for (kind, len) in [(Kind::Login, 0), (Kind::Commands, 1), (Kind::Subscriber, 2)] {
                let session = open_session(&mut cluster.world, host, &setup[..len]);
                self.clients.extend(session.map(|session| Client {
                    host,
                    session,
                    kind,
                    missing_replies: len,
                    is_late: false,
                }));
            }
        }
    }

    /// Sends requests to the frozen nodes. A node that is merely cut off cannot know of the
    /// revocation, and keeps its clients.
    fn use_login(&mut self, cluster: &mut Cluster) {
        let (login, timeout) = (self.login(), cluster.setup.node_timeout());
        for client in &mut self.clients {
            let since = cluster.machine(client.host).frozen;
            let frozen_for = since.map_or(Duration::ZERO, |at| cluster.world.elapsed() - at);
            if client.is_late || client.missing_replies > 0 || frozen_for <= timeout {
                continue;
            }
            client.is_late = true;
            let commands = match client.kind {
                Kind::Login => vec![login.as_str()],
                Kind::Commands => vec!["DBSIZE", "ACL SETUSER intruder on nopass +@all"],
                Kind::Subscriber => vec![],
            };
            let commands = Vec::from_iter(commands.into_iter().map(split));
            client.session.send(&mut cluster.world, &encode(&commands));
            cluster.count("check: revoked login at a frozen node");
        }
    }
}

impl Client {
    fn check_replies(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        while let Some(reply) = self.session.poll_reply(&mut cluster.world) {
            let is_error = reply.as_error().is_some();
            if !is_error {
                self.missing_replies = self.missing_replies.saturating_sub(1);
            }
            // A node that has left the cluster has neither its data nor its settings.
            ensure!(
                is_error || !self.is_late || !cluster.is_member(self.host),
                "{} has served a revoked login after its freeze: {:?} receives {reply:?}",
                self.host,
                self.kind
            );
        }
        Ok(())
    }
}

fn send(cluster: &mut Cluster, host: HostId, command: &str) -> Box<Command> {
    Box::new(Command::send(&mut cluster.world, host, &split(command)))
}
