//! Takes, uses and releases the topology lock of a managed cluster.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_resp::Frame;
use shoal_slots::NodeId;

use crate::cluster::{Cluster, Node};
use crate::error::Error;
use crate::goal::{Config, Goal};
use crate::io::{Effect, Io, Request, Wait};
use crate::planner::has_new_voters;
use crate::survey::Surveyor;

/// The time for which `ACQUIRE` is repeated. The connection of a holder that has just exited may
/// still be open.
const ACQUIRE_PATIENCE: Duration = Duration::from_millis(500);
const ACQUIRE_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which a tool waits for a member to accept the token. A member that is cut off from
/// the cluster bus never does, and may be the very node to replace.
const USE_PATIENCE: Duration = Duration::from_secs(5);
const FORCED: &str = "The failover is forced";

/// An operation's relation to the lock.
pub(crate) struct Lock<'a> {
    io: &'a Io,
    goal: &'a Goal,
    /// The holder's description, until the first survey has shown whether there is a lock.
    wanted: Option<&'a str>,
    /// The holder's description, while a recovery waits for the new voters. Without the lock, its
    /// later steps would pause the autopilot.
    deferred: Option<&'a str>,
    held: Option<Held<'a>>,
}

struct Held<'a> {
    holder: &'a str,
    token: u64,
    is_autopilot: bool,
    release: Request,
    /// The running members that have replied to `USE`.
    informed: BTreeSet<NodeId>,
    /// The members that have not accepted the token in time, and get requests without it.
    exempt: BTreeSet<NodeId>,
}

impl<'a> Lock<'a> {
    pub(crate) fn new(io: &'a Io, goal: &'a Goal, config: &'a Config) -> Self {
        Self {
            io,
            goal,
            wanted: config.lock.as_deref(),
            deferred: None,
            held: None,
        }
    }

    /// Surveys the cluster. With the lock, every running member of the result had accepted the token
    /// before the survey began, so no earlier holder has changed that member since.
    pub(crate) async fn survey(
        &mut self,
        surveyor: &mut Surveyor,
        wait: &mut Wait<'_>,
    ) -> Result<Cluster, Error> {
        let mut deadline = None;
        loop {
            let cluster = surveyor.survey().await?;
            let deferred = self.deferred.take_if(|_| has_new_voters(&cluster));
            if let Some(holder) = self.wanted.take().or(deferred) {
                self.held = self.acquire(holder, &cluster).await?;
            }
            let Some(held) = &mut self.held else {
                return Ok(cluster);
            };
            let uninformed = held.update(self.io, &cluster);
            if uninformed.is_empty() {
                return Ok(cluster);
            }
            let deadline = *deadline.get_or_insert(self.io.now() + USE_PATIENCE);
            let Some((node, error)) = held.inform(self.io, &uninformed).await else {
                continue;
            };
            let name = node.name();
            if held.is_autopilot || self.io.now() < deadline {
                let text = format!("Waiting for {name} to accept the lock ({error})");
                wait.pause(text).await?;
            } else {
                held.exempt.insert(node.id);
                let text = format!("Continuing without the topology lock on {name} ({error})");
                self.io.perform(Effect::Notice(text)).await;
            }
        }
    }

    /// Releases the lock, if it is held. After a failure, the lock ends with its connection.
    pub(crate) async fn release(&mut self) {
        if let Some(held) = self.held.take() {
            self.io.set_token(0, BTreeSet::new());
            self.io.exchange(vec![held.release]).await;
        }
    }

    /// Ends the token, if there is one. The next survey takes the lock again.
    pub(crate) async fn renew(&mut self) -> Result<(), Error> {
        if let Some(held) = self.held.take() {
            self.io.set_token(0, BTreeSet::new());
            self.wanted = Some(held.holder);
            let released = self.io.query(held.release).await;
            released.map_err(|_| Error::LockLost)?;
        }
        Ok(())
    }

