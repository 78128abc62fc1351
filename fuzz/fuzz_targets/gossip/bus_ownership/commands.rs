//! The steps with operator commands.

use shoal_gossip::{
    Event, FlushSlotsError, ForgetError, Gossip, ReplicateError, ResetError, Role,
    SetConfigEpochError, SlotsError,
};

use super::Run;
use super::harness::state::{ME, indices, slot, slot_set};

impl Run {
    pub fn command(&mut self) {
        let (who, has_keys) = (self.anyone(), self.node.draw.one_in(3));
        match self.node.draw.below(10) {
            0..=3 => self.add_or_delete_slots(),
            4 | 5 => self.replicate(who, has_keys),
            // Member 1 stays, so that packets always have a sender.
            6 if who != 1 => self.forget(who),
            6 | 7 => {
                let result = self
                    .node
                    .call(|it, now| it.flush_slots(now, has_keys.into()));
                assert_eq!(result.err(), has_keys.then_some(FlushSlotsError::NotEmpty));
                if !has_keys {
                    self.model.set_owners(self.model.state.slots_of(ME), None);
                }
            }
            8 => {
                let is_replica = !self.model.state.is_primary(ME);
                assert_eq!(self.node.call(Gossip::detach_from_primary), is_replica);
                if is_replica {
                    self.leave_shard();
                    self.model.announce();
                }
            }
            _ => self.adopt_loaded_slots(who),
        }
    }

    fn add_or_delete_slots(&mut self) {
        let (adds, list) = (self.node.draw.flag(), [self.slot(), self.slot()]);
        let list = &list[..1 + self.node.draw.below(2)];
        let model = &mut self.model;
        let error = list.iter().enumerate().find_map(|(position, &index)| {
            match (adds, model.state.owners[index]) {
                (true, Some(_)) => Some(SlotsError::Busy(slot(index))),
                (false, None) => Some(SlotsError::Unassigned(slot(index))),
                _ => list[..position]
                    .contains(&index)
                    .then(|| SlotsError::Repeated(slot(index))),
            }
        });
        let error =
            error.or((adds && !model.state.is_primary(ME)).then_some(SlotsError::OnReplica));
        let command = if adds {
            Gossip::add_slots
        } else {
            Gossip::del_slots
        };
        let slots = Vec::from_iter(list.iter().copied().map(slot));
        assert_eq!(
            self.node.call(|it, now| command(it, now, &slots)).err(),
            error
        );
        for &index in list.iter().filter(|_| error.is_none()) {
            model.state.importing[index].take_if(|_| adds);
            model.set_owner(index, adds.then_some(ME));
        }
    }

    fn replicate(&mut self, who: usize, has_keys: bool) {
        let (state, id) = (&self.model.state, self.node.ids[who].to_string());
        let expected = match who {
            ME => Err(ReplicateError::Myself),
            _ if !state.knows(who) => Err(ReplicateError::UnknownNode(id.clone())),
            _ if !state.is_primary(who) => Err(ReplicateError::TargetIsReplica),
            _ if state.has_slots(ME) || has_keys && state.is_primary(ME) => {
                Err(ReplicateError::NotEmpty)
            }
            _ => Ok(()),
        };
        assert_eq!(
            self.node.call(|it, now| it.replicate(now, &id, has_keys)),
            expected
        );
        assert!(expected.is_err() || self.model.follow(who));
    }

    fn forget(&mut self, who: usize) {
        let id = self.node.ids[who].to_string();
        let result = self.node.call(|it, now| it.forget(now, &id));
        let was_member = who < self.node.ids.len() - 2;
        match who {
            ME => assert_eq!(result, Err(ForgetError::Myself)),
            _ if who == self.model.state.head(ME) => {
                assert_eq!(result, Err(ForgetError::MyPrimary))
            }
            _ if !was_member => assert_eq!(result, Err(ForgetError::UnknownNode(id))),
            _ => {
                assert_eq!(result, Ok(()));
                self.remove(who);
            }
        }
    }

