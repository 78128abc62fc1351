//! The memory of a Lua state, which may run out.
//!
//! Lua can live with that: a script that wants more than there is ends with an error. The bridge to Lua would end the process
//! instead when the system has no more, so a state gets its memory from here. What comes from either can be given back to the
//! other: both ask the allocator of the program in the same way.
//!
//! Lua reports such an error by leaving everything that was called since the script began, which must not be functions of ours:
//! they would not be cleaned up. So a script is stopped while there is some memory left. What a function of ours needs comes
//! from that, and Lua hears of it as soon as it wants something itself.
#![allow(unsafe_code)]

use core::alloc::Layout;
use core::cell::Cell;
use core::ffi::c_void;
use core::hint::black_box;
use core::ptr;
use std::alloc::{alloc, dealloc, handle_alloc_error, realloc};
use std::rc::Rc;

use mlua::ffi::{self, lua_Alloc, lua_State};
use mlua::{FromLuaMulti, Function, IntoLuaMulti, Lua, Result};

use crate::stack::main_state;

/// So many bytes are to be left for others.
const LEFT: usize = 4 * 1024 * 1024;
/// Whether they are is looked at whenever a state has taken so much more.
const STEP: usize = 1024 * 1024;

/// Who wants memory.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Runner {
    Lua,
    /// A function of ours, through the bridge.
    Ours,
    /// One that uses the [stack](crate::stack) itself. Nothing would catch an error, whatever the limit is.
    Unguarded,
    /// The same, after it has got more than the limit allows.
    OverLimit,
}

thread_local! {
    static RUNNER: Cell<Runner> = const { Cell::new(Runner::Ours) };
}

/// Lua runs, or a function of ours does, until this is dropped.
pub(crate) struct Running(Runner);

impl Running {
    pub(crate) fn lua() -> Self {
        Self(RUNNER.replace(Runner::Lua))
    }

    pub(crate) fn ours() -> Self {
        Self(RUNNER.replace(Runner::Ours))
    }

    pub(crate) fn unguarded() -> Self {
        Self(RUNNER.replace(Runner::Unguarded))
    }
}

/// Whether the unguarded function that runs has got more than the limit allows. It has to fail by itself.
pub(crate) fn is_over_limit() -> bool {
    RUNNER.get() == Runner::OverLimit
}

impl Drop for Running {
    fn drop(&mut self) {
        RUNNER.set(self.0);
    }
}

/// A function of ours that Lua may call.
pub(crate) fn function<A, R>(
    lua: &Lua,
    called: impl Fn(&Lua, A) -> Result<R> + 'static,
) -> Result<Function>
where
    A: FromLuaMulti,
    R: IntoLuaMulti,
{
    lua.create_function(move |lua, arguments| {
        let _running = Running::ours();
        called(lua, arguments)
    })
}

/// The allocator of a Lua state. Dropping it restores the allocator of mlua, because a worker may
/// keep the state alive for longer.
#[derive(Debug)]
pub(crate) struct Memory {
    lua: Lua,
    /// The main thread of `lua`.
    state: *mut lua_State,
    books: Rc<Books>,
    /// The allocation function of mlua, and its user data.
    bridge: (lua_Alloc, *mut c_void),
}

/// All in bytes.
#[derive(Debug)]
struct Books {
    used: Cell<usize>,
    /// Zero: none. With one the bridge expects that memory may run out, and guards whatever may need some.
    limit: Cell<usize>,
    /// There was not enough.
    short: Cell<bool>,
    /// A function of ours took from what was to be left: Lua gets nothing more.
    over: Cell<bool>,
}

impl Memory {
    /// Takes over from the bridge.
    pub(crate) fn of(lua: &Lua) -> Result<Self> {
        let books = Rc::new(Books {
            used: Cell::new(lua.used_memory()),
            limit: Cell::new(0),
            short: Cell::new(false),
            over: Cell::new(false),
        });
        let (state, mut data) = (main_state(lua)?, ptr::null_mut());
        // SAFETY: `lua` keeps the state alive.
        let function = unsafe { ffi::lua_getallocf(state, &raw mut data) };
        let memory = Self {
            lua: lua.clone(),
            state,
            books,
            bridge: (function, data),
        };
        memory.take_over();
        Ok(memory)
    }

