//! The target cluster of an import.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_observer::Info;
use shoal_observer::readiness::is_cluster_node;
use shoal_resp::Frame;
use shoal_slots::topology::parse_slots;
use shoal_slots::{Address as NodeAddress, Redirect, RedirectKind, SLOT_COUNT, Slot, SlotMap};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::budget::Budget;
use super::info::{evicted_keys, free_memory};
use crate::remote::{Access, Address, Client, Failure, encode, field, text_of};

/// The import fails if retried commands make no progress for this long. The timeout is long enough
/// to wait out a failover in the target cluster.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay before retrying after a redirection or a transient error.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The prefixes of error replies that are worth retrying.
const TRANSIENT: [&[u8]; 6] = [
    b"CLUSTERDOWN",
    b"LOADING",
    b"MASTERDOWN",
    b"READONLY",
    b"TRYAGAIN",
    b"BUSY ",
];

pub(super) struct Target {
    access: Access,
    seed: Address,
    map: SlotMap,
    idle: BTreeMap<NodeAddress, Client>,
    /// The `evicted_keys` counter of each primary at the last check.
    evicted: BTreeMap<NodeAddress, u64>,
}

impl Target {
    /// Connects to `seed` and loads the slot map. Fails unless every slot has an owner.
    pub(super) async fn open(access: Access, seed: Address) -> Result<Self, String> {
        if !connect_seed(&access, &seed).await?.1 {
            return Err(format!(
                "The target {seed} is not in cluster mode. To copy data to a standalone server, \
                 use REPLICAOF instead"
            ));
        }
        let mut target = Self {
            access,
            seed,
            map: SlotMap::new(),
            idle: BTreeMap::new(),
            evicted: BTreeMap::new(),
        };
        target.refresh().await?;
        match target.map.covered() {
            covered if covered == usize::from(SLOT_COUNT) => Ok(target),
            covered => Err(format!(
                "The target cluster at {} serves only {covered} of {SLOT_COUNT} slots. Assign all \
                 slots before importing",
                target.seed
            )),
        }
    }

    /// Reloads the slot map from the first node that replies.
    async fn refresh(&mut self) -> Result<(), String> {
        let known = self.map.primaries().map(Address::from);
        let mut addresses: Vec<Address> = known.collect();
        addresses.insert(0, self.seed.clone());
        let mut reason = String::new();
        for address in addresses {
            match self.query_slots(&address).await {
                Ok(map) => {
                    self.map = map;
                    return Ok(());
                }
                Err(why) => reason = format!("{address}: {why}"),
            }
        }
        Err(reason)
    }

    async fn query_slots(&self, address: &Address) -> Result<SlotMap, String> {
        let client = Client::connect(&self.access, address).await;
        let mut client = client.map_err(|failure| failure.to_string())?;
        slot_map(&mut client, &self.access, address).await
    }

    /// Sends `width` commands for each key to the primary that owns the key. Returns one list of
    /// replies per key.
    ///
    /// The callback `write` receives an index into `keys`, and must append that key's commands to
    /// the buffer. Commands are retried after redirections and transient errors.
    ///
    /// # Errors
    /// Fails if no key succeeds for [`RETRY_TIMEOUT`].
    pub(super) async fn query(
        &mut self,
        keys: &[&[u8]],
        width: usize,
        write: impl Fn(usize, &mut Vec<u8>),
    ) -> Result<Vec<Vec<Frame>>, String> {
        let mut replies: Vec<Vec<Frame>> = keys.iter().map(|_| Vec::new()).collect();
        let mut open: Vec<usize> = (0..keys.len()).collect();
        let mut deadline = Instant::now() + RETRY_TIMEOUT;
        while !open.is_empty() {
            let (mut later, mut last_error) = (Vec::new(), None);
            let mut parts: BTreeMap<NodeAddress, (Vec<usize>, Vec<u8>)> = BTreeMap::new();
            for index in open {
                let slot = Slot::of_key(keys.get(index).copied().unwrap_or_default());
                match self.map.primary(slot) {
                    Some(address) => {
                        let (indices, bytes) = parts.entry(address.clone()).or_default();
                        indices.push(index);
                        write(index, bytes);
                    }
                    None => {
                        later.push(index);
                        last_error = Some(format!("no node serves slot {slot}"));
                    }
                }
            }
            let mut work = JoinSet::new();
            for (address, (indices, bytes)) in parts {
                let (idle, access) = (self.idle.remove(&address), self.access.clone());
                work.spawn(async move {
                    let answers = exchange(idle, &access, &address, &bytes, indices.len() * width);
                    let answers = answers.await;
                    (address, indices, answers)
                });
            }
            while let Some(done) = work.join_next().await {
                let (address, indices, answers) = done.map_err(|error| error.to_string())?;
                let (client, frames) = match answers {
                    Ok(answers) => answers,
                    Err(failure) => {
                        last_error = Some(format!("{address}: {failure}"));
                        later.extend(indices);
                        continue;
                    }
                };
                self.idle.insert(address.clone(), client);
                let mut frames = frames.into_iter();
                for index in indices {
                    let own: Vec<Frame> = frames.by_ref().take(width).collect();
                    let error = own.iter().find_map(Frame::as_error).unwrap_or_default();
                    let moved = Redirect::parse(error);
                    if let Some(redirect) = &moved {
                        let to = redirect.address(&address.host);
                        if let (RedirectKind::Moved, Some(to)) = (redirect.kind, to) {
                            self.map.patch(redirect.slot, to);
                        }
                    }
                    if moved.is_some() || TRANSIENT.iter().any(|code| error.starts_with(code)) {
                        last_error = Some(format!("{address}: {}", String::from_utf8_lossy(error)));
                        later.push(index);
                    } else if let Some(replies) = replies.get_mut(index) {
                        *replies = own;
                        deadline = Instant::now() + RETRY_TIMEOUT;
                    }
                }
            }
            open = later;
            if let Some(last_error) = last_error {
                if Instant::now() > deadline {
                    return Err(format!(
                        "Timed out retrying commands on the target cluster: {last_error}"
                    ));
                }
                sleep(RETRY_DELAY).await;
                // Reload the slot map before retrying, because slots may have moved. Ignore a
                // failed reload, because the next iteration reloads again.
                let _ = self.refresh().await;
            }
        }
        Ok(replies)
    }

