//! The `CLUSTER` subcommands that need the cluster state. The data plane, which serves clients,
//! parses them. The control plane, which runs the cluster protocol, executes them.

use std::fmt::Display;

use bytes::Bytes;
use shoal_gossip::{Gossip, LinkDirection};
use shoal_replication::ManualKind;
use shoal_resp::{Args, Version};
use shoal_slots::{NodeId, Slot, SlotSet};

use crate::data_plane::{is_word, parse_i64};
use crate::messages::{ReplicationStatus, Ticket};
use crate::slot_migration::SlotMigration;

const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// A parsed `CLUSTER` subcommand. Node IDs are kept as the client typed them, because error replies
/// quote them.
///
/// This enum is public and exhaustive, so it cannot gain variants. To add a subcommand, add a
/// variant to [`ToControl`](crate::ToControl) instead, with a [`Ticket`] that identifies the reply.
#[derive(Clone, Debug)]
pub enum ClusterRequest {
    /// `CLUSTER ADDSLOTS` or `ADDSLOTSRANGE`, with the slots to assign to this node.
    AddSlots(Vec<Slot>),
    /// `CLUSTER DELSLOTS` or `DELSLOTSRANGE`, with the slots to unassign.
    DelSlots(Vec<Slot>),
    /// `CLUSTER FLUSHSLOTS`.
    FlushSlots,
    /// `CLUSTER SETSLOT`.
    SetSlot {
        /// The unparsed arguments after `CLUSTER SETSLOT`. Parsing is deferred for two reasons. A
        /// replica must reject the command before it validates the arguments. A primary forwards
        /// the arguments to its replicas unchanged.
        args: Vec<Bytes>,
        /// The number of keys that this node has in the slot.
        keys_here: u64,
        /// Whether the step of replicating this `CLUSTER SETSLOT` is done or can be skipped. If
        /// `false`, the command may have to be sent to this node's replicas before it is executed.
        replicas_know: bool,
    },
    /// `CLUSTER SLOTIMPORT BEGIN`: a node of an earlier Shoal release starts an atomic slot
    /// migration to this node. Always refused.
    BeginImport {
        /// The name of the migration.
        name: String,
        /// The current owner of the slots.
        source: NodeId,
        /// The slots to import.
        slots: Box<SlotSet>,
    },
    /// `CLUSTER SLOTIMPORT ALIVE`: always refused, like [`Self::BeginImport`].
    KeepImport(String),
    /// `CLUSTER SLOTIMPORT COMMIT`: always refused, like [`Self::BeginImport`].
    CommitImport(String),
    /// `CLUSTER GETSLOTMIGRATIONS`, with the migrations to list.
    GetSlotMigrations(Vec<SlotMigration>),
    /// `CLUSTER MEET`.
    Meet {
        /// An IP address, or a hostname to resolve.
        host: String,
        /// The client port.
        port: i64,
        /// The cluster bus port, if given.
        bus_port: Option<i64>,
    },
    /// `CLUSTER FORGET`, with the ID of the node to remove.
    Forget(String),
    /// `CLUSTER REPLICATE`, with the ID of the new primary.
    Replicate(String),
    /// `CLUSTER RESET`.
    Reset {
        /// Whether to also generate a new node ID and reset all epochs to 0.
        hard: bool,
    },
    /// `CLUSTER FAILOVER [FORCE|TAKEOVER]`.
    Failover(ManualKind),
    /// `CLUSTER SET-CONFIG-EPOCH`, with the new epoch.
    SetConfigEpoch(i64),
    /// `CLUSTER BUMPEPOCH`.
    BumpEpoch,
    /// `CLUSTER SAVECONFIG`.
    SaveConfig,
    /// `CLUSTER COUNT-FAILURE-REPORTS`, with the ID of the reported node.
    CountFailureReports(String),
    /// `CLUSTER MYID`.
    MyId,
    /// `CLUSTER MYSHARDID`.
    MyShardId,
    /// `CLUSTER NODES`.
    Nodes,
    /// `CLUSTER REPLICAS` or `CLUSTER SLAVES`, with the ID of the primary.
    Replicas(String),
    /// `CLUSTER INFO`.
    Info,
    /// `CLUSTER SLOTS`.
    Slots,
    /// `CLUSTER SHARDS`.
    Shards,
    /// `CLUSTER LINKS`.
    Links,
    /// `CLUSTER EVENTS`, a Shoal extension that lists recent failure and failover events.
    Events {
        /// Only events with a greater ID are returned.
        since: u64,
    },
    /// `CLUSTER HELP`.
    Help,
    /// `DEBUG DROP-CLUSTER-PACKET-FILTER`: drop incoming packets of this type, or of every type for
    /// [`Gossip::ALL_PACKETS`].
    DropPackets(Option<u16>),
    /// `DEBUG CLUSTERLINK KILL`: close cluster bus links to a peer.
    CutLinks {
        /// Selects the inbound link, the outbound link or both.
        direction: LinkDirection,
        /// The ID of the peer.
        node: String,
    },
}

