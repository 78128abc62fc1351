//! Keeps a running script within the [room](crate::data_plane::dataset::command_room) of a command.
//!
//! Lua's heap, the reply of the current call, the buffered writes and the new data share that room.

use shoal_keyspace::command::{CommandFlags, CommandSpec};

use super::overdraft::Overdraft;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Consumer, MAY_WRITE};
use crate::data_plane::dataset::command_room::GROWTH_MIN;
use crate::data_plane::services::budget::check_budget;
use crate::data_plane::services::command_room::{
    is_eviction_behind, unit_copies, update_room, wait_for_room,
};

/// The bytes of requests and replies after which a script's memory is measured again.
const MEASURING_STEP: usize = 16 * 1024;
/// The bytes by which Lua's heap may grow in any budget.
const HEAP_MIN: u64 = 1 << 20;
/// Lua's limit is a multiple of this, so that it seldom changes between runs.
const LIMIT_STEP: u64 = 256 * 1024;
/// The memory that data may take as Lua values, relative to its memory in the keyspace or a source.
const LUA_BYTES_PER_BYTE: u64 = 8;

/// The memory of the running script, in bytes.
#[derive(Debug, Default)]
pub(super) struct Meter {
    /// `None` if no script runs, or it has no limit.
    run: Option<Run>,
    /// The limit of the Lua state of `EVAL`, which stays in place between runs. Zero is no limit.
    eval_limit: usize,
    overdraft: Overdraft,
}

#[derive(Clone, Copy, Debug)]
struct Run {
    vm: Vm,
    /// The size of Lua's heap at the start.
    heap: u64,
    /// The requests and replies since the last measurement.
    traffic: usize,
    /// The data that large replies have removed from the keyspace.
    removed: u64,
}

/// One of the two Lua states.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Vm {
    Eval,
    Functions,
}

impl Vm {
    fn heap(self, plane: &DataPlane) -> u64 {
        match self {
            Self::Eval => plane.executor.scripts.scripts.lua_memory() as u64,
            Self::Functions => plane.dataset.functions.libraries.lua_memory() as u64,
        }
    }

    /// Lets the heap grow by `room` bytes, or without a limit.
    ///
    /// Lift the limit of the functions afterward, because libraries also arrive from the primary and
    /// from files, and must then load.
    pub(super) fn limit_growth(self, plane: &mut DataPlane, room: Option<u64>) {
        self.limit(
            plane,
            room.map_or(0, |it| self.heap(plane) + it.max(HEAP_MIN)),
        );
    }

    fn limit(self, plane: &mut DataPlane, bytes: u64) {
        let bytes = usize::try_from(bytes.next_multiple_of(LIMIT_STEP)).unwrap_or(0);
        let scripting = &mut plane.executor.scripts;
        if self == Self::Functions {
            plane.dataset.functions.libraries.limit_memory(bytes);
        } else if core::mem::replace(&mut scripting.meter.eval_limit, bytes) != bytes {
            scripting.scripts.limit_memory(bytes);
        }
    }
}

/// Returns the growth of Lua's heap that fits into `room`. The rest is for the allocator's overhead,
/// and for the old array of a table that grows.
fn heap_for(room: u64) -> u64 {
    (room / 3 * 2).max(HEAP_MIN)
}

/// Returns the bytes by which Lua's heap may grow, unless there is no limit.
pub(super) fn heap_room(plane: &DataPlane, is_replay: bool) -> Option<u64> {
    (plane.dataset.budget.size() > 0 && !is_replay)
        .then(|| heap_for(plane.dataset.command_room.total()))
}

/// Returns `true` if a script must be postponed until it has room to store its arguments. It could
/// not wait once it runs.
#[inline]
pub(super) fn must_wait(
    plane: &mut DataPlane,
    client: ClientId,
    args: &[&[u8]],
    writes: bool,
) -> bool {
    if plane.dataset.budget.size() == 0 {
        return false;
    }
    // An argument is copied for Lua, into its heap, into a command, and into the keyspace.
    let copies = 5 + unit_copies(plane);
    let bytes = args.iter().map(|it| it.len() as u64).sum::<u64>() * copies;
    if bytes > plane.dataset.command_room.total() {
        return wait_for_room(plane, client, bytes, writes);
    }
    writes && is_eviction_behind(plane) && {
        let limit = plane.dataset.budget.pool.limit(Consumer::Command);
        wait_for_room(plane, client, limit.unwrap_or(0) / 4 * 3, false)
    }
}

