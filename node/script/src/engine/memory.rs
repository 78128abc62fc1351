//! A fallible allocator for Lua states.
//!
//! This allocator replaces mlua's, which aborts the process when the system is out of memory. This
//! one lets the allocation fail, and Lua then raises an error in the script. Both use the global
//! allocator with the same layouts, so each can free the other's blocks.
//!
//! Lua raises errors with `longjmp`, which skips Rust destructors. An allocation inside a Rust
//! callback therefore cannot always be allowed to fail. For that case, the allocator keeps a
//! reserve of system memory. Lua code may not use the reserve, but Rust callbacks may. Once a
//! callback has used it, the next allocation by Lua code fails and stops the script.
#![allow(unsafe_code)]

use core::cell::Cell;
use core::ffi::c_void;
use core::hint::black_box;
use core::ptr::{self, NonNull};
use core::sync::atomic::{AtomicUsize, Ordering};
use std::alloc::{alloc, handle_alloc_error, realloc};
use std::rc::Rc;
use std::sync::Arc;

use mlua::ffi::{self, lua_Alloc, lua_State};
use mlua::{FromLuaMulti, Function, IntoLuaMulti, Lua, Result};

use crate::engine::spare_blocks::{SpareBlocks, layout};
use crate::engine::stack::main_state;

/// Bytes of system memory that must remain available after a Lua allocation.
const RESERVE: usize = 4 * 1024 * 1024;
/// Each time a Lua state grows by this many bytes, the allocator checks that the system can still
/// provide `RESERVE` bytes.
const RESERVE_CHECK_STEP: usize = 1024 * 1024;

/// The kind of code that is running, which determines whether an allocation may fail.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Runner {
    Lua,
    /// A Rust callback invoked through mlua.
    Callback,
    /// Rust code that uses the [Lua stack](crate::engine::stack) directly. Allocations by such code never
    /// fail, even above the memory limit, because no `pcall` would catch the resulting Lua error.
    Unguarded,
    /// `Unguarded` code that has exceeded the memory limit. Its allocations still succeed, so the
    /// code must check [`is_over_limit`] and stop by itself.
    OverLimit,
}

thread_local! {
    static RUNNER: Cell<Runner> = const { Cell::new(Runner::Callback) };
    /// The memory limit of the Lua state that has last started a run, or zero for none.
    static LIMIT: Cell<usize> = const { Cell::new(0) };
}

/// A guard that records which kind of code ([`Runner`]) is running on this thread. The allocator
/// uses the kind to decide whether an allocation may fail. Dropping the guard restores the previous
/// kind.
pub(crate) struct Running(Runner);

impl Running {
    pub(crate) fn lua() -> Self {
        Self(RUNNER.replace(Runner::Lua))
    }

    pub(crate) fn callback() -> Self {
        Self(RUNNER.replace(Runner::Callback))
    }

    pub(crate) fn unguarded() -> Self {
        Self(RUNNER.replace(Runner::Unguarded))
    }
}

/// Returns whether the running Rust code has exceeded the Lua memory limit.
///
/// Code that uses the Lua stack directly must call this and fail explicitly, because the allocator
/// never rejects its allocations.
pub(crate) fn is_over_limit() -> bool {
    RUNNER.get() == Runner::OverLimit
}

/// Returns whether a Rust buffer of `len` bytes alone exceeds the Lua memory limit. Many references
/// to one string take little memory in Lua, but much in an encoding.
#[inline]
pub(crate) fn is_oversized(len: usize) -> bool {
    (1..len).contains(&LIMIT.get())
}

impl Drop for Running {
    fn drop(&mut self) {
        RUNNER.set(self.0);
    }
}

/// Creates a Lua function from a Rust callback. While the callback runs, the allocator is in the
/// [`Runner::Callback`] mode, in which an allocation may fail only if a memory limit is set.
pub(crate) fn function<A, R>(
    lua: &Lua,
    callback: impl Fn(&Lua, A) -> Result<R> + 'static,
) -> Result<Function>
where
    A: FromLuaMulti,
    R: IntoLuaMulti,
{
    lua.create_function(move |lua, arguments| {
        let _running = Running::callback();
        callback(lua, arguments)
    })
}

/// A guard that keeps this module's allocator installed in a Lua state.
///
/// Dropping the guard restores mlua's allocator. That is necessary because a script coroutine may
/// keep the Lua state alive after the guard's `accounting` data is freed.
#[derive(Debug)]
pub(crate) struct Memory {
    lua: Lua,
    /// The main thread of `lua`.
    state: *mut lua_State,
    accounting: Rc<Accounting>,
    /// The allocation function of mlua, and its user data.
    mlua_allocator: (lua_Alloc, *mut c_void),
}

