//! The state that a single node reports about itself and its peers.

use core::ops::RangeInclusive;
use std::collections::BTreeMap;

use shoal_config::info_fields::{
    AWAITED_COPIES, CLUSTER_LOCK_HOLDER, CLUSTER_MANAGED, CLUSTER_RECORD_RESETS,
    CLUSTER_VOTERS_RESET, RESTART_CHANGES, RESTART_PROBLEM, SHOAL_VERSION,
};
use shoal_gossip::nodes_conf::{NodeLine, OpenSlot};
use shoal_gossip::wire::NodeFlags;
use shoal_observer::reply::{Topology, text_of};
use shoal_observer::{CopyStatus, Info, Migration, SyncStatus, Voters};
use shoal_resp::Frame;
use shoal_slots::{Address, DatabaseSet, NodeId, Slot, SlotSet};

use crate::error::Error;
use crate::io::{Request, printable};
use crate::memory::Memory;
use crate::step::slot_of;

pub(crate) const REPLICA_MIGRATION: &str = "cluster-allow-replica-migration";
/// The options that a survey reads, with one command per line. A server ignores those that it lacks.
/// It closes the connection instead of replying `NOAUTH` if a command has more than ten words.
const OPTIONS: [&str; 3] = [
    "cluster-allow-replica-migration cluster-autopilot cluster-autopilot-shards proxy-multi-key \
     proxy-transactions",
    "cluster-auth cluster-name min-sync-replicas sentinel-port sync-replication tls-cluster",
    "appendfsync appendonly cluster-allow-cross-slot-keys no-appendfsync-on-rewrite save \
     sync-eligible sync-promote-newest-copy",
];

/// One line of `CLUSTER NODES`. Slots are kept as ranges, because a survey holds one such line for
/// every pair of nodes.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    /// The IP address and client port. The host is empty if it is unknown.
    pub(crate) address: Address,
    pub(crate) bus_port: u16,
    pub(crate) hostname: String,
    pub(crate) primary: Option<NodeId>,
    pub(crate) ranges: Vec<RangeInclusive<Slot>>,
    pub(crate) is_connected: bool,
    /// Whether the peer is flagged PFAIL, FAIL or NOADDR.
    pub(crate) is_down: bool,
    /// Whether the peer has `cluster-replica-no-failover yes`.
    pub(crate) avoids_failover: bool,
}

impl Peer {
    pub(crate) fn slots(&self) -> SlotSet {
        let mut slots = SlotSet::new();
        for range in &self.ranges {
            slots.insert_range(range.clone());
        }
        slots
    }

    fn new(line: &NodeLine, topology: &Topology) -> Self {
        Self {
            address: Address::new(line.ip.as_str(), line.port),
            bus_port: line.cport,
            hostname: (line.hostname.as_ref()).map_or_else(String::new, |it| it.as_str().into()),
            primary: line.primary,
            ranges: line.slots.ranges().collect(),
            is_connected: line.connected,
            is_down: topology.is_down(line.id),
            avoids_failover: line.flags.contains(NodeFlags::NOFAILOVER),
        }
    }
}

/// The replies of one node to a survey. The default describes a node that did not reply.
#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    /// The nodes that have completed the handshake, including this one.
    pub(crate) view: BTreeMap<NodeId, Peer>,
    /// The nodes that this one is meeting.
    pub(crate) handshakes: Vec<Peer>,
    pub(crate) open_slots: Vec<OpenSlot>,
    /// The IP address at which the node accepted the survey's connection.
    pub(crate) local_ip: Option<String>,
    /// The availability zone, which is empty if the node has none.
    pub(crate) zone: String,
    pub(crate) keys: u64,
    /// The databases that have keys.
    pub(crate) databases: Vec<u32>,
    pub(crate) unsharded: DatabaseSet,
    /// Whether the node is moving the keys of a converted database to their new slots.
    pub(crate) is_placing_keys: bool,
    pub(crate) function_libraries: u64,
    pub(crate) memory: Memory,
    pub(crate) is_valkey: bool,
    pub(crate) is_shoal: bool,
    pub(crate) has_aof: bool,
    /// Whether the AOF is on, but does not hold the node's data yet.
    pub(crate) is_awaiting_aof: bool,
    /// Whether the process has saved a snapshot, or loaded keys from one.
    pub(crate) has_used_snapshot: bool,
    /// The number of changes since the last snapshot.
    pub(crate) unsaved_changes: u64,
    /// The result of [`is_synced`].
    pub(crate) is_synced: bool,
    /// `None` if synchronous replication is off.
    pub(crate) sync: Option<SyncStatus>,
    pub(crate) offset: u64,
    /// The current replication ID.
    pub(crate) replid: String,
    /// The previous replication ID, and the first offset that the node does not have of it.
    pub(crate) previous: (String, u64),
    pub(crate) copy: CopyStatus,
    /// Whether the node is a primary that has lost its data, and waits for a node that is down.
    pub(crate) awaits_copies: bool,
    /// Whether the node is a replica with `replica-priority 0`.
    pub(crate) has_zero_priority: bool,
    pub(crate) is_cluster_ok: bool,
    pub(crate) current_epoch: u64,
    pub(crate) config_epoch: u64,
    /// The running atomic migrations, or `None` if the node lacks that feature.
    pub(crate) migrations: Option<Vec<Migration>>,
    /// The values of [`OPTIONS`], as far as they can be read.
    pub(crate) options: BTreeMap<String, String>,
    pub(crate) voters: Voters,
    pub(crate) run_id: String,
    pub(crate) empty_start_ms: Option<u64>,
    /// The reason why the node could not restart with its own file.
    pub(crate) restart_problem: Option<String>,
    /// The options that such a restart would change.
    pub(crate) restart_changes: Vec<String>,
    /// The reply to `CLUSTER INFO`.
    pub(crate) cluster_info: Info,
    /// Whether the node has left voter mode with `CLUSTER RESETVOTERS`.
    pub(crate) has_reset_voters: bool,
    /// The number of times that the voters were replaced in one step. `None` without voters, or if
    /// the node runs a release that cannot do so.
    pub(crate) resets: Option<u64>,
    /// Whether the node has `cluster-managed yes`, and so obeys the topology lock.
    pub(crate) is_managed: bool,
    pub(crate) lock_holder: Option<String>,
}

