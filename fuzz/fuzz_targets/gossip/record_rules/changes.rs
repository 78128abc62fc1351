//! Generates proposals, and states the requirements and the effect of each kind of change.

use std::collections::BTreeMap;

use shoal_record::shoal_slots::{Incarnation, SyncOptions};
use shoal_record::{Change, Key, Message, Phase};

use super::codec::Encoder;
use super::draw::Draw;
use super::model::{self, ME, Model, Shard, SyncSet, id, shard_id, slot_set, token};

/// The kinds of change, in the order of their tags.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Enable,
    Disable,
    AddVoter,
    RemoveVoter,
    Assign,
    Unassign,
    Move,
    Promote,
    Fence,
    Touch,
    SetSyncOptions,
    SetSyncSet,
    Resign,
    PromoteMember,
    PromoteUnclean,
    CreateShard,
}

use Kind::*;

const KINDS: [Kind; 16] = [
    Enable,
    Disable,
    AddVoter,
    RemoveVoter,
    Assign,
    Unassign,
    Move,
    Promote,
    Fence,
    Touch,
    SetSyncOptions,
    SetSyncSet,
    Resign,
    PromoteMember,
    PromoteUnclean,
    CreateShard,
];

/// A proposal with the operands of every kind of change.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub kind: Kind,
    pub base: u64,
    pub epoch: u64,
    from: usize,
    /// `from`, if the kind has an optional node.
    source: Option<usize>,
    to: usize,
    slots: u8,
    /// The nonce or the incarnation.
    number: u64,
    members: BTreeMap<usize, u64>,
    options: SyncOptions,
}

const NEW_SHARD: usize = 77;

pub fn key(key: Option<usize>) -> Key {
    key.map_or(Key::Voters, |it| Key::Shard(id(it)))
}

impl Proposal {
    pub fn generate(draw: &mut Draw, model: &Model) -> Self {
        let kind = match model.phase == Phase::Enabling && draw.flag() {
            true => draw.pick(&[Enable, Enable, Disable]),
            false => draw.pick(&KINDS),
        };
        let from = draw.below(4);
        let source = draw.maybe(|_| from);
        let is_free = kind == Assign || kind == CreateShard && source.is_none();
        let usual = if is_free {
            !model.assigned()
        } else {
            model.slots_of(from)
        };
        let (some, other) = (draw.word() as u8, 1 << draw.below(8));
        Self {
            kind,
            base: model
                .stamp
                .version
                .saturating_add_signed(draw.pick(&[0, 0, 0, 0, -1, -2, 1])),
            epoch: model.epoch.saturating_add_signed(draw.pick(&[-1, 0, 1, 5])),
            from,
            source,
            to: draw.below(5)
                + if kind == AddVoter {
                    draw.pick(&[0, 20])
                } else {
                    0
                },
            slots: draw.pick(&[usual, usual, usual & some, usual & some, usual | other]),
            number: draw.pick(&[1, 1, 2]),
            members: model::sync_members(draw),
            options: model::options(draw),
        }
    }