/// The memory limit of a Lua state in bytes, or zero for none. Its owner changes it for every script
/// that writes, which must not cost an access to the thread-bound state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Limit(Arc<AtomicUsize>);

impl Limit {
    #[cold]
    pub(crate) fn new(bytes: usize) -> Self {
        Self(Arc::new(bytes.into()))
    }

    #[inline]
    pub(crate) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Sets the limit, and returns the previous one.
    #[inline]
    pub(crate) fn replace(&self, bytes: usize) -> usize {
        let previous = self.get();
        self.0.store(bytes, Ordering::Relaxed);
        // A running script can get more room.
        if LIMIT.get() > 0 {
            LIMIT.set(LIMIT.get().max(bytes));
        }
        previous
    }
}

/// Memory accounting for a Lua state. Sizes are in bytes.
#[derive(Debug)]
struct Accounting {
    used: Cell<usize>,
    /// The memory limit in bytes, or zero for none.
    ///
    /// With no limit, an allocation in a Rust callback must not fail. The reason is that mlua then
    /// allocates outside a protected call, so nothing would catch the Lua error.
    shared_limit: Limit,
    /// Whether mlua knows of a limit. Until then, none applies.
    is_limited: Cell<bool>,
    /// Whether memory ran out since the last call to [`Memory::take_exhausted`].
    exhausted: Cell<bool>,
    /// Whether Rust code has allocated from the last `RESERVE` bytes of system memory. While this
    /// is set, allocations by Lua code fail, which stops the script.
    reserve_used: Cell<bool>,
    spare: SpareBlocks,
}

impl Memory {
    /// Installs this allocator in place of mlua's.
    pub(crate) fn of(lua: &Lua, limit: Limit) -> Result<Self> {
        let accounting = Rc::new(Accounting {
            used: Cell::new(lua.used_memory()),
            shared_limit: limit,
            is_limited: Cell::new(false),
            exhausted: Cell::new(false),
            reserve_used: Cell::new(false),
            spare: SpareBlocks::new(),
        });
        let (state, mut data) = (main_state(lua)?, ptr::null_mut());
        // SAFETY: `lua` keeps the state alive.
        let function = unsafe { ffi::lua_getallocf(state, &raw mut data) };
        let memory = Self {
            lua: lua.clone(),
            state,
            accounting,
            mlua_allocator: (function, data),
        };
        memory.install();
        Ok(memory)
    }

    fn install(&self) {
        let accounting = Rc::as_ptr(&self.accounting).cast_mut().cast();
        // SAFETY: `self.lua` keeps the state alive, and `drop` uninstalls `accounting` before it is
        // freed. Both allocators use the same layouts, so each can free the blocks of the other.
        unsafe { ffi::lua_setallocf(self.state, allocate, accounting) }
    }

    pub(crate) fn used(&self) -> usize {
        self.accounting.used.get()
    }

    /// Returns [`Self::used`] plus the size of the spare blocks.
    pub(crate) fn held(&self) -> usize {
        self.used() + self.accounting.spare.bytes()
    }

    pub(crate) fn release_spare(&self) {
        self.accounting.spare.release();
    }

    /// Tells mlua whether there is a limit, and so whether its allocations can fail.
    pub(crate) fn announce_limit(&self) {
        let bytes = self.accounting.shared_limit.get();
        self.accounting.is_limited.set(bytes > 0);
        self.uninstall();
        // Ignore the result. `set_memory_limit` fails only if mlua's own allocator is not
        // installed, and `uninstall` has just restored that allocator.
        let _ = (self.lua).set_memory_limit(bytes.min(isize::MAX as usize));
        self.install();
    }

    /// Applies this state's limit to [`is_oversized`], and forgets any earlier lack of memory.
    pub(crate) fn begin_run(&self) {
        LIMIT.set(self.accounting.limit());
        self.take_exhausted();
    }

    /// Returns whether memory ran out since the previous call, and resets that condition.
    pub(crate) fn take_exhausted(&self) -> bool {
        self.accounting.reserve_used.set(false);
        self.accounting.exhausted.take()
    }

    fn uninstall(&self) {
        let (function, data) = self.mlua_allocator;
        // SAFETY: `self.lua` keeps the state and the user data of its allocator alive.
        unsafe { ffi::lua_setallocf(self.state, function, data) }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.uninstall();
    }
}

impl Accounting {
    #[inline]
    fn limit(&self) -> usize {
        match self.is_limited.get() {
            true => self.shared_limit.get(),
            false => 0,
        }
    }

    /// Returns whether the running code can handle a failed allocation.
    fn may_fail(&self) -> bool {
        match RUNNER.get() {
            Runner::Lua => true,
            Runner::Callback => self.limit() > 0,
            Runner::Unguarded | Runner::OverLimit => false,
        }
    }

