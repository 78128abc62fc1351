//! Synchronous replication (`sync-replication`).
//!
//! [`shoal_replication::SyncNode`] implements the protocol, which
//! `node/docs/internals/sync-replication.md` specifies. This module connects it to the replication
//! links, the reply barrier, the disk and the control plane.
//!
//! | File | Job |
//! | --- | --- |
//! | `role.rs` | follows the cluster record and the node's role |
//! | `commit.rs` | appends markers, acknowledges, and releases output at the end of each call |
//! | `checks.rs` | identifies the commands that need a commit |
//! | `busy.rs` | makes clients wait for members that wait for room |
//! | `lease.rs` | exempts the replies that a read lease covers |
//! | `uncommitted.rs` | tracks the keys with uncommitted writes |
//! | `incarnation_file.rs` | keeps the incarnation across a restart |
//! | `succession.rs` | prefers another member to a primary that has crashed |
//! | `local_copy.rs` | describes the data for the promotion of the newest copy |
//! | `publishes.rs` | withholds Pub/Sub messages for other nodes |
//! | `status.rs` | the fields of `INFO` |

mod busy;
mod checks;
mod commit;
mod incarnation_file;
mod lease;
mod local_copy;
mod publishes;
mod role;
mod status;
mod succession;
mod uncommitted;

use core::time::Duration;

use shoal_config::{Config, options};
use shoal_coordinator::LocalCopy;
use shoal_replication::{Replica, ShardState, SyncIdentity, SyncNode};
use shoal_slots::{ClusterView, Epoch, Incarnation, Instant, NodeId, Now, ReplOffset, SyncMode};

use crate::data_plane::base::{ClientId, LogLevel, Outbox};
use crate::data_plane::clients::Clients;
use crate::data_plane::clients::pause::Pause;
use busy::Busy;
use incarnation_file::IncarnationFile;
use lease::Unconfirmed;
use publishes::HeldPublishes;
use role::SyncRole;
use succession::Succession;
use uncommitted::UncommittedWrites;

pub(crate) use checks::{NOT_PROMOTED, RUNS_SCRIPT, accesses_data, reads_hash_fields};
pub(crate) use commit::Committer;
pub(crate) use incarnation_file::LoadedData;
pub(crate) use status::info_lines;

/// The data plane's state while synchronous replication is on.
#[derive(Debug)]
pub(crate) struct SyncReplication {
    pub(crate) node: SyncNode,
    pub(crate) file: IncarnationFile,
    pub(crate) publishes: HeldPublishes,
    pub(crate) record_version: u64,
    /// Whether a manual failover has paused this primary, and waits for the last commit.
    pub(crate) is_draining: bool,
    me: NodeId,
    mode: SyncMode,
    role: SyncRole,
    succession: Succession,
    /// If this node was promoted from the sync set: the primary epoch since which it has been a member.
    member_since: Option<Epoch>,
    /// Whether the cluster view gives this node's shard any slot.
    has_slots: bool,
    links: Vec<Link>,
    busy: Busy,
    /// Present while this node leads with read leases.
    uncommitted: Option<UncommittedWrites>,
    unconfirmed_commands: Unconfirmed,
    /// Whether the last call ended with a read lease, and with all committed writes synced to the AOF.
    has_durable_lease: bool,
    /// `sync-read-lease` in milliseconds.
    read_lease_ms: u16,
    /// The time at which this node restored its incarnation after a crash.
    crashed_at: Option<Instant>,
    /// A copy of [`Replication::orphaned_lease_end`](super::Replication::orphaned_lease_end).
    pub(crate) orphaned_lease_end: Instant,
    /// The latest time of any call.
    latest: Now,
    /// On a replica with uncommitted data: the commit offset, and the time since which it is unchanged.
    unconfirmed: Option<(Option<ReplOffset>, Instant)>,
    /// Whether `unconfirmed` is older than `timeout`.
    is_stalled: bool,
    /// The last [`ToControl::Incarnation`](crate::messages::ToControl::Incarnation), if any.
    reported: Option<Option<Incarnation>>,
    reported_copy: Option<LocalCopy>,
    /// `sync-eligible`
    is_eligible: bool,
    /// `sync-replica-timeout`
    timeout: Duration,
    /// `cluster-node-timeout`
    hold_timeout: Duration,
    /// The time of the last call in which this node led.
    last_advance: Option<Instant>,
    refused_commands: u64,
    closed_clients: u64,
}

/// The connection of a replica that the sync set knows.
#[derive(Clone, Copy, Debug)]
struct Link {
    client: ClientId,
    identity: SyncIdentity,
    acked: ReplOffset,
    /// Whether the cluster view has the replica. A forgotten node cannot be promoted, so its
    /// acknowledgments do not count (rule S4).
    is_known: bool,
    /// The time at which the replica's last [notice](busy) expires.
    busy_until: Instant,
    /// The time until which the last growth of `acked` shows that the replica is catching up.
    advancing_until: Instant,
}

