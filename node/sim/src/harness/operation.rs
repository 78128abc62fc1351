//! The operator's commands. Each starts at once, and the run does not wait for its end.

use core::time::Duration;

use shoal_lifecycle::{Address, Force, Goal, Measure, NodeRef, Shards};
use shoal_simnet::HostId;
use shoal_simworld::{CLIENT_PORT, Draw};
use shoal_slots::{DatabaseSet, SLOT_COUNT, Slot, SlotSet};

use super::cluster::Cluster;
use super::known::Excuse;
use super::machine::{Machine, is_primary, primary_id};
use super::operator::{Operator, known_to};
use super::setup::{Caution, Persistence, Policy};
use super::survival::{may_lose_nodes, shard_survives};

/// The number of machines beyond which no operation adds one.
const MACHINES_MAX: usize = 9;
/// The time in which a new replica proves that its bus connection leads to the sender of its stream.
const PROOF_TIME: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Operation {
    PlannedFailover,
    ForcedFailover,
    /// Migrates slots that clients write to, with `CLUSTER MIGRATESLOTS`.
    MigrateSlot,
    /// Migrates all slots of a shard, whose nodes then join the target's shard.
    MergeShard,
    CancelMigration,
    /// Moves a replica to another shard, with `CLUSTER REPLICATE`.
    Replicate,
    Snapshot,
    SnapshotAll,
    FullResync,
    KillClients,
    AddVoter,
    DelVoter,
    DelAllVoters,
    /// Changes an option that synchronous replication depends on.
    Reconfigure,
    /// Starts an empty node. In a cluster that is not managed, runs `shoal add-replica` for it.
    AddNode,
    Drain,
    Undrain,
    PauseAutopilot,
    /// Changes the autopilot's numbers of shards and replicas, and its measure of balance.
    Retarget,
    Lock,
    /// States that the cluster needs two shards, and starts the nodes for that.
    Split,
    /// Pauses the autopilot, and starts a node, which thus remains a primary without slots.
    AddSpare,
    /// Shards or unshards databases with `KEEPKEYS`, whatever the number of shards.
    Convert,
    // The remaining operations are lifecycle commands.
    /// `shoal shard` or `shoal unshard`.
    ShardOrUnshard,
    Rebalance,
    MoveSlots,
    Promote,
    RemoveShard,
    RemoveReplica,
    Replace,
}

