//! Keys of ours on their way to other servers: `MIGRATE`, and whole slots with `CLUSTER MIGRATESLOTS`.
//!
//! The reference server does nothing else during a `MIGRATE`. Here only the client that asked waits: its keys are packed one
//! after the other, as fast as the other server takes them ([`keys`]), on connections that are kept for a while
//! ([`links`]). Each key goes through the same steps:
//!
//! 1. From the moment the command is accepted no client changes the key: commands that would write to it are held back,
//!    as during `CLIENT PAUSE`, until it is decided where the key lives ([`held`]). It can still be read, and it can
//!    still expire or be evicted, which is no worse than if that had happened over there.
//! 2. It is sent. If the other server refuses it, or cannot be reached, it stays and may be written to again.
//! 3. When the other server says that it has the key, it is deleted here, and the replicas are told `DEL`. A client that was
//!    held back then finds it missing, and is sent to the other server if its slot is on the move.
//!
//! A script waits for the keys that it declared. If it wants to change another one that is on its way, the call fails.
//!
//! So there is never a moment in which a change could go to a copy that is about to vanish. `COPY` holds no client back.
//!
//! While writes are paused the stream must stand still, so deletions wait for the end of the pause. A node that becomes
//! a replica gives up: what was sent and not deleted stays, as if the node had failed in the middle.
//!
//! Atomic slot migration ([`slots`]) is spelled as in Valkey 9. The client that asks for it is answered when the target has
//! agreed, or has not. Clients notice nothing until the slots are somewhere else: no `ASK`, no `TRYAGAIN`, and one short pause
//! of writes to these slots. If anything fails before the target has taken the slots, they stay here as they are, and the
//! target throws away what it got ([`imports`]).

mod client;
mod driver;
mod held;
mod imports;
mod keys;
mod large;
mod links;
mod request;
mod sender;
mod slots;

use std::collections::{BTreeMap, VecDeque};

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::CommandSpec;
use shoal_resp::{Args, ReplyWriter, Version};
use shoal_slots::{ClusterView, Instant, Now, Slot, SlotSet};

use crate::data_plane::event::{DataEvent, LogLevel};
use crate::data_plane::outbox::{Followup, Outbox};
use crate::link::{DataLinkId, LinkInput};
use crate::slot_migration::{ENDED_MAX, SlotMigration, ranges};

pub(crate) use keys::{Arrived, Order};
pub(crate) use request::{Credentials, Request, SlotRequest};
pub(crate) use sender::Manner;
pub(crate) use slots::SlotOrder;

use held::HeldKeys;
use imports::Imports;
use keys::KeyMigration;
use links::{IdleLink, IdleLinks};
use slots::SlotExport;

/// Everything that is on its way, and the connections that wait for more.
///
/// After whatever happened to it, the plane deletes what [`Self::next_arrived`] names and calls [`Self::advance`].
#[derive(Debug, Default)]
pub(crate) struct Migrations {
    pub(crate) imports: Imports,
    keys: BTreeMap<DataLinkId, KeyMigration>,
    slots: BTreeMap<DataLinkId, SlotExport>,
    /// Slots that were given away, or were to be; the last one first.
    ended: VecDeque<SlotMigration>,
    idle: IdleLinks,
    held: HeldKeys,
    next_link: u64,
}

impl Migrations {
    /// The connections to other servers, as INFO counts them.
    pub(crate) fn links(&self) -> usize {
        self.keys.len() + self.idle.len()
    }

    /// For `CLUSTER GETSLOTMIGRATIONS`: the slots that this node gives and gave away.
    pub(crate) fn rows(&self) -> Vec<SlotMigration> {
        let under_way = self.slots.values().map(SlotExport::row);
        under_way.chain(&self.ended).cloned().collect()
    }

    /// Whether some of these slots are being given away.
    pub(crate) fn is_giving(&self, slots: &SlotSet) -> bool {
        let mut rows = self.slots.values().map(SlotExport::row);
        rows.any(|row| row.slots.intersects(slots))
    }

    /// Returns `true` if the keyspace must report changed keys and flushes.
    pub(crate) fn wants_touched(&self) -> bool {
        !self.slots.is_empty() || self.imports.is_active()
    }

    /// Whether there are keys that must not change.
    pub(crate) fn holds_keys(&self) -> bool {
        !self.held.is_empty()
    }

    /// Whether a command has to wait until it is known where its keys live.
    pub(crate) fn holds_back(&self, spec: &CommandSpec, args: Args<'_>) -> bool {
        !self.held.is_empty() && self.held.concerns(spec, args)
    }

    /// When to call [`Self::handle_timeout`] next.
    pub(crate) fn due(&self) -> Option<Instant> {
        let keys = self.keys.values().filter_map(KeyMigration::deadline).min();
        let slots = self.slots.values().map(SlotExport::due).min();
        keys.into_iter().chain(slots).min()
    }

