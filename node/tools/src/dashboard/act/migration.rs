//! Slot migration: atomic if both nodes support the same protocol, otherwise key by key.

use std::time::Duration;

use shoal_observer::{Info, Migration, Node, Role};
use shoal_resp::Frame;
use shoal_slots::{Slot, SlotSet};
use tokio::time::{Instant, sleep};

use super::find;
use crate::create::Member;
use crate::remote::{Access, encode};

/// The interval between checks of an atomic migration's state.
const POLL: Duration = Duration::from_millis(200);
/// The maximum wait for an atomic migration whose status does not change.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
const KEYS_PER_MIGRATE: &str = "100";
/// The timeout of `MIGRATE`, in milliseconds.
const MIGRATE_TIMEOUT_MS: &str = "10000";

/// Selects the slots to migrate: the `count` highest slots of `from`, so that its remaining slots
/// stay in few ranges. Also returns a progress message for the user.
pub(super) fn choose(from: &Node, to: &Node, count: u16) -> Result<(SlotSet, String), String> {
    for node in [from, to] {
        if node.role != Role::Primary {
            return Err(format!("{} is not a primary", node.address));
        }
    }
    if from.id == to.id {
        return Err("The source and the target are the same node".into());
    }
    let slots = from.slots.iter().rev();
    let slots = slots.flat_map(|(first, last)| (*first..=*last).rev());
    let slots: SlotSet = slots.take(count.into()).filter_map(Slot::new).collect();
    if slots.is_empty() {
        return Err(format!("{} has no slots to migrate", from.address));
    }
    let text = format!(
        "Migrating slots {slots} from {} to {}",
        from.address, to.address
    );
    Ok((slots, text))
}

/// Migrates `slots`, and returns a message for the user.
pub(super) async fn migrate(
    access: &Access,
    from: &Node,
    to: &Node,
    slots: &SlotSet,
) -> Result<String, String> {
    let mut source = find(access, &from.address).await?;
    let mut target = find(access, &to.address).await?;
    check_databases(&mut source, &mut target, to, slots).await?;
    let is_redis = |node: &Node| {
        node.server
            .as_ref()
            .is_none_or(|it| it.starts_with("redis"))
    };
    let atomic = match is_redis(from) || is_redis(to) {
        true => None,
        false => Some(migrate_slots(&mut source, &mut target, (from, to), slots).await),
    };
    match atomic {
        Some(Ok(())) => {}
        Some(Err(why)) if !is_unsupported(&why) => return Err(why),
        _ => move_keys(access, (&mut source, &mut target), (from, to), slots).await?,
    }
    Ok(format!(
        "Slots {slots} moved from {} to {}",
        from.address, to.address
    ))
}

/// Returns `true` if `error` means that the source or the target is too old for the atomic
/// migration, which then has moved nothing.
fn is_unsupported(error: &str) -> bool {
    let error = error.to_ascii_lowercase();
    let signs = ["unknown subcommand", "upgrade the target", "upgrade node"];
    signs.iter().any(|sign| error.contains(sign))
}

/// Runs `CLUSTER MIGRATESLOTS` to completion. The page shows the progress, which it receives from
/// the observer.
async fn migrate_slots(
    source: &mut Member,
    target: &mut Member,
    (from, to): (&Node, &Node),
    slots: &SlotSet,
) -> Result<(), String> {
    let command = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"];
    source
        .query_with_slot_ranges(&command, slots, &["NODE", &to.id])
        .await?;
    let is_ours =
        |row: &Migration| row.source == from.id && row.target == to.id && row.slot_set() == *slots;
    let (mut previous, mut changed) = (Migration::default(), Instant::now());
    while changed.elapsed() < STALL_TIMEOUT {
        let row = migrations(source).await?.into_iter().find(is_ours);
        let mut row =
            row.ok_or("The source no longer lists the migration in CLUSTER GETSLOTMIGRATIONS")?;
        if row.state == "success" {
            return Ok(());
        }
        if !row.is_running() {
            // A Valkey source does not learn why the target ended the migration.
            let imports = migrations(target).await.unwrap_or_default();
            if let Some(import) = imports.iter().find(|import| import.name == row.name) {
                row.merge_import(import);
            }
            let reason = row.failure.unwrap_or(row.state);
            return Err(format!(
                "The migration failed, and the slots remain on the source: {reason}"
            ));
        }
        if row != previous {
            (previous, changed) = (row, Instant::now());
        }
        sleep(POLL).await;
    }
    Err(format!(
        "The migration has made no progress for {} minutes ({}). To end it, send CLUSTER \
         CANCELSLOTMIGRATIONS to {}",
        STALL_TIMEOUT.as_secs() / 60,
        previous.progress(),
        from.address
    ))
}

/// Returns the migrations that `node` lists, newest first.
async fn migrations(node: &mut Member) -> Result<Vec<Migration>, String> {
    let reply = node.query_frame(&["CLUSTER", "GETSLOTMIGRATIONS"]).await?;
    Ok(Migration::parse_all(&reply))
}

