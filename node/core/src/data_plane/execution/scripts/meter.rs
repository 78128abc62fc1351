//! Keeps a running script within the [room](crate::data_plane::dataset::command_room) of a command.
//!
//! Lua's heap, the reply of the current call, the buffered writes and the new data share that room.
//! A script fails for lack of it only until it has changed data. From then on, its measurements only
//! make the node [free memory](crate::data_plane::services::headroom).

use shoal_keyspace::Shortage;
use shoal_keyspace::command::{CommandFlags, CommandSpec};

use super::overdraft::Overdraft;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Consumer, MAY_WRITE, parse_i64};
use crate::data_plane::dataset::command_room::GROWTH_MIN;
use crate::data_plane::services::budget::{can_evict, check_budget};
use crate::data_plane::services::command_room::{
    Retry, is_refusal, note_refusal, propagation_memory, seek_room, update_room, wait_for,
};
use crate::data_plane::services::headroom::{begin_using_keys, make_room};

/// The bytes of requests and replies after which a script's memory is measured again.
const MEASURING_STEP: usize = 16 * 1024;
/// The bytes by which Lua's heap may grow in any budget.
const HEAP_MIN: u64 = 1 << 20;
/// Lua's limit is a multiple of this, so that it seldom changes between runs.
const LIMIT_STEP: usize = 256 * 1024;
/// The memory that a library may take in Lua's heap, relative to its source.
const LUA_BYTES_PER_BYTE: u64 = 8;
/// The memory of a string in a Lua table, besides its text.
const LUA_ELEMENT_BYTES: usize = 64;

/// The memory of the running script, in bytes.
#[derive(Debug, Default)]
pub(super) struct Meter {
    /// `None` if no script runs, or it has no budget.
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
    /// A bound on Lua's heap besides the room, or `None` once its allocations must not fail.
    heap_max: Option<u64>,
    /// The requests and replies since the last measurement.
    traffic: usize,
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
        let bytes = usize::try_from(bytes).ok();
        let bytes = bytes.and_then(|bytes| bytes.checked_next_multiple_of(LIMIT_STEP));
        let bytes = bytes.unwrap_or(usize::MAX);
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
    let room = &plane.dataset.command_room;
    (plane.dataset.budget.size() > 0 && !is_replay && !room.has_written())
        .then(|| heap_for(room.total()))
}

/// Returns when a script with these arguments may start. It could not wait once it has written.
#[inline]
pub(super) fn admit(plane: &mut DataPlane, args: &[&[u8]], writes: bool) -> Retry {
    if plane.dataset.budget.size() == 0 {
        return Retry::Now;
    }
    // An argument is copied into Lua's heap, and maybe into a command and into the keyspace.
    let len: usize = args.iter().map(|arg| arg.len()).sum();
    let need = match writes {
        true => Shortage::new(0, 3 * len + propagation_memory(plane, len)),
        false => Shortage::new(0, len / 2 * 3),
    };
    let room = &plane.dataset.command_room;
    if !room.fits(need) {
        return seek_room(plane, need, writes);
    }
    // Scripts must not outrun the eviction of a cache.
    if writes && room.overshoot > room.data() && !plane.replication.stream.is_open() {
        let half = plane.dataset.budget.pool.data_room() / 2;
        let need = Shortage::new(half as usize, 0);
        if can_evict(plane) && !room.fits(need) && wait_for(plane, need, false) {
            return Retry::AfterWait;
        }
    }
    Retry::Now
}

/// Records the declared keys of a script that is about to start.
#[inline]
pub(super) fn note_keys(plane: &mut DataPlane, keys: &[&[u8]]) {
    if !plane.replication.stream.is_open() {
        begin_using_keys(plane);
        (plane.dataset.command_room.used_keys).add(&plane.keyspace, keys.iter().copied());
    }
}

/// Notices that a script has ended with `reply`, so that its transaction stops after a refusal.
#[inline]
pub(super) fn note_result(plane: &mut DataPlane, reply: &[u8]) {
    if is_refusal(reply) {
        note_refusal(plane);
    }
}

/// Limits the script `name`, which is about to start. `is_full` is whether eviction has failed.
#[inline]
pub(super) fn begin(plane: &mut DataPlane, vm: Vm, name: &[u8], is_replay: bool, is_full: bool) {
    if plane.dataset.budget.size() == 0 || is_replay {
        return Vm::Eval.limit(plane, 0);
    }
    let heap = vm.heap(plane);
    let heap_max = match vm {
        Vm::Eval => u64::MAX,
        Vm::Functions => functions_heap_max(plane, heap),
    };
    let limit = heap_room(plane, is_replay).map(|room| heap_max.min(heap + room));
    vm.limit(plane, limit.unwrap_or(u64::MAX));
    let meter = &mut plane.executor.scripts.meter;
    meter.run = Some(Run {
        vm,
        heap,
        heap_max: limit.and(Some(heap_max)),
        traffic: 0,
    });
    if is_full {
        // Overhead can fill the budget, or lower the data limit, before the keys reach its usual value.
        let (budget, keyspace) = (&plane.dataset.budget, plane.keyspace.memory_used() as u64);
        let overshoot = match budget.is_exhausted() {
            true => u64::MAX,
            false => budget
                .excess(keyspace)
                .max(plane.dataset.command_room.overshoot),
        };
        if overshoot > 0 {
            meter.overdraft.begin(name, keyspace, overshoot);
        }
    }
}

