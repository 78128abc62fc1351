//! The cluster that gets the keys.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_observer::Info;
use shoal_observer::readiness::is_cluster_node;
use shoal_resp::Frame;
use shoal_slots::topology::parse_slots;
use shoal_slots::{Address as Place, Redirect, RedirectKind, SLOT_COUNT, Slot, SlotMap};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::budget::Budget;
use super::info::{evicted_keys, free_memory};
use crate::remote::{Access, Address, Client, Failure, encode, field, text_of};

/// How long a node may be away: a failover takes less.
const PATIENCE: Duration = Duration::from_secs(60);
/// How long we wait before we ask a cluster again that is busy with itself.
const PAUSE: Duration = Duration::from_millis(200);
/// Errors that pass by themselves.
const PASSING: [&[u8]; 6] = [
    b"CLUSTERDOWN",
    b"LOADING",
    b"MASTERDOWN",
    b"READONLY",
    b"TRYAGAIN",
    b"BUSY ",
];

/// A cluster, and connections to its primaries.
pub(super) struct Target {
    access: Access,
    seed: Address,
    map: SlotMap,
    idle: BTreeMap<Place, Client>,
    /// The `evicted_keys` counter of each primary at the last check.
    evicted: BTreeMap<Place, u64>,
}

impl Target {
    /// Learns the cluster from one of its nodes.
    pub(super) async fn open(access: Access, seed: Address) -> Result<Self, String> {
        if !connect_seed(&access, &seed).await?.1 {
            return Err(format!(
                "{seed} is no member of a cluster. To copy one server to another let it be a replica for a while: \
                 REPLICAOF"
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
                "The cluster of {} serves {covered} of {SLOT_COUNT} slots",
                target.seed
            )),
        }
    }

    /// Asks any node that answers for the map of slots.
    async fn refresh(&mut self) -> Result<(), String> {
        let known = self.map.primaries().map(Address::from);
        let mut places: Vec<Address> = known.collect();
        places.insert(0, self.seed.clone());
        let mut reason = String::new();
        for place in places {
            match self.ask_slots(&place).await {
                Ok(map) => {
                    self.map = map;
                    return Ok(());
                }
                Err(why) => reason = format!("{place}: {why}"),
            }
        }
        Err(reason)
    }

    async fn ask_slots(&self, place: &Address) -> Result<SlotMap, String> {
        let client = Client::connect(&self.access, place).await;
        let mut client = client.map_err(|failure| failure.to_string())?;
        slot_map(&mut client, &self.access, place).await
    }

    /// Sends so many commands for each key to the primary that has it, and answers with their replies, key by key.
    ///
    /// # Errors
    /// The reason why some node did not do it for too long.
    pub(super) async fn ask(
        &mut self,
        keys: &[&[u8]],
        width: usize,
        write: impl Fn(usize, &mut Vec<u8>),
    ) -> Result<Vec<Vec<Frame>>, String> {
        let mut replies: Vec<Vec<Frame>> = keys.iter().map(|_| Vec::new()).collect();
        let mut open: Vec<usize> = (0..keys.len()).collect();
        let mut deadline = Instant::now() + PATIENCE;
        while !open.is_empty() {
            let (mut later, mut trouble) = (Vec::new(), None);
            let mut parts: BTreeMap<Place, (Vec<usize>, Vec<u8>)> = BTreeMap::new();
            for index in open {
                let slot = Slot::of_key(keys.get(index).copied().unwrap_or_default());
                match self.map.primary(slot) {
                    Some(place) => {
                        let (indices, bytes) = parts.entry(place.clone()).or_default();
                        indices.push(index);
                        write(index, bytes);
                    }
                    None => {
                        later.push(index);
                        trouble = Some(format!("no node serves slot {slot}"));
                    }
                }
            }
            let mut work = JoinSet::new();
            for (place, (indices, bytes)) in parts {
                let (idle, access) = (self.idle.remove(&place), self.access.clone());
                work.spawn(async move {
                    let answers = exchange(idle, &access, &place, &bytes, indices.len() * width);
                    let answers = answers.await;
                    (place, indices, answers)
                });
            }
            while let Some(done) = work.join_next().await {
                let (place, indices, answers) = done.map_err(|error| error.to_string())?;
                let (client, frames) = match answers {
                    Ok(answers) => answers,
                    Err(failure) => {
                        trouble = Some(format!("{place}: {failure}"));
                        later.extend(indices);
                        continue;
                    }
                };
                self.idle.insert(place.clone(), client);
                let mut frames = frames.into_iter();
                for index in indices {
                    let own: Vec<Frame> = frames.by_ref().take(width).collect();
                    let error = own.iter().find_map(Frame::as_error).unwrap_or_default();
                    let moved = Redirect::parse(error);
                    if let Some(redirect) = &moved {
                        let to = redirect.address(&place.host);
                        if let (RedirectKind::Moved, Some(to)) = (redirect.kind, to) {
                            self.map.patch(redirect.slot, to);
                        }
                    }
                    if moved.is_some() || PASSING.iter().any(|code| error.starts_with(code)) {
                        trouble = Some(format!("{place}: {}", String::from_utf8_lossy(error)));
                        later.push(index);
                    } else if let Some(replies) = replies.get_mut(index) {
                        *replies = own;
                        deadline = Instant::now() + PATIENCE;
                    }
                }
            }
            open = later;
            if let Some(trouble) = trouble {
                if Instant::now() > deadline {
                    return Err(format!(
                        "The cluster does not take keys any more: {trouble}"
                    ));
                }
                sleep(PAUSE).await;
                // A node that answers again says where the slots are.
                let _ = self.refresh().await;
            }
        }
        Ok(replies)
    }