    /// Asks the root of `cluster` for the lock. No plan removes that node.
    async fn acquire(
        &mut self,
        holder: &'a str,
        cluster: &Cluster,
    ) -> Result<Option<Held<'a>>, Error> {
        let root = cluster.node(cluster.root);
        let root = root.expect("the root of a survey has replied");
        // The nodes of a new cluster have no voters yet.
        let is_new = matches!(self.goal, Goal::Create(_)) && !root.is_in_voter_mode();
        if (!root.status.is_managed || is_new) && holder != Config::AUTOPILOT {
            return Ok(None);
        }
        if self.goal.resets_voters() && !has_new_voters(cluster) {
            self.deferred = Some(holder);
            return self.go_without(holder, FORCED).await;
        }
        // A forced repair takes a free lock too, because its commands would otherwise count as
        // manual changes, and pause the autopilot.
        let is_forced = self.goal.is_forced_failover()
            || matches!(self.goal, Goal::Replace { force: true, .. });
        let request = Request::to(&root.address).on_lock_connection();
        let acquire = (request.clone().slow()).with_args("CLUSTER LOCK ACQUIRE", [holder]);
        let deadline = self.io.now() + ACQUIRE_PATIENCE;
        loop {
            let error = match self.io.query(acquire.clone()).await.as_deref() {
                Ok([Frame::Integer(token @ 1..)]) => {
                    return Ok(Some(Held {
                        holder,
                        token: token.unsigned_abs(),
                        is_autopilot: holder == Config::AUTOPILOT,
                        release: request.with("CLUSTER LOCK RELEASE"),
                        informed: BTreeSet::new(),
                        exempt: BTreeSet::new(),
                    }));
                }
                Ok(_) => return self.go_without(holder, "The node has sent no token").await,
                Err(_) if is_forced => return self.go_without(holder, FORCED).await,
                Err(error) => error.clone(),
            };
            let Error::Reply { reply, .. } = &error else {
                return Err(error);
            };
            let other = root.status.lock_holder.as_deref();
            match (reply.split_once(' '), other) {
                (Some(("LOCKED", text)), _) if self.io.now() >= deadline => {
                    return Err(Error::Locked(text.into()));
                }
                (Some(("LOCKED", _)), _) => self.io.sleep(ACQUIRE_INTERVAL).await,
                (Some(("NOLOCK", text)), _) => return self.go_without(holder, text).await,
                (Some(("NOPERM", _)), Some(other)) if other != Config::AUTOPILOT => {
                    return Err(Error::Locked(format!(
                        "The topology lock is held by '{other}'. Wait until that client has \
                         finished, or stop it"
                    )));
                }
                (Some(("NOPERM", text)), _) => return self.go_without(holder, text).await,
                _ => return Err(error),
            }
        }
    }

    /// Lets an operator's repair go on without the lock. The autopilot never does.
    async fn go_without(&self, holder: &str, reason: &str) -> Result<Option<Held<'a>>, Error> {
        if holder == Config::AUTOPILOT {
            let text = format!("The topology lock is unavailable. {reason}");
            return Err(Error::Locked(text));
        }
        let text = format!("Continuing without the topology lock. {reason}");
        self.io.perform(Effect::Notice(text)).await;
        Ok(None)
    }
}

impl Held<'_> {
    /// Makes the requests to the running members carry the token. Returns the members that have yet
    /// to accept it.
    fn update<'a>(&mut self, io: &Io, cluster: &'a Cluster) -> Vec<&'a Node> {
        let obeys = |it: &&Node| {
            it.status.is_managed && !it.status.has_reset_voters && !self.exempt.contains(&it.id)
        };
        let mut members = Vec::from_iter(cluster.up().filter(obeys));
        let addresses = members.iter().map(|it| it.address.clone());
        io.set_token(self.token, addresses.collect());
        (self.informed).retain(|id| members.iter().any(|it| it.id == *id));
        // A member that is cut off from the cluster bus must not stop the autopilot's other work.
        let view = cluster.node(cluster.root).map(|it| &it.status.view);
        let is_cut_off = |id| view.and_then(|it| it.get(&id)).is_some_and(|it| it.is_down);
        members.retain(|it| {
            !(self.informed.contains(&it.id) || self.is_autopilot && is_cut_off(it.id))
        });
        members
    }

    /// Sends `USE` to `members`. Returns one that has not accepted the token, and the reason.
    async fn inform<'a>(&mut self, io: &Io, members: &[&'a Node]) -> Option<(&'a Node, Error)> {
        let token = [self.token.to_string()];
        let request = |it: &&Node| Request::to(&it.address).with_args("CLUSTER LOCK USE", &token);
        let results = io.exchange(members.iter().map(request).collect()).await;
        let mut failure = None;
        for (node, result) in members.iter().zip(results) {
            match result.and_then(|mut replies| replies.remove(0)) {
                // Without the permission, the connection gets no token, and is never refused.
                Err(error) if !error.is_reply_with("NOPERM") => failure = Some((*node, error)),
                _ => drop(self.informed.insert(node.id)),
            }
        }
        failure
    }
}
