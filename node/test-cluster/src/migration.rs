//! Slot moves with `CLUSTER MIGRATESLOTS`.

use std::ops::RangeInclusive;

use shoal_resp::Frame;
use shoal_slots::{SLOT_COUNT, Slot, SlotSet};

use crate::driver::Driver;
use crate::{Error, ErrorKind, Node};

/// Migrates `slots` to `target`, from one source at a time.
pub(crate) fn move_slots(
    driver: &Driver,
    slots: RangeInclusive<u16>,
    target: Node,
) -> Result<(), Error> {
    let slots = slot_set(slots)?;
    let (target_id, sources) = driver.call(move |bridge| {
        let topology = bridge.topology();
        let target_id = topology.active(target)?.my_id();
        let sources = topology.sources(&slots, target)?;
        if !sources.is_empty() {
            topology.check_can_commit(target)?;
        }
        Ok((target_id.to_string(), sources))
    })?;
    for (source, slots) in sources {
        migrate(driver, source, &slots, &target_id)?;
    }
    driver.converge(&format!("all nodes to assign the slots to {target}"))
}

fn slot_set(slots: RangeInclusive<u16>) -> Result<SlotSet, Error> {
    match (Slot::new(*slots.start()), Slot::new(*slots.end())) {
        (Some(first), Some(last)) if first <= last => {
            let mut set = SlotSet::new();
            set.insert_range(first..=last);
            Ok(set)
        }
        _ => Err(ErrorKind::InvalidInput.error(format!(
            "the slot range {slots:?} is empty or not within 0..={}",
            SLOT_COUNT - 1
        ))),
    }
}

fn migrate(driver: &Driver, source: Node, slots: &SlotSet, target_id: &str) -> Result<(), Error> {
    let bounds = slots.ranges().flat_map(|it| [*it.start(), *it.end()]);
    let bounds: Vec<String> = bounds.map(|slot| slot.to_string()).collect();
    let mut args = vec!["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE"];
    args.extend(bounds.iter().map(String::as_str));
    args.extend(["NODE", target_id]);

    let ranges: Vec<String> = bounds.chunks(2).map(|range| range.join("-")).collect();
    let ranges = ranges.join(" ");
    let goal = format!("the migration of slots {ranges} from {source}");
    let earlier = Migration::list(driver, source)?;
    driver.command(source, &args)?;
    driver.wait_for(&goal, || {
        let is_new = |migration: &Migration| earlier.iter().all(|it| it.name != migration.name);
        let mut migrations = Migration::list(driver, source)?.into_iter();
        let failed = |why: &str| ErrorKind::Rejected.error(format!("{goal} failed: {why}"));
        let migration = migrations.find(|it| it.ranges == ranges && is_new(it));
        let migration = migration.ok_or_else(|| failed("the source no longer lists it"))?;
        match migration.state.as_str() {
            "success" => Ok(Ok(())),
            "failed" | "cancelled" => Err(failed(&migration.message)),
            state => Ok(Err(format!("its state is {state}"))),
        }
    })
}

/// An entry of `CLUSTER GETSLOTMIGRATIONS`.
struct Migration {
    name: String,
    ranges: String,
    state: String,
    message: String,
}

impl Migration {
    fn list(driver: &Driver, node: Node) -> Result<Vec<Self>, Error> {
        let reply = driver.command(node, &["CLUSTER", "GETSLOTMIGRATIONS"])?;
        let entries = reply.as_items().unwrap_or_default();
        Ok(entries.iter().map(Self::parse).collect())
    }

    fn parse(entry: &Frame) -> Self {
        let field = |name: &str| {
            let mut pairs = entry.as_pairs()?;
            let (_, value) = pairs.find(|(key, _)| key.as_bytes() == Some(name.as_bytes()))?;
            Some(String::from_utf8_lossy(value.as_bytes()?).into_owned())
        };
        Self {
            name: field("name").unwrap_or_default(),
            ranges: field("slot_ranges").unwrap_or_default(),
            state: field("state").unwrap_or_default(),
            message: field("message").unwrap_or_default(),
        }
    }
}