    /// Returns the change, and the message that proposes it for `model`.
    pub fn encode(&self, model: &Model) -> (Change, Message) {
        let mut encoder = Encoder::new();
        let out = encoder
            .byte(3)
            .record_id(model.id)
            .words(&[self.base, self.epoch]);
        out.byte(self.kind as u8)
            .require(if self.kind as u8 > Touch as u8 { 2 } else { 1 });
        let (from, to, shard) = (id(self.from), id(self.to), shard_id(NEW_SHARD));
        let (slots, incarnation) = (Box::new(slot_set(self.slots)), Incarnation(self.number));
        let members = self
            .members
            .iter()
            .map(|(who, it)| (id(*who), Incarnation(*it)))
            .collect();
        let (change, _) = match self.kind {
            Enable => (Change::Enable, out),
            Disable => (Change::Disable, out),
            AddVoter => (
                Change::AddVoter(to, token(self.to)),
                out.id(self.to).words(&[token(self.to).0]),
            ),
            RemoveVoter => (Change::RemoveVoter(to), out.id(self.to)),
            Assign => (
                Change::Assign { to, shard, slots },
                out.id(self.to).id(NEW_SHARD).slots(self.slots),
            ),
            Unassign => (
                Change::Unassign { from, slots },
                out.id(self.from).slots(self.slots),
            ),
            Move => (
                Change::Move {
                    from,
                    to,
                    shard,
                    slots,
                },
                out.id(self.from)
                    .id(self.to)
                    .id(NEW_SHARD)
                    .slots(self.slots),
            ),
            Promote => (Change::Promote { from, to }, out.id(self.from).id(self.to)),
            Fence => (
                Change::Fence {
                    primary: from,
                    nonce: self.number,
                },
                out.id(self.from).words(&[self.number]),
            ),
            Touch => (Change::Touch(key(self.source)), out.key(self.source)),
            SetSyncOptions => (
                Change::SetSyncOptions(self.options),
                out.options(self.options),
            ),
            SetSyncSet => (
                Change::SetSyncSet {
                    primary: from,
                    members,
                },
                out.id(self.from).members(&self.members),
            ),
            Resign => (Change::Resign(from), out.id(self.from)),
            PromoteMember => (
                Change::PromoteMember {
                    from,
                    to,
                    incarnation,
                },
                out.id(self.from).id(self.to).words(&[self.number]),
            ),
            PromoteUnclean => (
                Change::PromoteUnclean {
                    from,
                    to,
                    incarnation,
                },
                out.id(self.from).id(self.to).words(&[self.number]),
            ),
            CreateShard => (
                Change::CreateShard {
                    from: self.source.map(id),
                    to,
                    shard,
                    slots,
                    members,
                },
                out.key(self.source)
                    .id(self.to)
                    .id(NEW_SHARD)
                    .slots(self.slots)
                    .members(&self.members),
            ),
        };
        let message = encoder.message();
        assert!(matches!(&message, Message::Propose(_, it)
                if it.change == change && (it.base, it.epoch.0) == (self.base, self.epoch)));
        assert_eq!(change.key(), key(self.key()));
        (change, message)
    }

    /// Returns the primary whose entry decides the proposal, or `None` for the voters.
    pub fn key(&self) -> Option<usize> {
        match self.kind {
            Enable | Disable | AddVoter | RemoveVoter | SetSyncOptions => None,
            Touch => self.source,
            Assign => Some(self.to),
            CreateShard => self.source.or(Some(self.to)),
            _ => Some(self.from),
        }
    }

    pub fn is_outdated(&self, model: &Model) -> bool {
        let has_receiver = matches!(self.kind, Move | CreateShard);
        model.version_of(self.key()) > self.base
            || has_receiver && model.version_of(Some(self.to)) > self.base
    }

    fn is_allowed(&self, model: &Model) -> bool {
        let Self { from, to, .. } = *self;
        let are_within = |slots: u8| self.slots != 0 && self.slots & !slots == 0;
        let (are_owned, are_free) = (
            are_within(model.slots_of(from)),
            are_within(!model.assigned()),
        );
        let (shard, is_new) = (model.shards.get(&from), !model.shards.contains_key(&to));
        let sync = shard.and_then(|it| it.sync.as_ref());
        match self.kind {
            _ if model.phase == Phase::Disabled => false,
            Enable => model.phase == Phase::Enabling,
            Disable => !model.has_sync_sets() && model.registers.is_none(),
            Touch => true,
            _ if model.phase == Phase::Enabling => false,
            AddVoter => model.voters.len() < 15 && !model.voters.contains(&to),
            RemoveVoter => to != ME && model.voters.contains(&to),
            Assign => are_free,
            Unassign => are_owned,
            Move => are_owned && from != to,
            Promote => shard.is_some() && is_new && sync.is_none_or(|it| it.members.is_empty()),
            Fence => shard.is_some(),
            SetSyncOptions => true,
            SetSyncSet => sync.is_some_and(|it| !it.is_vacant) && self.members.contains_key(&from),
            Resign => sync.is_some(),
            PromoteMember | PromoteUnclean if !is_new && from != to => false,
            PromoteMember => sync.is_some_and(|it| it.members.get(&to) == Some(&self.number)),
            PromoteUnclean => sync.is_some(),
            CreateShard => {
                model.has_sync_sets()
                    && is_new
                    && (self.members.is_empty() || self.members.contains_key(&to))
                    && if self.source.is_some() {
                        are_owned
                    } else {
                        are_free
                    }
            }
        }
    }

