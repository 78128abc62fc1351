//! Counts the work of a script, and interrupts the script at regular intervals.
//!
//! `lua/shoal_steps.h` defines a *step*, and counts those of Lua's own code. This module counts
//! those of Rust code. Every [`STEPS_PER_CHECK`] steps, the host can pause or kill the script.

use core::ffi::c_int;
use core::ptr;
use std::rc::Rc;

use mlua::ffi::{self, lua_Debug, lua_State};
use mlua::{Function, IntoLuaMulti, Lua, MultiValue, Result, Value};

use super::{Failure, MainStack, Outcome, Stack, slots};
use crate::engine::memory::{Running, function};
use crate::engine::raise::with_code;
use crate::engine::vm::Shared;

/// The steps between two calls of [`Shared::check`]. A call takes as long as about 20 steps.
pub(crate) const STEPS_PER_CHECK: usize = 5_000;
const BYTES_PER_STEP: usize = 64;
/// Shorter strings are covered by the step of the instruction that uses them.
const BYTES_MIN: usize = 256;

/// The address of this value is the registry key of the pointer to [`Shared`].
static SHARED: u8 = 0;

/// Installs the count hook, which calls [`Shared::check`].
///
/// The hook neither allocates nor calls a Lua function, as those of mlua do. Either can fail if a
/// script has used up its memory or its stack, and the script could catch that error forever.
pub(crate) fn install_hook(lua: &Lua, shared: &Rc<Shared>) -> Result<()> {
    lua.set_app_data(Rc::clone(shared));
    // SAFETY: mlua runs the closure in protected mode on the main thread, with room on the stack.
    // The application data keeps `shared` alive for as long as the Lua state.
    unsafe {
        lua.exec_raw((), |state| {
            ffi::lua_pushlightuserdata(state, ptr::from_ref(&SHARED).cast_mut().cast());
            ffi::lua_pushlightuserdata(state, Rc::as_ptr(shared).cast_mut().cast());
            ffi::lua_rawset(state, ffi::LUA_REGISTRYINDEX);
            let steps = STEPS_PER_CHECK as c_int;
            ffi::lua_sethook(state, Some(hook), ffi::LUA_MASKCOUNT, steps);
        })
    }
}

/// Like [`function`], and counts the bytes of the string arguments. That is slow for short strings.
pub(crate) fn counted_function<R: IntoLuaMulti>(
    lua: &Lua,
    callback: impl Fn(&Lua, MultiValue) -> Result<R> + 'static,
) -> Result<Function> {
    function(lua, move |lua, args: MultiValue| {
        let strings = args.iter().filter_map(Value::as_string);
        add_bytes(lua, strings.map(|text| text.as_bytes().len()).sum())?;
        callback(lua, args)
    })
}

/// Counts the work of a callback of mlua. If a check is due, the next instruction performs it.
pub(crate) fn add_steps(lua: &Lua, steps: usize) -> Result<()> {
    // SAFETY: mlua passes the running thread.
    unsafe { lua.exec_raw((), |state| _ = add(state, steps)) }
}

/// Like [`add_steps`], for the work of reading or copying `len` bytes.
#[inline]
pub(crate) fn add_bytes(lua: &Lua, len: usize) -> Result<()> {
    // Counting takes a protected call here, which would dominate the work on a few hundred bytes.
    if len < 16 * BYTES_MIN {
        return Ok(());
    }
    add_steps(lua, len / BYTES_PER_STEP)
}

impl Stack {
    /// Counts work. If a check is due, the next instruction performs it.
    #[inline]
    pub(crate) fn add_steps(&self, steps: usize) {
        // SAFETY: the Lua state is valid.
        unsafe { add(self.state, steps) };
    }

    /// Like [`Self::add_steps`], for the work of reading or copying `len` bytes.
    #[inline]
    pub(crate) fn add_bytes(&self, len: usize) {
        if len >= BYTES_MIN {
            self.add_steps(len / BYTES_PER_STEP);
        }
    }

    /// Counts work, and performs a check if one is due. Fails if the script is killed.
    #[inline]
    pub(crate) fn take_steps(&mut self, steps: usize) -> Outcome {
        // SAFETY: the Lua state is valid.
        if unsafe { add(self.state, steps) } && self.has_room(1) {
            // SAFETY: there is room for a value.
            if let Some(text) = unsafe { check(self.state) } {
                return Err(Failure::Plain(text));
            }
        }
        Ok(())
    }
}

impl MainStack {
    /// See [`Stack::take_steps`].
    pub(crate) fn take_steps(&self, steps: usize) -> Outcome {
        self.with(|stack| stack.take_steps(steps))
    }
}

/// Counts steps, and returns whether a check is due.
///
/// # Safety
/// The Lua state must be valid.
#[inline]
unsafe fn add(state: *mut lua_State, steps: usize) -> bool {
    // SAFETY: the Lua state is valid, and only this thread uses it.
    let left = unsafe { &mut *slots::hook_count(state) };
    let is_due = steps >= *left as usize;
    *left = if is_due { 1 } else { *left - steps as c_int };
    is_due
}

/// Restarts the count and calls [`Shared::check`].
///
/// # Safety
/// The Lua state must be valid, and have room for a value.
#[cold]
unsafe fn check(state: *mut lua_State) -> Option<&'static str> {
    // SAFETY: a raw lookup cannot fail. The entry is missing, or points to a live `Shared`.
    let shared = unsafe {
        slots::hook_count(state).write(STEPS_PER_CHECK as c_int);
        ffi::lua_pushlightuserdata(state, ptr::from_ref(&SHARED).cast_mut().cast());
        ffi::lua_rawget_(state, ffi::LUA_REGISTRYINDEX);
        let shared = ffi::lua_touserdata(state, -1);
        slots::truncate(state, slots::top(state) - 1);
        shared.cast::<Shared>().as_ref()?
    };
    // A pause changes the allocator's mode, which this guard restores.
    let _running = Running::unguarded();
    shared.check()
}

/// The count hook. A panic aborts the process, because it must not unwind through Lua.
///
/// # Safety
/// Only Lua may call this function.
unsafe extern "C-unwind" fn hook(state: *mut lua_State, _: *mut lua_Debug) {
    /// Returns `true` if the script is killed, and then pushes its error.
    unsafe extern "C" fn run(state: *mut lua_State) -> bool {
        // SAFETY: Lua gives a hook room for 20 values.
        let Some(text) = (unsafe { check(state) }) else {
            return false;
        };
        let text = with_code(text.as_bytes());
        let _running = Running::unguarded();
        // SAFETY: there is room, and allocations cannot fail. A `Stack` would not do, because a Lua
        // function can have more values than it supports.
        unsafe {
            ffi::lua_createtable(state, 0, 1);
            ffi::lua_pushlstring_(state, text.as_ptr().cast(), text.len());
            ffi::lua_setfield(state, -2, c"err".as_ptr());
        }
        true
    }
    // SAFETY: `lua_error` leaves this frame with `longjmp`, which is sound because the frame owns
    // nothing to drop.
    unsafe {
        if run(state) {
            ffi::lua_error(state);
        }
    }
}