/// Limits the script `name`, which is about to start. `is_full` is whether eviction has failed.
#[inline]
pub(super) fn begin(plane: &mut DataPlane, vm: Vm, name: &[u8], is_replay: bool, is_full: bool) {
    let Some(room) = heap_room(plane, is_replay) else {
        return Vm::Eval.limit(plane, 0);
    };
    let mut heap = vm.heap(plane);
    if vm == Vm::Functions
        && let Some(max) = plane
            .dataset
            .budget
            .pool
            .lasting_limit()
            .filter(|it| heap > *it)
    {
        // A function can keep data in its library's variables, which must not add up forever.
        let sources = plane.dataset.functions.libraries.cache_memory() as u64;
        heap = heap.min(max + sources * LUA_BYTES_PER_BYTE);
    }
    vm.limit(plane, heap + room);
    let meter = &mut plane.executor.scripts.meter;
    meter.run = Some(Run {
        vm,
        heap,
        traffic: 0,
        removed: 0,
    });
    let overshoot = plane.dataset.command_room.overshoot;
    if is_full && overshoot > 0 {
        meter
            .overdraft
            .begin(name, plane.keyspace.memory_used() as u64, overshoot);
    }
}

#[inline]
pub(super) fn end(plane: &mut DataPlane) {
    let meter = &mut plane.executor.scripts.meter;
    let Some(run) = meter.run.take() else {
        return;
    };
    meter.overdraft.end(|| plane.keyspace.memory_used() as u64);
    if run.vm == Vm::Functions {
        run.vm.limit(plane, 0);
    }
    if core::mem::take(&mut plane.dataset.command_room.lua) > 0 {
        update_room(plane);
    }
}

/// Returns whether the script has room for a command of `len` bytes.
#[inline]
pub(super) fn admits(
    plane: &mut DataPlane,
    spec: &'static CommandSpec,
    len: usize,
    has_written: bool,
) -> bool {
    let Some(run) = &mut plane.executor.scripts.meter.run else {
        return true;
    };
    run.traffic += len;
    let removed = run.removed;
    if run.traffic >= MEASURING_STEP {
        measure(plane, 0);
    }
    if !spec.flags.intersects(MAY_WRITE) {
        return true;
    }
    let (room, len) = (&plane.dataset.command_room, len as u64);
    let is_first = !has_written && spec.flags.contains(CommandFlags::WRITE);
    if is_first
        && !plane
            .executor
            .scripts
            .meter
            .overdraft
            .admits(spec.name, room.data())
    {
        return false;
    }
    let stored = if spec.flags.contains(CommandFlags::DENYOOM) {
        len
    } else {
        0
    };
    let is_small = plane.replication.stream.buffered_len() as u64 + len <= GROWTH_MIN + removed;
    stored <= room.data() && (is_small || stored + len * (1 + unit_copies(plane)) <= room.total())
}

/// Returns the length of the longest reply that fits beside its copy in Lua's heap.
#[inline]
pub(super) fn reply_max(plane: &DataPlane) -> usize {
    let max = (plane.dataset.command_room.total() / 2).max(GROWTH_MIN);
    let run = plane.executor.scripts.meter.run;
    run.and(usize::try_from(max).ok()).unwrap_or(usize::MAX)
}

/// Accounts for a reply of `len` bytes, which holds `removed` bytes of data that no key has anymore.
/// The script must not fail for lack of memory for those.
#[inline]
pub(super) fn note_reply(plane: &mut DataPlane, len: usize, removed: usize) {
    if let Some(run) = &mut plane.executor.scripts.meter.run {
        run.removed = (run.removed + removed as u64).min(plane.dataset.budget.size());
        run.traffic += len;
        if removed > 0 {
            // The script may store as much again.
            check_budget(plane, false);
        }
        if len >= MEASURING_STEP {
            measure(plane, len);
        }
    }
}

/// Updates the room, and lets Lua have what a pending reply of `reply_len` bytes leaves of it.
#[cold]
pub(super) fn measure(plane: &mut DataPlane, reply_len: usize) {
    let Some(run) = &mut plane.executor.scripts.meter.run else {
        return;
    };
    run.traffic = reply_len;
    let (vm, exempt) = (run.vm, run.heap + run.removed * LUA_BYTES_PER_BYTE);
    let lua = vm.heap(plane).saturating_sub(exempt) / 2 * 3;
    plane.dataset.command_room.lua = 0;
    update_room(plane);
    let room = plane
        .dataset
        .command_room
        .total()
        .saturating_sub(reply_len as u64);
    vm.limit(plane, exempt + heap_for(room));
    plane.dataset.command_room.lua = lua;
    update_room(plane);
}
