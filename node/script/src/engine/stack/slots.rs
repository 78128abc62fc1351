//! Inlinable forms of the simplest functions of Lua's API, whose calls cost more than their work.
//!
//! The types repeat the layouts in `lobject.h` and `lstate.h` of Lua 5.1, which `build.rs` compiles.
//! Debug builds compare the results with those of the API.
//!
//! # Safety
//! Every function needs a valid Lua state. An `index` must be positive and on its stack.

use core::ffi::{c_int, c_uint, c_void};
use core::slice;

use mlua::ffi::{self, lua_State};

use super::Item;

/// A `lua_State`, up to the count of its hook.
#[repr(C)]
struct Thread {
    _next: *mut c_void,
    _tags: [u8; 3],
    /// The first free slot.
    top: *mut Slot,
    /// The slot with index 1.
    base: *mut Slot,
    _pointers: [*mut c_void; 7],
    _sizes: [c_int; 2],
    _nested_calls: [u16; 2],
    _hook_flags: [u8; 2],
    hook_interval: c_int,
    /// The number of steps until the count hook is called.
    hook_count: c_int,
}

/// A `TValue`.
#[repr(C)]
struct Slot {
    value: Payload,
    kind: c_int,
}

#[repr(C)]
union Payload {
    boolean: c_int,
    number: f64,
    pointer: *mut c_void,
    text: *const TextHeader,
    table: *const Table,
}

#[repr(C)]
struct Table {
    _next: *mut c_void,
    _tags: [u8; 3],
    /// The base-2 logarithm of the number of hash nodes. A table without any points to an empty one.
    nodes_log: u8,
    metatable: *const Self,
    _array: *mut Slot,
    /// The value of the first hash node.
    node: *const Slot,
    _links: [*mut c_void; 2],
    array_len: c_int,
}

/// A `TString`, which the bytes follow.
#[repr(C)]
struct TextHeader {
    _align: [f64; 0],
    _next: *mut c_void,
    _tags: [u8; 3],
    _hash: c_uint,
    len: usize,
}

/// Returns the number of values on the stack.
#[inline(always)]
pub(super) unsafe fn top(state: *mut lua_State) -> c_int {
    let thread = state.cast::<Thread>();
    // SAFETY: both slots belong to the stack.
    unsafe {
        let top = (*thread).top.offset_from((*thread).base) as c_int;
        debug_assert_eq!(top, ffi::lua_gettop(state));
        top
    }
}

/// Returns the location of the number of steps until the count hook is called.
#[inline(always)]
pub(super) unsafe fn hook_count(state: *mut lua_State) -> *mut c_int {
    let thread = state.cast::<Thread>();
    // SAFETY: both fields belong to the state.
    unsafe {
        debug_assert_eq!((*thread).hook_interval, ffi::lua_gethookcount(state));
        &raw mut (*thread).hook_count
    }
}

/// Removes all but `len` values. The stack must have at least that many.
#[inline(always)]
pub(super) unsafe fn truncate(state: *mut lua_State, len: c_int) {
    let thread = state.cast::<Thread>();
    // SAFETY: the slot belongs to the stack.
    unsafe { (*thread).top = (*thread).base.offset(len as isize) }
}

/// Pushes a number. The stack must have room for it.
#[inline(always)]
pub(super) unsafe fn push_number(state: *mut lua_State, number: f64) {
    let (thread, value, kind) = (state.cast::<Thread>(), Payload { number }, ffi::LUA_TNUMBER);
    // SAFETY: the free slot belongs to the stack.
    unsafe {
        let free = (*thread).top;
        free.write(Slot { value, kind });
        (*thread).top = free.add(1);
    }
}

/// Reads the value at `index`, which must stay on the stack for `'a`.
#[inline(always)]
pub(super) unsafe fn read<'a>(state: *mut lua_State, index: c_int) -> Item<'a> {
    // SAFETY: each access matches the type of the value. A string stays alive while it is on the
    // stack.
    unsafe {
        let slot = (*state.cast::<Thread>()).base.offset(index as isize - 1);
        debug_assert_eq!((*slot).kind, ffi::lua_type(state, index));
        match (*slot).kind {
            ffi::LUA_TNIL => Item::Nil,
            ffi::LUA_TBOOLEAN => Item::Boolean((*slot).value.boolean != 0),
            ffi::LUA_TNUMBER => Item::Number((*slot).value.number),
            ffi::LUA_TSTRING => {
                let header = (*slot).value.text;
                debug_assert_eq!(header.add(1).cast(), ffi::lua_tostring(state, index));
                debug_assert_eq!((*header).len, ffi::lua_objlen(state, index));
                Item::Text(slice::from_raw_parts(header.add(1).cast(), (*header).len))
            }
            ffi::LUA_TLIGHTUSERDATA => Item::LightUserData((*slot).value.pointer.addr()),
            ffi::LUA_TTABLE => Item::Table,
            ffi::LUA_TFUNCTION => Item::Function,
            ffi::LUA_TTHREAD => Item::Thread,
            _ => Item::UserData,
        }
    }
}

/// Returns whether the value at `index` is a table with exactly `len` array slots, no other
/// entries and no metatable.
#[inline]
pub(super) unsafe fn is_plain_array(state: *mut lua_State, index: c_int, len: usize) -> bool {
    // SAFETY: the value is accessed only if it is a table, which always points to a node.
    unsafe {
        let slot = (*state.cast::<Thread>()).base.offset(index as isize - 1);
        (*slot).kind == ffi::LUA_TTABLE && {
            let table = (*slot).value.table;
            usize::try_from((*table).array_len) == Ok(len)
                && (*table).metatable.is_null()
                && (*table).nodes_log == 0
                && (*(*table).node).kind == ffi::LUA_TNIL
        }
    }
}
