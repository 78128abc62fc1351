//! The model's encoder, and the checks of the decoder.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_record::shoal_slots::SyncOptions;
use shoal_record::{
    DecodeError, InvalidRecord, Message, Phase, Record, RecordId, Slot, Stamp, State, Status,
};

use super::draw::Draw;
use super::model::{ME, MODES, Model, SLOTS, SyncSet, id, shard_id, slot_set, token};

/// An encoding, whose first byte is the oldest format that has all of its parts.
pub struct Encoder(pub Vec<u8>);

impl Encoder {
    pub fn new() -> Self {
        Self(vec![1])
    }

    pub fn require(&mut self, format: u8) -> &mut Self {
        self.0[0] = self.0[0].max(format);
        self
    }

    pub fn byte(&mut self, byte: impl Into<u8>) -> &mut Self {
        self.0.push(byte.into());
        self
    }

    pub fn words(&mut self, words: &[u64]) -> &mut Self {
        self.0.extend(words.iter().flat_map(|it| it.to_be_bytes()));
        self
    }

    pub fn count(&mut self, count: usize) -> &mut Self {
        self.0.extend((count as u32).to_be_bytes());
        self
    }

    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.count(bytes.len()).0.extend(bytes);
        self
    }

    pub fn id(&mut self, who: usize) -> &mut Self {
        self.0.extend(id(who).as_bytes());
        self
    }

    /// Appends an optional node, or a key of the record.
    pub fn key(&mut self, who: Option<usize>) -> &mut Self {
        who.into_iter().fold(self.byte(who.is_some()), Self::id)
    }

    pub fn record_id(&mut self, id: RecordId) -> &mut Self {
        self.words(&[id.generation, id.nonce])
    }

    pub fn stamp(&mut self, stamp: Stamp) -> &mut Self {
        self.words(&[stamp.term, stamp.version])
    }

    pub fn slots(&mut self, mask: u8) -> &mut Self {
        let mut ranges: Vec<[u16; 2]> = Vec::new();
        for (_, slot) in (0..).zip(SLOTS).filter(|(index, _)| mask >> index & 1 == 1) {
            match ranges.last_mut() {
                Some([_, last]) if *last + 1 == slot => *last = slot,
                _ => ranges.push([slot; 2]),
            }
        }
        self.count(ranges.len())
            .0
            .extend(ranges.concat().into_iter().flat_map(u16::to_be_bytes));
        self
    }

    pub fn members(&mut self, members: &BTreeMap<usize, u64>) -> &mut Self {
        members
            .iter()
            .fold(self.count(members.len()), |out, (who, word)| {
                out.id(*who).words(&[*word])
            })
    }

    fn with_lease(&mut self, byte: u8, lease: u16) -> &mut Self {
        let [high, low] = lease.to_be_bytes();
        match lease {
            0 => self.byte(byte),
            _ => self.require(4).byte(byte | 0x80).byte(high).byte(low),
        }
    }

    pub fn options(&mut self, options: SyncOptions) -> &mut Self {
        let mode = MODES.iter().position(|it| *it == options.mode).unwrap() as u8;
        self.require(2)
            .with_lease(mode, options.read_lease_ms)
            .byte(options.min_replicas)
    }

    pub fn record(&mut self, model: &Model) -> &mut Self {
        let has_sync = model.options != SyncOptions::default();
        let phase = [Phase::Enabling, Phase::Enabled]
            .iter()
            .position(|it| *it == model.phase);
        let parts = u8::from(has_sync) << 7 | u8::from(model.registers.is_some()) << 6;
        self.record_id(model.id)
            .stamp(model.stamp)
            .byte(phase.unwrap_or(2) as u8 | parts);
        self.key(model.leader).words(&[model.epoch]);
        self.members(&model.voters.iter().map(|it| (*it, token(*it).0)).collect());
        self.words(&[model.voters_version])
            .count(model.shards.len());
        for (primary, shard) in &model.shards {
            self.id(*primary)
                .id(shard.id)
                .words(&[shard.epoch])
                .slots(shard.slots);
            self.words(&[shard.version, shard.fence]);
        }
        self.words(&[model.absent_version])
            .count(model.members.len());
        model.members.iter().for_each(|it| _ = self.id(*it));
        if has_sync {
            self.options(model.options);
            for shard in model.shards.values() {
                self.byte(shard.sync.is_some());
                if let Some(sync) = &shard.sync {
                    self.words(&[sync.epoch]).members(&sync.members);
                    self.with_lease(sync.is_vacant.into(), sync.lease)
                        .words(&[sync.fenced_version]);
                }
            }
        }
        if let Some(registers) = &model.registers {
            self.require(3).count(registers.entries.len());
            for (name, (version, value)) in &registers.entries {
                self.bytes(name.as_bytes()).words(&[*version]).bytes(value);
            }
            self.words(&[registers.absent_version])
                .count(registers.receipts.len());
            registers
                .receipts
                .iter()
                .for_each(|it| _ = self.words(&[it.0, it.1]));
            self.words(&[registers.discarded_version]);
        }
        self
    }

    /// Decodes a message, which must encode to the same bytes.
    pub fn message(&mut self) -> Message {
        let message = Message::decode(&self.0).unwrap();
        assert_eq!(message.encode(), self.0);
        message
    }
}

