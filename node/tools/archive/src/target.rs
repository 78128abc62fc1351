//! The connections to the server or cluster that receives data.

use core::pin::pin;
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::collections::BTreeSet;
use std::rc::Rc;

use shoal_observer::Info;
use shoal_slots::{Address, DatabaseSet, Instant, NodeId, ReplId, SLOT_COUNT, Slot, SlotSet};

use crate::connection::{Connection, text};
use crate::error::{Error, Result};
use crate::io::{Io, suspend};
use crate::link::encode;
use crate::probe::{self, Probe};

/// The longest silence of a node that executes a batch of writes.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The longest pause between attempts on a target that is out of memory.
const OOM_DELAY_MAX: Duration = Duration::from_secs(60);
/// The time for which a task with a timeout waits for memory, which buffers may be about to release.
const OOM_TIMEOUT: Duration = Duration::from_secs(3);
/// Half of the shortest idle `timeout` that a node can have.
const PING_INTERVAL: Duration = Duration::from_millis(500);
const NOT_A_MEMBER: &str = "the server is not a member of the target";
const NOT_SERVING: &str = "the node does not serve its slots";

/// The addresses of a target, and the state of the retries on it.
pub(crate) struct Locator {
    io: Io,
    seed: Address,
    /// The nodes at the last connection.
    pub(crate) members: Vec<Address>,
    /// Their IDs, of which a standalone server has none.
    pub(crate) ids: BTreeSet<NodeId>,
    /// The nodes that redirections have named. They are connected even if they have no slots.
    pub(crate) named: BTreeSet<Address>,
    /// A command for each new connection to a primary. An error reply to it is ignored.
    pub(crate) setup: Option<&'static [&'static str]>,
    /// Whether the primaries must agree on the slots, because the caller follows no redirections.
    is_exact: bool,
    attempts: usize,
    timeout: Duration,
    /// The start of the current series of failures, and the last of them.
    failure: Option<(Instant, Error)>,
}

impl Locator {
    pub(crate) fn new(io: &Io, seed: &Address, timeout: Duration) -> Self {
        Self {
            io: io.clone(),
            seed: seed.clone(),
            members: Vec::new(),
            ids: BTreeSet::new(),
            named: BTreeSet::new(),
            setup: None,
            is_exact: true,
            attempts: 0,
            timeout,
            failure: None,
        }
    }

    /// Takes the slots from one node's `CLUSTER SLOTS`, which also works while they keep moving.
    pub(crate) const fn following_redirects(mut self) -> Self {
        self.is_exact = false;
        self
    }

    /// Connects to all primaries with slots, and retries until they serve every slot.
    pub(crate) async fn connect(&mut self) -> Result<Target> {
        self.reconnect(None).await
    }

    /// Like [`Self::connect`], but keeps those connections of `old` that still lead to primaries.
    pub(crate) async fn reconnect(&mut self, old: Option<Target>) -> Result<Target> {
        let mut open = old.map_or(Vec::new(), |it| it.primaries);
        loop {
            match self.try_connect(&mut open).await {
                Err(error) if !self.members.is_empty() => self.back_off(error).await?,
                result => return result,
            }
        }
    }

    /// Waits before a retry. Returns `error` if it is permanent, or failures have lasted too long.
    pub(crate) async fn back_off(&mut self, error: Error) -> Result<()> {
        let since = self.failure.as_ref().map_or(self.io.now(), |it| it.0);
        let waited = self.io.now() - since;
        let delay = match error {
            Error::Unavailable(..) if waited <= self.timeout => RETRY_DELAY,
            // A lack of memory lasts long, and each attempt may read a whole snapshot.
            Error::Full(..) if waited <= OOM_TIMEOUT || self.timeout == Duration::MAX => {
                waited.min(OOM_DELAY_MAX)
            }
            _ => return Err(error),
        };
        if self.failure.as_ref().is_none_or(|it| it.1 != error) {
            self.io.notice(format!("Waiting for the target. {error}"));
        }
        // The node that was asked for the slots may be cut off.
        self.attempts += 1;
        self.failure = Some((since, error));
        self.io.sleep(delay.max(RETRY_DELAY)).await;
        Ok(())
    }

    pub(crate) fn reset_timeout(&mut self) {
        self.failure = None;
    }