impl ClusterRequest {
    /// Parses the arguments of `DEBUG DROP-CLUSTER-PACKET-FILTER`.
    pub(crate) fn drop_packets(args: Args<'_>) -> Self {
        Self::DropPackets(match args.first().and_then(parse_i64) {
            Some(-2) => Some(Gossip::ALL_PACKETS),
            kind => {
                let kind = kind.and_then(|kind| u16::try_from(kind).ok());
                kind.filter(|kind| *kind != Gossip::ALL_PACKETS)
            }
        })
    }

    /// Parses the arguments of `DEBUG CLUSTERLINK`, or returns the error reply.
    pub(crate) fn cut_links(args: Args<'_>) -> Result<Self, String> {
        let directions = [
            ("from", LinkDirection::From),
            ("to", LinkDirection::To),
            ("all", LinkDirection::All),
        ];
        let word = args.get(1).unwrap_or_default();
        let named = directions.iter().find(|(name, _)| is_word(word, name));
        let (_, direction) = named
            .ok_or_else(|| error_reply(format_args!("Unknown direction {}", text(args, 1))))?;
        Ok(Self::CutLinks {
            direction: *direction,
            node: text(args, 2),
        })
    }
}

/// A [`ClusterRequest`] that the data plane sends to the control plane, together with the client
/// and node state needed to execute it. The client is blocked until the reply arrives.
#[derive(Clone, Debug)]
pub struct ClusterCall {
    pub(crate) ticket: Ticket,
    pub(crate) request: ClusterRequest,
    /// The client's protocol version.
    pub(crate) version: Version,
    /// Whether the client uses TLS, and is therefore shown TLS ports.
    pub(crate) tls: bool,
    /// Whether the client is on a different network than the cluster nodes, such as outside their
    /// containers. Replies to such a client show `cluster-outside-host` instead of the nodes' usual
    /// addresses.
    pub(crate) outside: bool,
    /// Whether the client uses IPv6, and is therefore shown `cluster-announce-client-ipv6`.
    pub(crate) ipv6: bool,
    /// The number of keys on this node.
    pub(crate) keys: u64,
    pub(crate) replication: ReplicationStatus,
}

impl ClusterCall {
    /// Returns the ticket that identifies this request. The control plane must include it in its
    /// [`ToData::AdminReply`](crate::ToData::AdminReply).
    #[must_use]
    pub const fn ticket(&self) -> Ticket {
        self.ticket
    }

    /// Returns the parsed subcommand.
    #[must_use]
    pub const fn request(&self) -> &ClusterRequest {
        &self.request
    }
}

/// The result of parsing a `CLUSTER` subcommand. `Err` holds the text of the error reply.
///
/// Each parser receives the arguments after the subcommand name. The caller must already have
/// checked the arity.
pub(crate) type Parsed = Result<ClusterRequest, String>;

/// Parses the arguments of `CLUSTER ADDSLOTS`.
pub(crate) fn addslots(args: Args<'_>) -> Parsed {
    slots(args).map(ClusterRequest::AddSlots)
}

/// Parses the arguments of `CLUSTER ADDSLOTSRANGE`.
pub(crate) fn addslotsrange(args: Args<'_>) -> Parsed {
    ranges("addslotsrange", args).map(ClusterRequest::AddSlots)
}

/// Parses the arguments of `CLUSTER DELSLOTS`.
pub(crate) fn delslots(args: Args<'_>) -> Parsed {
    slots(args).map(ClusterRequest::DelSlots)
}

/// Parses the arguments of `CLUSTER DELSLOTSRANGE`.
pub(crate) fn delslotsrange(args: Args<'_>) -> Parsed {
    ranges("delslotsrange", args).map(ClusterRequest::DelSlots)
}

/// Parses the arguments of `CLUSTER SETSLOT`.
pub(crate) fn setslot(args: Args<'_>) -> Parsed {
    Ok(ClusterRequest::SetSlot {
        args: args.iter().map(Bytes::copy_from_slice).collect(),
        keys_here: 0,
        replicas_know: false,
    })
}

/// Parses the arguments of `CLUSTER SLOTIMPORT`.
pub(crate) fn slotimport(args: Args<'_>) -> Parsed {
    match args.len() {
        5.. if starts_with(args, "begin") => Ok(ClusterRequest::BeginImport {
            name: text(args, 1),
            source: text(args, 2).parse().map_err(error_reply)?,
            slots: Box::new(migrated_slots(args.slice(3..))?),
        }),
        2 if starts_with(args, "alive") => Ok(ClusterRequest::KeepImport(text(args, 1))),
        2 if starts_with(args, "commit") => Ok(ClusterRequest::CommitImport(text(args, 1))),
        _ => Err(error_reply("syntax error")),
    }
}

/// Parses the arguments of `CLUSTER MEET`.
pub(crate) fn meet(args: Args<'_>) -> Parsed {
    if args.len() > 3 {
        return Err(wrong_arity("meet"));
    }
    let port = |index, name| {
        let port = args.get(index).and_then(parse_i64);
        port.ok_or_else(|| format!("ERR Invalid {name} port specified: {}", text(args, index)))
    };
    Ok(ClusterRequest::Meet {
        host: text(args, 0),
        port: port(1, "base")?,
        bus_port: (args.len() > 2).then(|| port(2, "bus")).transpose()?,
    })
}