impl Operation {
    /// Starts the operation at `host` or in its shard. Returns `None` if it is impossible now.
    pub(super) fn start(
        self,
        cluster: &mut Cluster,
        operator: &mut Operator,
        host: HostId,
        draw: &mut Draw,
    ) -> Option<()> {
        let primary = cluster.primary_of(host).unwrap_or(host);
        let snapshot = cluster.setup.snapshot_command();
        let (replica, id) = (cluster.replica_near(host), cluster.machine(host).id);
        let member = cluster.pick(draw, |it| cluster.is_member(it))?;
        let is_cautious = cluster.setup.caution == Caution::Survival;
        let record = cluster.world.newest_record();
        let is_locked = record.is_some_and(|it| it.register("lock").value.is_some());
        let changed = cluster
            .machine(replica)
            .emptied
            .max(cluster.machine(replica).demoted);
        if matches!(self, Self::PlannedFailover | Self::Replicate)
            && (!cluster.world.is_in_sync(replica)
                || cluster.world.elapsed() < changed + PROOF_TIME)
        {
            cluster
                .excuse_for_files
                .get_or_insert(Excuse::FileOfNewReplica);
        }
        let (receiver, command) = match self {
            Self::PlannedFailover => {
                cluster.memory.ignore_sizes();
                cluster.focus = replica;
                (replica, "CLUSTER FAILOVER".into())
            }
            Self::ForcedFailover => return force_failover(cluster, operator, replica, draw),
            Self::MigrateSlot | Self::MergeShard => {
                return migrate(cluster, primary, self == Self::MergeShard, draw);
            }
            Self::CancelMigration => {
                let source = cluster.migration.as_ref()?.source;
                (source, "CLUSTER CANCELSLOTMIGRATIONS".into())
            }
            Self::Replicate => {
                let other =
                    cluster.pick(draw, |it| it != primary && cluster.world.owns_slots(it))?;
                let is_safe =
                    !is_cautious || !is_locked && shard_survives(cluster, replica, &[replica]);
                // A shard whose primary is gone needs its replica, if only to take over its slots.
                let is_led = primary != replica
                    && cluster.removed.is_none()
                    && cluster.primary_of(replica).is_some();
                (is_safe && is_led).then_some(())?;
                cluster.ledger.waive(replica, !0);
                (cluster.focus, cluster.has_changed_members) = (replica, true);
                cluster.memory.ignore_sizes();
                let id = primary_id(&cluster.world, other)?;
                (replica, format!("CLUSTER REPLICATE {id}"))
            }
            Self::Snapshot => (host, snapshot.into()),
            Self::SnapshotAll => {
                cluster.send_all(&cluster.hosts(), snapshot);
                return Some(());
            }
            Self::FullResync => {
                cluster.send(primary, "DEBUG CHANGE-REPL-ID");
                (primary, "CLIENT KILL TYPE replica".into())
            }
            Self::KillClients => {
                let commands = ["CLIENT KILL TYPE normal", "SCRIPT KILL", "FUNCTION KILL"];
                (host, draw.pick(&commands).into())
            }
            Self::AddVoter if is_cautious && (is_locked || !may_lose_nodes(cluster, &[host])) => {
                return None;
            }
            Self::AddVoter => (member, format!("CLUSTER ADDVOTER {}", id?)),
            Self::DelVoter if cluster.removed.is_some() || cluster.has_changed_members => {
                return None;
            }
            Self::DelVoter => (member, format!("CLUSTER DELVOTER {}", id?)),
            Self::DelAllVoters => {
                for id in Vec::from_iter(cluster.machines.iter().filter_map(|it| it.id)) {
                    cluster.send(member, &format!("CLUSTER DELVOTER {id}"));
                }
                return Some(());
            }
            Self::Reconfigure => (host, reconfiguration(cluster, draw)),
            Self::AddNode if cluster.setup.management.is_some() => {
                return add_node(cluster, host).map(drop);
            }
            Self::Drain => {
                cluster.is_member(host).then_some(())?;
                operator.drains.insert(id?, true);
                (member, format!("CLUSTER AUTOPILOT DRAIN {}", id?))
            }
            Self::Undrain => {
                let (id, is_wanted) = operator.drains.iter_mut().next_back()?;
                *is_wanted = false;
                (member, format!("CLUSTER AUTOPILOT UNDRAIN {id}"))
            }
            Self::PauseAutopilot => {
                operator.has_changed_options = true;
                let value = draw.pick(&["no", "no", "yes"]);
                let command = format!("CLUSTER CONFIG-SET cluster-autopilot {value}");
                (member, command)
            }
            Self::Retarget => {
                operator.policy = Policy::draw(draw, cluster.setup.management?.fixed_shards);
                operator.has_changed_options = true;
                if !operator.has_tool() && draw.one_in(3) {
                    cluster.count("apply: under faults");
                    operator.apply_policy(member, cluster, draw);
                    return Some(());
                }
                let options = operator.policy.options(' ');
                (member, format!("CLUSTER CONFIG-SET {options}"))
            }
            Self::Split => {
                operator.state_shards(2);
                let setup = &cluster.setup;
                let copies = 1 + operator
                    .policy
                    .replicas
                    .max(2 * usize::from(setup.is_synchronous()));
                for _ in cluster.hosts().len()..2 * copies {
                    add_node(cluster, host)?;
                }
                (
                    member,
                    "CLUSTER CONFIG-SET cluster-autopilot-shards 2".into(),
                )
            }
            Self::AddSpare => {
                add_node(cluster, host)?;
                operator.has_changed_options = true;
                (member, "CLUSTER CONFIG-SET cluster-autopilot no".into())
            }
            Self::Convert => {
                let changed = begin_conversion(cluster, draw);
                let list = cluster
                    .layout
                    .unsharded
                    .symmetric_difference(&changed)
                    .to_string();
                let words = [
                    "CLUSTER",
                    "CONFIG-SET",
                    "cluster-unsharded-databases",
                    &list,
                    "KEEPKEYS",
                ];
                operator.send_words(&mut cluster.world, host, &words);
                return Some(());
            }
            Self::Lock => {
                let time = cluster.setup.management?.grace * draw.below(200) / 100;
                operator.take_lock(&mut cluster.world, member, time);
                return Some(());
            }
            _ if operator.has_tool() => return None,
            _ => {
                let goal = self.goal(cluster, host, draw)?;
                let serves = |it| cluster.is_member(it) && cluster.primary_of(it) == Some(it);
                let member = cluster.pick(draw, serves)?;
                cluster.has_changed_members = true;
                // The operator confirms a plan that only warns, as it does if no node can evict.
                cluster.memory.may_overflow |= !cluster.setup.evicts;
                match goal {
                    Goal::Shard {
                        shards: Some(count),
                        ..
                    } => operator.state_shards(count.into()),
                    Goal::Unshard(_) => operator.state_shards(1),
                    _ => {}
                }
                operator.start_tool(member, goal);
                return Some(());
            }
        };
        if cluster.setup.management.is_some() {
            // A managed node replies only after the voters have agreed.
            operator.send(&mut cluster.world, receiver, &command);
            return Some(());
        }
        cluster.send(receiver, &command).then_some(())
    }