    /// Returns `true` if Lua code is allocating after Rust code has used the last `RESERVE` bytes
    /// of system memory. Such an allocation must fail, so that the script stops.
    fn must_fail(&self) -> bool {
        self.reserve_used.get() && RUNNER.get() == Runner::Lua
    }

    /// Returns `true` if [`Self::allow`] would accept a new block of `size` bytes without any effect.
    #[inline]
    fn needs_no_check(&self, size: usize) -> bool {
        let (used, limit) = (self.used.get(), self.limit());
        size < RESERVE_CHECK_STEP - used % RESERVE_CHECK_STEP
            && (limit == 0 || used + size <= limit)
            && !self.reserve_used.get()
    }

    /// Returns whether a block may grow from `old` to `new` bytes, given that all other blocks of
    /// the Lua state total `others` bytes.
    fn allow(&self, others: usize, old: usize, new: usize) -> bool {
        let limit = self.limit();
        if limit > 0 && new > limit.saturating_sub(others) {
            // Lua does not collect garbage when an allocation fails, so later runs would fail too.
            self.exhausted.set(true);
            if self.may_fail() {
                return false;
            }
            RUNNER.set(Runner::OverLimit);
        }
        if self.must_fail() {
            return false;
        }
        if (others + new) / RESERVE_CHECK_STEP == (others + old) / RESERVE_CHECK_STEP
            || has_room(new - old + RESERVE)
        {
            return true;
        }
        self.exhausted.set(true);
        self.reserve_used.set(!self.may_fail());
        self.reserve_used.get()
    }
}

/// Returns whether a block of `bytes` bytes can be allocated, by trying it.
#[cold]
pub(crate) fn has_room(bytes: usize) -> bool {
    let mut room = Vec::<u8>::new();
    let available = room.try_reserve_exact(bytes).is_ok();
    // Keep the compiler from removing the unused allocation, which would make `available` always
    // true.
    black_box(&room);
    available
}

/// The `lua_Alloc` function: allocates, resizes or, if `new` is zero, frees a block. Returns null
/// if there is no memory, which Lua raises as an error in the script.
///
/// # Safety
/// `accounting` must belong to a live [`Memory`]. `block` must be null or a block of `old` bytes.
unsafe extern "C" fn allocate(
    accounting: *mut c_void,
    block: *mut c_void,
    old: usize,
    new: usize,
) -> *mut c_void {
    // SAFETY: the caller passes the `Accounting` of a live `Memory`.
    let accounting = unsafe { &*accounting.cast_const().cast::<Accounting>() };
    let block = block.cast::<u8>();
    let used = accounting.used.get();
    if new == 0 {
        if let Some(block) = NonNull::new(block) {
            accounting.used.set(used.saturating_sub(old));
            // SAFETY: the block was allocated with this size, either here or by mlua.
            unsafe { accounting.spare.put(block, old) };
        }
        return ptr::null_mut();
    }
    if block.is_null()
        && accounting.needs_no_check(new)
        && let Some(spare) = accounting.spare.take(new)
    {
        accounting.used.set(used + new);
        return spare.as_ptr().cast();
    }
    // SAFETY: the requirements are those of this function.
    unsafe { resize(accounting, block, old, new) }
}

/// The general case of [`allocate`].
///
/// # Safety
/// `block` must be null or a block of `old` bytes, and `new` must not be zero.
#[inline(never)]
unsafe fn resize(accounting: &Accounting, block: *mut u8, old: usize, new: usize) -> *mut c_void {
    let old = if block.is_null() { 0 } else { old };
    let others = accounting.used.get().saturating_sub(old);
    if new > isize::MAX as usize - ffi::SYS_MIN_ALIGN {
        return ptr::null_mut();
    }
    if new > old && !accounting.allow(others, old, new) {
        return ptr::null_mut();
    }
    // SAFETY: the size was checked above.
    let new_layout = unsafe { layout(new) };
    // SAFETY: the sizes are not zero, the block has `old` bytes, and a spare block has `new` bytes.
    let allocated = unsafe {
        match (NonNull::new(block), accounting.spare.take(new)) {
            (None, Some(spare)) => spare.as_ptr(),
            (None, None) => alloc(new_layout),
            (Some(block), Some(spare)) => {
                spare.copy_from_nonoverlapping(block, old.min(new));
                accounting.spare.put(block, old);
                spare.as_ptr()
            }
            (Some(_), None) => realloc(block, layout(old), new),
        }
    };
    if allocated.is_null() {
        if new > old && accounting.may_fail() {
            accounting.exhausted.set(true);
            return ptr::null_mut();
        }
        // Abort, because the caller cannot handle a failure. Either the caller is Rust code, or the
        // block is shrinking, which Lua assumes to always succeed.
        handle_alloc_error(new_layout);
    }
    accounting.used.set(others + new);
    allocated.cast()
}
