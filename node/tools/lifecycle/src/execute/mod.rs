//! Sends the commands of one step, and waits for their effect on the nodes that receive them.

mod atomic;
mod key_by_key;
mod resync;

use core::time::Duration;

use shoal_observer::{Info, SyncState, SyncStatus};
use shoal_slots::{NodeId, Slot, SlotSet};

use crate::bus_auth;
use crate::cluster::{Cluster, Node, State};
use crate::create::Creation;
use crate::error::{Error, refuse};
use crate::goal::Config;
use crate::io::{Io, Request, Wait};
use crate::memory::Memory;
use crate::status::{REPLICA_MIGRATION, Status};
use crate::step::{Name, Step};
use crate::weights::count_keys;

/// The longest wait for a manual failover. By default, the replica gives up after five seconds.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Executor<'a> {
    pub(crate) io: &'a Io,
    pub(crate) config: &'a Config,
    /// The survey from which the step was chosen.
    pub(crate) cluster: &'a Cluster,
    /// The nodes of a [`Creation`]. Empty for other goals.
    pub(crate) listed: &'a [&'a Node],
    /// Whether the confirmed plan has warned of evictions.
    pub(crate) expects_eviction: bool,
    /// Whether slots move key by key if a node turns out to lack atomic migration.
    pub(crate) allows_key_by_key: bool,
}