    /// Returns the goal of a lifecycle command.
    fn goal(self, cluster: &mut Cluster, host: HostId, draw: &mut Draw) -> Option<Goal> {
        let node = |cluster: &Cluster, host| Some(NodeRef::Id(cluster.machine(host).id?));
        let address = |host: HostId| Address::new(host.to_string(), CLIENT_PORT);
        // A node that was removed while it was down still has its shard.
        let known = known_to(
            cluster,
            cluster
                .primary_of(host)
                .and_then(|it| cluster.machine(it).id),
        );
        let is_counted = |host, it: &Machine| {
            let is_known = known.is_empty() || it.id.is_some_and(|id| known.contains(&id));
            it.shard.is_some() && is_known && !cluster.is_removed(host)
        };
        let members = cluster.hosts_where(is_counted).len();
        let replica = cluster.replica_near(host);
        Some(match self {
            Self::ShardOrUnshard => {
                let databases = begin_conversion(cluster, draw);
                match cluster.layout.unsharded.contains(databases.iter().next()?) {
                    true => Goal::Shard {
                        databases,
                        shards: (members >= 4 && draw.one_in(4)).then_some(2),
                        force: true,
                    },
                    false => Goal::Unshard(databases),
                }
            }
            Self::Rebalance => {
                Goal::Rebalance(draw.pick(&[Measure::Slots, Measure::Slots, Measure::Memory]))
            }
            Self::MoveSlots => {
                let first = draw.below(SLOT_COUNT.into()) as u16;
                let slots = (first..first + draw.pick(&[10, 1000])).filter_map(Slot::new);
                Goal::MoveSlots {
                    slots: Box::new(slots.collect()),
                    to: node(cluster, host)?,
                }
            }
            Self::Promote => {
                cluster.focus = replica;
                Goal::Promote(node(cluster, replica)?)
            }
            Self::RemoveShard if members >= cluster.shard_of(host).len() + 2 => {
                Goal::RemoveShard(node(cluster, host)?)
            }
            Self::RemoveReplica if members > 2 => {
                cluster.focus = replica;
                Goal::RemoveReplica(node(cluster, replica)?)
            }
            Self::Replace => Goal::Replace {
                old: node(cluster, host)?,
                new: address(add_node(cluster, host)?),
                force: false,
            },
            Self::AddNode => Goal::AddReplica {
                new: address(add_node(cluster, host)?),
                of: None,
            },
            _ => return None,
        })
    }
}