/// Parses the arguments of `CLUSTER RESET`.
pub(crate) fn reset(args: Args<'_>) -> Parsed {
    match args.len() {
        0 => Ok(ClusterRequest::Reset { hard: false }),
        1 if starts_with(args, "hard") => Ok(ClusterRequest::Reset { hard: true }),
        1 if starts_with(args, "soft") => Ok(ClusterRequest::Reset { hard: false }),
        _ => Err(error_reply("syntax error")),
    }
}

/// Parses the arguments of `CLUSTER FAILOVER`.
pub(crate) fn failover(args: Args<'_>) -> Parsed {
    Ok(ClusterRequest::Failover(match args.len() {
        0 => ManualKind::Plain,
        1 if starts_with(args, "force") => ManualKind::Force,
        1 if starts_with(args, "takeover") => ManualKind::Takeover,
        _ => return Err(error_reply("syntax error")),
    }))
}

/// Parses the arguments of `CLUSTER SET-CONFIG-EPOCH`.
pub(crate) fn set_config_epoch(args: Args<'_>) -> Parsed {
    let epoch = args.first().and_then(parse_i64);
    Ok(ClusterRequest::SetConfigEpoch(epoch.ok_or(NOT_AN_INTEGER)?))
}

/// Parses the arguments of `CLUSTER EVENTS`.
pub(crate) fn events(args: Args<'_>) -> Parsed {
    if args.len() > 1 {
        return Err(wrong_arity("events"));
    }
    let since = args.first().map_or(Some(0), parse_i64);
    let since = since.and_then(|since| u64::try_from(since).ok());
    Ok(ClusterRequest::Events {
        since: since.ok_or(NOT_AN_INTEGER)?,
    })
}

/// Parses the arguments of `CLUSTER FORGET`.
pub(crate) fn forget(args: Args<'_>) -> Parsed {
    Ok(ClusterRequest::Forget(text(args, 0)))
}

/// Parses the arguments of `CLUSTER REPLICATE`.
pub(crate) fn replicate(args: Args<'_>) -> Parsed {
    Ok(ClusterRequest::Replicate(text(args, 0)))
}

/// Parses the arguments of `CLUSTER REPLICAS`.
pub(crate) fn replicas(args: Args<'_>) -> Parsed {
    Ok(ClusterRequest::Replicas(text(args, 0)))
}

/// Parses the arguments of `CLUSTER COUNT-FAILURE-REPORTS`.
pub(crate) fn count_failure_reports(args: Args<'_>) -> Parsed {
    Ok(ClusterRequest::CountFailureReports(text(args, 0)))
}

fn starts_with(args: Args<'_>, word: &str) -> bool {
    args.first().is_some_and(|arg| is_word(arg, word))
}

fn error_reply(text: impl Display) -> String {
    format!("ERR {text}")
}

/// Returns the "wrong number of arguments" error. The parsers need it for limits that the arity in
/// the command table cannot express, such as a maximum or an even count.
fn wrong_arity(subcommand: &str) -> String {
    error_reply(format_args!(
        "wrong number of arguments for 'cluster|{subcommand}' command"
    ))
}

/// Returns argument `index` as text. The lossy conversion is safe, because invalid UTF-8 cannot be
/// a valid node ID, host or migration name anyway.
fn text(args: Args<'_>, index: usize) -> String {
    String::from_utf8_lossy(args.get(index).unwrap_or_default()).into_owned()
}

/// Parses a slot number.
pub(crate) fn slot(number: Option<&[u8]>) -> Result<Slot, String> {
    let number = number.and_then(parse_i64);
    let number = number.and_then(|number| u16::try_from(number).ok());
    let slot = number.and_then(Slot::new);
    slot.ok_or_else(|| error_reply("Invalid or out of range slot"))
}

fn slots(args: Args<'_>) -> Result<Vec<Slot>, String> {
    args.iter().map(|number| slot(Some(number))).collect()
}

/// Expands `first last` pairs into a list of slots.
fn ranges(subcommand: &str, args: Args<'_>) -> Result<Vec<Slot>, String> {
    if !args.len().is_multiple_of(2) {
        return Err(wrong_arity(subcommand));
    }
    let mut slots = Vec::new();
    for index in (0..args.len()).step_by(2) {
        let (first, last) = (slot(args.get(index))?, slot(args.get(index + 1))?);
        if first > last {
            return Err(error_reply(format_args!(
                "start slot number {first} is greater than end slot number {last}"
            )));
        }
        slots.extend((first.get()..=last.get()).filter_map(Slot::new));
    }
    Ok(slots)
}

/// Parses the `first last` pairs of `SLOTIMPORT BEGIN`, which another Shoal node generates.
fn migrated_slots(args: Args<'_>) -> Result<SlotSet, String> {
    let mut slots = SlotSet::new();
    for index in (0..args.len()).step_by(2) {
        let (first, last) = (slot(args.get(index))?, slot(args.get(index + 1))?);
        slots.extend((first.get()..=last.get()).filter_map(Slot::new));
    }
    Ok(slots)
}
