//! The operator's commands: CLUSTER MEET, FORGET, REPLICATE, RESET, SET-CONFIG-EPOCH, ADDSLOTS, DELSLOTS, FLUSHSLOTS,
//! SETSLOT, the steps of an atomic migration, and faults that a test asks for. Numbers and words are parsed by the caller;
//! nodes are given as the operator wrote them, so that errors can repeat it.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::IpAddr;

use shoal_slots::{Epoch, NodeId, Now, ShardId, Slot, SlotSet};

use crate::cluster::Cluster;
use crate::epochs::Epochs;
use crate::error::{
    FlushSlotsError, ForgetError, ImportError, MeetError, ReplicateError, ResetError,
    SetConfigEpochError, SetSlotError, SlotsError, UnknownNode,
};
use crate::event::LinkId;
use crate::failure_detector::count_reports;
use crate::gossip::Gossip;
use crate::handshake::{self, Errand};
use crate::links::LinkDirection;
use crate::open_slots::SetSlot;
use crate::peer::Address;
use crate::slot_table::Change;
use crate::wire::kind;

impl Gossip {
    /// `CLUSTER MEET host port [busport]`: dial a node and ask it to join. The host has to be an address
    /// literal. Success means only that the attempt was started.
    ///
    /// # Errors
    /// [`MeetError`] if that is no address.
    pub fn meet(
        &mut self,
        now: Now,
        host: &str,
        port: i64,
        bus_port: Option<i64>,
    ) -> Result<(), MeetError> {
        let invalid = || MeetError::InvalidAddress {
            host: host.into(),
            port,
        };
        let in_range = |port: i64| {
            let port = u16::try_from(port).ok();
            port.filter(|&port| port != 0).ok_or_else(invalid)
        };
        let ip: IpAddr = host.parse().map_err(|_| invalid())?;
        let address = Address {
            ip: ip.to_string(),
            port: in_range(port)?,
            other_port: 0,
            bus_port: in_range(bus_port.unwrap_or(port.saturating_add(10_000)))?,
        };
        self.begin(now);
        let Cluster { cx, nodes, .. } = &mut self.cluster;
        handshake::start(nodes, cx, address, Errand::Meet);
        self.end();
        Ok(())
    }

    /// `CLUSTER FORGET id`: takes a node out of the table and keeps it out for a while. Peers that
    /// understand the note do the same.
    ///
    /// # Errors
    /// [`ForgetError`] for strangers, myself and my primary. A stranger that was forgotten before is no
    /// error.
    pub fn forget(&mut self, now: Now, node: &str) -> Result<(), ForgetError> {
        let Cluster {
            cx,
            nodes,
            blacklist,
            ..
        } = &mut self.cluster;
        let unknown = || ForgetError::UnknownNode(node.into());
        let id: NodeId = node.parse().map_err(|_| unknown())?;
        if !nodes.contains(&id) {
            let is_forgotten = blacklist.contains(&id, now.instant);
            return is_forgotten.then_some(()).ok_or_else(unknown);
        }
        if id == nodes.me().id {
            return Err(ForgetError::Myself);
        }
        if nodes.me().primary == Some(id) {
            return Err(ForgetError::MyPrimary);
        }
        cx.begin(now);
        blacklist.add(id, cx.now.instant, cx.config.timing.blacklist_ttl);
        cx.out.save();
        self.cluster.remove(&id);
        self.end();
        Ok(())
    }

    /// `CLUSTER REPLICATE id`. `has_keys` says whether the dataset has any.
    ///
    /// # Errors
    /// [`ReplicateError`]; nothing is changed then.
    pub fn replicate(
        &mut self,
        now: Now,
        node: &str,
        has_keys: bool,
    ) -> Result<(), ReplicateError> {
        let target = self.cluster.find(node);
        let target = target.ok_or_else(|| ReplicateError::UnknownNode(node.into()))?;
        let me = self.cluster.myself();
        if target.id == me.id {
            return Err(ReplicateError::Myself);
        }
        if target.is_replica() {
            return Err(ReplicateError::TargetIsReplica);
        }
        if me.is_primary() && (has_keys || self.cluster.slots.has_slots(&me.id)) {
            return Err(ReplicateError::NotEmpty);
        }
        let id = target.id;
        self.become_replica_of(now, id);
        Ok(())
    }

    /// `CLUSTER COUNT-FAILURE-REPORTS id`.
    ///
    /// # Errors
    /// [`UnknownNode`].
    pub fn count_failure_reports(&mut self, now: Now, node: &str) -> Result<usize, UnknownNode> {
        let id = self.cluster.expect_node(node)?.id;
        self.begin(now);
        let Cluster {
            cx, nodes, slots, ..
        } = &mut self.cluster;
        let count = count_reports(nodes, slots, cx, &id);
        self.end();
        Ok(count)
    }