/// Returns one of the convertible databases, or all of them.
fn begin_conversion(cluster: &mut Cluster, draw: &mut Draw) -> DatabaseSet {
    cluster.converted_from = Some(cluster.layout.version);
    let all = cluster.setup.convertible;
    let one = DatabaseSet::from_iter([draw.pick(&Vec::from_iter(all.iter()))]);
    draw.pick(&[one, all, all])
}

/// Returns a running node that is in no cluster: `preferred`, another one, or a new one.
fn add_node(cluster: &mut Cluster, preferred: HostId) -> Option<HostId> {
    let is_free = |host| cluster.world.is_running(host) && !cluster.is_removed(host);
    let mut free = cluster.hosts_where(|host, it| it.shard.is_none() && is_free(host));
    free.retain(|_| cluster.setup.management.is_none());
    let host = match free.into_iter().min_by_key(|it| *it != preferred) {
        Some(host) => host,
        None if cluster.hosts().len() < MACHINES_MAX => cluster.add_machine(),
        None => return None,
    };
    (cluster.focus, cluster.has_changed_members) = (host, true);
    cluster.start(host).ok().map(|()| host)
}

fn force_failover(
    cluster: &mut Cluster,
    operator: &mut Operator,
    replica: HostId,
    draw: &mut Draw,
) -> Option<()> {
    // Synchronous replication must lose nothing even then.
    let is_safe = cluster.setup.is_synchronous();
    if !is_safe {
        cluster.accept_copy_of(replica);
    }
    cluster.memory.ignore_sizes();
    cluster.excuse_for_files = Some(Excuse::FileAfterFault);
    let (command, force) = match is_safe && draw.one_in(3) {
        true => ("CLUSTER FAILOVER TAKEOVER", Force::Takeover),
        false => ("CLUSTER FAILOVER FORCE", Force::Election),
    };
    if !operator.has_tool() && draw.one_in(3) {
        let shards = Shards::To(NodeRef::Id(cluster.world.id_of(replica)?));
        operator.start_tool(
            replica,
            Goal::Failover {
                shards,
                force,
                unclean: false,
            },
        );
        return Some(());
    }
    cluster.send(replica, command).then_some(())
}

/// Migrates all slots of `primary`, or else busy slots of any primary.
fn migrate(cluster: &mut Cluster, primary: HostId, is_merge: bool, draw: &mut Draw) -> Option<()> {
    let world = &cluster.world;
    let slots = match is_merge {
        true => world.gossip(primary)?.slots_of(&world.id_of(primary)?),
        false => {
            let index = draw.below(cluster.busy.len().max(1) as u32);
            SlotSet::from_iter(
                cluster
                    .busy
                    .get(index as usize)?
                    .iter()
                    .map(|it| cluster.slot_of(*it)),
            )
        }
    };
    let source = world.owner_of_slot(slots.first()?)?;
    let takes_slots = |host| {
        world.owns_slots(host)
            || cluster.setup.spares > 0 && cluster.setup.arbiter.is_none()
            || cluster.totals.get("operation: AddSpare") > 0 && cluster.is_member(host)
    };
    let target = cluster.pick(draw, |it| {
        it != source && is_primary(world, it) && takes_slots(it)
    })?;
    cluster.focus = draw.pick(&[source, target]);
    cluster.has_changed_members |= is_merge;
    cluster.migrate(source, target, &slots).then_some(())
}

fn reconfiguration(cluster: &Cluster, draw: &mut Draw) -> String {
    match draw.below(4) {
        0 => format!("CLUSTER CONFIG-SET min-sync-replicas {}", draw.below(3)),
        1 if cluster.setup.slowest_clock.is_some() => {
            let lease = cluster.setup.node_timeout().as_millis() * draw.pick(&[0, 0, 1, 2, 6]) / 4;
            format!("CLUSTER CONFIG-SET sync-read-lease {lease}")
        }
        2 if cluster.setup.persistence == Persistence::Aof("always") => {
            let option = draw.pick(&["appendfsync no", "no-appendfsync-on-rewrite yes"]);
            format!("CONFIG SET {option}")
        }
        _ => "CONFIG SET sync-eligible no".into(),
    }
}
