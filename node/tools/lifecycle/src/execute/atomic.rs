//! Moves slots with `CLUSTER MIGRATESLOTS`.

use shoal_observer::Migration;
use shoal_slots::SlotSet;

use super::{Executor, bounds};
use crate::cluster::Node;
use crate::error::Error;
use crate::io::{Counters, Request, Wait};

/// Returns `true` if `error` means that the source or the target is too old for the atomic
/// migration, which then has moved nothing.
pub(super) fn is_unsupported(error: &Error) -> bool {
    let text = error.to_string().to_ascii_lowercase();
    let signs = ["unknown subcommand", "upgrade the target", "upgrade node"];
    signs.iter().any(|sign| text.contains(sign))
}

fn counters(row: &Migration) -> Counters {
    let total = |done: Option<u64>, left: Option<u64>| Some(done?.saturating_add(left?));
    let amounts = [
        ("keys_done", row.keys_done),
        ("keys_total", total(row.keys_done, row.keys_remaining)),
        ("bytes_done", row.bytes_done),
        ("bytes_total", total(row.bytes_done, row.bytes_remaining)),
    ];
    let known = |(name, amount): (_, Option<u64>)| Some((name, amount?));
    amounts.into_iter().filter_map(known).collect()
}

impl Executor<'_> {
    /// Starts the migration unless it is already running, and waits for its end.
    pub(super) async fn migrate_atomically(
        &self,
        slots: &SlotSet,
        source: &Node,
        target: &Node,
    ) -> Result<(), Error> {
        let is_ours =
            |row: &Migration| row.target == target.id.as_str() && row.slot_set() == *slots;
        if !source.status.migrations.iter().flatten().any(is_ours) {
            let mut args = bounds(slots);
            args.extend(["NODE".into(), target.id.to_string()]);
            let request = Request::to(&source.address).slow();
            let request = request.with_args("CLUSTER MIGRATESLOTS SLOTSRANGE", args);
            self.io.query(request).await?;
        }
        let mut wait = Wait::new(self.io, self.config.transfer_timeout);
        loop {
            let Some(mut row) = self.migrations(source).await?.into_iter().find(is_ours) else {
                let text = format!("{} no longer lists the migration", source.name());
                return Err(Error::Failed(text));
            };
            if row.state == "success" {
                return Ok(());
            }
            // A Valkey source reports neither its progress nor why the target ended the migration.
            if row.keys_done.is_none() || !row.is_running() {
                let imports = self.migrations(target).await.unwrap_or_default();
                if let Some(import) = imports.iter().find(|import| import.name == row.name) {
                    row.merge_import(import);
                }
            }
            if row.is_running() {
                wait.pause_counting(row.progress(), counters(&row)).await?;
                continue;
            }
            return Err(match row.failure {
                Some(reason) => Error::Failed(format!(
                    "The migration failed, and the slots remain on the source: {reason}"
                )),
                // A retry would override the operator who canceled the migration.
                None => Error::Refused("The migration was canceled".into()),
            });
        }
    }

    /// Returns the migrations that `node` lists, newest first.
    async fn migrations(&self, node: &Node) -> Result<Vec<Migration>, Error> {
        let request = Request::to(&node.address).with("CLUSTER GETSLOTMIGRATIONS");
        Ok(Migration::parse_all(&self.io.query(request).await?[0]))
    }
}
