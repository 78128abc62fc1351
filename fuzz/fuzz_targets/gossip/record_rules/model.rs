//! The model of a record, and its generator. Nodes have numbers, and a set of slots is a bit mask.

use std::collections::{BTreeMap, BTreeSet};

use shoal_record::shoal_slots::{SyncMode, SyncOptions};
use shoal_record::{NodeId, Phase, Position, RecordId, ShardId, Slot, SlotSet, Stamp, Token};

use super::draw::Draw;

pub const ME: usize = 0;
/// A member that is never a voter.
pub const CLIENT: usize = 99;
pub const SLOTS: [u16; 8] = [0, 1, 2, 63, 64, 8191, 16382, 16383];
pub const MODES: [SyncMode; 3] = [SyncMode::No, SyncMode::Yes, SyncMode::OptIn];

pub fn id(who: usize) -> NodeId {
    format!("{who:040}").parse().unwrap()
}

pub fn shard_id(number: usize) -> ShardId {
    ShardId::parse(id(number).as_bytes()).unwrap()
}

pub fn token(who: usize) -> Token {
    Token(1000 + who as u64)
}

pub fn slot_set(mask: u8) -> SlotSet {
    let slots = (0..8).filter(|index| mask >> index & 1 == 1);
    slots.filter_map(|index| Slot::new(SLOTS[index])).collect()
}

#[derive(Clone, Debug)]
pub struct Model {
    pub id: RecordId,
    pub stamp: Stamp,
    pub phase: Phase,
    pub leader: Option<usize>,
    pub epoch: u64,
    pub voters: BTreeSet<usize>,
    pub voters_version: u64,
    pub shards: BTreeMap<usize, Shard>,
    pub absent_version: u64,
    pub members: BTreeSet<usize>,
    pub options: SyncOptions,
    pub registers: Option<Registers>,
}

#[derive(Clone, Debug, Default)]
pub struct Shard {
    pub id: usize,
    pub epoch: u64,
    pub slots: u8,
    pub version: u64,
    pub fence: u64,
    pub sync: Option<SyncSet>,
}

#[derive(Clone, Debug, Default)]
pub struct SyncSet {
    pub epoch: u64,
    /// The incarnation of each member.
    pub members: BTreeMap<usize, u64>,
    pub is_vacant: bool,
    pub fenced_version: u64,
    pub lease: u16,
}

#[derive(Clone, Debug, Default)]
pub struct Registers {
    /// The version and value by name.
    pub entries: BTreeMap<String, (u64, Vec<u8>)>,
    pub absent_version: u64,
    /// The nonce and version of the last writes.
    pub receipts: Vec<(u64, u64)>,
    pub discarded_version: u64,
}

pub fn options(draw: &mut Draw) -> SyncOptions {
    let mut options = SyncOptions::new(draw.pick(&MODES), draw.pick(&[0, 1, 1, 15]));
    options.read_lease_ms = draw.pick(&[0, 0, 1, 300]);
    options
}

pub fn sync_members(draw: &mut Draw) -> BTreeMap<usize, u64> {
    draw.up_to(4, |it| (it.below(5), it.pick(&[1, 1, 2])))
        .into_iter()
        .collect()
}

impl Model {
    /// Returns a valid record that is not disabled, and that has [`ME`] as a voter.
    pub fn generate(draw: &mut Draw) -> Self {
        let (version, epoch) = (4 + draw.number(1 << 62), 4 + draw.number(1 << 62));
        let past = |draw: &mut Draw| version - draw.pick(&[0, 1, 2, 3, 3, version]);
        let phase = if draw.one_in(5) {
            Phase::Enabling
        } else {
            Phase::Enabled
        };
        let mut model = Self {
            id: RecordId {
                generation: 1 + draw.number(1 << 62),
                nonce: 1 + draw.number(1 << 62),
            },
            stamp: Stamp {
                term: 1 + draw.number(1 << 62),
                version,
            },
            phase,
            leader: draw.maybe(|it| it.below(3)),
            epoch,
            voters: (0..draw.pick(&[1, 1, 2, 3, 3, 4, 5, 14, 15])).collect(),
            voters_version: past(draw),
            shards: BTreeMap::new(),
            absent_version: past(draw),
            members: (0..if phase == Phase::Enabling { 3 } else { 0 }).collect(),
            options: if draw.one_in(3) {
                SyncOptions::default()
            } else {
                options(draw)
            },
            registers: None,
        };
        let has_sync_sets = model.has_sync_sets();
        for index in 0..8 {
            if let Some(owner) = draw.maybe(|it| it.below(4)) {
                let shard = model.shards.entry(owner).or_default();
                (shard.id, shard.slots) = (10 + owner, shard.slots | 1 << index);
                (shard.epoch, shard.version, shard.fence) =
                    (epoch - draw.number(3), past(draw), draw.word());
                shard.sync = has_sync_sets.then(|| SyncSet {
                    epoch: epoch - draw.number(3),
                    members: sync_members(draw),
                    is_vacant: draw.one_in(4),
                    fenced_version: past(draw),
                    lease: draw.pick(&[0, 0, 0, 2, 400]),
                });
            }
        }
        if phase == Phase::Enabled && draw.one_in(3) {
            let [entries, receipts] = [(); 2].map(|()| draw.pick(&[1, 1, 2, 31, 32]));
            model.registers = Some(Registers {
                entries: (0..entries)
                    .map(|name| (name.to_string(), (past(draw), draw.bytes(9))))
                    .collect(),
                absent_version: past(draw),
                receipts: draw.list(receipts, |it| (it.word(), past(it))),
                discarded_version: past(draw),
            });
        }
        model
    }

    pub fn position(&self) -> Position {
        Position {
            id: self.id,
            version: self.stamp.version,
        }
    }

    pub fn has_sync_sets(&self) -> bool {
        self.phase == Phase::Enabled && self.options.mode != SyncMode::No
    }

    /// Returns the version of a primary's entry, or that of the voters for `None`.
    pub fn version_of(&self, key: Option<usize>) -> u64 {
        let of_shard = |who| {
            self.shards
                .get(&who)
                .map_or(self.absent_version, |it| it.version)
        };
        key.map_or(self.voters_version, of_shard)
    }

    /// Returns the version and value of a register.
    pub fn register(&self, name: &str) -> (u64, Option<&[u8]>) {
        let Some(registers) = &self.registers else {
            return (self.absent_version, None);
        };
        let entry = registers.entries.get(name);
        entry.map_or((registers.absent_version, None), |it| (it.0, Some(&it.1)))
    }

    pub fn is_full_for(&self, name: &str) -> bool {
        self.register(name).1.is_none()
            && self
                .registers
                .as_ref()
                .is_some_and(|it| it.entries.len() == 32)
    }

    /// Sets or removes a register in the current version.
    pub fn write(&mut self, name: &str, value: Option<Vec<u8>>, nonce: u64) {
        let (version, absent_version) = (self.stamp.version, self.absent_version);
        let empty = Registers {
            absent_version,
            discarded_version: absent_version,
            ..Registers::default()
        };
        let registers = self.registers.get_or_insert(empty);
        registers.entries.remove(name);
        match value {
            Some(value) => registers.entries.extend([(name.into(), (version, value))]),
            None => registers.absent_version = version,
        }
        registers.receipts.push((nonce, version));
        if registers.receipts.len() > 32 {
            registers.discarded_version = registers.receipts.remove(0).1;
        }
    }
}