    /// Makes one attempt of [`Self::reconnect`], with the connections that are still `open`.
    pub(crate) async fn try_connect(&mut self, open: &mut Vec<Primary>) -> Result<Target> {
        let member = (self.attempts % (self.members.len() + 1)).checked_sub(1);
        let address = member.map_or(&self.seed, |it| &self.members[it]);
        let (mut first, is_cluster) = probe::connect(&self.io, address).await?;
        let mut target = Target {
            primaries: Vec::new(),
            unsharded: None,
            owners: vec![0; SLOT_COUNT.into()],
            ping_at: self.io.now() + PING_INTERVAL,
        };
        // An owner without a set of slots is asked for its own.
        let (mut owners, mut members, mut ids) = (Vec::new(), Vec::new(), BTreeSet::new());
        if !is_cluster {
            let primary = Probe::take(&mut first, false).await?.primary();
            members.push(primary.unwrap_or_else(|| address.clone()));
            owners.push((members[0].clone(), None));
        } else if self.is_exact {
            for member in probe::members(&mut first).await? {
                owners.extend(member.has_slots.then(|| (member.address.clone(), None)));
                members.push(member.address);
                ids.insert(member.id);
            }
        } else {
            for (member, slots) in probe::serving_members(&mut first).await? {
                owners.extend((member.has_slots).then(|| (member.address.clone(), Some(slots))));
                members.push(member.address);
                ids.insert(member.id);
            }
            let info = first.final_call(&[b"CLUSTER", b"INFO"]).await?;
            target.unsharded = Some(DatabaseSet::from_cluster_info(text(&info)));
            // `CLUSTER SLOTS` omits replicas without data, which are all replicas of a new cluster.
            // The user need not have the right to list them.
            for member in probe::members(&mut first).await.unwrap_or_default() {
                members.extend(ids.insert(member.id).then_some(member.address));
            }
        }
        // Another server may have taken the address of a dead member. Only the seed can lead to a
        // cluster whose nodes are all new.
        let is_unknown = !self.ids.is_empty() && self.ids.is_disjoint(&ids);
        if is_unknown && (*address != self.seed || !is_cluster) {
            return Err(first.unavailable(NOT_A_MEMBER));
        }
        if self.members.is_empty() {
            (self.members, self.ids) = (members.clone(), ids.clone());
        }
        let mut unserved = SlotSet::full();
        for (address, slots) in owners {
            let primary = self.primary(open, &ids, &address, slots).await?;
            if !primary.slots.is_subset(&unserved) {
                return Err(primary.connection.unavailable(NOT_SERVING));
            }
            unserved.subtract(&primary.slots);
            for range in primary.slots.ranges() {
                target.owners[range.start().index()..=range.end().index()]
                    .fill(target.primaries.len() as u16);
            }
            let unsharded = primary.probe.mark.as_ref().and_then(|it| it.unsharded);
            target.unsharded = unsharded.or(target.unsharded);
            target.primaries.push(primary);
        }
        if !unserved.is_empty() {
            return Err(first.unavailable("the cluster does not serve all slots"));
        }
        for address in core::mem::take(&mut self.named) {
            if target.index_of(&address).is_none()
                && let Ok(primary) = self
                    .primary(open, &ids, &address, Some(SlotSet::new()))
                    .await
            {
                target.primaries.push(primary);
                self.named.insert(address);
            }
        }
        (self.members, self.ids) = (members, ids);
        Ok(target)
    }

    /// Takes the primary at `address` from `open`, or connects to it. In a cluster, it must have one
    /// of the `ids`.
    async fn primary(
        &self,
        open: &mut Vec<Primary>,
        ids: &BTreeSet<NodeId>,
        address: &Address,
        slots: Option<SlotSet>,
    ) -> Result<Primary> {
        let slots = slots.map(Rc::new);
        if let Some(index) = open.iter().position(|it| it.connection.address == *address) {
            let primary = open.swap_remove(index);
            let slots = slots.unwrap_or(primary.slots);
            return Ok(Primary { slots, ..primary });
        }
        let (mut connection, is_cluster) = probe::connect(&self.io, address).await?;
        // The cluster lists a dead primary at its address until the failover.
        let is_listed = slots.as_ref().is_none_or(|it| !it.is_empty());
        if is_listed && !ids.is_empty() {
            // The user need not have the right to ask.
            let reply = connection.final_call(&[b"CLUSTER", b"MYID"]).await?;
            if !is_cluster || text(&reply).parse().is_ok_and(|id| !ids.contains(&id)) {
                return Err(connection.unavailable(NOT_A_MEMBER));
            }
        }
        let probe = Probe::take(&mut connection, is_cluster && slots.is_none()).await?;
        let mark = probe.mark.as_ref().filter(|_| probe.is_serving());
        let (replid, own) = match mark {
            Some(mark) => (mark.replid, mark.slots.clone()),
            // A hosted server can omit these fields. If it is a replica, it refuses the writes.
            None if !self.is_exact
                && probe
                    .replication
                    .get("role")
                    .is_none_or(|it| it == "master") =>
            {
                (ReplId::NONE, Rc::new(SlotSet::full()))
            }
            None => return Err(connection.unavailable(NOT_SERVING)),
        };
        if let Some(setup) = self.setup {
            connection.send(encode(setup));
            connection.reply().await?;
        }
        connection.timeout = WRITE_TIMEOUT;
        Ok(Primary {
            connection,
            replid,
            slots: slots.unwrap_or(own),
            probe,
            db: 0,
        })
    }
}

