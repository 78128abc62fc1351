//! `CLUSTER FLUSHSLOT` and `TRIMSLOTS`, which delete the keys of whole slots in all databases.
//!
//! A Shoal primary propagates the deletions as `DEL` or `UNLINK`, because not every replica knows
//! these commands. Valkey and Redis primaries propagate the commands themselves.

use shoal_keyspace::command::{Handler, lookup};
use shoal_resp::Args;
use shoal_slots::{DatabaseSet, Slot, SlotSet};

use super::run_without_reply;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    Call, INVALID_SLOT, NO_CLUSTER, NOT_AN_INTEGER, Outcome, OwnedRequest, Reply, SYNTAX,
};

/// `CLUSTER FLUSHSLOT slot [ASYNC|SYNC]`.
pub(crate) fn flushslot(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    if call.args.len() > 4 {
        return Err(call.usage_error());
    }
    let slot = call.arg_slot(2).ok_or(INVALID_SLOT)?;
    let sync = call.arg_is(3, "SYNC");
    if call.args.len() == 4 && !sync && !call.arg_is(3, "ASYNC") {
        return Err(SYNTAX.into());
    }
    delete_keys(plane, call, slot, if sync { b"del" } else { b"unlink" });
    Ok(Reply::Ok)
}

/// `TRIMSLOTS RANGES numranges startslot endslot [startslot endslot ...]`.
pub(crate) fn trimslots(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let slots = parse_ranges(call.args)?;
    if let Some(slot) = slots.iter().find(|slot| plane.env.view.is_mine(*slot)) {
        return Err(format!("ERR the slot {slot} is served by this node"));
    }
    for slot in slots.iter() {
        delete_keys(plane, call, slot, b"unlink");
    }
    Ok(Reply::Ok)
}

/// Applies either command when it comes from the primary or the AOF.
///
/// Slot ownership is not checked, because the replication stream can be ahead of this node's view
/// of the cluster.
pub(crate) fn replay_slot_deletion(
    plane: &mut DataPlane,
    args: Args<'_>,
    is_subcommand: bool,
) -> Result<(), String> {
    if !plane.env.settings.cluster_enabled {
        return Err(NO_CLUSTER.into());
    }
    let slots = match is_subcommand {
        true => SlotSet::from_iter([slot_at(args, 2)?]),
        false => parse_ranges(args)?,
    };
    // The command is from a server without unsharded databases, even if an AOF has outlived it.
    let unsharded = *plane.keyspace.unsharded_databases();
    plane.keyspace.begin_placing_keys(DatabaseSet::default());
    plane.persistence.dirty += plane.keyspace.drop_slots(slots.iter()) as u64;
    plane.keyspace.begin_placing_keys(unsharded);
    Ok(())
}

/// Deletes the keys of `slot` by running the command `name`, which is `del` or `unlink`.
fn delete_keys(plane: &mut DataPlane, call: &Call<'_>, slot: Slot, name: &[u8]) {
    let migrations = &mut plane.resharding.slot_migrations;
    migrations.fail_import(slot, "Data was flushed");
    let spec = lookup(name).expect("DEL and UNLINK are in the command table");
    let Handler::Keyspace(run) = spec.handler else {
        unreachable!("DEL and UNLINK are keyspace commands");
    };
    plane.keyspace.place_all_keys();
    for db in 0..plane.env.settings.databases {
        let keys = plane.keyspace.keys_of(db, slot, usize::MAX);
        for keys in keys.chunks(plane.outbox.sizes.deletion_command_keys) {
            let keys = keys.iter().map(Vec::as_slice);
            let args: Vec<&[u8]> = core::iter::once(name).chain(keys).collect();
            let request = OwnedRequest::new(spec, Args::from_slices(&args));
            run_without_reply(plane, call.client, db, spec, run, request.request());
        }
    }
}

/// Returns the slots in the arguments of `TRIMSLOTS`, or the error reply.
fn parse_ranges(args: Args<'_>) -> Result<SlotSet, String> {
    if !args
        .get(1)
        .is_some_and(|word| word.eq_ignore_ascii_case(b"RANGES"))
    {
        return Err("ERR missing ranges argument".into());
    }
    let count = integer_at(args, 2).ok_or(NOT_AN_INTEGER)?;
    if count.checked_mul(2) != Some(args.len() as i64 - 3) {
        return Err("ERR invalid number of ranges".into());
    }
    let mut slots = SlotSet::new();
    for at in (3..args.len()).step_by(2) {
        let (first, last) = (slot_at(args, at)?, slot_at(args, at + 1)?);
        if first > last {
            return Err(format!(
                "ERR start slot number {first} is greater than end slot number {last}"
            ));
        }
        for slot in (first.get()..=last.get()).filter_map(Slot::new) {
            if slots.contains(slot) {
                return Err(format!("ERR Slot {slot} specified multiple times"));
            }
            slots.insert(slot);
        }
    }
    Ok(slots)
}

fn integer_at(args: Args<'_>, index: usize) -> Option<i64> {
    shoal_resp::canonical_integer(args.get(index)?)
}

fn slot_at(args: Args<'_>, index: usize) -> Result<Slot, &'static str> {
    let number = integer_at(args, index).and_then(|number| u16::try_from(number).ok());
    number.and_then(Slot::new).ok_or(INVALID_SLOT)
}
