//! Cluster formation.

use core::time::Duration;

use shoal_core::shoal_coordinator::Voters;
use shoal_core::shoal_coordinator::shoal_record::Phase;
use shoal_gossip::nodes_conf::{LineForm, NodeLine, NodesConf};
use shoal_gossip::wire::{Dialect, IpText, NodeFlags};
use shoal_simnet::HostId;
use shoal_slots::{DatabaseSet, Epoch, NodeId, SLOT_COUNT, ShardId, Slot, SlotSet};

use super::{Options, SimError, World};

/// The maximum time for a cluster to form. Generous, because virtual time is cheap.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(120);
const ADDVOTER_ATTEMPTS: usize = 4;

impl World {
    /// Creates a cluster whose nodes start from a nodes.conf that lists all nodes. For large
    /// clusters, this is much faster than [`Self::form_cluster`].
    ///
    /// The first `shards` nodes are the primaries. The others are replicas, assigned round-robin.
    ///
    /// # Errors
    /// Returns [`SimError::CannotStart`] if a node fails to start.
    pub fn preconfigured(seed: u64, options: Options, shards: u16) -> Result<Self, SimError> {
        let mut world = Self::stopped(seed, options);
        world.start_preconfigured(shards)?;
        Ok(world)
    }

    /// Gives each machine of a [stopped](Self::stopped) world a nodes.conf that lists all nodes,
    /// and starts the nodes in the roles of [`Self::preconfigured`].
    ///
    /// # Errors
    /// Returns [`SimError::CannotStart`] if a node fails to start.
    pub fn start_preconfigured(&mut self, shards: u16) -> Result<(), SimError> {
        self.start_with_spare_shards(shards, 0, DatabaseSet::default())
    }

    /// Like [`Self::start_preconfigured`], but the primaries are followed by `spares` primaries
    /// without slots, which get replicas too, and databases can be unsharded.
    #[doc(hidden)]
    pub fn start_with_spare_shards(
        &mut self,
        shards: u16,
        spares: u16,
        unsharded: DatabaseSet,
    ) -> Result<(), SimError> {
        self.shards = shards.max(1);
        let lines = lines(self, u32::from(shards.max(1)), spares.into());
        let text_of =
            |line: &NodeLine| format!("{}\n", line.display(LineForm::File(Dialect::Valkey8)));
        let mut texts: Vec<String> = lines.iter().map(text_of).collect();
        let vars = NodesConf {
            nodes: Vec::new(),
            current_epoch: Epoch(u64::from(shards + spares)),
            last_vote_epoch: Epoch(0),
            has_foreign_data: false,
        };
        texts.push(match unsharded.is_empty() {
            true => vars.to_string(),
            false => format!(
                "{} databaseLayout 1/{unsharded}/\n",
                vars.to_string().trim_end()
            ),
        });
        for ((node, mut line), own) in self.nodes.iter_mut().zip(lines).zip(0..) {
            line.flags.insert(NodeFlags::MYSELF);
            let for_others = core::mem::replace(&mut texts[own], text_of(&line));
            node.disk.put(texts.concat());
            texts[own] = for_others;
        }
        self.hosts()
            .into_iter()
            .try_for_each(|host| self.restart(host))
    }

    /// Forms a cluster of `shards` primaries with `CLUSTER MEET`, and assigns the other nodes as
    /// replicas round-robin. Returns when all nodes know each other and [`Self::is_fully_healthy`]
    /// holds.
    ///
    /// # Errors
    /// Returns [`SimError`] if a command is refused, an invariant is violated or the cluster times
    /// out.
    pub fn form_cluster(&mut self, shards: u16) -> Result<(), SimError> {
        self.shards = shards;
        let hosts = self.hosts();
        let (primaries, replicas) = hosts.split_at(usize::from(shards).min(hosts.len()));
        for (number, primary) in (0u32..).zip(primaries) {
            let bound = |shard: u32| shard * u32::from(SLOT_COUNT) / u32::from(shards);
            let (first, last) = (
                bound(number).to_string(),
                (bound(number + 1) - 1).to_string(),
            );
            expect_ok(self, *primary, &["CLUSTER", "ADDSLOTSRANGE", &first, &last])?;
        }
        for (number, host) in (1u32..).zip(&hosts) {
            expect_ok(
                self,
                *host,
                &["CLUSTER", "SET-CONFIG-EPOCH", &number.to_string()],
            )?;
        }
        introduce(self, &hosts)?;
        for (number, replica) in replicas.iter().enumerate() {
            let primary = primaries
                .get(number % primaries.len().max(1))
                .and_then(|host| self.id_of(*host));
            let primary = primary.map(|id| id.to_string()).unwrap_or_default();
            expect_ok(self, *replica, &["CLUSTER", "REPLICATE", &primary])?;
        }
        self.run_until(FORMATION_TIMEOUT, Self::is_fully_healthy)
    }

