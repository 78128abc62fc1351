//! The steps of slot migrations: `CLUSTER SETSLOT` on primaries and replicas, and atomic imports.

use shoal_gossip::{ImportError, SetSlot, SetSlotError};

use super::Run;
use super::harness::state::{ME, Mask, indices, slot, slot_set};
use super::model::{Import, Model};

impl Run {
    pub fn migration_step(&mut self) {
        let (index, who) = (self.slot(), self.anyone());
        let (id, keys_here) = (self.node.ids[who], self.node.draw.one_in(4).into());
        let (id, is_primary) = (id.as_str(), self.model.state.is_primary(ME));
        let action = match self.node.draw.below(12) {
            0 | 1 => SetSlot::Migrating(id),
            2 | 3 => SetSlot::Importing(id),
            4 => SetSlot::Stable,
            5..=7 if is_primary || self.node.draw.one_in(4) => {
                return self.atomic_import(index, who);
            }
            _ => SetSlot::Node { id, keys_here },
        };
        if is_primary == self.node.draw.one_in(8) {
            self.node
                .call(|it, now| it.apply_replicated_set_slot(now, slot(index), action));
            return self.model.replicate_set_slot(index, who, action);
        }
        let expected = self.model.check_set_slot(index, who, action);
        assert_eq!(self.node.gossip.may_set_slot(slot(index), action), expected);
        assert_eq!(
            self.node
                .call(|it, now| it.set_slot(now, slot(index), action)),
            expected
        );
        let model = &mut self.model;
        match action {
            _ if expected.is_err() => {}
            SetSlot::Migrating(_) => {
                model.state.migrating[index] = Some(who);
                model.expected.is_synced = !self.node.gossip.config().late_marks;
            }
            SetSlot::Importing(_) => {
                model.state.importing[index] = Some(who);
                model
                    .expected
                    .announced_to
                    .extend((who != ME).then_some(who));
            }
            SetSlot::Stable => {
                (model.state.migrating[index], model.state.importing[index]) = (None, None)
            }
            SetSlot::Node { .. } => model.assign(index, who, keys_here),
        }
    }

    fn atomic_import(&mut self, index: usize, other: usize) {
        let (node, model) = (&mut self.node, &mut self.model);
        let source = model.state.owners[index]
            .filter(|_| !node.draw.one_in(6))
            .unwrap_or(other);
        let slots = 1 << index | node.draw.pick(&[0, 0, model.state.slots_of(source)]);
        let (set, id, valid) = (
            slot_set(slots),
            node.ids[source],
            model.check_import(slots, source),
        );
        assert_eq!(node.gossip.can_import(&set, &id), valid.is_ok());
        let unprepared = indices(slots).find(|it| model.atomic[*it] != Some(source));
        if node.draw.one_in(6) {
            node.gossip.expect_claim(&node.ids[other], &set);
            model.inform(other, slots);
            node.call(|it, now| it.abort_import(now, &set));
            indices(slots).for_each(|it| model.atomic[it] = None);
        } else if !model.follows_gossip || unprepared.is_some() && !node.draw.one_in(4) {
            assert_eq!(node.call(|it, now| it.begin_import(now, &set, &id)), valid);
            if valid.is_ok() {
                indices(slots).for_each(|it| model.atomic[it] = Some(source));
                model.expected.announced_to.push(source);
            }
        } else {
            let expected = valid.and_then(|()| match unprepared {
                Some(index) => Err(ImportError::NotPrepared(slot(index))),
                None => {
                    for index in indices(slots) {
                        model.atomic[index] = None;
                        model.finish_import(index);
                    }
                    Ok(model.outbid(model.state.get(source).epoch))
                }
            });
            assert_eq!(
                node.call(|it, now| it.commit_import(now, &set, &id)),
                expected
            );
        }
    }
}

impl Model {
    fn check_import(&self, slots: Mask, source: usize) -> Result<(), ImportError> {
        match indices(slots & !self.state.slots_of(source)).next() {
            _ if !self.state.is_primary(ME) => Err(ImportError::OnReplica),
            _ if source == ME || !self.state.knows(source) => {
                Err(ImportError::UnknownSource(self.ids[source]))
            }
            Some(index) => Err(ImportError::NotOfSource(slot(index))),
            None => Ok(()),
        }
    }

    fn check_set_slot(
        &self,
        index: usize,
        who: usize,
        action: SetSlot<'_>,
    ) -> Result<(), SetSlotError> {
        let (state, is_mine) = (&self.state, self.state.owners[index] == Some(ME));
        Err(match action {
            _ if !state.is_primary(ME) => SetSlotError::OnReplica,
            SetSlot::Stable => return Ok(()),
            SetSlot::Migrating(_) if !is_mine => SetSlotError::NotOwner(slot(index)),
            SetSlot::Importing(_) if is_mine => SetSlotError::AlreadyOwner(slot(index)),
            SetSlot::Node { id, .. } if !state.knows(who) => SetSlotError::UnknownNode(id.into()),
            _ if !state.knows(who) => SetSlotError::DontKnow(self.ids[who].to_string()),
            _ if !state.is_primary(who) => SetSlotError::TargetIsReplica,
            SetSlot::Node { keys_here: 1.., .. } if is_mine && who != ME => {
                SetSlotError::HasKeys(slot(index))
            }
            _ => return Ok(()),
        })
    }

    /// Takes a slot, and notes the nodes that may belong to the shard of its former owner.
    fn finish_import(&mut self, index: usize) {
        let (state, source) = (&self.state, self.state.owners[index]);
        let may_claim = |who: &usize| match source {
            Some(source) => *who == source || state.get(*who).primary == Some(source),
            None => !state.has_slots(*who) && state.head(*who) != ME,
        };
        let unaware = state.others().into_iter().filter(may_claim).collect();
        self.state.importing[index] = None;
        self.set_owner(index, Some(ME));
        self.imports[index] = Import {
            at: self.now,
            unaware,
        };
    }

    /// Applies `CLUSTER SETSLOT NODE`.
    fn assign(&mut self, index: usize, owner: usize, keys: u64) {
        let was_mine = self.state.owners[index] == Some(ME);
        self.state.migrating[index].take_if(|_| keys == 0);
        if !self.follows_gossip {
            self.state.importing[index].take_if(|_| was_mine);
        } else if owner != ME {
            self.set_owner(index, Some(owner));
            if was_mine && self.allows_migration {
                self.follow(owner);
            }
        } else if self.state.importing[index].take().is_some() || !was_mine {
            if !was_mine {
                self.finish_import(index);
            }
            self.bump();
            self.announce();
        }
    }

    fn replicate_set_slot(&mut self, index: usize, who: usize, action: SetSlot<'_>) {
        let Some(primary) = self.state.get(ME).primary else {
            return;
        };
        let is_owner = self.state.owners[index] == Some(who);
        match action {
            SetSlot::Stable => self.close_slot(index),
            _ if !self.state.knows(who) => {}
            SetSlot::Migrating(_) => self.state.migrating[index] = Some(who),
            SetSlot::Importing(_) => {
                self.drop_history(index);
                self.state.importing[index] = Some(who);
            }
            SetSlot::Node { .. } => match (who == primary, is_owner) {
                (true, true) => self.state.importing[index] = None,
                (false, true) => self.close_slot(index),
                _ if !self.follows_gossip => {}
                (true, false) => self.promised |= 1 << index,
                (false, false) if self.state.is_primary(who) => {
                    self.close_slot(index);
                    self.set_owner(index, Some(who));
                }
                (false, false) => {}
            },
        }
    }
}