    /// `CLUSTER SET-CONFIG-EPOCH`.
    ///
    /// # Errors
    /// [`SetConfigEpochError`]; nothing is changed then.
    pub fn set_config_epoch(&mut self, now: Now, epoch: i64) -> Result<(), SetConfigEpochError> {
        let Cluster {
            cx, nodes, epochs, ..
        } = &mut self.cluster;
        let wanted = u64::try_from(epoch).ok().map(Epoch);
        let wanted = wanted.filter(|wanted| epochs.is_plausible(*wanted));
        let wanted = wanted.ok_or(SetConfigEpochError::Invalid(epoch))?;
        if nodes.len() > 1 {
            return Err(SetConfigEpochError::NotAlone);
        }
        if nodes.me().config_epoch != Epoch(0) {
            return Err(SetConfigEpochError::AlreadySet);
        }
        cx.begin(now);
        nodes.me_mut().config_epoch = wanted;
        epochs.see(wanted);
        cx.out.save_durably();
        self.end();
        Ok(())
    }

    /// `CLUSTER RESET [SOFT|HARD]`: leave the cluster; hard also under a new name with all epochs zero.
    ///
    /// # Errors
    /// [`ResetError`] if this is a primary with keys.
    pub fn reset(&mut self, now: Now, hard: bool, has_keys: bool) -> Result<(), ResetError> {
        if has_keys && self.cluster.myself().is_primary() {
            return Err(ResetError::HasKeys);
        }
        self.begin(now);
        let Cluster {
            cx, nodes, roles, ..
        } = &mut self.cluster;
        roles.reset(nodes, cx);
        let me = nodes.me().id;
        for id in nodes.ids() {
            self.cluster.remove(&id);
        }
        self.cluster
            .slots
            .unassign_all(&mut self.cluster.nodes, &me);
        self.cluster.slots.open.clear();
        self.cluster.blacklist.clear();
        if hard {
            let Cluster {
                cx,
                nodes,
                links,
                epochs,
                ..
            } = &mut self.cluster;
            // What is sealed for the node that we were is not for the one that we will be.
            for link in links.ids().collect::<Vec<LinkId>>() {
                links.close(nodes, cx, link);
            }
            let id = NodeId::random(&mut cx.rng);
            nodes.rename(&me, id);
            let peer = nodes.me_mut();
            peer.shard = ShardId::random(&mut cx.rng);
            peer.config_epoch = Epoch(0);
            *epochs = Epochs::default();
        }
        self.cluster.cx.out.save_durably();
        self.cluster.cx.out.cluster_changed();
        self.end();
        Ok(())
    }

    /// `CLUSTER ADDSLOTS`: takes slots that no node has.
    ///
    /// # Errors
    /// [`SlotsError`] about the first slot that is taken or repeated; nothing is changed then.
    pub fn add_slots(&mut self, now: Now, slots: &[Slot]) -> Result<(), SlotsError> {
        let Cluster {
            cx,
            nodes,
            slots: table,
            ..
        } = &mut self.cluster;
        let mut wanted = SlotSet::new();
        for &slot in slots {
            if table.owner(slot).is_some() {
                return Err(SlotsError::Busy(slot));
            }
            if !wanted.insert(slot) {
                return Err(SlotsError::Repeated(slot));
            }
        }
        // Last, so that whatever the reference servers refuse is refused in their words.
        if !nodes.me().is_primary() {
            return Err(SlotsError::OnReplica);
        }
        cx.begin(now);
        let me = nodes.me().id;
        for slot in &wanted {
            table.open.end_import(slot);
            table.give(nodes, slot, &me);
        }
        cx.out.cluster_changed();
        self.end();
        Ok(())
    }

    /// `CLUSTER DELSLOTS`: forgets, in our own table, who has these slots.
    ///
    /// # Errors
    /// [`SlotsError`] about the first slot that no node has or that is repeated; nothing is changed then.
    pub fn del_slots(&mut self, now: Now, slots: &[Slot]) -> Result<(), SlotsError> {
        let Cluster {
            cx,
            nodes,
            slots: table,
            ..
        } = &mut self.cluster;
        let mut wanted = SlotSet::new();
        for &slot in slots {
            if table.owner(slot).is_none() {
                return Err(SlotsError::Unassigned(slot));
            }
            if !wanted.insert(slot) {
                return Err(SlotsError::Repeated(slot));
            }
        }
        cx.begin(now);
        for slot in &wanted {
            table.unassign(nodes, slot);
        }
        cx.out.cluster_changed();
        self.end();
        Ok(())
    }