    /// Makes `hosts` voters with `CLUSTER ADDVOTER`, and runs until every running node has stored
    /// that. Repeats the command while it fails.
    ///
    /// # Errors
    /// Returns an error if one of the hosts is not running, or if the command keeps failing.
    pub fn add_voters(&mut self, hosts: &[HostId]) -> Result<(), SimError> {
        let ids = hosts.iter().map(|host| {
            let not_running = || SimError::Refused(format!("voter {host} is not running"));
            self.id_of(*host).ok_or_else(not_running)
        });
        let ids: Vec<NodeId> = ids.collect::<Result<_, _>>()?;
        let mut words = vec!["CLUSTER", "ADDVOTER"];
        words.extend(ids.iter().map(NodeId::as_str));
        let is_done = |world: &Self| {
            let has_voters = |voters: &Voters| {
                let can_vote = |id| {
                    voters.agreement().record().is_some_and(|record| {
                        record.phase() == Phase::Enabled && record.voters().contains_key(id)
                    }) && !voters.has_lost_state(id)
                };
                ids.iter().all(can_vote)
            };
            let mut running = world.nodes.iter().filter_map(|node| node.process.as_ref());
            running.all(|process| process.control.voters().is_some_and(has_voters))
        };
        for host in hosts.iter().cycle().take(ADDVOTER_ATTEMPTS) {
            self.send_commands(*host, &[&words]);
            match self.run_until(FORMATION_TIMEOUT / 20, is_done) {
                Err(SimError::TimedOut) => {}
                other => return other,
            }
        }
        Err(SimError::TimedOut)
    }

    /// Sends `CLUSTER FORGET` to every other running node that knows `id`, and advances time until
    /// each has replied or timed out. Returns whether all of them have forgotten the node.
    ///
    /// # Errors
    /// The same as [`Self::run_for`].
    pub fn forget_node(&mut self, id: NodeId) -> Result<bool, SimError> {
        let knows = |world: &Self, host| {
            let gossip = world.gossip(host);
            gossip.is_some_and(|gossip| gossip.my_id() != id && gossip.node(&id).is_some())
        };
        for host in self.hosts() {
            if knows(self, host) {
                match self.exchange(host, &["CLUSTER", "FORGET", id.as_str()]) {
                    Ok(_) | Err(SimError::Refused(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(!self.hosts().into_iter().any(|host| knows(self, host)))
    }
}

/// Makes every node meet the first one, and waits until all know each other.
fn introduce(world: &mut World, hosts: &[HostId]) -> Result<(), SimError> {
    let Some((first, others)) = hosts.split_first() else {
        return Ok(());
    };
    let ip = first.to_string();
    let all_known = |world: &World| {
        hosts
            .iter()
            .filter_map(|host| world.gossip(*host))
            .all(|gossip| {
                gossip.nodes().len() == hosts.len() && gossip.nodes().all(|node| !node.handshake)
            })
    };
    // Retry as an operator would, because a handshake times out if its packets are lost.
    for _ in 0..20 {
        for host in others {
            let missing = world
                .gossip(*host)
                .is_none_or(|gossip| gossip.nodes().len() < hosts.len());
            if missing {
                expect_ok(world, *host, &["CLUSTER", "MEET", &ip, "7000"])?;
            }
        }
        match world.run_until(FORMATION_TIMEOUT / 20, all_known) {
            Err(SimError::TimedOut) => {}
            other => return other,
        }
    }
    Err(SimError::TimedOut)
}

/// Sends a command whose reply must be `OK`.
fn expect_ok(world: &mut World, host: HostId, words: &[&str]) -> Result<(), SimError> {
    match world.command(host, words) {
        Some(reply) if reply == b"+OK\r\n" => Ok(()),
        reply => {
            let reply = reply.map_or_else(
                || "the node is not running".into(),
                |reply| String::from_utf8_lossy(&reply).into_owned(),
            );
            Err(SimError::Refused(format!(
                "{} at {host}: {reply}",
                words.join(" ")
            )))
        }
    }
}

/// Generates the nodes.conf line of each node, without the `myself` flag.
fn lines(world: &mut World, shards: u32, spares: u32) -> Vec<NodeLine> {
    let shard_ids: Vec<ShardId> = (0..shards + spares)
        .map(|_| ShardId::random(&mut world.rng))
        .collect();
    let mut lines: Vec<NodeLine> = Vec::new();
    for (host, shard) in world.hosts().into_iter().zip((0..shards + spares).cycle()) {
        let mut line = NodeLine::new(NodeId::random(&mut world.rng));
        line.ip = IpText::new(&world.addresses.ip(host).to_string()).unwrap_or_default();
        line.port = world.addresses.client_port(host);
        line.cport = world.addresses.bus_port(host);
        line.aux.shard_id = shard_ids.get(shard as usize).copied();
        line.config_epoch = Epoch(u64::from(shard) + 1);
        line.primary = lines.get(shard as usize).map(|primary| primary.id);
        if line.primary.is_some() {
            line.flags = NodeFlags::REPLICA;
        } else {
            line.flags = NodeFlags::PRIMARY;
            if shard < shards {
                line.slots = share(shard, shards);
            }
        }
        lines.push(line);
    }
    lines
}

/// Returns the slots of `shard` when all slots are divided evenly among `shards`.
fn share(shard: u32, shards: u32) -> SlotSet {
    let bound = |shard: u32| shard * u32::from(SLOT_COUNT) / shards;
    let slots =
        (bound(shard)..bound(shard + 1)).filter_map(|slot| Slot::new(slot.try_into().ok()?));
    let mut set = SlotSet::new();
    slots.for_each(|slot| {
        set.insert(slot);
    });
    set
}
