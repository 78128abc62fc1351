//! The target cluster of an import.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_client::{Cause, Config, Destination, Error, Request};
use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_slots::{Address as NodeAddress, SLOT_COUNT, SlotMap};
use tokio::time::Instant;

use super::info::{evicted_keys, free_memory};
use super::keyspace::{self, Keyspace};
use super::scan::Budget;
use crate::remote::sentinels::{master_names, primary_of};
use crate::remote::{
    Access, Address, Client, Cluster, Failure, connect_cluster, field, is_in_cluster, may_retry,
    text_of,
};

/// The import fails if retried commands make no progress for this long. The timeout is long enough
/// to wait out a failover in the target cluster.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay before repeating commands that the client has not retried itself.
const RETRY_DELAY: Duration = Duration::from_millis(200);

pub(super) struct Target {
    access: Access,
    config: Config,
    cluster: Cluster,
    /// The clients for the databases that were selected earlier.
    unselected: BTreeMap<u32, Cluster>,
    /// The `evicted_keys` counter of each primary at the last check.
    evicted: BTreeMap<NodeAddress, u64>,
}

impl Target {
    /// Connects to `seed` and loads the slot map. Fails unless every slot has an owner.
    pub(super) async fn open(access: Access, seed: Address) -> Result<Self, String> {
        Self::open_for(access, seed, false).await
    }

    /// Like [`Self::open`], but also accepts a standalone server if the source `is_file`.
    pub(super) async fn open_for(
        access: Access,
        seed: Address,
        is_file: bool,
    ) -> Result<Self, String> {
        let (mut client, is_cluster) = connect_seed(&access, &seed).await?;
        if !is_cluster && let Ok(Some(names)) = master_names(&mut client).await {
            let name = names.first().map_or("", String::as_str);
            let primary = primary_of(&mut client, name).await.ok().flatten();
            let example = primary.map(|it| format!(", such as {it}"));
            return Err(format!(
                "The target {seed} is a Sentinel. Name the data port of a node instead{}",
                example.unwrap_or_default()
            ));
        }
        if !is_cluster && !is_file {
            return Err(format!(
                "The target {seed} is not in cluster mode. To copy data to a standalone server, \
                 use REPLICAOF instead"
            ));
        }
        Self::open_as(access, seed, !is_cluster).await
    }

    /// Like [`Self::open`], for a caller that knows whether `seed` is a standalone server.
    pub(super) async fn open_as(
        access: Access,
        seed: Address,
        is_standalone: bool,
    ) -> Result<Self, String> {
        let mut config = Config::new(NodeAddress::new(&seed.host, seed.port));
        config.standalone = is_standalone;
        config.response_timeout = RETRY_TIMEOUT;
        config.retry_timeout = RETRY_TIMEOUT;
        config.max_attempts = u32::MAX;
        let cluster = connect_cluster(access.clone(), config.clone()).await;
        let cluster = cluster.map_err(|error| error.to_string())?;
        match cluster.slot_map().covered() {
            covered if covered == usize::from(SLOT_COUNT) => Ok(Self {
                access,
                config,
                cluster,
                unselected: BTreeMap::new(),
                evicted: BTreeMap::new(),
            }),
            covered => Err(format!(
                "The target cluster at {seed} serves only {covered} of {SLOT_COUNT} slots. Assign \
                 all slots before importing"
            )),
        }
    }

    pub(super) const fn access(&self) -> &Access {
        &self.access
    }

    pub(super) fn map(&self) -> SlotMap {
        self.cluster.slot_map()
    }