impl SyncReplication {
    fn new(me: NodeId, node: SyncNode, file: IncarnationFile) -> Self {
        Self {
            node,
            file,
            publishes: HeldPublishes::default(),
            record_version: 0,
            is_draining: false,
            me,
            mode: SyncMode::No,
            role: SyncRole::Undecided,
            succession: Succession::default(),
            member_since: None,
            has_slots: false,
            links: Vec::new(),
            busy: Busy::default(),
            uncommitted: None,
            unconfirmed_commands: Unconfirmed::default(),
            has_durable_lease: false,
            read_lease_ms: 0,
            crashed_at: None,
            orphaned_lease_end: Instant::ORIGIN,
            latest: Now::default(),
            unconfirmed: None,
            is_stalled: false,
            reported: None,
            reported_copy: None,
            is_eligible: true,
            timeout: Duration::ZERO,
            hold_timeout: Duration::ZERO,
            last_advance: None,
            refused_commands: 0,
            closed_clients: 0,
        }
    }

    pub(crate) fn reconfigure(&mut self, config: &Config) {
        self.is_eligible = config.read(options::SYNC_ELIGIBLE);
        self.timeout = config.read(options::SYNC_REPLICA_TIMEOUT);
        self.hold_timeout = config.cluster_node_timeout();
        self.file.reconfigure(config);
    }

    pub(crate) const fn reset_stats(&mut self) {
        (self.refused_commands, self.closed_clients) = (0, 0);
    }

    pub(crate) fn handle_view(&mut self, view: &ClusterView) {
        self.has_slots = !view.my_slots().is_empty();
        let is_suspected = |id: &NodeId| {
            let mut nodes = view.nodes().iter();
            nodes.any(|node| node.id == *id && (node.failing || node.suspected))
        };
        if let Some(set) = self.node.set_mut() {
            set.set_suspects(is_suspected);
            set.set_failed(|id| view.find(id).is_some_and(|(_, node)| node.failing));
        }
        for link in &mut self.links {
            link.is_known = view.find(&link.identity.node).is_some();
        }
    }

    /// Returns whether this shard has no slots, and so no data that clients could wait for. An arbiter
    /// or a new node must answer commands such as `DBSIZE` without replicas.
    fn is_empty_shard(&self) -> bool {
        self.node.shard().epoch == ShardState::NO_SLOTS && !self.has_slots
    }

    /// Returns whether this node is the serving primary of a shard with slots.
    pub(crate) fn is_leading(&self) -> bool {
        self.node.set().is_some() && self.node.shard().epoch != ShardState::NO_SLOTS
    }

    /// Returns whether this node is a primary that can expect to commit new writes.
    pub(crate) fn can_commit(&self) -> bool {
        self.node.set().is_some_and(|set| !set.lacks_replicas()) && !self.is_blocked_by_lease()
    }

    /// Returns whether this primary has committed its stream up to `offset`.
    pub(crate) fn has_committed(&self, offset: ReplOffset) -> bool {
        self.node.set().is_some_and(|set| set.committed() >= offset)
    }

    /// Returns the offset up to which data may be sent to consumers, such as a change capture.
    /// `link` is the link to this node's primary.
    fn consumer_limit(&self, link: Option<&Replica>) -> Option<ReplOffset> {
        let committed = match link {
            _ if self.is_empty_shard() => return None,
            // No marker announces the commit of the last marker.
            Some(link) if link.committed() >= Some(link.last_write()) => Some(link.offset()),
            Some(link) => link.committed(),
            None => self.node.set().map(|set| set.committed()),
        };
        Some(committed.unwrap_or_default())
    }

    /// Registers a replica that was granted a resync while the stream ended at `end`.
    pub(crate) fn add_link(
        &mut self,
        now: Instant,
        client: ClientId,
        identity: SyncIdentity,
        end: ReplOffset,
        view: &ClusterView,
    ) {
        if let Some(set) = self.node.set_mut() {
            set.connect(now, &identity, end);
            set.set_failed(|id| view.find(id).is_some_and(|(_, node)| node.failing));
            self.links.push(Link {
                client,
                identity,
                acked: ReplOffset(0),
                busy_until: Instant::ORIGIN,
                advancing_until: Instant::ORIGIN,
                is_known: view.find(&identity.node).is_some(),
            });
        }
    }

    /// Handles the end of a full resync. `is_complete` is whether all keys could be loaded.
    pub(crate) fn finish_resync(
        &mut self,
        is_complete: bool,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        if is_complete {
            self.node.finish_resync();
        } else {
            self.node.begin_resync();
        }
        self.closed_clients += clients.close_uncommitted(outbox);
    }

    /// Gives up the output that has waited too long for its commit.
    pub(crate) fn discard_overdue(&mut self, clients: &mut Clients, outbox: &mut Outbox) {
        let now = outbox.now.instant;
        let timeout = self.output_timeout(now);
        let is_overdue = |since: Instant| now.since(since) >= timeout;
        self.publishes.discard(is_overdue);
        let closed = clients.close_overdue(is_overdue, outbox);
        self.closed_clients += closed;
        if closed > 0 {
            let text = format!(
                "Closing {closed} clients whose replies were not committed within cluster-node-timeout"
            );
            outbox.log(LogLevel::Warning, text);
        }
    }

    /// Returns the time at which [`Committer::advance`] has work.
    pub(crate) fn due(&self, pause: &Pause) -> Option<Instant> {
        let set = self.node.set()?;
        let announce_at = set
            .announce_at()
            .filter(|_| !pause.for_handover_or_shutdown());
        let renew_at = set.renew_lease_at().filter(|_| !pause.is_active());
        [announce_at, renew_at, set.poll_timeout()]
            .into_iter()
            .flatten()
            .min()
    }
}
