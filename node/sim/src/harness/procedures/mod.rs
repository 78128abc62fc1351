//! The incidents that take several steps.

mod failovers;
mod interference;
mod majority;
mod members;
mod slots;
mod task;

use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError};

use super::recovery;
use super::run::Run;
use super::schedule::{Entry, Procedure};
use task::Task;

/// Performs a procedure at `host`, while the run continues.
pub(super) fn perform(
    run: &mut Run,
    procedure: Procedure,
    host: HostId,
    entry: &Entry,
) -> Result<(), SimError> {
    // The checks of a proxy's clients allow neither a fault during a key-by-key migration, nor
    // one that is abandoned.
    let is_interruptible = run.cluster.proxies.is_empty()
        && matches!(
            procedure,
            Procedure::Reshard | Procedure::FixSlots | Procedure::ResetReplica
        );
    run.is_interruptible = is_interruptible;
    let task = &mut Task {
        run,
        draw: Draw::new(entry.seed.into()),
    };
    match procedure {
        Procedure::Reshard => slots::reshard(task),
        Procedure::FixSlots => slots::fix_open_slots(task).map(drop),
        Procedure::FixAllSlots => slots::fix_all_slots(task),
        Procedure::ResetReplica => members::reset_replica(task, host),
        Procedure::SwapAddresses => members::swap_addresses(task),
        Procedure::Forget => members::forget(task, host),
        Procedure::Flush => interference::flush(task, host),
        Procedure::SqueezeMemory => interference::squeeze_memory(task, host),
        Procedure::SetSlot => interference::set_slot(task, host),
        Procedure::ToggleAof => interference::toggle_aof(task),
        Procedure::Depose => failovers::depose(task, host, entry.lasts),
        Procedure::FailMinority => failovers::fail_minority(task, entry.lasts),
        Procedure::LoseMajority => majority::lose_majority(task),
        Procedure::IsolateLeader => failovers::isolate_leader(task),
        Procedure::Verify => recovery::verify(task.run),
    }?;
    run.is_interruptible = false;
    if core::mem::take(&mut run.is_stopped) {
        (run.workloads.iter_mut()).for_each(|it| it.resume(&mut run.cluster));
    }
    if !is_interruptible {
        run.nemesis.restart_wait(&run.cluster);
    }
    Ok(())
}
