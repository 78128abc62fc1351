//! A slot migration with `CLUSTER SETSLOT` and `MIGRATE`, between whose steps the clients run.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_slots::Slot;

use super::{CLIENT_PORT, Run, SimError, TAGS, ensure};

/// Moves the slot of one hash tag to the next shard. No node may fail meanwhile.
pub(super) fn migrate_key_by_key(run: &mut Run) -> Result<(), SimError> {
    let slot = Slot::of_key(run.draw.pick(&TAGS).as_bytes());
    let cluster = &run.cluster;
    let shard_after = |host: HostId| cluster.primary_of(HostId(host.0 + 1));
    let with_id = |host: Option<HostId>| host.zip(cluster.world.id_of(host?));
    let owner = cluster.world.owner_of_slot(slot);
    let (Some((from, source)), Some((to, target))) =
        (with_id(owner), with_id(owner.and_then(shard_after)))
    else {
        return Err(SimError::Refused(format!("slot {slot} has no owner")));
    };
    call(
        run,
        to,
        &format!("CLUSTER SETSLOT {slot} IMPORTING {source}"),
    )?;
    call(
        run,
        from,
        &format!("CLUSTER SETSLOT {slot} MIGRATING {target}"),
    )?;
    loop {
        let keys = call(run, from, &format!("CLUSTER GETKEYSINSLOT {slot} 3"))?;
        let keys = keys.as_items().unwrap_or_default().iter();
        let keys = Vec::from_iter(
            keys.filter_map(Frame::as_bytes)
                .map(String::from_utf8_lossy),
        );
        if keys.is_empty() {
            break;
        }
        // The two spaces enclose the empty key that `KEYS` requires.
        let command = format!("MIGRATE {to} {CLIENT_PORT}  0 5000 KEYS {}", keys.join(" "));
        call(run, from, &command)?;
    }
    for host in [to, from] {
        call(run, host, &format!("CLUSTER SETSLOT {slot} NODE {target}"))?;
    }
    run.wait_for_quiet()
}

/// Sends an operator's command that must succeed, and then lets the clients run for a moment.
fn call(run: &mut Run, host: HostId, command: &str) -> Result<Frame, SimError> {
    let world = &mut run.cluster.world;
    world.note(host, format_args!("operator sends {command}"));
    let reply = world.ask(host, &Vec::from_iter(command.split(' ')))?;
    ensure!(reply.as_error().is_none(), "{command}: {reply:?}");
    let pause = Duration::from_millis(run.draw.below(20).into());
    run.run_clients(pause, None)?;
    Ok(reply)
}