impl Executor<'_> {
    pub(crate) async fn execute_all(&self, steps: &[Step]) -> Result<(), Error> {
        // One command adds several voters, which saves a round of surveys for each.
        let voters = Vec::from_iter(steps.iter().filter_map(|step| match step {
            Step::AddVoter(node) => Some(node.id.as_str()),
            _ => None,
        }));
        if voters.len() == steps.len() {
            return self.propose("CLUSTER ADDVOTER", &voters).await;
        }
        for step in steps {
            self.execute(step).await?;
        }
        Ok(())
    }

    /// Executes independent groups of steps, and returns the result of each. All changes of a role
    /// are sent first and together, so that none is made long after the survey.
    pub(crate) async fn execute_each(&self, groups: &[&[Step]]) -> Vec<Result<(), Error>> {
        let request = |steps: &&[Step]| steps.first().and_then(role_change);
        let requests = groups.iter().filter_map(request).collect();
        let mut replies = self.io.exchange(requests).await.into_iter();
        let mut results = Vec::new();
        for steps in groups {
            results.push(match request(steps).and_then(|_| replies.next()) {
                Some(reply) => reply.and_then(|mut it| it.remove(0).map(drop)),
                None => self.execute_all(steps).await,
            });
        }
        results
    }

    async fn execute(&self, step: &Step) -> Result<(), Error> {
        let to = |node: &Name| Request::to(&node.address);
        let request = match step {
            Step::Join(node) => {
                let new = self.node(node);
                // The nodes of a creation get the secret before its first step.
                if self.listed.is_empty() {
                    bus_auth::share(self.io, &Vec::from_iter(self.cluster.up()), &[new]).await?;
                }
                return self.send_all(self.join(new)).await;
            }
            Step::SetEpoch { node, epoch } => {
                let request = to(node).with_args("CLUSTER SET-CONFIG-EPOCH", [epoch.to_string()]);
                return self.io.exchange(vec![request]).await.remove(0).map(drop);
            }
            Step::AddSlots { slots, node } => {
                to(node).with_args("CLUSTER ADDSLOTSRANGE", bounds(slots))
            }
            Step::CopyFunctions { source, target } => {
                let dump = self.io.query(to(source).with("FUNCTION DUMP")).await?;
                let payload = dump[0].as_bytes().unwrap_or_default();
                let restore = to(target).with_args("FUNCTION RESTORE", [payload, b"REPLACE"]);
                match self.send_all(vec![restore]).await {
                    // The source has loaded these libraries, so their code ends.
                    Err(error) if error.is_reply_with("FUNCTION LOAD timeout") => {}
                    result => return result,
                }
                let args = [payload, b"REPLACE", b"NOTIMEOUT"];
                to(target).slow().with_args("FUNCTION RESTORE", args)
            }
            Step::Replicate { .. } | Step::Detach(_) => {
                return self.send_all(Vec::from_iter(role_change(step))).await;
            }
            Step::AssignSlots { slots, node } => {
                // A node that joined after the old owner died has never learned of its slots.
                let known = self.node(node).status.known_slots();
                let (known, mut request) = (known.intersection(slots), to(node));
                if !known.is_empty() {
                    request = request.with_args("CLUSTER DELSLOTSRANGE", bounds(&known));
                }
                // Voters assign the epoch themselves, and refuse `BUMPEPOCH`.
                if self.cluster.voters().next().is_none() {
                    request = request.with("CLUSTER BUMPEPOCH");
                }
                request.with_args("CLUSTER ADDSLOTSRANGE", bounds(slots))
            }
            Step::PinToShard(node) => to(node).with_args("CONFIG SET", [REPLICA_MIGRATION, "no"]),
            Step::Reset(node) => {
                self.io.query(to(node).with("CLUSTER RESET SOFT")).await?;
                bus_auth::withdraw(self.io, self.node(node)).await;
                return Ok(());
            }
            Step::AwaitSync(node) => return self.await_sync(node).await,
            Step::Promote(node) => return self.promote(node, "CLUSTER FAILOVER").await,
            Step::TakeOver(node) => return self.promote(node, "CLUSTER FAILOVER TAKEOVER").await,
            Step::Elect(node) => return self.promote(node, "CLUSTER FAILOVER FORCE").await,
            Step::PromoteUnclean(node) => {
                return self.promote(node, "CLUSTER FAILOVER UNCLEAN").await;
            }
            Step::ResetVoters => {
                let request = |it: &Node| Request::to(&it.address).with("CLUSTER RESETVOTERS");
                return self
                    .send_all(self.cluster.up().map(request).collect())
                    .await;
            }
            // Concurrent operations choose the same node, which resets the voters only once.
            Step::ReplaceVoters(nodes) => {
                let author = self.cluster.up().min_by_key(|node| node.id);
                let author = author.expect("the root of a survey has replied");
                let ids = nodes.iter().map(|node| node.id.as_str());
                (Request::to(&author.address).slow()).with_args("CLUSTER RESETVOTERS", ids)
            }
            Step::CloseSlot { slot, node } => return self.close_slot(*slot, self.node(node)).await,
            Step::Forget(node) => {
                self.forget(node.id).await?;
                if !self.has_rejoined(self.node(node)).await {
                    return Ok(());
                }
                to(node).with("CLUSTER RESET SOFT")
            }
            Step::AddVoter(node) => {
                return self.propose("CLUSTER ADDVOTER", &[node.id.as_str()]).await;
            }
            Step::RemoveVoter(node) => {
                return self.propose("CLUSTER DELVOTER", &[node.id.as_str()]).await;
            }
            Step::SetOption { name, value } => {
                return self.propose("CLUSTER CONFIG-SET", &[name, value]).await;
            }
            // The list depends on the survey, so `TRYAGAIN` needs a new one instead of a repetition.
            Step::Shard(databases) | Step::Unshard(databases) => {
                let list = self.cluster.unsharded().symmetric_difference(databases);
                let args = ["cluster-unsharded-databases", &list.to_string(), "KEEPKEYS"];
                self.to_root().slow().with_args("CLUSTER CONFIG-SET", args)
            }
            Step::Migrate {
                slots,
                source,
                target,
                is_atomic,
            } => {
                let (source, target) = (self.node(source), self.node(target));
                self.check_databases(slots, source, target).await?;
                let result = self.migrate(slots, source, target, *is_atomic).await;
                // A migration that has failed can also have caused evictions.
                return match self.check_evictions(target).await {
                    refused @ Err(Error::Refused(_)) => refused,
                    _ => result,
                };
            }
            Step::UnsetOption(_)
            | Step::SetLocalOption { .. }
            | Step::SetUser(_)
            | Step::SetPassword
            | Step::RemovePassword
            | Step::RotateSecret
            | Step::AwaitShards(_)
            | Step::AwaitCommits
            | Step::AwaitAof(_)
            | Step::AwaitConversion
            | Step::AwaitReplicas(_)
            | Step::DeleteUser(_)
            | Step::Drain { .. }
            | Step::Undrain(_) => unreachable!("no goal has the step '{step}'"),
        };
        self.io.query(request).await.map(drop)
    }

    fn to_root(&self) -> Request {
        let root = self.cluster.node(self.cluster.root);
        Request::to(&root.expect("the root of a survey has replied").address)
    }

    fn node(&self, name: &Name) -> &Node {
        let node = self.cluster.node(name.id);
        node.expect("a step names only nodes of its survey")
    }

    /// Returns the requests with which `new` meets every member.
    fn join(&self, new: &Node) -> Vec<Request> {
        let meet = |request: Request, peer: &Node| {
            let (port, bus_port) = (peer.announced.port, peer.bus_port);
            let args = [peer.host().into(), port.to_string(), bus_port.to_string()];
            request.with_args("CLUSTER MEET", args)
        };
        // A node of a creation is met, so that the cluster lists it at the operator's address.
        if !self.listed.is_empty() {
            let members = Creation::introducers(self.listed, new).into_iter();
            return members
                .map(|it| meet(Request::to(&it.address), new))
                .collect();
        }
        let mut request = Request::to(&new.address);
        // A node that has been removed from a cluster needs a new ID, because members ignore the old
        // one for a minute. Its epochs must not influence this cluster either.
        if new.state == State::Outside && new.status.is_alone() && new.status.current_epoch > 0 {
            request = request.with("CLUSTER RESET HARD");
        }
        vec![self.cluster.up().fold(request, meet)]
    }

    async fn migrate(
        &self,
        slots: &SlotSet,
        source: &Node,
        target: &Node,
        is_atomic: bool,
    ) -> Result<(), Error> {
        if is_atomic {
            match self.migrate_atomically(slots, source, target).await {
                Err(error) if atomic::is_unsupported(&error) => {
                    if !self.allows_key_by_key {
                        refuse!(
                            "The slots cannot move atomically ({error}). Upgrade that node, or add \
                             --allow-key-by-key, with which a crash can lose keys"
                        );
                    }
                }
                result => return result,
            }
        }
        self.migrate_key_by_key(slots, source, target).await
    }

    /// Fails if `target` has evicted keys since the survey. The measurement of the slots can miss a
    /// large key. A full cache evicts keys with or without a migration.
    async fn check_evictions(&self, target: &Node) -> Result<(), Error> {
        let (before, name) = (target.status.memory, target.name());
        if before.evicts && !before.is_full_cache() && !self.expects_eviction {
            let after = Memory::parse(&self.info(&name).await?);
            if let evicted @ 1.. = after.evicted_keys.saturating_sub(before.evicted_keys) {
                refuse!(
                    "{name} has evicted {evicted} keys during the migration. Raise its maxmemory \
                     before you continue"
                );
            }
        }
        Ok(())
    }

    /// Fails before anything moves if `slots` have keys in a database that the target lacks.
    async fn check_databases(
        &self,
        slots: &SlotSet,
        source: &Node,
        target: &Node,
    ) -> Result<(), Error> {
        for &db in &source.status.databases {
            let Err(error @ Error::Reply { .. }) = self.check_database(target, db).await else {
                continue;
            };
            let slots = Vec::from_iter(slots.iter());
            let counts = count_keys(self.io, &source.address, db, &slots).await?;
            if let Some((slot, _)) = slots.iter().zip(counts).find(|(_, keys)| *keys > 0) {
                refuse!(
                    "No slot was moved: slot {slot} has keys in database {db}, which {} cannot \
                     select ({error}). Check its cluster-databases",
                    target.name()
                );
            }
        }
        Ok(())
    }

    async fn check_database(&self, node: &Node, db: u32) -> Result<(), Error> {
        if db != 0 {
            self.io.query_in(db, Request::to(&node.address)).await?;
        }
        Ok(())
    }

    async fn info(&self, node: &Name) -> Result<Info, Error> {
        let request = Request::to(&node.address).with("INFO");
        Ok(Info::from(&self.io.query(request).await?[0]))
    }

    async fn promote(&self, node: &Name, command: &'static str) -> Result<(), Error> {
        let request = Request::to(&node.address).with(command);
        // `UNCLEAN` replies only when the voters have decided.
        self.io.query(request.slow()).await?;
        let serves = |info: Info| {
            let is_waiting = |it: SyncStatus| it.state == SyncState::AwaitingPromotion;
            info.get("role") == Some("master") && !SyncStatus::parse(&info).is_some_and(is_waiting)
        };
        let mut wait = Wait::new(self.io, FAILOVER_TIMEOUT);
        while !serves(self.info(node).await?) {
            let paused = wait.pause(format!("Waiting for the promotion of {node}"));
            paused.await.map_err(|_| {
                Error::Failed(format!(
                    "{node} was not promoted within {} seconds. Check its server log for the cause",
                    FAILOVER_TIMEOUT.as_secs()
                ))
            })?;
        }
        Ok(())
    }

    async fn close_slot(&self, slot: Slot, node: &Node) -> Result<(), Error> {
        let owner = self.cluster.owner(slot).map(|owner| owner.id);
        for &db in &node.status.databases {
            // The keys may be outdated copies or the only ones, which the cluster cannot tell.
            if owner != Some(node.id)
                && count_keys(self.io, &node.address, db, &[slot]).await? != [0]
            {
                refuse!(
                    "{} has keys in slot {slot}, which it does not own. After a failover during a \
                     migration, these can be the only copies, and after a crash, outdated ones. Run \
                     shoal doctor for the commands that move or delete them",
                    node.name()
                );
            }
        }
        let args = [slot.to_string(), "STABLE".into()];
        let request = Request::to(&node.address).with_args("CLUSTER SETSLOT", args);
        self.io.query(request.slow()).await.map(drop)
    }

    /// Sends a command that changes the cluster record to a member that stays, and repeats it while
    /// the voters cannot decide yet.
    async fn propose(&self, command: &'static str, args: &[&str]) -> Result<(), Error> {
        let request = self.to_root().with_args(command, args);
        let mut wait = Wait::new(self.io, self.config.timeout);
        loop {
            match self.io.query(request.clone().slow()).await {
                Err(error) if error.is_reply_with("TRYAGAIN") => {
                    wait.pause(format!("Waiting for the voters ({error})"))
                        .await?;
                }
                result => return result.map(drop),
            }
        }
    }

    /// Sends requests concurrently. Fails if any reply is an error.
    async fn send_all(&self, requests: Vec<Request>) -> Result<(), Error> {
        for results in self.io.exchange(requests).await {
            results?.into_iter().try_for_each(|it| it.map(drop))?;
        }
        Ok(())
    }

    async fn forget(&self, id: NodeId) -> Result<(), Error> {
        let request =
            |it: &Node| Request::to(&it.address).with_args("CLUSTER FORGET", [id.as_str()]);
        let requests = self.cluster.up().map(request).collect();
        for results in self.io.exchange(requests).await {
            // A member may already have forgotten the node, through gossip or an earlier run.
            match results?.remove(0) {
                Err(error) if !error.is_reply_with("Unknown node") => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns `true` if a member has met `node` since the survey found it reset. Without a second
    /// reset, the node would make the members meet it again. Only a primary counts, because it refuses
    /// a reset while it has keys.
    async fn has_rejoined(&self, node: &Node) -> bool {
        if node.state != State::Detached {
            return false;
        }
        let mut responses = self.io.exchange(vec![Status::request(&node.address)]).await;
        let status = responses.remove(0);
        let status = status.and_then(|replies| Status::parse(&node.address, replies));
        status.is_ok_and(|(id, Status { view, .. })| {
            let is_primary = view.get(&id).is_some_and(|it| it.primary.is_none());
            id == node.id && is_primary && view.contains_key(&self.cluster.root)
        })
    }
}

/// Returns the command of a step that changes whose replica a node is.
fn role_change(step: &Step) -> Option<Request> {
    let (node, args) = match step {
        Step::Replicate { replica, primary } => (replica, vec![primary.id.as_str()]),
        Step::Detach(node) => (node, vec!["NO", "ONE"]),
        _ => return None,
    };
    Some(Request::to(&node.address).with_args("CLUSTER REPLICATE", args))
}

/// Returns the first and the last slot of each range, as the arguments of a command.
fn bounds(slots: &SlotSet) -> Vec<String> {
    let bounds = slots.ranges().flat_map(|it| [*it.start(), *it.end()]);
    bounds.map(|slot| slot.to_string()).collect()
}
