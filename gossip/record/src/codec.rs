//! The binary format of messages and durable state, specified in `node/docs/internals/voters.md`
//! and, for registers, in the README.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use shoal_slots::{
    Epoch, Incarnation, NodeId, SLOT_COUNT, ShardId, Slot, SlotSet, SyncMode, SyncOptions,
};

use crate::change::{Change, Key, Proposal};
use crate::message::{Message, Position, Status};
use crate::record::{InvalidRecord, Phase, Record, RecordId, Shard, Stamp, Token};
use crate::register::{Entry, Receipt, Register, Registers};
use crate::state::{Binding, Replica, State};
use crate::sync::SyncEntry;
use crate::write::Write;

/// The first byte of an encoding that every release can decode.
const FORMAT: u8 = 1;
/// The first byte of an encoding that has options of synchronous replication, or sync sets.
const SYNC_FORMAT: u8 = 2;
/// The first byte of an encoding that has registers, or a write of one.
const REGISTER_FORMAT: u8 = 3;
/// The first byte of an encoding that has the length of a read lease.
const LEASE_FORMAT: u8 = 4;
/// Added to a byte of the sync options or of a sync entry if the length of a read lease follows.
const HAS_LEASE: u8 = 0x80;
/// Added to the tag of a record's phase if its sync options and sync sets follow its members.
const HAS_SYNC: u8 = 0x80;
/// Added to the tag of a record's phase if the record ends with its registers.
const HAS_REGISTERS: u8 = 0x40;

/// The reason why bytes cannot be decoded.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// A later release has written the data.
    #[error("format {0} requires a later release")]
    Format(u8),
    /// The data ends in the middle of a value.
    #[error("the data is truncated")]
    Truncated,
    /// A value is out of range.
    #[error("invalid {0}")]
    Invalid(&'static str),
    /// The data contains an invalid record.
    #[error(transparent)]
    Record(#[from] InvalidRecord),
}

type Result<T> = core::result::Result<T, DecodeError>;

/// A value with a binary encoding.
trait Codec: Sized {
    fn write(&self, out: &mut Vec<u8>);
    fn read(input: &mut &[u8]) -> Result<Self>;
}

macro_rules! public_codec {
    ($($name:ident),*) => {$(
        impl $name {
            /// Returns the binary encoding.
            #[must_use]
            pub fn encode(&self) -> Bytes {
                let mut out = Vec::from([self.format()]);
                self.write(&mut out);
                out.into()
            }

            /// Decodes the result of [`Self::encode`]. Ignores trailing bytes, such as padding.
            ///
            /// # Errors
            /// Returns an error if the data is truncated or invalid, or has a later format.
            pub fn decode(mut input: &[u8]) -> core::result::Result<Self, DecodeError> {
                match u8::read(&mut input)? {
                    FORMAT..=LEASE_FORMAT => Self::read(&mut input),
                    other => Err(DecodeError::Format(other)),
                }
            }
        }
    )*};
}

public_codec!(Message, State, Status);

impl Record {
    fn uses_sync(&self) -> bool {
        self.sync_options != SyncOptions::default()
    }

    fn format(&self) -> u8 {
        match (self.uses_registers(), self.uses_sync()) {
            _ if self.uses_leases() => LEASE_FORMAT,
            (true, _) => REGISTER_FORMAT,
            (false, true) => SYNC_FORMAT,
            (false, false) => FORMAT,
        }
    }
}

impl Message {
    fn format(&self) -> u8 {
        match self {
            Self::Commit(record)
            | Self::Store(record)
            | Self::Vote {
                newer: Some(record),
                ..
            } => record.format(),
            Self::Propose(_, proposal) => match &proposal.change {
                Change::SetSyncOptions(options) if options.read_lease_ms > 0 => LEASE_FORMAT,
                change if change.is_about_sync() => SYNC_FORMAT,
                _ => FORMAT,
            },
            Self::Write(_) => REGISTER_FORMAT,
            _ => FORMAT,
        }
    }
}

impl State {
    fn format(&self) -> u8 {
        let replica = self.replica.as_ref();
        replica.map_or(FORMAT, |it| it.committed.format().max(it.latest().format()))
    }
}

impl Status {
    const fn format(&self) -> u8 {
        FORMAT
    }
}

fn take<const N: usize>(input: &mut &[u8]) -> Result<[u8; N]> {
    let (head, rest) = input.split_first_chunk().ok_or(DecodeError::Truncated)?;
    *input = rest;
    Ok(*head)
}

macro_rules! integer_codec {
    ($($name:ident),*) => {$(
        impl Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_be_bytes());
            }

            fn read(input: &mut &[u8]) -> Result<Self> {
                take(input).map(Self::from_be_bytes)
            }
        }
    )*};
}