impl Status {
    pub(crate) fn request(address: &Address) -> Request {
        let request = Request::to(address)
            .with("CLUSTER NODES")
            .with("CLUSTER INFO")
            .with("INFO")
            .with("CLUSTER GETSLOTMIGRATIONS")
            .with("CLIENT INFO")
            .with("CLUSTER VOTERS");
        (OPTIONS.iter()).fold(request, |it, names| {
            it.with_args("CONFIG GET", names.split(' '))
        })
    }

    /// Parses the replies to [`Self::request`], and returns the node's ID with its status. Only the
    /// first three commands must have succeeded.
    pub(crate) fn parse(
        address: &Address,
        replies: Vec<Result<Frame, Error>>,
    ) -> Result<(NodeId, Self), Error> {
        let malformed = |reply: String| Error::Reply {
            address: address.clone(),
            command: "CLUSTER NODES".into(),
            reply,
        };
        let mut replies = replies.into_iter();
        let mut next = || replies.next().unwrap_or(Ok(Frame::Null));
        let lines = Topology::parse(&text_of(&next()?)).map_err(malformed)?;
        let (cluster, info) = (Info::from(&next()?), Info::from(&next()?));
        let (migrations, client, voters) = (next().ok(), next().ok(), next().ok());
        let options = Vec::from_iter(replies.flatten());

        let (myself, peer) = (lines.myself(), |line| Peer::new(line, &lines));
        let myself = myself.ok_or_else(|| malformed("no line has the flag myself".into()))?;
        let running = |reply: Frame| {
            let rows = Migration::parse_all(&reply).into_iter();
            rows.filter(Migration::is_running).collect()
        };
        let options = options.iter().filter_map(Frame::as_pairs).flatten();
        let status = Self {
            view: lines.values().map(|it| (it.id, peer(it))).collect(),
            handshakes: lines.handshakes.iter().map(peer).collect(),
            open_slots: myself.marks.clone(),
            local_ip: client.and_then(|reply| local_ip(&text_of(&reply))),
            zone: info.get("availability_zone").unwrap_or_default().into(),
            keys: info.key_count(),
            databases: info.databases().map(|(db, _)| db).collect(),
            unsharded: (cluster.number("cluster_unsharded_databases")).unwrap_or_default(),
            is_placing_keys: info.get("cluster_placing_keys").is_some(),
            function_libraries: info.number("number_of_libraries").unwrap_or(0),
            memory: Memory::parse(&info),
            is_valkey: info.get("server_name") == Some("valkey"),
            is_shoal: info.get(SHOAL_VERSION).is_some(),
            has_aof: info.get("aof_enabled") == Some("1"),
            is_awaiting_aof: info.get("aof_awaiting_base") == Some("1"),
            has_used_snapshot: ["rdb_saves", "rdb_last_load_keys_loaded"]
                .iter()
                .any(|it| info.number::<u64>(it) > Some(0)),
            unsaved_changes: info.number("rdb_changes_since_last_save").unwrap_or(0),
            is_synced: is_synced(&info),
            sync: SyncStatus::parse(&info),
            offset: info.number("master_repl_offset").unwrap_or(0),
            replid: info.get("master_replid").unwrap_or_default().into(),
            previous: (
                info.get("master_replid2").unwrap_or_default().into(),
                info.number("second_repl_offset").unwrap_or(0),
            ),
            copy: CopyStatus::parse(&info),
            awaits_copies: info.get(AWAITED_COPIES).is_some(),
            has_zero_priority: info.get("slave_priority") == Some("0"),
            is_cluster_ok: cluster.get("cluster_state") == Some("ok"),
            current_epoch: cluster.number("cluster_current_epoch").unwrap_or(0),
            config_epoch: cluster.number("cluster_my_epoch").unwrap_or(0),
            has_reset_voters: cluster.get(CLUSTER_VOTERS_RESET) == Some("1"),
            resets: cluster.number(CLUSTER_RECORD_RESETS),
            is_managed: cluster.get(CLUSTER_MANAGED) == Some("1"),
            lock_holder: (cluster.get(CLUSTER_LOCK_HOLDER)).map(|it| printable(it.as_bytes())),
            migrations: migrations.map(running),
            options: options.map(|it| (text_of(it.0), text_of(it.1))).collect(),
            voters: voters.map(|it| Voters::parse(&it)).unwrap_or_default(),
            run_id: info.get("run_id").unwrap_or_default().into(),
            empty_start_ms: (info.number("empty_start_ms"))
                .max(info.number("imported_empty_start_ms")),
            restart_problem: (info.get(RESTART_PROBLEM)).map(|text| printable(text.as_bytes())),
            restart_changes: (info.get(RESTART_CHANGES).into_iter())
                .flat_map(|names| names.split(','))
                .map(|name| printable(name.as_bytes()))
                .collect(),
            cluster_info: cluster,
        };
        Ok((myself.id, status))
    }