    /// Sends a command to every primary, and returns the replies.
    pub(super) async fn broadcast(&mut self, args: &[&[u8]]) -> Result<Vec<Frame>, String> {
        let request = encode(args);
        let addresses: Vec<NodeAddress> = self.map.primaries().cloned().collect();
        let mut replies = Vec::new();
        for address in addresses {
            let idle = self.idle.remove(&address);
            let answers = exchange(idle, &self.access, &address, &request, 1).await;
            let (client, frames) = answers.map_err(|failure| format!("{address}: {failure}"))?;
            self.idle.insert(address, client);
            replies.extend(frames);
        }
        Ok(replies)
    }

    async fn info(&mut self, section: &str) -> Result<Vec<(NodeAddress, Info)>, String> {
        let args = [b"INFO", section.as_bytes()];
        let replies = match self.broadcast(&args).await {
            Ok(replies) => replies,
            // A primary may have been replaced since the last command.
            Err(_) => {
                self.refresh().await?;
                self.broadcast(&args).await?
            }
        };
        let infos = self.map.primaries().zip(replies).map(|(address, reply)| {
            Failure::check(&reply).map_err(|failure| format!("{address}: {failure}"))?;
            Ok((address.clone(), Info::from(&reply)))
        });
        infos.collect()
    }

    pub(super) async fn count(&mut self) -> Result<u64, String> {
        let infos = self.info("keyspace").await?;
        let databases = infos.iter().flat_map(|(_, info)| info.databases());
        Ok(databases.map(|(_, keys)| keys).sum())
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
    /// option, such as Redis, counts as 1.
    pub(super) async fn databases(&mut self) -> Result<u32, String> {
        let option: [&[u8]; 3] = [b"CONFIG", b"GET", b"cluster-databases"];
        let replies = self.broadcast(&option).await?;
        let count = |reply| text_of(field(reply, "cluster-databases")?).parse().ok();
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
    Ok((client, is_cluster_node(&info)))
}

/// Reads `CLUSTER SLOTS` from a client that is connected to `node`.
pub(super) async fn slot_map(
    client: &mut Client,
    access: &Access,
    node: &Address,
) -> Result<SlotMap, String> {
    let reply = client.query_frame(&["CLUSTER", "SLOTS"]).await;
    let reply = reply.map_err(|failure| failure.to_string())?;
    let topology = parse_slots(&reply).map_err(|error| error.to_string())?;
    let tls = access.has_tls();
    Ok(SlotMap::from_topology(&topology, &node.host, tls))
}

/// Sends a pipeline of commands to `address`, and reads `count` replies. Uses the existing
/// connection `idle`, or opens a new one if it is `None`.
///
/// On success, returns the connection along with the replies, so that the caller can reuse it.
async fn exchange(
    idle: Option<Client>,
    access: &Access,
    address: &NodeAddress,
    requests: &[u8],
    count: usize,
) -> Result<(Client, Vec<Frame>), Failure> {
    let mut client = match idle {
        Some(client) => client,
        None => Client::connect(access, &address.into()).await?,
    };
    let frames = client.exchange(requests, count).await?;
    Ok((client, frames))
}