/// Migrates `slots` key by key, like `redis-cli --cluster reshard`.
async fn move_keys(
    access: &Access,
    (source, target): (&mut Member, &mut Member),
    (from, to): (&Node, &Node),
    slots: &SlotSet,
) -> Result<(), String> {
    // `MIGRATE` connects from the source to the target, so use the target's address as listed in
    // the source's `CLUSTER NODES`. The dashboard may reach the target at a different address.
    let endpoint = source.nodes.iter().find(|line| line.id.as_str() == to.id);
    let endpoint = endpoint.map(|line| (line.ip.as_str().to_owned(), line.port.to_string()));
    let (host, port) = endpoint.ok_or("The target is not listed in CLUSTER NODES of the source")?;
    let mut others = Vec::new();
    for line in &source.nodes {
        let other = ![from.id.as_str(), to.id.as_str()].contains(&line.id.as_str());
        if other && !line.slots.is_empty() {
            others.push(format!("{}:{}", line.ip.as_str(), line.port));
        }
    }
    for slot in slots.iter() {
        let slot = slot.to_string();
        let moved = move_slot(
            access,
            (&mut *source, &mut *target),
            (from, to),
            (&host, &port),
            &slot,
        );
        moved.await.map_err(|why| {
            format!(
                "Migration failed and left slot {slot} open: {why}. To finish it, run: redis-cli \
                 --cluster fix {}",
                from.address
            )
        })?;
    }
    // Send the new slot owner to the other primaries. Ignore errors, because those primaries also
    // learn the owner through the cluster bus.
    for address in others {
        if let Ok(mut other) = find(access, &address).await {
            for slot in slots.iter() {
                let _ = other
                    .query(&["CLUSTER", "SETSLOT", &slot.to_string(), "NODE", &to.id])
                    .await;
            }
        }
    }
    Ok(())
}

async fn move_slot(
    access: &Access,
    (source, target): (&mut Member, &mut Member),
    (from, to): (&Node, &Node),
    (host, port): (&str, &str),
    slot: &str,
) -> Result<(), String> {
    target
        .query(&["CLUSTER", "SETSLOT", slot, "IMPORTING", &from.id])
        .await?;
    source
        .query(&["CLUSTER", "SETSLOT", slot, "MIGRATING", &to.id])
        .await?;
    // Move keys until the source has none left in this slot, in any database. The source would
    // delete any remaining keys when it gives up the slot.
    loop {
        let databases = databases_with_keys(source, slot).await?;
        if databases.is_empty() {
            break;
        }
        for db in databases {
            // Check that the target has this database before moving keys. Valkey's `MIGRATE` would
            // otherwise write the keys to the wrong database after its `SELECT` fails.
            target.select(&db).await?;
            move_database(access, source, (host, port), slot, &db).await?;
        }
    }
    // Update the target first, so that it accepts the clients that the source redirects to it.
    for member in [target, source] {
        member
            .query(&["CLUSTER", "SETSLOT", slot, "NODE", &to.id])
            .await?;
    }
    Ok(())
}

/// Moves all keys of database `db` in the migrating slot `slot` to the target, with `MIGRATE`.
async fn move_database(
    access: &Access,
    source: &mut Member,
    (host, port): (&str, &str),
    slot: &str,
    db: &str,
) -> Result<(), String> {
    loop {
        let keys = source
            .query_in_database(db, &["CLUSTER", "GETKEYSINSLOT", slot, KEYS_PER_MIGRATE])
            .await?;
        let keys: Vec<&[u8]> = keys
            .as_items()
            .unwrap_or_default()
            .iter()
            .filter_map(Frame::as_bytes)
            .collect();
        if keys.is_empty() {
            return Ok(());
        }
        let login = access.auth_args();
        let mut args: Vec<&[u8]> = ["MIGRATE", host, port, "", db, MIGRATE_TIMEOUT_MS]
            .map(str::as_bytes)
            .into();
        args.extend(login.iter().map(String::as_bytes));
        args.push(b"KEYS");
        args.extend(keys);
        source.send(&encode(&args)).await?;
    }
}

/// Fails if any of `slots` has keys in a database that the target does not have. Called before the
/// migration starts, so that no slot is left in the migrating state.
async fn check_databases(
    source: &mut Member,
    target: &mut Member,
    to: &Node,
    slots: &SlotSet,
) -> Result<(), String> {
    for db in used_databases(source).await? {
        let Err(why) = target.select(&db).await else {
            continue;
        };
        for slot in slots.iter() {
            if has_keys(source, &db, &slot.to_string()).await? {
                return Err(format!(
                    "No slot was moved: slot {slot} has keys in database {db}, which {} cannot \
                     select ({why}). Check its cluster-databases",
                    to.address
                ));
            }
        }
    }
    Ok(())
}

/// Returns the databases of a node that have keys in `slot`.
async fn databases_with_keys(node: &mut Member, slot: &str) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    for db in used_databases(node).await? {
        if has_keys(node, &db, slot).await? {
            found.push(db);
        }
    }
    Ok(found)
}

async fn used_databases(node: &mut Member) -> Result<Vec<String>, String> {
    let info = Info::new(node.query(&["INFO", "keyspace"]).await?);
    Ok(info.databases().map(|(db, _)| db.to_string()).collect())
}

async fn has_keys(node: &mut Member, db: &str, slot: &str) -> Result<bool, String> {
    let args = ["CLUSTER", "COUNTKEYSINSLOT", slot];
    Ok(node.query_in_database(db, &args).await?.as_integer() != Some(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_migration_selects_highest_slots_and_rejects_invalid_requests() {
        let mut from = Node::new("a", "10.0.0.1:7000");
        from.slots = vec![(0, 99), (200, 209)];
        let to = Node::new("b", "10.0.0.2:7000");
        let (slots, text) = choose(&from, &to, 15).unwrap();
        assert_eq!(slots.to_string(), "95-99 200-209");
        assert!(
            text.contains("from 10.0.0.1:7000 to 10.0.0.2:7000"),
            "{text}"
        );
        assert!(choose(&from, &from, 15).is_err());
        assert!(choose(&to, &from, 15).is_err());
        assert!(choose(&from, &to, 0).is_err());
    }
}