    /// `MIGRATE`.
    pub(crate) fn send_keys(&mut self, order: Order, outbox: &mut Outbox) {
        let now = outbox.now.instant;
        let request = &order.request;
        if !request.copy {
            self.held.add(&order.keys);
        }
        let idle = self
            .idle
            .take(&request.target, request.credentials.as_ref());
        let mut migration = KeyMigration::new(order, now);
        match idle {
            Some(idle) => {
                migration.connected(now, idle.db);
                self.keys.insert(idle.link, migration);
            }
            None => self.dial(migration, outbox),
        }
    }

    /// `CLUSTER MIGRATESLOTS`.
    pub(crate) fn give_slots(&mut self, order: SlotOrder, outbox: &mut Outbox) {
        let link = self.draw_link();
        let (row, host, port) = (&order.row, order.host.clone(), order.port);
        let text = format!(
            "Slot migration {} begins: slots {} to {}",
            row.name,
            ranges(&row.slots),
            row.target
        );
        outbox.log(LogLevel::Notice, text);
        outbox.push(DataEvent::LinkConnect { link, host, port });
        let export = SlotExport::new(order, outbox.now.instant);
        self.slots.insert(link, export);
    }

    const fn draw_link(&mut self) -> DataLinkId {
        self.next_link += 1;
        DataLinkId(self.next_link)
    }

    /// Makes a connection for keys.
    fn dial(&mut self, mut migration: KeyMigration, outbox: &mut Outbox) {
        let link = self.draw_link();
        let target = &migration.order().request.target;
        let host = String::from_utf8_lossy(&target.host).into_owned();
        match target.port() {
            Some(port) => outbox.push(DataEvent::LinkConnect { link, host, port }),
            None => migration.give_up(),
        }
        self.keys.insert(link, migration);
    }

    /// News of a connection.
    pub(crate) fn handle_link(
        &mut self,
        link: DataLinkId,
        input: LinkInput<'_>,
        outbox: &mut Outbox,
    ) {
        let now = outbox.now;
        if let Some(export) = self.slots.get_mut(&link) {
            export.handle_link(now, input);
        } else if let Some(migration) = self.keys.get_mut(&link) {
            if migration.handle_link(now.instant, input)
                && let Some(migration) = self.keys.remove(&link)
            {
                self.dial(migration, outbox);
            }
        } else if let LinkInput::Closed | LinkInput::Bytes(_) = input
            && self.idle.forget(link)
            && let LinkInput::Bytes(_) = input
        {
            // Whatever was said while nothing was asked, the connection is of no use any more.
            outbox.push(DataEvent::LinkClose { link });
        }
    }

    /// Ends what has waited too long, and sends some of the keys of slots.
    pub(crate) fn handle_timeout(&mut self, keyspace: &Keyspace, now: Now) {
        let late = |deadline| deadline <= now.instant;
        for migration in self.keys.values_mut() {
            if migration.deadline().is_some_and(late) {
                migration.give_up();
            }
        }
        for export in self.slots.values_mut() {
            export.handle_timeout(keyspace, now);
        }
    }

    /// A key was touched.
    pub(crate) fn touch(&mut self, db: usize, key: &[u8]) {
        if !self.slots.is_empty() {
            let slot = Slot::of_key(key);
            for export in self.slots.values_mut() {
                export.touch(slot, db, key);
            }
        }
    }

    /// Another view is in force.
    pub(crate) fn saw_view(&mut self, view: &ClusterView, now: Now) {
        for export in self.slots.values_mut() {
            export.saw_view(view, now);
        }
    }

    /// Slots stay here, unless their target may already have taken them.
    pub(crate) fn call_off_slots(
        &mut self,
        state: &'static str,
        message: &str,
        outbox: &mut Outbox,
    ) {
        for export in self.slots.values_mut() {
            export.call_off(outbox.now, state, message);
        }
        outbox.then(Followup::AdvanceMigrations);
    }

    /// Fails the slot migrations in both directions, because keys were removed in bulk.
    pub(crate) fn fail_slots(&mut self, reason: &str, outbox: &mut Outbox) {
        self.call_off_slots("failed", reason, outbox);
        self.imports.abort_all(reason, outbox);
    }

    /// This node is no primary any more: nothing is deleted, and no client is told `OK`.
    pub(crate) fn abandon(&mut self, text: &str, outbox: &mut Outbox) {
        for export in self.slots.values_mut() {
            export.end(outbox.now, "failed", "This node is no primary any more");
        }
        self.settle_slots(outbox);
        for (link, migration) in core::mem::take(&mut self.keys) {
            outbox.push(DataEvent::LinkClose { link });
            self.finish(migration.order(), Err(text), outbox);
        }
    }