    /// Tells every primary the same, and answers with what they say.
    pub(super) async fn tell_all(&mut self, words: &[&[u8]]) -> Result<Vec<Frame>, String> {
        let request = encode(words);
        let places: Vec<Place> = self.map.primaries().cloned().collect();
        let mut replies = Vec::new();
        for place in places {
            let idle = self.idle.remove(&place);
            let answers = exchange(idle, &self.access, &place, &request, 1).await;
            let (client, frames) = answers.map_err(|failure| format!("{place}: {failure}"))?;
            self.idle.insert(place, client);
            replies.extend(frames);
        }
        Ok(replies)
    }

    /// Returns one section of INFO from every primary.
    async fn info(&mut self, section: &str) -> Result<Vec<(Place, Info)>, String> {
        let words = [b"INFO", section.as_bytes()];
        let replies = match self.tell_all(&words).await {
            Ok(replies) => replies,
            // A primary may have been replaced since the last command.
            Err(_) => {
                self.refresh().await?;
                self.tell_all(&words).await?
            }
        };
        let infos = self.map.primaries().zip(replies).map(|(place, reply)| {
            Failure::check(&reply).map_err(|failure| format!("{place}: {failure}"))?;
            Ok((place.clone(), Info::from(&reply)))
        });
        infos.collect()
    }

    /// Returns the number of keys in all databases.
    pub(super) async fn count(&mut self) -> Result<u64, String> {
        let infos = self.info("keyspace").await?;
        let databases = infos.iter().flat_map(|(_, info)| info.databases());
        Ok(databases.map(|(_, keys)| keys).sum())
    }

    /// Returns the budget of the primary with the least free memory.
    pub(super) async fn budget(&mut self) -> Result<Budget, String> {
        let infos = self.info("memory").await?;
        let free = infos.iter().filter_map(|(_, info)| free_memory(info)).min();
        Ok(Budget { free })
    }

    /// Returns the number of keys evicted since the previous call, and 0 at the first call.
    pub(super) async fn newly_evicted(&mut self) -> Result<u64, String> {
        let mut evicted = 0;
        for (place, info) in self.info("stats").await? {
            let now = evicted_keys(&info);
            evicted += now.saturating_sub(self.evicted.insert(place, now).unwrap_or(now));
        }
        Ok(evicted)
    }

    /// How many databases every primary has. Redis does not know the option, and has one.
    pub(super) async fn databases(&mut self) -> Result<u32, String> {
        let option: [&[u8]; 3] = [b"CONFIG", b"GET", b"cluster-databases"];
        let replies = self.tell_all(&option).await?;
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
    let reply = client.ask_frame(&["CLUSTER", "SLOTS"]).await;
    let reply = reply.map_err(|failure| failure.to_string())?;
    let topology = parse_slots(&reply).map_err(|error| error.to_string())?;
    let tls = access.has_tls();
    Ok(SlotMap::from_topology(&topology, &node.host, tls))
}

/// Asks over a connection that is there, or a new one. What fails takes its connection with it.
async fn exchange(
    idle: Option<Client>,
    access: &Access,
    place: &Place,
    requests: &[u8],
    count: usize,
) -> Result<(Client, Vec<Frame>), Failure> {
    let mut client = match idle {
        Some(client) => client,
        None => Client::connect(access, &place.into()).await?,
    };
    let frames = client.exchange(requests, count).await?;
    Ok((client, frames))
}