    /// Makes later queries use `database`. Each database has its own connections.
    pub(super) async fn select(&mut self, database: u32) -> Result<(), String> {
        let before = self.config.database;
        if database == before {
            return Ok(());
        }
        let cluster = match self.unselected.remove(&database) {
            Some(cluster) => cluster,
            None => {
                let mut config = self.config.clone();
                config.database = database;
                config.extra_seed_nodes = self.map().primaries().cloned().collect();
                let cluster = connect_cluster(self.access.clone(), config).await;
                cluster.map_err(|error| error.to_string())?
            }
        };
        self.config.database = database;
        let cluster = std::mem::replace(&mut self.cluster, cluster);
        self.unselected.insert(before, cluster);
        Ok(())
    }

    /// Returns the result of each request. Unlike [`Self::query`], never repeats a write that may
    /// have been executed.
    pub(super) async fn pipeline(
        &mut self,
        requests: impl IntoIterator<Item = Request>,
    ) -> Vec<Result<Frame, Error>> {
        self.cluster.send(requests).await
    }

    /// Returns the replies to `count` requests, which `request` builds from their indices.
    ///
    /// A request whose connection fails is sent again even if it may have been executed, so the
    /// requests must be safe to repeat and to reorder.
    ///
    /// # Errors
    /// Fails if no request succeeds for [`RETRY_TIMEOUT`].
    pub(super) async fn query(
        &mut self,
        count: usize,
        request: impl Fn(usize) -> Request,
    ) -> Result<Vec<Frame>, String> {
        let mut replies = vec![Frame::Null; count];
        let mut open: Vec<usize> = (0..count).collect();
        let mut deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let results = self.cluster.send(open.iter().copied().map(&request)).await;
            let (before, mut last_error) = (open.len(), None);
            for (index, result) in std::mem::take(&mut open).into_iter().zip(results) {
                match result {
                    Ok(reply) => replies[index] = reply,
                    Err(Error::NotApplied(cause @ Cause::Handshake(..))) => {
                        return Err(cause.to_string());
                    }
                    Err(error) => {
                        open.push(index);
                        last_error = Some(error);
                    }
                }
            }
            let Some(error) = last_error else {
                return Ok(replies);
            };
            if open.len() < before {
                deadline = Instant::now() + RETRY_TIMEOUT;
            }
            if !may_retry(deadline, RETRY_DELAY).await {
                let cause = error.cause();
                return Err(format!(
                    "Timed out retrying commands on the target cluster: {cause}"
                ));
            }
        }
    }

    /// Sends a command to every primary, and returns the replies.
    pub(super) async fn broadcast(&mut self, args: &[&[u8]]) -> Result<Vec<Frame>, String> {
        let replies = self.query_primaries(args).await?;
        Ok(replies.into_iter().map(|(_, reply)| reply).collect())
    }

    /// Returns whether every primary has the command `name`. Assumes so for a primary that denies
    /// `COMMAND`.
    pub(super) async fn has_command(&mut self, name: &str) -> Result<bool, String> {
        let replies = self
            .broadcast(&[b"COMMAND", b"INFO", name.as_bytes()])
            .await?;
        Ok(!(replies.iter()).any(|reply| matches!(reply.as_items(), Some([Frame::Null]))))
    }

    /// Returns the reply of each primary to a command, ordered by address.
    pub(super) async fn query_primaries(
        &mut self,
        args: &[&[u8]],
    ) -> Result<Vec<(NodeAddress, Frame)>, String> {
        let mut primaries: Vec<NodeAddress> =
            self.cluster.slot_map().primaries().cloned().collect();
        primaries.sort();
        let request =
            |address: &NodeAddress| Request::new(Destination::node(address.clone()), args);
        let results = self.cluster.send(primaries.iter().map(request)).await;
        let replies = primaries.into_iter().zip(results).map(|(address, result)| {
            Ok((address, result.map_err(|error| error.cause().to_string())?))
        });
        replies.collect()
    }

    /// Returns one section of `INFO` from each primary, ordered by address.
    pub(super) async fn info(&mut self, section: &str) -> Result<Vec<(NodeAddress, Info)>, String> {
        let texts = self.info_texts(section).await?.into_iter();
        Ok(texts.map(|(node, text)| (node, Info::new(text))).collect())
    }

    async fn info_texts(&mut self, section: &str) -> Result<Vec<(NodeAddress, String)>, String> {
        let args = [b"INFO", section.as_bytes()];
        let replies = match self.query_primaries(&args).await {
            Ok(replies) => replies,
            // A primary may have been replaced since the last command.
            Err(_) => {
                self.cluster
                    .refresh()
                    .await
                    .map_err(|error| error.to_string())?;
                self.query_primaries(&args).await?
            }
        };
        let infos = replies.into_iter().map(|(address, reply)| {
            Failure::check(&reply).map_err(|failure| format!("{address}: {failure}"))?;
            Ok((address, text_of(&reply)))
        });
        infos.collect()
    }

    pub(super) async fn count(&mut self) -> Result<u64, String> {
        Ok(self.counts().await?.iter().map(|(_, keys)| keys).sum())
    }

    /// Returns a database index and a key count for each database of each primary.
    pub(super) async fn counts(&mut self) -> Result<Vec<(u32, u64)>, String> {
        let mut counts = Vec::new();
        for (node, text) in self.info_texts("keyspace").await? {
            if let Some(reported) = keyspace::reported(&text) {
                counts.extend(reported);
                continue;
            }
            let with_context = |why: String| format!("Cannot count the keys of {node}: {why}");
            let found = Keyspace::search(connect(&self.access, &(&node).into()).await?, None).await;
            let found = found.map_err(|failure| with_context(failure.to_string()))?;
            found.gap.map_or(Ok(()), |gap| Err(with_context(gap)))?;
            counts.extend(found.counts);
        }
        Ok(counts)
    }

    /// Returns a limit on the reply size of a pipeline that is safe for every primary, based on the
    /// primary with the least free memory.
    pub(super) async fn budget(&mut self) -> Result<Budget, String> {
        let infos = self.info("memory").await?;
        let free = infos.iter().filter_map(|(_, info)| free_memory(info)).min();
        Ok(Budget { free })
    }

    /// Returns the number of keys that the target's primaries have evicted since the previous call.
    /// The first call returns 0.
    pub(super) async fn newly_evicted(&mut self) -> Result<u64, String> {
        let mut evicted = 0;
        for (address, info) in self.info("stats").await? {
            let now = evicted_keys(&info);
            evicted += now.saturating_sub(self.evicted.insert(address, now).unwrap_or(now));
        }
        Ok(evicted)
    }

    /// Returns the lowest `cluster-databases` value among the primaries. A server that lacks this
    /// option, such as Redis, counts as 1. For a standalone server, returns `databases`.
    pub(super) async fn databases(&mut self) -> Result<u32, String> {
        let name = match self.config.standalone {
            true => "databases",
            false => "cluster-databases",
        };
        let option: [&[u8]; 3] = [b"CONFIG", b"GET", name.as_bytes()];
        let replies = self.broadcast(&option).await?;
        let count = |reply| text_of(field(reply, name)?).parse().ok();
        let counts = replies.iter().map(|reply| count(reply).unwrap_or(1));
        Ok(counts.min().unwrap_or(1))
    }
}

pub(super) async fn connect(access: &Access, address: &Address) -> Result<Client, String> {
    let client = Client::connect(access, address).await;
    client.map_err(|failure| format!("Cannot connect to {address}: {failure}"))
}

/// Connects to the node that the user named. Also returns whether it is in cluster mode.
pub(super) async fn connect_seed(
    access: &Access,
    seed: &Address,
) -> Result<(Client, bool), String> {
    let mut client = connect(access, seed).await?;
    let info = client.info(&["INFO", "cluster"]).await;
    let info = info.map_err(|failure| format!("{seed}: {failure}"))?;
    let is_cluster = is_in_cluster(&mut client, seed, &info).await?;
    Ok((client, is_cluster))
}