/// The model of a node's stored state.
#[derive(Clone, Debug)]
pub struct Stored {
    /// 0 for unbound, 1 for bound, and 2 for abandoned.
    pub binding: u8,
    pub term: u64,
    pub committed: Model,
    pub uncommitted: Option<Model>,
    /// The key and base of the last proposal.
    pub undecided: Option<(Option<usize>, u64)>,
}

impl Stored {
    pub fn new(committed: Model) -> Self {
        Self {
            binding: 1,
            term: committed.stamp.term,
            committed,
            uncommitted: None,
            undecided: None,
        }
    }

    pub fn latest(&self) -> &Model {
        self.uncommitted.as_ref().unwrap_or(&self.committed)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Encoder::new();
        out.words(&[token(ME).0])
            .byte(true)
            .byte(self.binding)
            .words(&[self.term]);
        out.record(&self.committed).byte(self.uncommitted.is_some());
        self.uncommitted.iter().for_each(|it| _ = out.record(it));
        out.byte(self.undecided.is_some());
        self.undecided
            .iter()
            .for_each(|it| _ = out.key(it.0).words(&[it.1]));
        out.0
    }

    pub fn decode(&self) -> State {
        State::decode(&self.encode()).unwrap()
    }
}

pub fn decode(model: &Model) -> Arc<Record> {
    match Encoder::new().byte(2).record(model).message() {
        Message::Commit(record) => record,
        other => panic!("{other:?}"),
    }
}

/// Returns the status of `who`, if it has the record `model`.
pub fn status(who: usize, model: &Model, is_active: bool, is_bound: bool) -> Status {
    let mut out = Encoder::new();
    out.words(&[token(who).0])
        .byte(true)
        .record_id(model.id)
        .words(&[model.stamp.version]);
    let status = Status::decode(&out.byte(is_active).byte(is_bound).0).unwrap();
    assert_eq!(status.encode(), out.0);
    assert_eq!(
        (status.token, status.position),
        (token(who), Some(model.position()))
    );
    assert_eq!((status.is_active, status.is_bound), (is_active, is_bound));
    status
}

pub fn check(draw: &mut Draw) {
    let model = Model::generate(draw);
    check_fields(&model, &decode(&model));
    let mut bytes = Stored::new(model.clone()).encode();
    let cut = draw.number(bytes.len() as u64 - 1) as usize;
    assert_eq!(State::decode(&bytes[..cut]), Err(DecodeError::Truncated));
    bytes[0] = draw.pick(&[0, 5]);
    assert_eq!(State::decode(&bytes), Err(DecodeError::Format(bytes[0])));
    for _ in 0..3 {
        let mut stored = Stored::new(model.clone());
        if let Some(error) = damage(draw, &mut stored) {
            assert_eq!(State::decode(&stored.encode()), Err(error));
        }
    }
}