integer_codec!(u8, u16, u32, u64);

macro_rules! id_codec {
    ($($name:ident),*) => {$(
        impl Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.as_bytes());
            }

            fn read(input: &mut &[u8]) -> Result<Self> {
                Self::parse(&take::<40>(input)?).map_err(|_| DecodeError::Invalid("ID"))
            }
        }
    )*};
}

id_codec!(NodeId, ShardId);

/// Encodes a struct as its fields, in the order given. An optional closure validates the result.
macro_rules! struct_codec {
    ($name:ident { $($field:tt),* } $(, $check:expr)?) => {
        impl Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                $(self.$field.write(out);)*
            }

            fn read(input: &mut &[u8]) -> Result<Self> {
                let value = Self { $($field: Codec::read(input)?),* };
                $($check(&value)?;)?
                Ok(value)
            }
        }
    };
}

/// Encodes an enum as a one-byte tag, followed by the fields of the variant.
macro_rules! enum_codec {
    ($name:ident, $($tag:literal => $variant:ident { $($field:tt: $value:ident),* },)*) => {
        impl Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant { $($field: $value),* } => {
                        out.push($tag);
                        $($value.write(out);)*
                    })*
                }
            }

            fn read(input: &mut &[u8]) -> Result<Self> {
                match u8::read(input)? {
                    $($tag => Ok(Self::$variant { $($field: Codec::read(input)?),* }),)*
                    _ => Err(DecodeError::Invalid(stringify!($name))),
                }
            }
        }
    };
}

struct_codec!(Epoch { 0 });
struct_codec!(Token { 0 });
struct_codec!(Incarnation { 0 });
struct_codec!(RecordId { generation, nonce });
struct_codec!(Stamp { term, version });
struct_codec!(Position { id, version });
struct_codec!(Status {
    token,
    position,
    is_active,
    is_bound
});
struct_codec!(Proposal {
    base,
    epoch,
    change
});
struct_codec!(Entry { version, value });
struct_codec!(Receipt { nonce, version });
struct_codec!(Write {
    base,
    nonce,
    name,
    value
});
struct_codec!(State { token, replica });
struct_codec!(
    Replica {
        binding,
        term,
        committed,
        uncommitted,
        undecided
    },
    validate_replica
);

enum_codec! { Binding,
    0 => Unbound {},
    1 => Bound {},
    2 => Abandoned {},
}

enum_codec! { Key,
    0 => Voters {},
    1 => Shard { 0: primary },
}

enum_codec! { Change,
    0 => Enable {},
    1 => Disable {},
    2 => AddVoter { 0: node, 1: token },
    3 => RemoveVoter { 0: node },
    4 => Assign { to: to, shard: shard, slots: slots },
    5 => Unassign { from: from, slots: slots },
    6 => Move { from: from, to: to, shard: shard, slots: slots },
    7 => Promote { from: from, to: to },
    8 => Fence { primary: primary, nonce: nonce },
    9 => Touch { 0: key },
    10 => SetSyncOptions { 0: options },
    11 => SetSyncSet { primary: primary, members: members },
    12 => Resign { 0: primary },
    13 => PromoteMember { from: from, to: to, incarnation: incarnation },
    14 => PromoteUnclean { from: from, to: to, incarnation: incarnation },
    15 => CreateShard { from: from, to: to, shard: shard, slots: slots, members: members },
}

enum_codec! { Message,
    0 => Probe {},
    1 => Status { 0: status },
    2 => Commit { 0: record },
    3 => Propose { 0: id, 1: proposal },
    4 => RequestVote { id: id, term: term, candidate: candidate, stamp: stamp },
    5 => Vote { id: id, term: term, candidate: candidate, voter: voter, newer: newer },
    6 => Store { 0: copy },
    7 => Stored { id: id, stamp: stamp, voter: voter },
    8 => Reject { id: id, term: term },
    9 => Write { 0: write },
}

fn validate_replica(replica: &Replica) -> Result<()> {
    if replica.has_ordered_copies() {
        Ok(())
    } else {
        Err(DecodeError::Invalid("order of copies"))
    }
}

/// The phases and the sync modes, in the order of their tags.
const PHASES: [Phase; 3] = [Phase::Enabling, Phase::Enabled, Phase::Disabled];
const SYNC_MODES: [SyncMode; 3] = [SyncMode::No, SyncMode::Yes, SyncMode::OptIn];

