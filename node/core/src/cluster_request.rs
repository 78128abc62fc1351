//! `CLUSTER` subcommands that the data plane parses and the control plane executes.

use std::fmt::Display;

use bytes::Bytes;
use shoal_gossip::LinkDirection;
use shoal_replication::ManualKind;
use shoal_resp::{Args, Version};
use shoal_slots::{NodeId, Slot, SlotSet};

use crate::data_plane::{is_word, parse_i64};
use crate::messages::{ReplicationStatus, Ticket};
use crate::slot_migration::SlotMigration;

const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// A parsed subcommand. Node IDs are kept as typed, because error replies quote them.
///
/// This enum gets no new variants. A new subcommand is sent as its own variant of
/// [`ToControl`](crate::ToControl), with a [`Ticket`] for the reply.
#[derive(Clone, Debug)]
pub enum ClusterRequest {
    /// `ADDSLOTS`, `ADDSLOTSRANGE`
    AddSlots(Vec<Slot>),
    /// `DELSLOTS`, `DELSLOTSRANGE`
    DelSlots(Vec<Slot>),
    /// `FLUSHSLOTS`
    FlushSlots,
    /// `SETSLOT`
    SetSlot {
        /// The unparsed arguments after `CLUSTER SETSLOT`. A replica rejects the command before it
        /// validates them, and the replication stream carries them in this form.
        args: Vec<Bytes>,
        /// The number of keys that this node has in the slot.
        keys_here: u64,
        /// Whether the change has been sent to the replicas, or does not need to be.
        replicas_know: bool,
    },
    /// `SLOTIMPORT BEGIN`: the source starts an atomic slot migration to this node.
    BeginImport {
        /// The name of the migration.
        name: String,
        /// The current owner of the slots.
        source: NodeId,
        /// The slots to import.
        slots: Box<SlotSet>,
    },
    /// `SLOTIMPORT ALIVE`: a keepalive from the source of the named migration.
    KeepImport(String),
    /// `SLOTIMPORT COMMIT`: the source has paused writes, and all keys have arrived.
    CommitImport(String),
    /// `GETSLOTMIGRATIONS`, with the migrations that this node is or was the source of.
    GetSlotMigrations(Vec<SlotMigration>),
    /// `MEET`
    Meet {
        /// An IP address, or a hostname to resolve.
        host: String,
        /// The client port.
        port: i64,
        /// The cluster bus port, if given.
        bus_port: Option<i64>,
    },
    /// `FORGET`
    Forget(String),
    /// `REPLICATE`
    Replicate(String),
    /// `RESET`
    Reset {
        /// Whether to also generate a new node ID and reset all epochs to 0.
        hard: bool,
    },
    /// `FAILOVER`
    Failover(ManualKind),
    /// `SET-CONFIG-EPOCH`
    SetConfigEpoch(i64),
    /// `BUMPEPOCH`
    BumpEpoch,
    /// `SAVECONFIG`
    SaveConfig,
    /// `COUNT-FAILURE-REPORTS`
    CountFailureReports(String),
    /// `MYID`
    MyId,
    /// `MYSHARDID`
    MyShardId,
    /// `NODES`
    Nodes,
    /// `REPLICAS`, `SLAVES`
    Replicas(String),
    /// `INFO`
    Info,
    /// `SLOTS`
    Slots,
    /// `SHARDS`
    Shards,
    /// `LINKS`
    Links,
    /// `EVENTS`
    Events {
        /// Only events with a greater ID are returned.
        since: u64,
    },
    /// `HELP`
    Help,
    /// `DEBUG DROP-CLUSTER-PACKET-FILTER`: drop incoming packets of this type.
    DropPackets(Option<u16>),
    /// `DEBUG CLUSTERLINK KILL`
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
        let kind = args.first().and_then(parse_i64);
        Self::DropPackets(kind.and_then(|kind| u16::try_from(kind).ok()))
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
        let (_, direction) =
            named.ok_or_else(|| refusal(format_args!("Unknown direction {}", text(args, 1))))?;
        Ok(Self::CutLinks {
            direction: *direction,
            node: text(args, 2),
        })
    }
}

/// A [`ClusterRequest`] with the context that the control plane needs. The client is blocked until
/// the reply arrives.
#[derive(Clone, Debug)]
pub struct ClusterCall {
    pub(crate) ticket: Ticket,
    pub(crate) request: ClusterRequest,
    /// The client's protocol version.
    pub(crate) version: Version,
    /// Whether the client uses TLS, and is therefore shown TLS ports.
    pub(crate) tls: bool,
    /// Whether the client is on another network, so that `cluster-outside-host` applies.
    pub(crate) outside: bool,
    /// The number of keys on this node.
    pub(crate) keys: u64,
    pub(crate) replication: ReplicationStatus,
}

impl ClusterCall {
    /// Returns the ticket to echo in [`ToData::AdminReply`](crate::ToData::AdminReply).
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

/// A request, or the error reply. The parsers get the arguments after the subcommand, whose arity
/// was checked.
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
            source: text(args, 2).parse().map_err(refusal)?,
            slots: Box::new(migrated_slots(args.slice(3..))?),
        }),
        2 if starts_with(args, "alive") => Ok(ClusterRequest::KeepImport(text(args, 1))),
        2 if starts_with(args, "commit") => Ok(ClusterRequest::CommitImport(text(args, 1))),
        _ => Err(refusal("syntax error")),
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
        _ => Err(refusal("syntax error")),
    }
}

/// Parses the arguments of `CLUSTER FAILOVER`.
pub(crate) fn failover(args: Args<'_>) -> Parsed {
    Ok(ClusterRequest::Failover(match args.len() {
        0 => ManualKind::Plain,
        1 if starts_with(args, "force") => ManualKind::Force,
        1 if starts_with(args, "takeover") => ManualKind::Takeover,
        _ => return Err(refusal("syntax error")),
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

fn refusal(text: impl Display) -> String {
    format!("ERR {text}")
}

/// Returns the error for an argument count that the command table's arity cannot express.
fn wrong_arity(subcommand: &str) -> String {
    refusal(format_args!(
        "wrong number of arguments for 'cluster|{subcommand}' command"
    ))
}

/// Returns an argument as text. Invalid UTF-8 matches no name, so a lossy conversion is safe.
fn text(args: Args<'_>, index: usize) -> String {
    String::from_utf8_lossy(args.get(index).unwrap_or_default()).into_owned()
}

/// Parses a slot number.
pub(crate) fn slot(number: Option<&[u8]>) -> Result<Slot, String> {
    let number = number.and_then(parse_i64);
    let number = number.and_then(|number| u16::try_from(number).ok());
    let slot = number.and_then(Slot::new);
    slot.ok_or_else(|| refusal("Invalid or out of range slot"))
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
            return Err(refusal(format_args!(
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