    /// Returns `true` if the node neither knows nor is meeting another node.
    pub(crate) fn is_alone(&self) -> bool {
        self.view.len() == 1 && self.handshakes.is_empty()
    }

    /// Returns the slots that have an owner in the node's view.
    pub(crate) fn known_slots(&self) -> SlotSet {
        (self.view.values()).fold(SlotSet::new(), |all, peer| all.union(&peer.slots()))
    }

    /// Returns `true` if `slot` has all keys of an unsharded database.
    pub(crate) fn is_database_slot(&self, slot: Slot) -> bool {
        (self.unsharded.iter()).any(|db| self.unsharded.slot_of(db) == Some(slot))
    }

    pub(crate) fn is_open(&self, slot: Slot) -> bool {
        self.open_slots.iter().any(|it| slot_of(*it) == slot)
    }

    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// Returns `true` if the node is known to stay in its shard when the shard loses its last slot.
    pub(crate) fn stays_in_shard(&self) -> bool {
        self.option(REPLICA_MIGRATION) == Some("no")
    }

    /// Returns `true` if the node has an AOF or save points. If its options cannot be read, a
    /// snapshot counts instead of the latter.
    pub(crate) fn persists(&self) -> bool {
        self.has_aof || (self.option("save")).map_or(self.has_used_snapshot, |it| !it.is_empty())
    }

    /// Returns `true` unless the node is known to have neither an AOF nor save points.
    pub(crate) fn may_persist(&self) -> bool {
        self.has_aof || self.option("save") != Some("")
    }

    pub(crate) fn sentinel_port(&self) -> Option<u16> {
        let port = self.option("sentinel-port")?.parse().ok();
        port.filter(|port| *port != 0)
    }
}

/// Returns `true` if the node is a replica whose link is up, and that has no sync set left to join.
pub(crate) fn is_synced(info: &Info) -> bool {
    let is_joining = SyncStatus::parse(info).is_some_and(|it| it.awaits_membership());
    info.get("master_link_status") == Some("up") && !is_joining
}

/// Extracts the IP address from the `laddr` field of a `CLIENT INFO` reply.
fn local_ip(client: &str) -> Option<String> {
    let mut fields = client.split_whitespace();
    let (ip, _port) = (fields.find_map(|it| it.strip_prefix("laddr="))?).rsplit_once(':')?;
    let ip: core::net::IpAddr = ip.trim_matches(['[', ']']).parse().ok()?;
    Some(ip.to_canonical().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Such a node must not be reset as a former member, although its epoch may already have grown.
    #[test]
    fn node_in_a_handshake_is_not_alone() {
        let line = |digit: &str, flags| {
            let id = digit.repeat(40);
            format!("{id} 127.0.0.1:7000@17000 {flags} - 0 0 0 connected\n")
        };
        let is_alone = |nodes: String| {
            let parsed = Status::parse(&Address::new("a", 1), vec![Ok(Frame::bulk(nodes))]);
            parsed.unwrap().1.is_alone()
        };
        assert!(is_alone(line("a", "myself,master")));
        assert!(!is_alone(
            line("a", "myself,master") + &line("b", "handshake")
        ));
    }
}