    fn remove(&mut self, who: usize) {
        let model = &mut self.model;
        model.set_owners(model.state.slots_of(who), None);
        let state = &mut model.state;
        state.members[who] = None;
        let primaries = state.members.iter_mut().flatten().map(|it| &mut it.primary);
        let partners = [
            &mut state.migrating,
            &mut state.importing,
            &mut model.atomic,
        ];
        for reference in primaries
            .chain(partners.into_iter().flatten())
            .chain([&mut model.requester])
        {
            reference.take_if(|it| *it == who);
        }
    }

    pub fn adopt_loaded_slots(&mut self, who: usize) {
        let (loaded, model) = (self.slots_near(who), &mut self.model);
        self.node
            .call(|it, now| it.adopt_loaded_slots(now, &slot_set(loaded)));
        for index in indices(if model.state.is_primary(ME) {
            loaded
        } else {
            0
        }) {
            match (model.state.importing[index], model.state.owners[index]) {
                (None, None) if model.follows_gossip => model.set_owner(index, Some(ME)),
                (None, Some(owner)) if owner != ME => model.state.importing[index] = Some(owner),
                _ => {}
            }
        }
    }

    /// Ends the pause and all migrations, and makes a replica the primary of a new shard.
    fn leave_shard(&mut self) {
        let model = &mut self.model;
        if !model.state.is_primary(ME) {
            let (me, shard) = (model.state.get_mut(ME), self.node.gossip.my_shard());
            assert_ne!(me.shard, shard);
            (me.role, me.primary, me.shard) = (Role::Primary, None, shard);
            model.state.has_foreign_data = false;
            model.expected.events.push(Event::BecomePrimary);
        }
        (model.is_paused, model.requester, model.successor) = (false, None, None);
        model.close_all_slots();
        model.expected.is_synced = true;
    }

    /// Runs `CLUSTER RESET`, and then `CLUSTER SET-CONFIG-EPOCH`.
    pub fn reset(&mut self) {
        let (is_hard, has_keys) = (self.node.draw.flag(), self.node.draw.one_in(4));
        self.set_authority(true);
        let result = self.node.call(|it, now| it.reset(now, is_hard, has_keys));
        let is_refused = has_keys && self.model.state.is_primary(ME);
        assert_eq!(result.err(), is_refused.then_some(ResetError::HasKeys));
        assert_eq!(
            self.node.ids[ME] != self.model.ids[ME],
            is_hard && !is_refused
        );
        if !is_refused {
            let old_shard = self.model.state.get(ME).shard;
            self.leave_shard();
            self.model
                .state
                .others()
                .into_iter()
                .for_each(|who| self.remove(who));
            self.model.set_owners(!0, None);
            if is_hard {
                let (state, shard) = (&mut self.model.state, self.node.gossip.my_shard());
                assert_ne!(shard, old_shard);
                (
                    state.current_epoch,
                    state.last_vote,
                    state.get_mut(ME).epoch,
                ) = (0, 0, 0);
                state.get_mut(ME).shard = shard;
            }
        }
        self.compare();

        let epoch = self.node.draw.pick(&[-1, 0, 1, 9, 1 << 48, (1 << 48) + 1]);
        let expected = match epoch {
            _ if !(0..=1 << 48).contains(&epoch) => Err(SetConfigEpochError::Invalid(epoch)),
            _ if is_refused => Err(SetConfigEpochError::NotAlone),
            _ if self.model.state.get(ME).epoch > 0 => Err(SetConfigEpochError::AlreadySet),
            _ => Ok(()),
        };
        assert_eq!(
            self.node.call(|it, now| it.set_config_epoch(now, epoch)),
            expected
        );
        if expected.is_ok() {
            self.model.state.get_mut(ME).epoch = epoch as u64;
            self.model.see_epoch(epoch as u64);
            self.model.expected.is_synced = true;
        }
        self.compare();
        self.node.check_restart();
    }
}