/// Returns the size that the heap of the functions may reach, given its size `heap` before a call. A
/// function can keep data in its library's variables, which must not add up forever.
fn functions_heap_max(plane: &DataPlane, heap: u64) -> u64 {
    let pool = &plane.dataset.budget.pool;
    let sources = plane.dataset.functions.libraries.cache_memory() as u64;
    let kept_max = pool.lasting_limit().unwrap_or(0) + sources * LUA_BYTES_PER_BYTE;
    match heap > kept_max {
        true => kept_max + heap_for(pool.room(Consumer::Command)),
        false => u64::MAX,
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
    if core::mem::take(&mut plane.dataset.command_room.script) > 0 {
        update_room(plane);
    }
}

/// Returns whether the script may call a command of `len` bytes. `has_called_write` is whether it
/// has called a write before, even one that has changed nothing.
#[inline]
pub(super) fn admits(
    plane: &mut DataPlane,
    spec: &'static CommandSpec,
    len: usize,
    has_called_write: bool,
) -> bool {
    let Some(run) = &mut plane.executor.scripts.meter.run else {
        return true;
    };
    run.traffic += len;
    if run.traffic >= MEASURING_STEP {
        measure(plane, 0);
    }
    if !spec.flags.intersects(MAY_WRITE) {
        return true;
    }
    let room = &plane.dataset.command_room;
    let is_first = !has_called_write && spec.flags.contains(CommandFlags::WRITE);
    let overdraft = &mut plane.executor.scripts.meter.overdraft;
    if is_first && !room.has_written() && !overdraft.admits(spec.name, room.data()) {
        return false;
    }
    let stored = if spec.flags.contains(CommandFlags::DENYOOM) {
        len
    } else {
        0
    };
    let need = Shortage::new(stored, len + propagation_memory(plane, len));
    room.fits(need) || make_room(plane, need, true)
}

/// Returns the length of the longest reply that fits beside its copy in Lua's heap.
#[inline]
pub(super) fn reply_max(plane: &DataPlane) -> usize {
    let max = (plane.dataset.command_room.total() / 2).max(GROWTH_MIN);
    let run = plane.executor.scripts.meter.run;
    run.and(usize::try_from(max).ok()).unwrap_or(usize::MAX)
}

/// Accounts for a command that has returned `reply`. The result is the memory that Lua lacks to
/// read that reply, if any.
#[inline]
pub(super) fn note_reply(plane: &mut DataPlane, reply: &[u8]) -> Option<Shortage> {
    let run = plane.executor.scripts.meter.run.as_mut()?;
    run.traffic += reply.len();
    if plane.dataset.command_room.has_written() && run.heap_max.take().is_some() {
        let vm = run.vm;
        vm.limit(plane, u64::MAX);
    }
    if reply.len() < MEASURING_STEP {
        return None;
    }
    let values = reply.len() + LUA_ELEMENT_BYTES * element_count(reply);
    let need = Shortage::new(0, values);
    (!measure_with(plane, reply.len(), need)).then_some(need)
}

/// Returns the number of values at the top level of a reply.
fn element_count(reply: &[u8]) -> usize {
    let header = reply
        .split(|byte| *byte == b'\r')
        .next()
        .unwrap_or_default();
    let count = header.get(1..).and_then(parse_i64).unwrap_or(0);
    let count = usize::try_from(count).unwrap_or(0);
    match header.first() {
        Some(b'*' | b'~') => count,
        Some(b'%') => 2 * count,
        _ => 0,
    }
}

/// Updates the room and Lua's limit. `reply_len` is the length of a reply that Lua has yet to read.
#[cold]
pub(super) fn measure(plane: &mut DataPlane, reply_len: usize) {
    measure_with(plane, reply_len, Shortage::default());
}

/// Like [`measure`], and returns whether `next` more bytes fit.
#[cold]
fn measure_with(plane: &mut DataPlane, reply_len: usize, next: Shortage) -> bool {
    let Some(run) = &mut plane.executor.scripts.meter.run else {
        return true;
    };
    run.traffic = reply_len;
    let run = *run;
    let growth = run.vm.heap(plane).saturating_sub(run.heap);
    plane.dataset.command_room.script = growth + reply_len as u64;
    check_budget(plane, false);
    // The heap doubles between two garbage collections.
    let need = Shortage::new(0, next.total() + (growth + GROWTH_MIN) as usize);
    if !plane.dataset.command_room.fits(need) {
        make_room(plane, need, false);
    }
    let room = &plane.dataset.command_room;
    let fits = room.fits(next);
    if let Some(heap_max) = run.heap_max {
        let limit = run.heap + heap_for(room.total().saturating_add(growth));
        // The values of a reply may take all the room. Later, a table must still be able to double.
        let part = if reply_len > 0 { 1 } else { 2 };
        let limit = limit.max(run.heap + growth + room.total() / part);
        run.vm.limit(plane, limit.min(heap_max));
    }
    fits
}