/// The primaries of a target at one moment. Drop it after an error.
pub(crate) struct Target {
    pub(crate) primaries: Vec<Primary>,
    /// `None` for a standalone server.
    pub(crate) unsharded: Option<DatabaseSet>,
    owners: Vec<u16>,
    ping_at: Instant,
}

pub(crate) struct Primary {
    pub(crate) connection: Connection,
    pub(crate) replid: ReplId,
    pub(crate) slots: Rc<SlotSet>,
    pub(crate) probe: Probe,
    /// The database that [`Target::select`] has last selected.
    db: u32,
}

impl Target {
    /// Moves the connections into the result.
    pub(crate) fn take(&mut self) -> Self {
        Self {
            primaries: core::mem::take(&mut self.primaries),
            owners: core::mem::take(&mut self.owners),
            ..*self
        }
    }

    /// Returns the index of a slot's primary.
    pub(crate) fn owner(&self, slot: Slot) -> usize {
        self.owners[slot.index()].into()
    }

    pub(crate) fn set_owner(&mut self, slot: Slot, owner: usize) {
        self.owners[slot.index()] = owner as u16;
    }

    pub(crate) fn index_of(&self, primary: &Address) -> Option<usize> {
        (self.primaries.iter()).position(|it| it.connection.address == *primary)
    }

    /// Returns whether a primary had the option `standby yes` when it was connected.
    pub(crate) fn has_standby(&self) -> bool {
        (self.primaries.iter()).any(|it| it.probe.replication.get("standby").is_some())
    }

    pub(crate) fn io(&self) -> &Io {
        &self.primaries[0].connection.io
    }

    pub(crate) fn connection_for(&mut self, slot: Slot) -> &mut Connection {
        let owner = self.owner(slot);
        &mut self.primaries[owner].connection
    }

    /// Awaits `work`, and pings the primaries meanwhile, so that they do not close idle connections.
    pub(crate) async fn keep_alive<T>(
        &mut self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut work = pin!(work);
        loop {
            self.ping_if_due().await?;
            if let Poll::Ready(result) = work.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            {
                return result;
            }
            suspend().await;
        }
    }

    /// Pings the primaries if their connections might otherwise count as idle.
    pub(crate) async fn ping_if_due(&mut self) -> Result<()> {
        while self.io().is_due(self.ping_at) {
            for primary in &self.primaries {
                primary.connection.send_lines(&["PING"]);
            }
            for primary in &mut self.primaries {
                primary.connection.success().await?;
            }
            self.ping_at = self.io().now() + PING_INTERVAL;
        }
        Ok(())
    }

    /// Fails if a primary has changed its role, history or slots, and so may have lost writes, or
    /// if keys may have changed slots.
    pub(crate) async fn check_unchanged(&mut self) -> Result<()> {
        let layout = self.primaries[0].probe.layout();
        for Primary {
            connection,
            replid,
            slots,
            ..
        } in &mut self.primaries
        {
            let probe = Probe::take(connection, self.unsharded.is_some()).await?;
            let has_same_layout = probe.layout() == layout && layout.closed.is_empty();
            if !probe.is_serving()
                || probe
                    .mark
                    .is_none_or(|it| it.replid != *replid || it.slots != *slots)
            {
                return Err(connection.unavailable("the node's role or slots have changed"));
            } else if !has_same_layout {
                return Err(connection.unavailable("the unsharded databases are changing"));
            }
        }
        Ok(())
    }

    /// Selects a database on all primaries. A caller that sends `SELECT` itself must undo it.
    pub(crate) async fn select(&mut self, db: u32) -> Result<()> {
        for primary in self.primaries.iter().filter(|it| it.db != db) {
            primary.connection.send_lines(&[&format!("SELECT {db}")]);
        }
        let mut result = Ok(());
        for primary in self.primaries.iter_mut().filter(|it| it.db != db) {
            match primary.connection.success().await {
                Ok(_) => primary.db = db,
                // The other replies are still read, so that the connections stay usable.
                Err(error @ Error::Refused(..)) => {
                    result = Err(Error::Unsuitable(format!(
                        "The data uses database {db}, which the target lacks. {error}"
                    )));
                }
                Err(error) => return Err(error),
            }
        }
        result
    }

    /// Fails unless every primary has the database `db`.
    pub(crate) async fn check_database(&mut self, db: u32) -> Result<()> {
        if db > 0 {
            self.select(db).await?;
            self.select(0).await?;
        }
        Ok(())
    }

    pub(crate) async fn count_keys(&mut self) -> Result<u64> {
        let mut keys = 0;
        for primary in &mut self.primaries {
            keys += Info::from(&primary.connection.query("INFO keyspace").await?).key_count();
        }
        Ok(keys)
    }
}
