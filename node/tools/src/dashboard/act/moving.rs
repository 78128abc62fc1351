//! Slots on their way to another primary: as one where both ends know how, key by key between all others.

use std::time::Duration;

use shoal_observer::{Info, Node, Role};
use shoal_resp::Frame;
use shoal_slots::{Slot, SlotSet};
use tokio::time::{Instant, sleep};

use super::find;
use crate::create::Member;
use crate::remote::{Access, encode, field, text_of};

/// How often it is looked how far a migration is.
const POLL: Duration = Duration::from_millis(200);
/// A migration that says nothing new for so long is given up.
const PATIENCE: Duration = Duration::from_secs(600);
/// So many keys go at once.
const KEYS_AT_ONCE: &str = "100";
/// How many milliseconds that may take.
const MIGRATE_MAX: &str = "10000";

/// The last slots of a node, so that what stays is in few ranges; and what to say about it.
pub(super) fn choose(from: &Node, to: &Node, count: u16) -> Result<(SlotSet, String), String> {
    for node in [from, to] {
        if node.role != Role::Primary {
            return Err(format!("{} is no primary", node.address));
        }
    }
    if from.id == to.id {
        return Err("They are there already".into());
    }
    let slots = from.slots.iter().rev();
    let slots = slots.flat_map(|(first, last)| (*first..=*last).rev());
    let slots: SlotSet = slots.take(count.into()).filter_map(Slot::new).collect();
    if slots.is_empty() {
        return Err(format!("{} has no slots to give", from.address));
    }
    let text = format!(
        "Slots {slots} are on their way from {} to {}",
        from.address, to.address
    );
    Ok((slots, text))
}

/// Moves them, and says so in the end.
pub(super) async fn carry(
    access: &Access,
    from: &Node,
    to: &Node,
    slots: &SlotSet,
) -> Result<String, String> {
    let mut source = find(access, &from.address).await?;
    let family = |node: &Node| {
        let server = node.server.as_deref().unwrap_or_default();
        server.split(' ').next().map(str::to_owned)
    };
    // Shoal and Valkey know the same command, and not each other's way to do it.
    let whole = match family(from) == family(to) {
        true => migrate_slots(&mut source, to, slots).await?,
        false => false,
    };
    if !whole {
        move_keys(access, &mut source, from, to, slots).await?;
    }
    Ok(format!(
        "Slots {slots} moved from {} to {}",
        from.address, to.address
    ))
}

/// `CLUSTER MIGRATESLOTS`; whether the node knows it.
async fn migrate_slots(source: &mut Member, to: &Node, slots: &SlotSet) -> Result<bool, String> {
    let (command, target) = (["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"], ["NODE", &to.id]);
    match source.ask_with_ranges(&command, slots, &target).await {
        Err(why) if why.to_ascii_lowercase().contains("unknown subcommand") => return Ok(false),
        answer => drop(answer?),
    }
    let text = |row: &Frame, name| field(row, name).map(text_of).unwrap_or_default();
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        let rows = source.ask_frame(&["CLUSTER", "GETSLOTMIGRATIONS"]).await?;
        // The newest comes first.
        let row = rows.as_items().and_then(|rows| {
            let mut rows = rows.iter();
            rows.find(|row| text(row, "target_node") == to.id && text(row, "operation") == "EXPORT")
        });
        let row = row.ok_or("The node has forgotten the migration")?;
        match text(row, "state").as_str() {
            "success" => return Ok(true),
            "failed" | "cancelled" => {
                return Err(format!(
                    "The slots stay where they were: {}",
                    text(row, "message")
                ));
            }
            _ => sleep(POLL).await,
        }
    }
    Err("The migration does not end. CLUSTER GETSLOTMIGRATIONS tells how far it is".into())
}

/// As `redis-cli --cluster reshard` does it.
async fn move_keys(
    access: &Access,
    source: &mut Member,
    from: &Node,
    to: &Node,
    slots: &SlotSet,
) -> Result<(), String> {
    let mut target = find(access, &to.address).await?;
    check_databases(source, &mut target, to, slots).await?;
    // Where the source reaches the target, which may not be where we do.
    let place = source.nodes.iter().find(|line| line.id.as_str() == to.id);
    let place = place.map(|line| (line.ip.as_str().to_owned(), line.port.to_string()));
    let (host, port) = place.ok_or("The source does not know the target")?;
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
            (&mut *source, &mut target),
            (from, to),
            (&host, &port),
            &slot,
        );
        moved.await.map_err(|why| {
            format!(
                "Slot {slot} is left open: {why}. To finish it: redis-cli --cluster fix {}",
                from.address
            )
        })?;
    }
    // They would hear of it, only later.
    for address in others {
        if let Ok(mut other) = find(access, &address).await {
            for slot in slots.iter() {
                let _ = other
                    .ask(&["CLUSTER", "SETSLOT", &slot.to_string(), "NODE", &to.id])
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
        .ask(&["CLUSTER", "SETSLOT", slot, "IMPORTING", &from.id])
        .await?;
    source
        .ask(&["CLUSTER", "SETSLOT", slot, "MIGRATING", &to.id])
        .await?;
    // The source deletes the keys of a slot that it loses, so repeat until no database has any.
    loop {
        let databases = databases_with_keys(source, slot).await?;
        if databases.is_empty() {
            break;
        }
        for db in databases {
            // If the target refuses `SELECT`, Valkey's `MIGRATE` writes to another database.
            target.select(&db).await?;
            move_database(access, source, (host, port), slot, &db).await?;
        }
    }
    // The new owner first: a client that asks the old one in between is sent on, and not away.
    for member in [target, source] {
        member
            .ask(&["CLUSTER", "SETSLOT", slot, "NODE", &to.id])
            .await?;
    }
    Ok(())
}

/// Moves the keys that one database has in an open slot.
async fn move_database(
    access: &Access,
    source: &mut Member,
    (host, port): (&str, &str),
    slot: &str,
    db: &str,
) -> Result<(), String> {
    loop {
        let keys = source
            .ask_in(db, &["CLUSTER", "GETKEYSINSLOT", slot, KEYS_AT_ONCE])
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
        let login = access.auth_words();
        let mut words: Vec<&[u8]> = ["MIGRATE", host, port, "", db, MIGRATE_MAX]
            .map(str::as_bytes)
            .into();
        words.extend(login.iter().map(String::as_bytes));
        words.push(b"KEYS");
        words.extend(keys);
        source.send(&encode(&words)).await?;
    }
}

/// Fails if `slots` have keys in a database that the target lacks, before any slot is opened.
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

/// Returns the databases of a node that have any key.
async fn used_databases(node: &mut Member) -> Result<Vec<String>, String> {
    let info = Info::new(node.ask(&["INFO", "keyspace"]).await?);
    Ok(info.databases().map(|(db, _)| db.to_string()).collect())
}

async fn has_keys(node: &mut Member, db: &str, slot: &str) -> Result<bool, String> {
    let words = ["CLUSTER", "COUNTKEYSINSLOT", slot];
    Ok(node.ask_in(db, &words).await?.as_integer() != Some(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_slots_go() {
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
