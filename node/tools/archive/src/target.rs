//! The connections to the server or cluster that receives data.

use core::pin::pin;
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::rc::Rc;

use shoal_observer::Info;
use shoal_slots::{Address, DatabaseSet, Instant, ReplId, SLOT_COUNT, Slot, SlotSet};

use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::io::{Io, suspend};
use crate::libraries::Libraries;
use crate::probe::{self, Probe};

/// The longest silence of a node that executes a batch of writes.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The longest pause between attempts on a target that is out of memory.
const OOM_DELAY_MAX: Duration = Duration::from_secs(60);
/// Half of the shortest idle `timeout` that a node can have.
const PING_INTERVAL: Duration = Duration::from_millis(500);

/// The addresses of a target, and the state of the retries on it.
pub(crate) struct Locator {
    io: Io,
    seed: Address,
    /// The nodes at the last connection.
    pub(crate) members: Vec<Address>,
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
            attempts: 0,
            timeout,
            failure: None,
        }
    }

    /// Connects to all primaries with slots, and retries until they serve every slot.
    pub(crate) async fn connect(&mut self) -> Result<Target> {
        loop {
            match self.try_connect().await {
                Err(error) if !self.members.is_empty() => self.back_off(error).await?,
                result => return result,
            }
            self.attempts += 1;
        }
    }

    /// Waits before a retry. Returns `error` if it is permanent, or failures have lasted too long.
    pub(crate) async fn back_off(&mut self, error: Error) -> Result<()> {
        let since = self.failure.as_ref().map_or(self.io.now(), |it| it.0);
        if !matches!(error, Error::Unavailable(..)) || self.io.now() - since > self.timeout {
            return Err(error);
        }
        if self.failure.as_ref().is_none_or(|it| it.1 != error) {
            self.io.notice(format!("Waiting for the target. {error}"));
        }
        // A lack of memory lasts long, and each attempt may read a whole snapshot.
        let delay = match error.to_string().contains(" OOM ") {
            true => (self.io.now() - since).min(OOM_DELAY_MAX.min(self.timeout / 10)),
            false => RETRY_DELAY,
        };
        self.failure = Some((since, error));
        self.io.sleep(delay.max(RETRY_DELAY)).await;
        Ok(())
    }

    pub(crate) fn reset_timeout(&mut self) {
        self.failure = None;
    }

    async fn try_connect(&mut self) -> Result<Target> {
        let member = (self.attempts % (self.members.len() + 1)).checked_sub(1);
        let address = member.map_or(&self.seed, |it| &self.members[it]);
        let (mut first, is_cluster) = probe::connect(&self.io, address).await?;
        let (owners, members) = match is_cluster {
            true => {
                let all = probe::members(&mut first).await?;
                let owners = all
                    .iter()
                    .filter(|it| it.has_slots)
                    .map(|it| it.address.clone());
                (
                    owners.collect(),
                    all.into_iter().map(|it| it.address).collect(),
                )
            }
            false => {
                let primary = Probe::take(&mut first, false).await?.primary();
                let only = vec![primary.unwrap_or_else(|| address.clone())];
                (only.clone(), only)
            }
        };
        if self.members.is_empty() {
            self.members.clone_from(&members);
        }
        let mut target = Target {
            primaries: Vec::new(),
            unsharded: None,
            owners: vec![0; SLOT_COUNT.into()],
            ping_at: self.io.now() + PING_INTERVAL,
        };
        let mut unserved = SlotSet::full();
        for address in owners {
            let (mut connection, _) = probe::connect(&self.io, &address).await?;
            let probe = Probe::take(&mut connection, is_cluster).await?;
            let mark = probe
                .mark
                .as_ref()
                .filter(|it| probe.is_serving() && it.slots.is_subset(&unserved));
            let mark =
                mark.ok_or_else(|| connection.unavailable("the node does not serve its slots"))?;
            unserved.subtract(&mark.slots);
            for range in mark.slots.ranges() {
                target.owners[range.start().index()..=range.end().index()]
                    .fill(target.primaries.len() as u16);
            }
            target.unsharded = mark.unsharded;
            connection.timeout = WRITE_TIMEOUT;
            let (replid, slots) = (mark.replid, mark.slots.clone());
            target.primaries.push(Primary {
                connection,
                replid,
                slots,
                probe,
            });
        }
        if !unserved.is_empty() {
            return Err(first.unavailable("the cluster does not serve all slots"));
        }
        self.members = members;
        Ok(target)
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
}

impl Target {
    /// Returns the index of a slot's primary.
    pub(crate) fn owner(&self, slot: Slot) -> usize {
        self.owners[slot.index()].into()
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
        let (mut work, io) = (pin!(work), self.primaries[0].connection.io.clone());
        loop {
            while io.is_due(self.ping_at) {
                for primary in &self.primaries {
                    primary.connection.send_lines(&["PING"]);
                }
                for primary in &mut self.primaries {
                    primary.connection.success().await?;
                }
                self.ping_at = io.now() + PING_INTERVAL;
            }
            if let Poll::Ready(result) = work.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            {
                return result;
            }
            suspend().await;
        }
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

    /// Waits until the connected replicas have all writes, for up to five seconds per shard.
    pub(crate) async fn await_replicas(&mut self) -> Result<()> {
        for Primary {
            connection, probe, ..
        } in &mut self.primaries
        {
            let replicas = probe.replication.replicas().count();
            connection.send_lines(&[&format!("WAIT {replicas} 5000")]);
            connection.reply().await?;
        }
        self.check_unchanged().await
    }

    pub(crate) async fn select(&mut self, db: u32) -> Result<()> {
        for primary in &mut self.primaries {
            match primary.connection.query(&format!("SELECT {db}")).await {
                Err(error @ Error::Refused(..)) => {
                    return Err(Error::Unsuitable(format!(
                        "The archive uses database {db}, which the target lacks. {error}"
                    )));
                }
                result => result?,
            };
        }
        Ok(())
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

    /// Gives each primary the libraries that `update` computes from its current ones.
    pub(crate) async fn update_libraries(
        &mut self,
        update: &dyn Fn(&Libraries) -> Libraries,
    ) -> Result<()> {
        for Primary { connection, .. } in &mut self.primaries {
            let payload = connection.query("FUNCTION DUMP").await?;
            let current = payload.as_bytes().and_then(Libraries::parse);
            let current = current
                .ok_or_else(|| connection.unavailable("the reply to FUNCTION DUMP is invalid"))?;
            let wanted = update(&current);
            if wanted != current {
                let deletes = current.0.keys().any(|name| !wanted.0.contains_key(name));
                let policy = if deletes { "FLUSH" } else { "REPLACE" };
                connection
                    .call(&[
                        b"FUNCTION",
                        b"RESTORE",
                        &wanted.payload(),
                        policy.as_bytes(),
                    ])
                    .await?;
            }
        }
        Ok(())
    }
}