fn tag_of<T: PartialEq>(values: [T; 3], value: &T) -> u8 {
    let mut tagged = (0..).zip(values);
    tagged.find(|(_, it)| it == value).map_or(0, |(tag, _)| tag)
}

fn value_of<T: Copy>(values: [T; 3], tag: u8, name: &'static str) -> Result<T> {
    let value = values.get(usize::from(tag));
    value.copied().ok_or(DecodeError::Invalid(name))
}

impl Codec for Record {
    fn write(&self, out: &mut Vec<u8>) {
        (self.id, self.stamp).write(out);
        let sync = if self.uses_sync() { HAS_SYNC } else { 0 };
        let registers = self.registers.as_ref().map_or(0, |_| HAS_REGISTERS);
        (tag_of(PHASES, &self.phase) | sync | registers).write(out);
        (self.leader, self.epoch).write(out);
        self.voters.write(out);
        self.voters_version.write(out);
        self.shards.write(out);
        self.absent_version.write(out);
        self.members.write(out);
        if self.uses_sync() {
            self.sync_options.write(out);
            self.shards.values().for_each(|shard| shard.sync.write(out));
        }
        self.registers.iter().for_each(|it| it.write(out));
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        let (id, stamp) = Codec::read(input)?;
        let tag = u8::read(input)?;
        let mut record = Self {
            id,
            stamp,
            phase: value_of(PHASES, tag & !(HAS_SYNC | HAS_REGISTERS), "Phase")?,
            leader: Codec::read(input)?,
            epoch: Codec::read(input)?,
            voters: Codec::read(input)?,
            voters_version: Codec::read(input)?,
            shards: Codec::read(input)?,
            absent_version: Codec::read(input)?,
            members: Codec::read(input)?,
            sync_options: SyncOptions::default(),
            registers: None,
        };
        if tag & HAS_SYNC != 0 {
            record.sync_options = Codec::read(input)?;
            for shard in record.shards.values_mut() {
                shard.sync = Codec::read(input)?;
            }
        }
        if tag & HAS_REGISTERS != 0 {
            record.registers = Some(Codec::read(input)?);
        }
        record.validate()?;
        Ok(record)
    }
}

/// Omits the sync entry, which follows the other parts of the record.
impl Codec for Shard {
    fn write(&self, out: &mut Vec<u8>) {
        (self.id, self.epoch).write(out);
        self.slots.write(out);
        (self.version, self.fence).write(out);
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        let (id, epoch) = Codec::read(input)?;
        let mut shard = Self::new(id, epoch, Codec::read(input)?);
        (shard.version, shard.fence) = Codec::read(input)?;
        Ok(shard)
    }
}

impl Codec for Registers {
    fn write(&self, out: &mut Vec<u8>) {
        write_len(self.entries.len(), out);
        for (name, entry) in &self.entries {
            name.write(out);
            entry.write(out);
        }
        self.absent_version.write(out);
        write_len(self.receipts.len(), out);
        self.receipts.iter().for_each(|receipt| receipt.write(out));
        self.discarded_version.write(out);
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        Ok(Self {
            entries: (0..read_len_up_to(input, Register::MAX_COUNT, "number of registers")?)
                .map(|_| Codec::read(input))
                .collect::<Result<_>>()?,
            absent_version: Codec::read(input)?,
            receipts: (0..read_len_up_to(input, Self::MAX_RECEIPTS, "number of receipts")?)
                .map(|_| Receipt::read(input))
                .collect::<Result<_>>()?,
            discarded_version: Codec::read(input)?,
        })
    }
}

/// The name of a register.
impl Codec for String {
    fn write(&self, out: &mut Vec<u8>) {
        write_len(self.len(), out);
        out.extend_from_slice(self.as_bytes());
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        let bytes = read_bytes(input, Register::MAX_NAME_LEN, "length of a register's name")?;
        let name = str::from_utf8(bytes).ok().filter(|name| !name.is_empty());
        name.map(Self::from)
            .ok_or(DecodeError::Invalid("register name"))
    }
}

/// The value of a register.
impl Codec for Bytes {
    fn write(&self, out: &mut Vec<u8>) {
        write_len(self.len(), out);
        out.extend_from_slice(self);
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        read_bytes(
            input,
            Register::MAX_VALUE_LEN,
            "length of a register's value",
        )
        .map(Self::copy_from_slice)
    }
}

impl Codec for SyncOptions {
    fn write(&self, out: &mut Vec<u8>) {
        write_with_lease(tag_of(SYNC_MODES, &self.mode), self.read_lease_ms, out);
        self.min_replicas.write(out);
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        let (tag, read_lease_ms) = read_with_lease(input)?;
        let mut options = Self::new(value_of(SYNC_MODES, tag, "SyncMode")?, u8::read(input)?);
        options.read_lease_ms = read_lease_ms;
        Ok(options)
    }
}