    /// Keys that are to be deleted here because they are over there.
    pub(crate) fn next_arrived(&mut self) -> Option<Arrived> {
        self.keys.values_mut().find_map(KeyMigration::take_arrived)
    }

    /// Does what is due: sends what there is room for, and ends what is done. `may_pause`: nothing that writes stands still
    /// in the middle.
    pub(crate) fn advance(&mut self, keyspace: &Keyspace, may_pause: bool, outbox: &mut Outbox) {
        for (&link, migration) in &mut self.keys {
            loop {
                migration.send(keyspace, outbox.now.unix());
                let Some(bytes) = migration.next_piece() else {
                    break;
                };
                outbox.push(DataEvent::LinkWrite { link, bytes });
            }
        }
        let done = |(link, migration): (&DataLinkId, &KeyMigration)| {
            migration.outcome().is_some().then_some(*link)
        };
        let done: Vec<DataLinkId> = self.keys.iter().filter_map(done).collect();
        for link in done {
            if let Some(migration) = self.keys.remove(&link) {
                self.keep_or_close(link, &migration, outbox);
                let outcome = migration.outcome().unwrap_or(&Ok(()));
                let outcome = outcome.as_ref().copied().map_err(String::as_str);
                self.finish(migration.order(), outcome, outbox);
            }
        }
        for (&link, export) in &mut self.slots {
            export.advance(outbox.now, may_pause);
            while let Some(bytes) = export.next_piece() {
                outbox.push(DataEvent::LinkWrite { link, bytes });
            }
        }
        self.settle_slots(outbox);
    }

    fn keep_or_close(&mut self, link: DataLinkId, migration: &KeyMigration, outbox: &mut Outbox) {
        let superfluous = if migration.leaves_link_clean() {
            let idle = IdleLink::of(link, migration.order(), outbox.now.instant);
            self.idle.keep(idle)
        } else {
            Some(link)
        };
        if let Some(link) = superfluous {
            outbox.push(DataEvent::LinkClose { link });
        }
    }

    /// All keys are decided on: they may be written to again, if they are still here, and their client goes on.
    fn finish(&mut self, order: &Order, outcome: Result<(), &str>, outbox: &mut Outbox) {
        if !order.request.copy {
            self.held.remove(&order.keys);
            outbox.then(Followup::ReleaseHeld);
        }
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
        match outcome {
            Ok(()) => writer.ok(),
            Err(text) => writer.error(text),
        }
        outbox.answer(order.ticket, reply);
    }

    /// Answers the clients whose targets have agreed, forgets migrations that have ended, and holds back writes to slots that
    /// are about to go.
    fn settle_slots(&mut self, outbox: &mut Outbox) {
        if self.slots.is_empty() {
            return;
        }
        self.answer_askers(outbox);
        let ended =
            |(link, export): (&DataLinkId, &SlotExport)| export.has_ended().then_some(*link);
        let ended: Vec<DataLinkId> = self.slots.iter().filter_map(ended).collect();
        for link in ended {
            outbox.push(DataEvent::LinkClose { link });
            if let Some(row) = self.slots.remove(&link).map(SlotExport::into_row) {
                let text = format!(
                    "Slot migration {} has ended: {} {}",
                    row.name, row.state, row.message
                );
                outbox.log(LogLevel::Notice, text);
                self.ended.push_front(row);
            }
        }
        self.ended.truncate(ENDED_MAX);
        let mut held = SlotSet::new();
        for export in self.slots.values().filter(|export| export.holds()) {
            held.union_with(&export.row().slots);
        }
        if self.held.set_slots(held) {
            outbox.then(Followup::ReleaseHeld);
        }
    }

    /// Answers `CLUSTER MIGRATESLOTS` when all targets have agreed, or have had their time to refuse; or when one has refused.
    fn answer_askers(&mut self, outbox: &mut Outbox) {
        let links: Vec<DataLinkId> = self.slots.keys().copied().collect();
        for link in links {
            let Some(export) = self.slots.get_mut(&link) else {
                continue;
            };
            let Some(asker) = export.take_answered(outbox.now) else {
                continue;
            };
            let mut reply = Vec::new();
            let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
            if export.has_ended() && export.row().state != "success" {
                let row = export.row();
                let why = match row.message.as_str() {
                    "" => row.state,
                    message => message,
                };
                writer.error(&format!(
                    "ERR Slots {} stay here, {} does not take them: {why}",
                    ranges(&row.slots),
                    row.target
                ));
            } else if self.slots.values().any(|job| job.asker() == Some(asker)) {
                continue;
            } else {
                writer.ok();
            }
            outbox.answer(asker, reply);
        }
    }

    /// Closes connections that were not used for too long.
    pub(crate) fn close_idle_links(&mut self, outbox: &mut Outbox) {
        for link in self.idle.take_old(outbox.now.instant) {
            outbox.push(DataEvent::LinkClose { link });
        }
    }
}
