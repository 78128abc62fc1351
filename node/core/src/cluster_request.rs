//! What `CLUSTER` asks of the membership: read once, in the data plane, and carried out by the control plane.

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

/// A subcommand with its arguments. Nodes are named as the operator wrote them, since errors repeat that.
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
        /// What follows the two words. It is read where it takes effect, as in the stream of a primary: a replica refuses it
        /// whatever it says.
        args: Vec<Bytes>,
        /// How many keys the slot has here.
        keys_here: u64,
        /// No replica has to be told of it any more.
        replicas_know: bool,
    },
    /// `SLOTIMPORT BEGIN`: a source prepares us for an atomic migration.
    BeginImport {
        /// The name of the migration.
        name: String,
        /// The node that gives the slots.
        source: NodeId,
        /// The slots.
        slots: Box<SlotSet>,
    },
    /// `SLOTIMPORT ALIVE`: the source is still at work.
    KeepImport(String),
    /// `SLOTIMPORT COMMIT`: the source holds back writes, and everything is here.
    CommitImport(String),
    /// `GETSLOTMIGRATIONS`, with the migrations that this node is or was the source of.
    GetSlotMigrations(Vec<SlotMigration>),
    /// `MEET`
    Meet {
        /// An address, or a name to be looked up.
        host: String,
        /// The client port.
        port: i64,
        /// The bus port, if it is named.
        bus_port: Option<i64>,
    },
    /// `FORGET`
    Forget(String),
    /// `REPLICATE`
    Replicate(String),
    /// `RESET`
    Reset {
        /// Under a new name, with all epochs zero.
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
        /// The last event that the client knows.
        since: u64,
    },
    /// `HELP`
    Help,
    /// `DEBUG DROP-CLUSTER-PACKET-FILTER`: packets of this type are not heard.
    DropPackets(Option<u16>),
    /// `DEBUG CLUSTERLINK KILL`
    CutLinks {
        /// Which of the two connections.
        direction: LinkDirection,
        /// The node at the other end.
        node: String,
    },
}

impl ClusterRequest {
    /// Reads what follows `DEBUG DROP-CLUSTER-PACKET-FILTER`.
    pub(crate) fn drop_packets(args: Args<'_>) -> Self {
        let kind = args.first().and_then(parse_i64);
        Self::DropPackets(kind.and_then(|kind| u16::try_from(kind).ok()))
    }

    /// Reads what follows `DEBUG CLUSTERLINK`.
    ///
    /// # Errors
    /// What the client is answered.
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

/// A [`ClusterRequest`] on its way to the control plane. Its client waits.
#[derive(Clone, Debug)]
pub struct ClusterCall {
    pub(crate) ticket: Ticket,
    pub(crate) request: ClusterRequest,
    /// How to encode the reply.
    pub(crate) version: Version,
    /// The client came through TLS: it is shown TLS ports.
    pub(crate) tls: bool,
    /// The client came from another network: it may be shown other hosts.
    pub(crate) outside: bool,
    /// How many keys this node has.
    pub(crate) keys: u64,
    /// How far replication is at this moment.
    pub(crate) replication: ReplicationStatus,
}

impl ClusterCall {
    /// To be echoed in [`ToData::AdminReply`](crate::ToData::AdminReply).
    #[must_use]
    pub const fn ticket(&self) -> Ticket {
        self.ticket
    }

    /// What is asked for.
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

/// For counts that only the subcommand itself can check.
fn wrong_arity(subcommand: &str) -> String {
    refusal(format_args!(
        "wrong number of arguments for 'cluster|{subcommand}' command"
    ))
}

/// What is not UTF-8 names nothing, and is repeated in the error as far as it can be.
fn text(args: Args<'_>, index: usize) -> String {
    String::from_utf8_lossy(args.get(index).unwrap_or_default()).into_owned()
}

/// A slot's number.
pub(crate) fn slot(number: Option<&[u8]>) -> Result<Slot, String> {
    let number = number.and_then(parse_i64);
    let number = number.and_then(|number| u16::try_from(number).ok());
    let slot = number.and_then(Slot::new);
    slot.ok_or_else(|| refusal("Invalid or out of range slot"))
}

fn slots(args: Args<'_>) -> Result<Vec<Slot>, String> {
    args.iter().map(|number| slot(Some(number))).collect()
}

/// All slots between pairs of first and last ones.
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

/// As another node of ours writes them.
fn migrated_slots(args: Args<'_>) -> Result<SlotSet, String> {
    let mut slots = SlotSet::new();
    for index in (0..args.len()).step_by(2) {
        let (first, last) = (slot(args.get(index))?, slot(args.get(index + 1))?);
        slots.extend((first.get()..=last.get()).filter_map(Slot::new));
    }
    Ok(slots)
}