impl Codec for SyncEntry {
    fn write(&self, out: &mut Vec<u8>) {
        self.epoch.write(out);
        self.members.write(out);
        write_with_lease(self.is_vacant.into(), self.longest_lease_ms, out);
        self.fenced_version.write(out);
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        let (epoch, members) = Codec::read(input)?;
        let (vacancy, longest_lease_ms) = read_with_lease(input)?;
        Ok(Self {
            epoch,
            members,
            is_vacant: bool::read(&mut [vacancy].as_slice())?,
            fenced_version: Codec::read(input)?,
            longest_lease_ms,
        })
    }
}

/// Writes `byte`, and the length of a read lease unless that is zero.
fn write_with_lease(byte: u8, lease_ms: u16, out: &mut Vec<u8>) {
    match lease_ms {
        0 => byte.write(out),
        _ => (byte | HAS_LEASE, lease_ms).write(out),
    }
}

fn read_with_lease(input: &mut &[u8]) -> Result<(u8, u16)> {
    match u8::read(input)? {
        byte if byte & HAS_LEASE == 0 => Ok((byte, 0)),
        byte => Ok((byte & !HAS_LEASE, u16::read(input)?)),
    }
}

impl Codec for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        match u8::read(input)? {
            byte @ (0 | 1) => Ok(byte == 1),
            _ => Err(DecodeError::Invalid("boolean")),
        }
    }
}

impl<T: Codec> Codec for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.is_some().write(out);
        self.iter().for_each(|value| value.write(out));
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        bool::read(input)?.then(|| T::read(input)).transpose()
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        Ok((A::read(input)?, B::read(input)?))
    }
}

impl Codec for Arc<Record> {
    fn write(&self, out: &mut Vec<u8>) {
        Record::write(self, out);
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        Record::read(input).map(Self::new)
    }
}

impl Codec for Box<SlotSet> {
    fn write(&self, out: &mut Vec<u8>) {
        SlotSet::write(self, out);
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        SlotSet::read(input).map(Self::new)
    }
}

/// Reads the length of a collection. The limit bounds the memory that a short input can claim,
/// because a shard takes 2 KiB in memory but only 100 bytes in the encoding.
fn read_len(input: &mut &[u8]) -> Result<usize> {
    read_len_up_to(input, SLOT_COUNT.into(), "length")
}

fn read_len_up_to(input: &mut &[u8], max: usize, name: &'static str) -> Result<usize> {
    let len = usize::try_from(u32::read(input)?).ok();
    len.filter(|len| *len <= max)
        .ok_or(DecodeError::Invalid(name))
}

fn read_bytes<'a>(input: &mut &'a [u8], max: usize, name: &'static str) -> Result<&'a [u8]> {
    let len = read_len_up_to(input, max, name)?;
    input.split_off(..len).ok_or(DecodeError::Truncated)
}

fn write_len(len: usize, out: &mut Vec<u8>) {
    u32::try_from(len).unwrap_or(u32::MAX).write(out);
}

impl<V: Codec> Codec for BTreeMap<NodeId, V> {
    fn write(&self, out: &mut Vec<u8>) {
        write_len(self.len(), out);
        for (node, value) in self {
            node.write(out);
            value.write(out);
        }
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        (0..read_len(input)?).map(|_| Codec::read(input)).collect()
    }
}

impl Codec for BTreeSet<NodeId> {
    fn write(&self, out: &mut Vec<u8>) {
        write_len(self.len(), out);
        self.iter().for_each(|node| node.write(out));
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        (0..read_len(input)?).map(|_| Codec::read(input)).collect()
    }
}

impl Codec for SlotSet {
    fn write(&self, out: &mut Vec<u8>) {
        let ranges: Vec<_> = self.ranges().collect();
        write_len(ranges.len(), out);
        for range in ranges {
            (range.start().get(), range.end().get()).write(out);
        }
    }

    fn read(input: &mut &[u8]) -> Result<Self> {
        let mut slots = Self::new();
        let mut previous = None;
        for _ in 0..read_len(input)? {
            let (first, last) = Codec::read(input)?;
            match (Slot::new(first), Slot::new(last)) {
                (Some(first), Some(last)) if previous < Some(first) && first <= last => {
                    slots.insert_range(first..=last);
                    previous = Some(last);
                }
                _ => return Err(DecodeError::Invalid("slot range")),
            }
        }
        Ok(slots)
    }
}