    /// Applies the proposal to a copy with a new stamp. Returns whether it applies.
    pub fn apply(&self, model: &mut Model) -> bool {
        let (version, epoch) = (model.stamp.version, model.epoch.max(self.epoch) + 1);
        if self.base >= version || self.is_outdated(model) || !self.is_allowed(model) {
            return false;
        }
        let Self {
            from, to, slots, ..
        } = *self;
        match self.kind {
            Enable => {
                (model.phase, model.members) = (Phase::Enabled, [].into());
                model.set_options(model.options, epoch);
            }
            Disable => {
                model.phase = Phase::Disabled;
                // The successor of an abandoned record keeps what the next attempt needs.
                if model.members.is_empty() || model.absent_version == 0 {
                    (model.members, model.options) = Default::default();
                }
            }
            AddVoter => _ = model.voters.insert(to),
            RemoveVoter => _ = model.voters.remove(&to),
            Unassign => model.take(slots),
            Assign | Move | CreateShard => {
                model.take(slots);
                model.give(to, NEW_SHARD, slots, epoch);
            }
            Promote | PromoteMember | PromoteUnclean => {
                let old = model.shards.remove(&from).unwrap();
                model.give(to, old.id, old.slots, epoch);
                if let Some((old, new)) = old.sync.zip(model.sync_set(to)) {
                    (new.members, new.lease) = (old.members, old.lease);
                }
            }
            Fence => {
                model.shards.get_mut(&from).unwrap().fence = self.number;
                model
                    .sync_set(from)
                    .into_iter()
                    .for_each(|it| it.fenced_version = version);
            }
            SetSyncOptions => model.set_options(self.options, epoch),
            SetSyncSet => model.sync_set(from).unwrap().lease = model.options.read_lease_ms,
            Resign => model.sync_set(from).unwrap().is_vacant = true,
            Touch => {}
        }
        match self.kind {
            SetSyncSet => model.sync_set(from).unwrap().members = self.members.clone(),
            CreateShard => model.sync_set(to).unwrap().members = self.members.clone(),
            PromoteUnclean => model.sync_set(to).unwrap().members = [(to, self.number)].into(),
            _ => {}
        }
        *match self.key().map(|it| model.shards.get_mut(&it)) {
            None => &mut model.voters_version,
            Some(None) => &mut model.absent_version,
            Some(Some(shard)) => &mut shard.version,
        } = version;
        true
    }
}

impl Model {
    fn slots_of(&self, who: usize) -> u8 {
        self.shards.get(&who).map_or(0, |it| it.slots)
    }

    fn assigned(&self) -> u8 {
        self.shards.values().map(|it| it.slots).sum()
    }

    fn sync_set(&mut self, who: usize) -> Option<&mut SyncSet> {
        self.shards.get_mut(&who)?.sync.as_mut()
    }

    fn new_sync_set(&self, epoch: u64) -> Option<SyncSet> {
        let (fenced_version, lease) = (self.stamp.version, self.options.read_lease_ms);
        self.has_sync_sets().then(|| SyncSet {
            epoch,
            fenced_version,
            lease,
            ..SyncSet::default()
        })
    }

    fn take(&mut self, slots: u8) {
        self.shards.values_mut().for_each(|it| it.slots &= !slots);
        self.shards.retain(|_, it| it.slots != 0);
    }

    fn give(&mut self, who: usize, id: usize, slots: u8, epoch: u64) {
        let new = Shard {
            id,
            sync: self.new_sync_set(epoch),
            ..Shard::default()
        };
        let shard = self.shards.entry(who).or_insert(new);
        (shard.slots, shard.epoch, shard.version) =
            (shard.slots | slots, epoch, self.stamp.version);
        self.epoch = epoch;
    }

    /// Sets the options. New sync sets take consecutive epochs from `first_epoch` on.
    fn set_options(&mut self, options: SyncOptions, first_epoch: u64) {
        let is_new_lease =
            std::mem::replace(&mut self.options, options).read_lease_ms != options.read_lease_ms;
        for (who, epoch) in Vec::from_iter(self.shards.keys().copied().zip(first_epoch..)) {
            let (new, shard) = (self.new_sync_set(epoch), self.shards.get_mut(&who).unwrap());
            match (&mut shard.sync, new) {
                (Some(sync), Some(new)) if is_new_lease => sync.lease = sync.lease.max(new.lease),
                (Some(_), Some(_)) | (None, None) => continue,
                (Some(_), None) => shard.sync = None,
                (None, new) => (shard.sync, self.epoch) = (new, epoch),
            }
            shard.version = self.stamp.version;
        }
    }
}