    fn take_over(&self) {
        let books = Rc::as_ptr(&self.books).cast_mut().cast();
        // SAFETY: `self.lua` keeps the state alive, and `drop` uninstalls `books` before they are
        // freed. Both allocators use the same layouts, so each can free the blocks of the other.
        unsafe { ffi::lua_setallocf(self.state, allocate, books) }
    }

    /// What the state has, in bytes.
    pub(crate) fn used(&self) -> usize {
        self.books.used.get()
    }

    /// Bounds the memory of the state; 0: no bound.
    pub(crate) fn limit(&self, bytes: usize) {
        self.give_back();
        // This fails only if the allocator of mlua is not installed.
        let _ = self.lua.set_memory_limit(bytes);
        self.books.limit.set(bytes);
        self.take_over();
    }

    /// Whether a script has met the end of the memory since this was asked last.
    pub(crate) fn was_short(&self) -> bool {
        self.books.over.set(false);
        self.books.short.take()
    }

    /// Restores the allocator of mlua.
    fn give_back(&self) {
        let (function, data) = self.bridge;
        // SAFETY: `self.lua` keeps the state and the user data of its allocator alive.
        unsafe { ffi::lua_setallocf(self.state, function, data) }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.give_back();
    }
}

impl Books {
    /// Whether Lua may be told that there is no memory.
    fn may_fail(&self) -> bool {
        match RUNNER.get() {
            Runner::Lua => true,
            Runner::Ours => self.limit.get() > 0,
            Runner::Unguarded | Runner::OverLimit => false,
        }
    }

    /// Whether Lua wants something although there is too little left.
    fn is_over(&self) -> bool {
        self.over.get() && RUNNER.get() == Runner::Lua
    }

    /// Whether a block may grow from `old` to `new` bytes while `others` are in use.
    fn allow(&self, others: usize, old: usize, new: usize) -> bool {
        let limit = self.limit.get();
        if limit > 0 && new > limit.saturating_sub(others) {
            if self.may_fail() {
                return false;
            }
            RUNNER.set(Runner::OverLimit);
            self.short.set(true);
        }
        if self.is_over() {
            return false;
        }
        if (others + new) / STEP == (others + old) / STEP || has_room(new - old + LEFT) {
            return true;
        }
        self.short.set(true);
        self.over.set(!self.may_fail());
        self.over.get()
    }
}

/// Whether there are so many bytes to be had at once.
pub(crate) fn has_room(bytes: usize) -> bool {
    let mut room = Vec::<u8>::new();
    let had = room.try_reserve_exact(bytes).is_ok();
    // A compiler may leave out an allocation whose result is not used, and assume that it succeeds.
    black_box(&room);
    had
}

/// What Lua calls for all its memory: it makes, resizes and (with a new size of zero) frees a block. A null pointer says that
/// there is no memory, which is an error of the script.
///
/// # Safety
/// `books` are those of [`Memory`], and `block` is of `old` bytes, or null.
unsafe extern "C" fn allocate(
    books: *mut c_void,
    block: *mut c_void,
    old: usize,
    new: usize,
) -> *mut c_void {
    // SAFETY: the caller passes the `Books` of a live `Memory`.
    let books = unsafe { &*books.cast_const().cast::<Books>() };
    let block = block.cast::<u8>();
    let old = if block.is_null() { 0 } else { old };
    let others = books.used.get().saturating_sub(old);
    // SAFETY: the alignment is a power of two. `old` is the size of a live block, and `new` is
    // checked against `isize::MAX` before it is used.
    let layout = |size| unsafe { Layout::from_size_align_unchecked(size, ffi::SYS_MIN_ALIGN) };
    if new == 0 {
        if !block.is_null() {
            // SAFETY: it was allocated with this layout, here or by the bridge.
            unsafe { dealloc(block, layout(old)) };
            books.used.set(others);
        }
        return ptr::null_mut();
    }
    if new > isize::MAX as usize - ffi::SYS_MIN_ALIGN {
        return ptr::null_mut();
    }
    if new > old && !books.allow(others, old, new) {
        return ptr::null_mut();
    }
    // SAFETY: the sizes are not zero, and the block has this layout.
    let made = unsafe {
        if block.is_null() {
            alloc(layout(new))
        } else {
            realloc(block, layout(old), new)
        }
    };
    if made.is_null() {
        if new > old && books.may_fail() {
            books.short.set(true);
            return ptr::null_mut();
        }
        // Lua relies on it that a block can become smaller, and we on it that our functions get what they need.
        handle_alloc_error(layout(new));
    }
    books.used.set(others + new);
    made.cast()
}