    /// `CLUSTER FLUSHSLOTS`: we own nothing any more.
    ///
    /// # Errors
    /// [`FlushSlotsError`] if there are keys.
    pub fn flush_slots(&mut self, now: Now, keys_total: u64) -> Result<(), FlushSlotsError> {
        if keys_total > 0 {
            return Err(FlushSlotsError::NotEmpty);
        }
        self.begin(now);
        let me = self.cluster.my_id();
        self.cluster
            .slots
            .unassign_all(&mut self.cluster.nodes, &me);
        self.cluster.cx.out.cluster_changed();
        self.end();
        Ok(())
    }

    /// `CLUSTER SETSLOT`.
    ///
    /// # Errors
    /// [`SetSlotError`]; nothing is changed then.
    pub fn set_slot(
        &mut self,
        now: Now,
        slot: Slot,
        action: SetSlot<'_>,
    ) -> Result<(), SetSlotError> {
        let Cluster {
            cx, nodes, slots, ..
        } = &mut self.cluster;
        let change = slots.check_change(nodes, slot, action)?;
        cx.begin(now);
        match change {
            Change::Migrating(target) => {
                slots.open.migrate_to(slot, target);
                // Keys leave after this. A node that forgot where they went would deny that they exist.
                if !cx.config.late_marks {
                    cx.out.save_durably();
                }
            }
            Change::Importing(source) => {
                slots.open.import_from(slot, source);
                // It has to know first which slots are ours now.
                self.sender
                    .heartbeat_to(&mut self.cluster, kind::PONG, &source);
            }
            Change::Stable => {
                slots.open.end_migration(slot);
                slots.open.end_import(slot);
            }
            // An operator tells every node, and most have heard of it before.
            Change::Owner { owner, .. }
                if slots.owner(slot) == Some(owner) && !slots.open.has_mark(slot) =>
            {
                return Ok(());
            }
            Change::Owner { owner, keys_here } => self.set_slot_owner(slot, owner, keys_here),
        }
        self.cluster.cx.out.cluster_changed();
        self.end();
        Ok(())
    }

    fn set_slot_owner(&mut self, slot: Slot, owner: NodeId, keys_here: u64) {
        let Cluster {
            cx,
            nodes,
            slots,
            roles,
            epochs,
            ..
        } = &mut self.cluster;
        let me = nodes.me().id;
        let before = slots.owner(slot);
        let mine = before == Some(me);
        if keys_here == 0 {
            slots.open.end_migration(slot);
        }
        slots.give(nodes, slot, &owner);
        if owner != me {
            let emptied = mine && !slots.has_slots(&me);
            if emptied && cx.config.allow_replica_migration {
                roles.follow(nodes, slots, cx, &owner);
            }
            return;
        }
        // The mark is missing if the machine lost its power after it was set, and the owner if it did not come back.
        if slots.open.end_import(slot) || !mine {
            let now = cx.now.instant;
            match before {
                Some(_) if mine => {}
                Some(source) => slots.open.note_arrival(nodes, now, slot, source),
                // Any node without slots may have been elected its owner, in an epoch that we have
                // not seen yet.
                None => {
                    let ids = nodes.iter().map(|peer| peer.id);
                    let unaware = ids.filter(|id| !slots.has_slots(id)).collect();
                    slots.open.note_arrival_from(unaware, now, slot);
                }
            }
            // A new epoch makes all nodes believe that the slot is ours.
            epochs.bump(nodes, &mut cx.out);
            self.sender.pongs(&mut self.cluster, false);
        }
    }

    /// `CLUSTER SETSLOT` as our primary tells it its replicas, before it does the same. What names nodes that we do not
    /// know changes nothing: their heartbeats will say who owns the slot.
    pub fn follow_set_slot(&mut self, now: Now, slot: Slot, action: SetSlot<'_>) {
        let Cluster {
            cx, nodes, slots, ..
        } = &mut self.cluster;
        let Some(primary) = nodes.me().primary else {
            return;
        };
        cx.begin(now);
        let find = |id: &str| id.parse().ok().and_then(|id| nodes.get(&id));
        match action {
            SetSlot::Migrating(target) => {
                if let Some(target) = find(target) {
                    slots.open.migrate_to(slot, target.id);
                }
            }
            SetSlot::Importing(source) => {
                if let Some(source) = find(source) {
                    slots.open.changed_hands(slot);
                    slots.open.import_from(slot, source.id);
                }
            }
            SetSlot::Stable => slots.open.close(slot),
            SetSlot::Node { id, .. } => match find(id).map(|peer| (peer.id, peer.is_primary())) {
                // Until it says so itself, its heartbeats deny it: the table has to wait.
                Some((owner, _)) if owner == primary => slots.open.promise(slot),
                // Nor can a node own it that is a replica, for all we have heard.
                Some((owner, true)) => {
                    slots.open.close(slot);
                    slots.give(nodes, slot, &owner);
                }
                _ => {}
            },
        }
        cx.out.cluster_changed();
        self.end();
    }

