//! The shard on which a drill acts, and the steps that drills share.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{SimError, World};
use shoal_slots::{NodeId, Slot, UnixMillis};

use crate::harness::cluster::{Cluster, TAGS, TIMEOUT};
use crate::harness::layout::Place;
use crate::harness::ledger::Witness;
pub(super) use crate::harness::liveness::KEY_PREFIX;
use crate::harness::run::Run;

/// A delay of replication that is shorter than every timeout.
pub(super) const SHORT_STALL: Duration = Duration::from_millis(80);

pub(super) type Performed = Result<(), SimError>;

pub(super) struct Shard {
    pub(super) tag: &'static str,
    pub(super) slot: Slot,
    pub(super) primary: HostId,
    pub(super) replicas: Vec<HostId>,
}

impl Shard {
    /// Writes the key `marker` to a random shard.
    pub(super) fn draw(run: &mut Run) -> Result<Self, SimError> {
        let (tag, cluster) = (run.draw.pick(&TAGS), &mut run.cluster);
        let slot = cluster.slot_of(Place::of(0, tag));
        cluster.ask_key(&format!("SET {KEY_PREFIX}marker{{{tag}}} 1"))?;
        cluster
            .world
            .run_until(TIMEOUT, World::replicas_caught_up)?;
        let primary = cluster
            .world
            .owner_of_slot(slot)
            .expect("every slot has an owner");
        Ok(Self {
            tag,
            slot,
            primary,
            replicas: replicas_of(&cluster.world, primary),
        })
    }

    pub(super) fn key(&self, name: &str) -> String {
        format!("{KEY_PREFIX}{name}{{{}}}", self.tag)
    }

    /// Returns the primary of another shard.
    pub(super) fn migration_target(&self, run: &mut Run) -> HostId {
        let cluster = &run.cluster;
        let is_other = |host| host != self.primary && cluster.world.owns_slots(host);
        cluster
            .pick(&mut run.draw, is_other)
            .expect("the cluster has a second shard")
    }

    /// Returns a new key in this shard that the ledger follows.
    pub(super) fn add_witness(&self, cluster: &mut Cluster) -> Witness {
        cluster
            .ledger
            .add(0, self.tag)
            .expect("the ledger has room")
    }
}

pub(super) fn id_of(world: &World, host: HostId) -> NodeId {
    world.id_of(host).expect("the node runs")
}

pub(super) fn replicas_of(world: &World, primary: HostId) -> Vec<HostId> {
    world
        .replicas()
        .filter(|it| it.1 == primary)
        .map(|it| it.0)
        .collect()
}

/// Delays the replication to `replicas` until the recovery.
pub(super) fn stall(cluster: &mut Cluster, replicas: &[HostId]) {
    replicas
        .iter()
        .for_each(|it| cluster.world.suspend_replication(*it));
}

/// Separates a machine from all others until the recovery.
pub(super) fn isolate(cluster: &mut Cluster, host: HostId) {
    let others = cluster.hosts_where(|it, _| it != host);
    cluster.world.network_mut().isolate(host, others);
    cluster.note_fault_until(&[host], Duration::MAX);
}

/// Returns whether a node stores `key`, even if it hides it.
pub(super) fn stores(world: &World, host: HostId, key: &str) -> bool {
    world
        .data(host)
        .is_some_and(|it| it.keyspace().contains(0, key.as_bytes(), UnixMillis(0)))
}

/// Returns the [`text`] of the reply to a command.
pub(super) fn ask(cluster: &mut Cluster, host: HostId, command: &str) -> Result<String, SimError> {
    Ok(text(
        &cluster
            .world
            .exchange(host, &Vec::from_iter(command.split(' ')))?,
    ))
}

/// Checks the first word of the reply to a command.
pub(super) fn check_reply(
    cluster: &mut Cluster,
    host: HostId,
    command: &str,
    word: &str,
) -> Result<(), SimError> {
    let reply = ask(cluster, host, command)?;
    ensure!(
        reply.split(' ').next() == Some(word),
        "{host} answers {command:.80} with {reply}, and not {word}"
    );
    Ok(())
}

/// Returns the strings, numbers and errors of a reply, separated by spaces.
pub(super) fn text(reply: &Frame) -> String {
    match (reply.as_items(), reply.as_error().or(reply.as_bytes())) {
        (Some(items), _) => Vec::from_iter(items.iter().map(text)).join(" "),
        (_, Some(bytes)) => String::from_utf8_lossy(bytes).into(),
        _ => reply.as_integer().map_or("nil".into(), |it| it.to_string()),
    }
}