fn check_fields(model: &Model, record: &Record) {
    assert_eq!(
        (record.id(), record.stamp(), record.phase()),
        (model.id, model.stamp, model.phase)
    );
    assert_eq!(
        (record.leader(), record.epoch().0),
        (model.leader.map(id), model.epoch)
    );
    assert_eq!(
        *record.voters(),
        model
            .voters
            .iter()
            .map(|it| (id(*it), token(*it)))
            .collect()
    );
    assert_eq!(
        *record.members(),
        model.members.iter().copied().map(id).collect()
    );
    assert_eq!(record.sync_options(), model.options);
    assert_eq!(record.shards().len(), model.shards.len());
    for (primary, expected) in &model.shards {
        let shard = &record.shards()[&id(*primary)];
        assert_eq!(
            (shard.id, shard.epoch.0),
            (shard_id(expected.id), expected.epoch)
        );
        assert_eq!(
            (shard.version, shard.fence),
            (expected.version, expected.fence)
        );
        assert_eq!(shard.slots, slot_set(expected.slots));
        assert_eq!(
            record.sync_entry(&id(*primary)).map(|it| (
                it.epoch.0,
                it.is_vacant,
                it.fenced_version,
                it.longest_lease_ms
            )),
            expected
                .sync
                .as_ref()
                .map(|it| (it.epoch, it.is_vacant, it.fenced_version, it.lease)),
        );
    }
    for (index, slot) in SLOTS.into_iter().filter_map(Slot::new).enumerate() {
        let owner = model
            .shards
            .iter()
            .find(|(_, it)| it.slots >> index & 1 == 1);
        assert_eq!(record.owner(slot), owner.map(|(who, _)| id(*who)));
    }
    assert!(
        record
            .register_names()
            .eq(model.registers.iter().flat_map(|it| it.entries.keys()))
    );
    for name in ["0", "absent"] {
        let register = record.register(name);
        assert_eq!(
            (register.version.version, register.value.as_deref()),
            model.register(name)
        );
    }
}

/// Breaks one rule, and returns its error. Returns `None` if the record lacks the drawn part.
fn damage(draw: &mut Draw, stored: &mut Stored) -> Option<DecodeError> {
    let model = &mut stored.committed;
    let (version, epoch, newer) = (
        model.stamp.version + 1,
        model.epoch + 1,
        InvalidRecord::NewerEntry,
    );
    let (shard, registers) = (model.shards.iter_mut().next(), model.registers.as_mut());
    let invalid = |name| Some(DecodeError::Invalid(name));
    match draw.below(20) {
        0 => model.voters_version = version,
        1 => model.absent_version = version,
        2 => shard?.1.version = version,
        3 => shard?.1.epoch = epoch,
        4 => shard?.1.sync.as_mut()?.epoch = epoch,
        5 => shard?.1.sync.as_mut()?.fenced_version = version,
        6 => registers?.absent_version = version,
        7 => registers?.discarded_version = version,
        8 => registers?.receipts[0].1 = version,
        9 => registers?.entries.get_mut("0")?.0 = version,
        10 => {
            model.voters = (0..draw.pick(&[0, 16])).collect();
            return Some(InvalidRecord::VoterCount.into());
        }
        11 | 12 => {
            let mut copy = shard?.1.clone();
            copy.slots &= draw.pick(&[0, !0]);
            model.shards.insert(50, copy);
            return Some(InvalidRecord::Slots(id(50)).into());
        }
        13 if model.options != SyncOptions::default() => {
            let (primary, shard) = shard?;
            shard.sync = shard.sync.is_none().then(SyncSet::default);
            return Some(InvalidRecord::SyncSet(id(*primary)).into());
        }
        14 if registers.is_some() => {
            (model.phase, model.shards) = (Phase::Enabling, BTreeMap::new());
            return Some(InvalidRecord::Registers.into());
        }
        15 => {
            registers?.receipts.resize(33, (0, 0));
            return invalid("number of receipts");
        }
        16 | 17 => {
            let (name, len, error) = draw.pick(&[
                (0, 0, "register name"),
                (65, 0, "length of a register's name"),
                (1, 1025, "length of a register's value"),
            ]);
            registers?.entries = [("n".repeat(name), (0, vec![0; len]))].into();
            return invalid(error);
        }
        _ => {
            let mut copy = model.clone();
            match draw.below(3) {
                0 => copy.stamp.term += 1,
                1 => (copy.id.nonce, copy.stamp.version) = (0, version),
                _ => {}
            }
            stored.uncommitted = Some(copy);
            return invalid("order of copies");
        }
    }
    Some(newer.into())
}