    /// Our primary is about to tell of all its open slots: what we knew may be outdated.
    pub fn forget_open_slots(&mut self, now: Now) {
        let Cluster {
            cx, nodes, slots, ..
        } = &mut self.cluster;
        if nodes.me().is_primary() || !slots.open.any() {
            return;
        }
        cx.begin(now);
        slots.open.clear();
        cx.out.save();
        cx.out.view();
        self.end();
    }

    /// The dataset was loaded and has keys of these slots. Those that no node owns become ours; those of
    /// others are marked as being imported, so that the operator can move them where they belong. To be
    /// called on primaries, once, before serving.
    pub fn adopt_loaded_slots(&mut self, now: Now, loaded: &SlotSet) {
        let Cluster {
            cx, nodes, slots, ..
        } = &mut self.cluster;
        if !nodes.me().is_primary() {
            return;
        }
        cx.begin(now);
        let me = nodes.me().id;
        let foreign = loaded.difference(&slots.slots_of(&me));
        for slot in &foreign {
            match slots.owner(slot) {
                _ if slots.open.importing().contains_key(&slot) => {}
                None => slots.give(nodes, slot, &me),
                Some(owner) => slots.open.import_from(slot, owner),
            }
        }
        if !foreign.is_empty() {
            cx.out.cluster_changed();
        }
        self.end();
    }

    /// Prepares to take slots from their owner as a whole: clients that say ASKING may bring keys of them. Until they are taken
    /// their owner serves them, and this is known to no other node and to no file: whatever ends this process ends it.
    ///
    /// # Errors
    /// [`ImportError`]; nothing is changed then.
    pub fn begin_import(
        &mut self,
        now: Now,
        slots: &SlotSet,
        source: &NodeId,
    ) -> Result<(), ImportError> {
        let Cluster {
            cx,
            nodes,
            slots: table,
            ..
        } = &mut self.cluster;
        table.check_import(nodes, slots, source)?;
        cx.begin(now);
        for slot in slots {
            table.open.prepare(slot, *source);
        }
        cx.out.view();
        // It has to know first which slots are ours now.
        self.sender
            .heartbeat_to(&mut self.cluster, kind::PONG, source);
        self.end();
        Ok(())
    }

    /// Gives up what [`Self::begin_import`] prepared.
    pub fn end_import(&mut self, now: Now, slots: &SlotSet) {
        self.begin(now);
        for slot in slots {
            self.cluster.slots.open.end_preparation(slot);
        }
        self.cluster.cx.out.view();
        self.end();
    }

    /// Takes the slots, all at once, with one epoch for all of them that is greater than their owner's and on disk before
    /// any other node learns of it.
    ///
    /// # Errors
    /// [`ImportError`] if they are not any more what they were when the import began; nothing is changed then.
    pub fn take_import(
        &mut self,
        now: Now,
        slots: &SlotSet,
        source: &NodeId,
    ) -> Result<Epoch, ImportError> {
        let Cluster {
            cx,
            nodes,
            slots: table,
            epochs,
            ..
        } = &mut self.cluster;
        table.check_import(nodes, slots, source)?;
        let prepared = table.open.arriving();
        let is_prepared = |slot: &Slot| prepared.get(slot) == Some(source);
        if let Some(slot) = slots.iter().find(|slot| !is_prepared(slot)) {
            return Err(ImportError::NotPrepared(slot));
        }
        cx.begin(now);
        let me = nodes.me().id;
        for slot in slots {
            table.open.end_preparation(slot);
            table.open.end_import(slot);
            table.give(nodes, slot, &me);
            let now = cx.now.instant;
            table.open.note_arrival(nodes, now, slot, *source);
        }
        let theirs = nodes.get(source).map(|peer| peer.config_epoch);
        let epoch = epochs.outbid(nodes, &mut cx.out, theirs.unwrap_or_default());
        cx.out.save_durably();
        cx.out.cluster_changed();
        self.sender.pongs(&mut self.cluster, false);
        self.end();
        Ok(epoch)
    }

    /// Cuts connections with another node (`DEBUG CLUSTERLINK KILL`). They are made again as lost ones are.
    ///
    /// # Errors
    /// [`UnknownNode`]
    pub fn cut_links(
        &mut self,
        now: Now,
        node: &str,
        direction: LinkDirection,
    ) -> Result<(), UnknownNode> {
        let peer = self.cluster.expect_node(node)?;
        let (inbound, outbound) = match direction {
            LinkDirection::From => (peer.inbound, None),
            LinkDirection::To => (None, peer.outbound),
            LinkDirection::All => (peer.inbound, peer.outbound),
        };
        self.begin(now);
        let Cluster {
            cx, nodes, links, ..
        } = &mut self.cluster;
        for link in [inbound, outbound].into_iter().flatten() {
            links.close(nodes, cx, link);
        }
        self.end();
        Ok(())
    }
}
