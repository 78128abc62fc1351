//! Keeps a running script within the [room](crate::data_plane::dataset::command_room) of a command.
//!
//! Lua's heap, the reply of the current call, the buffered writes and the new data share that room.
//! A script that has written must not stop, so it then takes the
//! [headroom](crate::data_plane::services::headroom) as well.

use shoal_keyspace::Shortage;
use shoal_keyspace::command::{CommandFlags, CommandSpec};

use super::overdraft::Overdraft;
use super::setbacks::{Setbacks, fingerprint};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Consumer, MAY_WRITE};
use crate::data_plane::dataset::command_room::GROWTH_MIN;
use crate::data_plane::services::budget::check_budget;
use crate::data_plane::services::command_room::{
    is_eviction_behind, unit_copies, update_room, wait_for_room,
};
use crate::data_plane::services::headroom::{begin_using_keys, has_headroom, stretch};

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
    setbacks: Setbacks,
    /// Whether the script is expected to run out of room, and so must not begin to write.
    is_doomed: bool,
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
    /// Whether the last measurement has left Lua too little room.
    is_starved: bool,
    /// The length of the longest write so far, or zero before the first.
    longest_write: usize,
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

/// Returns `true` if the script `name` must be postponed until it has room to store its arguments, or
/// more room than at its last failure. It could not wait once it runs.
#[inline]
pub(super) fn must_wait(plane: &mut DataPlane, name: &[u8], args: &[&[u8]], writes: bool) -> bool {
    if plane.dataset.budget.size() == 0 {
        return false;
    }
    let (meter, now) = (&mut plane.executor.scripts.meter, plane.outbox.now.instant);
    let known = meter
        .setbacks
        .begin(now, || fingerprint(&plane.keyspace, name, args));
    meter.is_doomed = false;
    let (len, copies) = (
        args.iter().map(|it| it.len()).sum::<usize>(),
        unit_copies(plane) as usize,
    );
    // An argument is copied for Lua, into its heap, into a command, and into the keyspace.
    let need = known.unwrap_or(Shortage::new(0, len * (5 + copies)));
    if !plane.dataset.command_room.fits(need) {
        if wait_for_room(plane, need.total() as u64, writes) {
            return true;
        }
        let least = known.unwrap_or(Shortage::new(0, len * (3 + copies)));
        plane.executor.scripts.meter.is_doomed =
            !plane.replication.stream.is_open() && !has_headroom(plane, least);
        return false;
    }
    writes && is_eviction_behind(plane) && {
        let limit = plane.dataset.budget.pool.limit(Consumer::Command);
        wait_for_room(plane, limit.unwrap_or(0) / 4 * 3, false)
    }
}

/// Records the declared keys of a script that is about to start.
#[inline]
pub(super) fn note_keys(plane: &mut DataPlane, keys: &[&[u8]]) {
    if !plane.replication.stream.is_open() {
        begin_using_keys(plane);
        (plane.dataset.command_room.used_keys).add(&plane.keyspace, keys.iter().copied());
    }
}

/// Identifies a call after its first time slice, if it has run out of room or still may.
#[inline]
pub(super) fn note_call(plane: &mut DataPlane, name: &[u8], args: &[&[u8]]) {
    let meter = &mut plane.executor.scripts.meter;
    if meter.run.is_some() || meter.setbacks.has_failed() {
        let call = fingerprint(&plane.keyspace, name, args);
        meter.setbacks.identify(call, plane.outbox.now.instant);
    }
}

/// Tries to enlarge the room for a command of the script. `has_written` excludes that command.
#[cold]
pub(super) fn find_room(
    plane: &mut DataPlane,
    spec: &CommandSpec,
    need: Shortage,
    has_written: bool,
) -> bool {
    let room = &plane.dataset.command_room;
    let has_written = has_written || plane.replication.stream.has_buffered_writes();
    // Before any write, a refusal does no harm, and is better than a start with little room left.
    let is_promising = spec.flags.contains(CommandFlags::WRITE)
        && (room.used_keys.is_complete() || need.reply > 0);
    if !(has_written || is_promising) || room.fits(need) {
        return false;
    }
    if stretch(plane, need, true) {
        return true;
    }
    note_setback(plane, need.stored);
    false
}

/// Notices that a script has ended with `reply`, which may be an error of Lua's allocator.
#[inline]
pub(super) fn note_result(plane: &mut DataPlane, reply: &[u8]) {
    if reply.first() == Some(&b'-')
        && plane
            .executor
            .scripts
            .meter
            .run
            .is_some_and(|it| it.is_starved)
    {
        note_setback(plane, 0);
    }
}

/// Assumes that a script which has added data needs twice what it has got, and `stored` more bytes.
#[cold]
fn note_setback(plane: &mut DataPlane, stored: usize) {
    let room = &plane.dataset.command_room;
    if room.growth() > GROWTH_MIN {
        let [growth, temporary] = [room.growth(), room.temporary()].map(|it| 2 * it as usize);
        let need = Shortage::new(growth.saturating_add(stored), temporary);
        (plane.executor.scripts.meter.setbacks).fail(need, plane.outbox.now.instant);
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
        is_starved: false,
        longest_write: 0,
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
    let meter = &mut plane.executor.scripts.meter;
    if is_first && (meter.is_doomed || !meter.overdraft.admits(spec.name, room.data())) {
        return false;
    }
    let stored = if spec.flags.contains(CommandFlags::DENYOOM) {
        len
    } else {
        0
    };
    let is_small = plane.replication.stream.buffered_len() as u64 + len <= GROWTH_MIN + removed;
    let need = Shortage::new(stored as usize, (len * (1 + unit_copies(plane))) as usize);
    let has_room = (is_small && stored <= room.data())
        || room.fits(need)
        || find_room(plane, spec, need, has_written);
    if let Some(run) = &mut plane.executor.scripts.meter.run
        && has_room
        && spec.flags.contains(CommandFlags::WRITE)
    {
        run.longest_write = run.longest_write.max(len as usize);
    }
    has_room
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
        let is_large = len.max(run.longest_write) >= MEASURING_STEP;
        if removed > 0 {
            // The script may store as much again.
            check_budget(plane, false);
        }
        if is_large {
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
    let longest_write = run.longest_write;
    let (vm, exempt) = (run.vm, run.heap + run.removed * LUA_BYTES_PER_BYTE);
    let lua = vm.heap(plane).saturating_sub(exempt) / 2 * 3;
    if longest_write > 0 {
        // Building a string leaves several times its length as garbage.
        let next = (longest_write * LUA_BYTES_PER_BYTE as usize)
            .min(4 * plane.dataset.budget.tolerance() as usize);
        keep_room_for_lua(plane, lua, 3 * reply_len + next);
    }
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

/// Keeps room for a heap of `lua` bytes to double, as it does between two garbage collections, and for
/// the `next` bytes. An allocation that fails in Lua cannot be repeated.
fn keep_room_for_lua(plane: &mut DataPlane, lua: u64, next: usize) {
    plane.dataset.command_room.lua = lua;
    update_room(plane);
    let room = &plane.dataset.command_room;
    let need = Shortage::new(0, (lua + HEAP_MIN / 2) as usize + next);
    // Keys pay for the writes of a script, but not for a table that grows without end.
    let may_evict = room.growth() + room.temporary() + 2 * next as u64 > 2 * lua;
    let is_starved = !room.fits(need) && !stretch(plane, need, may_evict);
    if let Some(run) = &mut plane.executor.scripts.meter.run {
        run.is_starved = is_starved;
    }
}
