//! Moves slots with `CLUSTER SETSLOT` and `MIGRATE`, which all versions of Redis support.

use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_slots::{Slot, SlotSet};

use super::Executor;
use crate::cluster::Node;
use crate::error::Error;
use crate::io::{Effect, Request};

const KEYS_PER_MIGRATE: &str = "100";
/// The timeout of `MIGRATE`, in milliseconds.
const MIGRATE_TIMEOUT_MS: &str = "10000";

impl Executor<'_> {
    pub(super) async fn migrate_key_by_key(
        &self,
        slots: &SlotSet,
        source: &Node,
        target: &Node,
    ) -> Result<(), Error> {
        let slots = Vec::from_iter(slots.iter());
        // Moving the highest slot first keeps the ranges contiguous if the run is interrupted.
        for (done, &slot) in slots.iter().rev().enumerate() {
            let text = format!("{done} of {} slots", slots.len());
            let counters = [("slots_done", done), ("slots_total", slots.len())];
            let counters = counters.map(|(name, count)| (name, count as u64)).into();
            self.io.perform(Effect::Progress(text, counters)).await;
            for (node, how, peer) in [(target, "IMPORTING", source), (source, "MIGRATING", target)]
            {
                // An earlier release can have opened a database's slot, which nodes now refuse.
                if !(node.status.is_open(slot) && node.status.is_database_slot(slot)) {
                    self.set_slot(node, slot, how, peer).await?;
                }
            }
            // The source deletes any keys that remain when it loses the slot.
            while self.move_some_keys(slot, source, target).await? {}
            // The target goes first, so that it accepts the clients that the source redirects.
            self.set_slot(target, slot, "NODE", target).await?;
            match self.set_slot(source, slot, "NODE", target).await {
                // A source that has lost its last slot may already be a replica of the target.
                Err(error) if error.is_reply_with("SETSLOT only with") => {}
                result => result?,
            }
        }
        Ok(())
    }

    async fn set_slot(&self, on: &Node, slot: Slot, how: &str, peer: &Node) -> Result<(), Error> {
        let args = [&slot.to_string(), how, peer.id.as_str()];
        // The node waits for its replicas before it replies.
        let request = Request::to(&on.address).slow();
        let request = request.with_args("CLUSTER SETSLOT", args);
        self.io.query(request).await.map(drop)
    }

    /// Moves a batch of keys from each database. Returns `false` if the slot had no keys left.
    async fn move_some_keys(
        &self,
        slot: Slot,
        source: &Node,
        target: &Node,
    ) -> Result<bool, Error> {
        let request = Request::to(&source.address).with_args("INFO", ["keyspace"]);
        let info = Info::from(&self.io.query(request).await?[0]);
        let mut has_moved = false;
        let databases = Vec::from_iter(info.databases().map(|(db, _)| db));
        for &db in &databases {
            let args = [slot.to_string(), KEYS_PER_MIGRATE.into()];
            let list = Request::to(&source.address).with_args("CLUSTER GETKEYSINSLOT", args);
            // Shoal refuses to list the keys for a client that seems unaware of other databases.
            let listed = match databases == [0] {
                true => self.io.query(list).await?,
                false => self.io.query_selecting(db, list).await?,
            };
            let keys = listed[0].as_items().unwrap_or_default();
            if !keys.is_empty() {
                // After a failed `SELECT`, Valkey's `MIGRATE` writes the keys to another database.
                self.check_database(target, db).await?;
                self.migrate_keys(keys, db, source, target).await?;
                has_moved = true;
            }
        }
        Ok(has_moved)
    }

    async fn migrate_keys(
        &self,
        keys: &[Frame],
        db: u32,
        source: &Node,
        target: &Node,
    ) -> Result<(), Error> {
        let (port, index) = (target.announced.port.to_string(), db.to_string());
        // A key that is on both nodes remains from a `MIGRATE` that timed out. Clients have used the
        // source's copy since.
        let args = [
            target.host(),
            &port,
            "",
            &index,
            MIGRATE_TIMEOUT_MS,
            "REPLACE",
        ];
        let auth = self.config.migrate_auth.iter().map(String::as_str);
        let args = args
            .into_iter()
            .chain(auth)
            .chain(["KEYS"])
            .map(str::as_bytes);
        let args = Vec::from_iter(args.chain(keys.iter().filter_map(Frame::as_bytes)));
        let request = Request::to(&source.address)
            .slow()
            .with_args("MIGRATE", args);
        self.io.query_in(db, request).await.map(drop)
    }
}
