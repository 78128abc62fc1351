//! Validates the requests that start a migration, with the error texts of Valkey.

use rand_core::Rng;
use shoal_keyspace::Keyspace;
use shoal_migration::{MigrationId, Owner, Plan, parse_slot_ranges};
use shoal_resp::Args;
use shoal_slots::{ClusterView, NodeId, NodeIndex, Role, Slot, SlotSet, ViewNode};

use crate::data_plane::base::{MemberLogin, SYNTAX, is_word, printable};

const NOT_A_PRIMARY: &str = "ERR Slot migration can only be used on primary nodes.";

/// One `SLOTSRANGE … NODE id` clause of `CLUSTER MIGRATESLOTS`, with the target's address.
#[derive(Clone, Debug)]
pub(crate) struct ExportRequest {
    pub(crate) plan: Plan,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) target_replicas: Vec<NodeId>,
    /// The login as a node, if this node is managed.
    pub(crate) member: Option<MemberLogin>,
}

impl ExportRequest {
    /// Parses the arguments after `CLUSTER MIGRATESLOTS`. `exporting` are the slots that are
    /// already being exported.
    pub(crate) fn parse(
        mut args: Args<'_>,
        view: &ClusterView,
        exporting: &SlotSet,
        tls: bool,
        rng: &mut impl Rng,
    ) -> Result<Vec<Self>, String> {
        if view.my_role() != Role::Primary {
            return Err(NOT_A_PRIMARY.into());
        }
        let (mut requests, mut requested) = (Vec::new(), SlotSet::new());
        while !args.is_empty() {
            let ranges = after_keyword(args, "SLOTSRANGE")?;
            let (slots, rest) = parse_slot_ranges(ranges).map_err(|it| format!("ERR {it}"))?;
            check_source(&slots, view)?;
            if let Some(slot) = slots.intersection(exporting).first() {
                return Err(format!("ERR I am already migrating slot {slot}."));
            }
            if slots.intersects(&requested) {
                return Err("ERR Slot ranges in migrations overlap".into());
            }
            requested.union_with(&slots);
            let rest = after_keyword(rest, "NODE")?;
            let (index, target) = find_target(rest.first().ok_or(SYNTAX)?, view)?;
            requests.push(Self {
                plan: Plan::new(MigrationId::random(rng), view.me().id, target.id, slots),
                host: target.ip.clone(),
                port: target.client_port(tls),
                target_replicas: view.replicas_of(index).map(|node| node.id).collect(),
                member: None,
            });
            args = rest.slice(1..);
        }
        Ok(requests)
    }
}

/// Returns the arguments after the first, which must be `keyword`. Like Valkey, ignores everything
/// from the first NUL byte on, because valkey-cli 9.1 sends a NUL byte after `SLOTSRANGE`.
fn after_keyword<'a>(args: Args<'a>, keyword: &str) -> Result<Args<'a>, &'static str> {
    let word = args
        .first()
        .and_then(|it| it.split(|byte| *byte == 0).next());
    let matches = word.is_some_and(|word| is_word(word, keyword));
    matches.then(|| args.slice(1..)).ok_or(SYNTAX)
}

/// Checks that this node owns `slots`, and that none of them is open.
fn check_source(slots: &SlotSet, view: &ClusterView) -> Result<(), String> {
    let table = view.table();
    if let Some(slot) = slots.iter().find(|slot| table.owner(*slot).is_none()) {
        return Err(format!("ERR Slot {slot} has no node served."));
    }
    let owner = slots.first().and_then(|slot| table.owner(slot));
    if slots.iter().any(|slot| table.owner(slot) != owner) {
        return Err("ERR Requested slots span multiple shards".into());
    }
    if owner != Some(view.myself()) {
        return Err("ERR Slots are not served by this node.".into());
    }
    let mut open = table.migrations().chain(table.imports());
    if open.any(|(slot, _)| slots.contains(slot)) {
        return Err("ERR Slots are being manually migrated.".into());
    }
    Ok(())
}

fn find_target<'v>(id: &[u8], view: &'v ClusterView) -> Result<(NodeIndex, &'v ViewNode), String> {
    let node = NodeId::parse(id).ok().and_then(|id| view.find(&id));
    let (index, node) = node.ok_or_else(|| format!("ERR Unknown node name: {}", printable(id)))?;
    if index == view.myself() {
        return Err("ERR Slots are already served by this node.".into());
    }
    if node.role != Role::Primary {
        return Err("ERR Target node is not a primary.".into());
    }
    Ok((index, node))
}

/// Checks that this node can start the import `plan`. `importing` are the slots that are already
/// being imported.
pub(crate) fn check_import(
    plan: &Plan,
    importing: &SlotSet,
    view: &ClusterView,
    keyspace: &Keyspace,
) -> Result<(), String> {
    let mut open = view.table().imports().map(|(slot, _)| slot);
    // Keys that are already here may be the only copy of their data, and a failure deletes them.
    let has_keys = |slot: &Slot| keyspace.count_keys_in_slot(*slot) > 0;
    Err(if view.my_role() != Role::Primary {
        NOT_A_PRIMARY.into()
    } else if view.find(&plan.source).is_none() {
        "ERR Target node does not know the source node".into()
    } else if plan.source == plan.target {
        "ERR Source node is target node itself".into()
    } else if plan.slots.intersects(importing) {
        "ERR Slot is already being imported on the target by a different migration".into()
    } else if plan.owner(view) != Owner::Source {
        "ERR Target node does not agree about current slot ownership".into()
    } else if let Some(slot) = open.find(|slot| plan.slots.contains(*slot)) {
        format!(
            "ERR Slots are being manually imported: slot {slot} is in the importing state on the \
             target"
        )
    } else if let Some(slot) = plan.slots.iter().find(has_keys) {
        format!(
            "ERR Slots are being manually imported: the target has keys in slot {slot}. Finish \
             moving the slot key by key or, if these keys are stale copies, delete them with \
             CLUSTER FLUSHSLOT"
        )
    } else {
        return Ok(());
    })
}
