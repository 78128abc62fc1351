//! A consumer group at the start of a snapshot.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::Arc;

use super::next_batch;
use crate::encodings::stream::btree::btree_bytes;
use crate::encodings::stream::{Consumer, ConsumerKey, Group, Pending, Stream, StreamId, id};
use crate::lazy_free::LazyFree;

#[derive(Debug)]
pub(super) struct OriginalGroup {
    pub(super) name: Arc<[u8]>,
    pub(super) last_id: StreamId,
    pub(super) entries_read: Option<u64>,
    pub(super) pending_len: usize,
    pub(super) unowned_len: usize,
    pub(super) consumers: Vec<OriginalConsumer>,
    /// `None` while it is lent to the live group, or if nothing was pending.
    pub(super) changed: Option<Box<OriginalPending>>,
    /// The live group, once it is destroyed.
    pub(super) destroyed: Option<Box<Group>>,
}

#[derive(Debug)]
pub(super) struct OriginalConsumer {
    pub(super) key: ConsumerKey,
    /// The consumer without its pending entries.
    pub(super) consumer: Consumer,
    pub(super) pending_len: usize,
}

impl OriginalGroup {
    pub(super) fn of(name: &Arc<[u8]>, live: &Group) -> Self {
        let mut consumers = Vec::with_capacity(live.consumer_len());
        consumers.extend(live.consumer_keys().filter_map(|key| {
            live.consumer(key).map(|consumer| OriginalConsumer {
                key,
                consumer: consumer.without_pending(),
                pending_len: consumer.pending_len(),
            })
        }));
        let unchanged = |(_, last)| OriginalPending {
            last,
            states: BTreeMap::new(),
            owned: BTreeSet::new(),
        };
        Self {
            name: name.clone(),
            last_id: live.last_id,
            entries_read: live.entries_read,
            pending_len: live.pending_len(),
            unowned_len: live.unowned_len(),
            consumers,
            changed: live.pending_ends().map(unchanged).map(Box::new),
            destroyed: None,
        }
    }

    pub(super) fn memory(&self) -> usize {
        size_of::<Self>()
            + size_of_val(self.consumers.as_slice())
            + self.changed.as_ref().map_or(0, |it| it.memory())
            + self.destroyed.as_ref().map_or(0, |it| it.heap_bytes())
    }

    /// Calls `emit` for a batch of the pending entries from `start` on: those of `owner`, or else
    /// all. Returns the start of the next batch, if there may be one.
    pub(super) fn pending(
        &self,
        live: &Stream,
        owner: Option<ConsumerKey>,
        start: StreamId,
        mut emit: impl FnMut(StreamId, Pending),
    ) -> Option<StreamId> {
        let changed = self.changed.as_deref()?;
        let live = (self.destroyed.as_deref()).or_else(|| live.group(&self.name))?;
        let (ids, next) = match owner {
            Some(key) => next_batch(
                (live.consumer(key).into_iter()).flat_map(|it| it.pending_from(start)),
                (changed.owned.range((key, start)..=(key, id::MAX))).map(|(_, id)| *id),
            ),
            None => next_batch(
                live.pending_from(start).map(|(id, _)| id),
                changed.states.range(start..).map(|(id, _)| *id),
            ),
        };
        for id in ids.into_iter().take_while(|id| *id <= changed.last) {
            let state = changed.states.get(&id).copied();
            if let Some(pending) = state.unwrap_or_else(|| live.pending(id))
                && (owner.is_none() || pending.owner == owner)
            {
                emit(id, pending);
            }
        }
        next.filter(|next| *next <= changed.last)
    }
}

impl LazyFree for OriginalGroup {
    fn free_some(&mut self, mut budget: usize) -> usize {
        while budget > 0
            && let Some(changed) = &mut self.changed
            && changed.states.pop_first().is_some()
        {
            changed.owned.pop_first();
            budget -= 1;
        }
        (self.destroyed.as_mut()).map_or(budget, |group| group.free_some(budget))
    }

    fn free_cost(&self) -> usize {
        self.changed.as_ref().map_or(0, |it| it.states.len())
            + self.destroyed.as_ref().map_or(0, |it| it.free_cost())
    }
}

/// The original states of the pending entries that a group has changed.
#[derive(Clone, Debug)]
pub(in crate::encodings::stream) struct OriginalPending {
    /// The highest ID that was pending. Deliveries of later entries need no record.
    last: StreamId,
    /// `None` for an entry that was not pending.
    states: BTreeMap<StreamId, Option<Pending>>,
    /// An index of `states` by owner.
    owned: BTreeSet<(ConsumerKey, StreamId)>,
}

impl OriginalPending {
    /// Records the state that entry `id` had `before` a change, if this is its first change.
    #[cold]
    pub(in crate::encodings::stream) fn record(&mut self, id: StreamId, before: Option<Pending>) {
        if id <= self.last
            && let btree_map::Entry::Vacant(state) = self.states.entry(id)
        {
            state.insert(before);
            let owner = before.and_then(|pending| pending.owner);
            self.owned.extend(owner.map(|owner| (owner, id)));
        }
    }

    fn memory(&self) -> usize {
        btree_bytes::<(StreamId, Option<Pending>)>(0, self.states.len())
            + btree_bytes::<(ConsumerKey, StreamId)>(0, self.owned.len())
    }
}
