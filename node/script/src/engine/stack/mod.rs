//! Direct access to the Lua stack, for arguments, command replies, return values and libraries.
//!
//! mlua creates a handle for every value, which takes longer than running a short script. This
//! module reads and creates values in place instead.
//!
//! Lua raises errors with `longjmp`, which must not cross Rust frames. These rules prevent that:
//!
//! - The allocator never fails while a [`Stack`] exists; see [`Running::unguarded`].
//! - No metamethod is called.
//! - Tables must stay below [`TABLE_LEN_MAX`] entries.
//! - A callback's error is raised only after its Rust code has returned.
#![allow(unsafe_code)]

mod library;
mod slots;
mod steps;

use core::cell::RefCell;
use core::ffi::c_int;
use core::ptr;
use std::rc::Rc;

use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, RegistryKey, Result};

use crate::engine::memory::Running;
pub(crate) use library::{Failure, Outcome, library_function};
use slots::read;
pub(crate) use steps::{STEPS_PER_CHECK, add_bytes, add_steps, counted_function, install_hook};

/// Lua raises an error when a table has more entries than this.
pub(crate) const TABLE_LEN_MAX: usize = 1 << 26;
/// The maximum number of values on the stack of a C function (`LUAI_MAXCSTACK`).
const STACK_LEN_MAX: c_int = 8000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Item<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    Text(&'a [u8]),
    /// A Lua light userdata (a raw pointer), given as its address. Scripts cannot create such
    /// values.
    LightUserData(usize),
    Table,
    Function,
    Thread,
    UserData,
}

impl Item<'_> {
    /// Returns the type name that Lua's `type` function would report.
    pub(crate) const fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::Text(_) => "string",
            Self::Table => "table",
            Self::Function => "function",
            Self::Thread => "thread",
            Self::LightUserData(_) | Self::UserData => "userdata",
        }
    }
}

/// A view of the top part of a Lua stack. The view covers either the values pushed after its
/// creation, or the arguments of a Rust callback.
///
/// Methods panic if the values that they need are missing.
pub(crate) struct Stack {
    /// The Lua state. The pointer is valid for as long as the `Stack` exists, because this module
    /// only lends a `Stack` to closures and never returns one.
    state: *mut lua_State,
    /// The number of values at the bottom of the Lua stack that this `Stack` does not cover.
    base: c_int,
    /// The number of values on the Lua stack. Every method keeps it up to date, which is faster than
    /// a call to `lua_gettop` for each check.
    top: c_int,
    /// The number of values for which the Lua stack is known to have room.
    capacity: c_int,
    _running: Running,
}

impl Stack {
    /// Returns a view of the arguments of the running C function.
    ///
    /// # Safety
    /// Lua must just have called that function with `state`.
    #[inline]
    unsafe fn of_arguments(state: *mut lua_State) -> Self {
        // SAFETY: the Lua state is valid.
        let top = unsafe { slots::top(state) };
        Self {
            state,
            base: 0,
            top,
            capacity: top + ffi::LUA_MINSTACK,
            _running: Running::unguarded(),
        }
    }

    #[inline]
    fn top(&self) -> c_int {
        debug_assert_eq!(self.top, self.read_top());
        self.top
    }

    fn read_top(&self) -> c_int {
        // SAFETY: the Lua state is valid.
        unsafe { slots::top(self.state) }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        usize::try_from(self.top() - self.base).unwrap_or(0)
    }

    /// Iterates over the values in this `Stack`, from bottom to top.
    pub(crate) fn items(&self) -> impl ExactSizeIterator<Item = Item<'_>> + DoubleEndedIterator {
        self.items_from(0)
    }

    /// Like [`Self::items`], without the first `skip` values.
    pub(crate) fn items_from(
        &self,
        skip: usize,
    ) -> impl ExactSizeIterator<Item = Item<'_>> + DoubleEndedIterator {
        let first = self.base + 1 + skip.min(self.len()) as c_int;
        // SAFETY: every index is on the stack, and removing a value requires `&mut self`.
        (first..self.top() + 1).map(|index| unsafe { read(self.state, index) })
    }

    /// Returns the value at the zero-based `position` from the bottom of this `Stack`.
    #[inline(always)]
    pub(crate) fn get(&self, position: usize) -> Option<Item<'_>> {
        let index = || self.base + 1 + position as c_int;
        // SAFETY: the index is on the stack, and removing a value requires `&mut self`.
        (position < self.len()).then(|| unsafe { read(self.state, index()) })
    }

    #[inline]
    fn truncate(&mut self, top: c_int) {
        assert!((self.base..=self.top()).contains(&top));
        self.top = top;
        // SAFETY: the new top is not negative and not above the current one.
        unsafe { slots::truncate(self.state, top) }
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        self.truncate(self.base);
    }

    #[inline]
    pub(crate) fn pop(&mut self) {
        self.truncate(self.top() - 1);
    }

    /// Returns whether `count` more values can be pushed. Lua limits a Rust function to
    /// [`STACK_LEN_MAX`] values, including its arguments.
    #[inline]
    pub(crate) fn has_room(&mut self, count: u8) -> bool {
        let wanted = self.top() + c_int::from(count);
        if wanted <= self.capacity.min(STACK_LEN_MAX) {
            return true;
        }
        // SAFETY: the Lua state is valid, and growing its stack cannot raise an error here.
        let has_room = unsafe { ffi::lua_checkstack(self.state, count.into()) } != 0;
        if has_room {
            self.capacity = wanted;
        }
        has_room
    }

    /// Makes room for one more value and counts it. The caller must push that value onto the
    /// returned Lua state.
    #[inline]
    fn with_room(&mut self) -> *mut lua_State {
        assert!(self.has_room(1), "Lua's stack is full");
        self.top += 1;
        self.state
    }

    /// Asserts that there is a table directly below the top `values` values of the Lua stack, and
    /// returns the Lua state.
    #[inline]
    fn with_table_below(&mut self, values: u8) -> *mut lua_State {
        let index = self.top() - c_int::from(values);
        assert!(index > self.base);
        // SAFETY: the index is on the stack.
        let item = unsafe { read(self.state, index) };
        assert!(matches!(item, Item::Table));
        self.state
    }

    pub(crate) fn push_nil(&mut self) {
        // SAFETY: there is room for the value.
        unsafe { ffi::lua_pushnil(self.with_room()) }
    }

    pub(crate) fn push_boolean(&mut self, value: bool) {
        // SAFETY: there is room for the value.
        unsafe { ffi::lua_pushboolean(self.with_room(), value.into()) }
    }

    #[inline]
    pub(crate) fn push_number(&mut self, number: f64) {
        // SAFETY: there is room for the value.
        unsafe { slots::push_number(self.with_room(), number) }
    }

    #[inline]
    pub(crate) fn push_text(&mut self, text: &[u8]) {
        // SAFETY: there is room for the value. Lua copies the bytes, and cannot fail to allocate.
        unsafe { ffi::lua_pushlstring_(self.with_room(), text.as_ptr().cast(), text.len()) }
    }

    /// Pushes an empty table with capacity for `elements` array elements and `fields` other keys.
    #[inline]
    pub(crate) fn push_table(&mut self, elements: usize, fields: u8) {
        let elements = c_int::try_from(elements).unwrap_or(0);
        // SAFETY: `with_room` reserves a stack slot for the table. Lua raises no out-of-memory
        // error, because allocations never fail while a `Stack` exists.
        unsafe { ffi::lua_createtable(self.with_room(), elements, fields.into()) }
    }

    #[inline]
    pub(crate) fn push_registry(&mut self, key: &RegistryKey) {
        // SAFETY: there is room for the value, and any index of the registry table may be read.
        unsafe { ffi::lua_rawgeti_(self.with_room(), ffi::LUA_REGISTRYINDEX, key.id()) }
    }

    /// Pops the top value and stores it at the 1-based index `position` of the table below it. The
    /// index must be below [`TABLE_LEN_MAX`].
    #[inline]
    pub(crate) fn set_element(&mut self, position: usize) {
        let position = c_int::try_from(position).unwrap_or(c_int::MAX);
        // SAFETY: a table is below the value, and every integer is a valid key.
        unsafe { ffi::lua_rawseti_(self.with_table_below(1), -2, position) };
        self.top -= 1;
    }

    /// Pops the top value and stores it under the key `name` in the table below it.
    pub(crate) fn set_field(&mut self, name: &str) {
        self.push_text(name.as_bytes());
        let state = self.with_table_below(2);
        // SAFETY: the stack ends with a table, the value and the name. `lua_insert` swaps the last
        // two into the order that `lua_rawset` expects. A string is a valid table key.
        unsafe {
            ffi::lua_insert(state, -2);
            ffi::lua_rawset(state, -3);
        }
        self.top -= 2;
    }

    /// Pushes the field `name` of the table on top of the stack. Unless that field is an array with
    /// room for exactly `len` elements and nothing else, first replaces it with a new such array.
    pub(crate) fn push_array_field(&mut self, name: &str, len: usize) {
        self.push_text(name.as_bytes());
        // SAFETY: a table is below the key, which the value replaces.
        let fits = unsafe {
            ffi::lua_rawget_(self.with_table_below(1), -2);
            slots::is_plain_array(self.state, self.top, len)
        };
        if !fits {
            self.pop();
            self.push_table(len, 0);
            let array = self.len() - 1;
            self.push_copy(array - 1);
            self.push_copy(array);
            self.set_field(name);
            self.pop();
        }
    }

    /// Performs `table[key] = value`, where the stack ends with the table, the key and the value.
    /// Pops the key and the value.
    ///
    /// Stores nothing if the key is nil or NaN. The table must have fewer than [`TABLE_LEN_MAX`]
    /// entries.
    pub(crate) fn set_pair(&mut self) {
        let state = self.with_table_below(2);
        let key = self.get(self.len() - 2);
        if key == Some(Item::Nil) || matches!(key, Some(Item::Number(key)) if key.is_nan()) {
            return self.truncate(self.top() - 2);
        }
        // SAFETY: a table is below the pair, and the key is valid.
        unsafe { ffi::lua_rawset(state, -3) };
        self.top -= 2;
    }

    /// Moves the top value into the registry, replacing the value of `key`.
    pub(crate) fn keep(&mut self, key: &RegistryKey) {
        assert!(self.len() > 0 && key.id() > 0);
        // SAFETY: the assertion above ensures that the stack has a value to pop, and that `key`
        // owns a registry slot.
        unsafe { ffi::lua_rawseti_(self.state, ffi::LUA_REGISTRYINDEX, key.id()) };
        self.top -= 1;
    }

    /// Pops a table and makes it the environment of the function below it.
    pub(crate) fn set_environment(&mut self) {
        assert!(self.len() > 1);
        // SAFETY: the top value is a table. `lua_setfenv` accepts a value of any type below it.
        unsafe { ffi::lua_setfenv(self.with_table_below(0), -2) };
        self.top -= 1;
    }

    /// Calls a function. This `Stack` holds the error handler, the function and its arguments. On
    /// success, returns `true` and leaves the result on the stack. On error, returns `false` and
    /// leaves the handler's result.
    pub(crate) fn call_with_handler(&mut self) -> bool {
        let (handler, arguments) = (self.base + 1, self.top() - self.base - 2);
        assert!(arguments >= 0);
        self.top -= arguments;
        let _running = Running::lua();
        // SAFETY: all values exist, the result replaces the callee, and errors are caught.
        unsafe { ffi::lua_pcall(self.state, arguments, 1, handler) == ffi::LUA_OK }
    }

    /// Calls the function at the bottom of this `Stack`, with all values above it as arguments.
    ///
    /// On success, returns `true` and leaves `results` return values on the stack. On error,
    /// returns `false` and leaves the error value.
    pub(crate) fn call(&mut self, results: u8) -> bool {
        let arguments = self.top() - self.base - 1;
        assert!(arguments >= results.into());
        let _running = Running::lua();
        // SAFETY: the assertion above ensures that the function is on the stack, and that the
        // results need no more slots than the arguments. `lua_pcall` catches Lua errors.
        let status = unsafe { ffi::lua_pcall(self.state, arguments, results.into(), 0) };
        self.top = self.read_top();
        status == ffi::LUA_OK
    }
}

/// Returns the main thread of an idle Lua state. The pointer is valid for as long as `lua` is.
pub(crate) fn main_state(lua: &Lua) -> Result<*mut lua_State> {
    let mut state = ptr::null_mut();
    // SAFETY: the closure only copies the pointer.
    unsafe { lua.exec_raw::<()>((), |main| state = main)? };
    Ok(state)
}

/// The stack of the main Lua thread, on which scripts start.
#[derive(Debug)]
pub(crate) struct MainStack {
    state: *mut lua_State,
    /// Keeps `state` alive.
    _lua: Lua,
}

impl MainStack {
    pub(crate) fn of(lua: &Lua) -> Result<Self> {
        Ok(Self {
            state: main_state(lua)?,
            _lua: lua.clone(),
        })
    }

    /// Calls `work` with the stack, then pops all values that it left there.
    pub(crate) fn with<R>(&self, work: impl FnOnce(&mut Stack) -> R) -> R {
        // SAFETY: `self._lua` keeps the state alive.
        let top = unsafe { slots::top(self.state) };
        let mut stack = Stack {
            state: self.state,
            base: top,
            top,
            capacity: top,
            _running: Running::unguarded(),
        };
        // One check is faster than one for each of the values that start a script.
        stack.has_room(8);
        let result = work(&mut stack);
        stack.clear();
        result
    }
}

/// The error that a Rust callback returns in order to raise a Lua error. The callback leaves the
/// error value on top of the Lua stack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raise;

/// The Rust side of a [`ScopedFunction`].
pub(crate) trait Scoped {
    /// Handles a call from Lua. Reads the arguments from the stack, and leaves the result on top.
    fn call(&mut self, stack: &mut Stack) -> core::result::Result<(), Raise>;

    /// Handles [`ScopedFunction::check`].
    fn check(&mut self);
}

type Callback<'a> = RefCell<&'a mut dyn Scoped>;

/// A Lua function created by [`scoped_function`].
#[derive(Debug)]
pub(crate) struct ScopedFunction {
    pub(crate) key: RegistryKey,
    /// The userdata block with the pointer to the callback, which `key` keeps alive.
    block: *mut *mut (),
    /// Keeps the registry alive.
    _lua: Lua,
}

impl ScopedFunction {
    /// Calls [`Scoped::check`] without using Lua, unless the callback is running or out of scope.
    pub(crate) fn check(&self) {
        // SAFETY: the block is alive, and holds either null or a pointer to a live callback.
        let callback = unsafe { self.block.cast::<*const Callback<'_>>().read().as_ref() };
        if let Some(mut callback) = callback.and_then(|callback| callback.try_borrow_mut().ok()) {
            callback.check();
        }
    }
}

/// Exposes `callback` as a Lua function until `run` returns. Later calls raise a Lua error.
pub(crate) fn scoped_function<R>(
    lua: &Lua,
    callback: &mut dyn Scoped,
    run: impl FnOnce(&Rc<ScopedFunction>) -> R,
) -> Result<R> {
    let callback: Callback<'_> = RefCell::new(callback);
    let address = ptr::from_ref(&callback).cast_mut().cast();
    // The Lua function reaches `callback` through a pointer in a Lua userdata block. To disable the
    // function later, `RevokeGuard` only has to set that pointer to null, which allocates nothing
    // and cannot fail.
    let mut block = ptr::null_mut();
    // SAFETY: mlua runs the closure in protected mode, and the block has the size of a pointer.
    // `RevokeGuard` clears the block before `callback` goes out of scope.
    let function: Function = unsafe {
        lua.exec_raw((), |state| {
            block = ffi::lua_newuserdata(state, size_of::<*mut ()>()).cast::<*mut ()>();
            block.write(address);
            ffi::lua_pushcclosure(state, enter, 1);
        })?
    };
    let function = Rc::new(ScopedFunction {
        key: lua.create_registry_value(function)?,
        block,
        _lua: lua.clone(),
    });
    let _guard = RevokeGuard(block);
    Ok(run(&function))
}

/// A guard that disables the Lua function created by [`scoped_function`]. Dropping the guard, even
/// during a panic, clears the function's pointer to its Rust callback. The guard must be dropped
/// before the function.
struct RevokeGuard(*mut *mut ());

impl Drop for RevokeGuard {
    fn drop(&mut self) {
        // SAFETY: the pointer refers to the userdata block of the Lua closure. The closure keeps
        // that block alive and outlives this guard.
        unsafe { self.0.write(ptr::null_mut()) }
    }
}

/// The C entry point of a Lua function created by [`scoped_function`]. A panic in the callback
/// aborts the process, because it must not unwind through Lua.
///
/// # Safety
/// The first upvalue must be the block created by [`scoped_function`].
unsafe extern "C-unwind" fn enter(state: *mut lua_State) -> c_int {
    unsafe extern "C" fn run(state: *mut lua_State) -> bool {
        // SAFETY: the first upvalue is the userdata block from `scoped_function`. The block holds
        // either null or a pointer to a live callback.
        let callback = unsafe {
            let block = ffi::lua_touserdata(state, ffi::lua_upvalueindex(1));
            block.cast::<*const Callback<'_>>().read().as_ref()
        };
        // SAFETY: Lua has just called `enter` with this state.
        let stack = &mut unsafe { Stack::of_arguments(state) };
        let Some(mut callback) = callback.and_then(|callback| callback.try_borrow_mut().ok())
        else {
            stack.clear();
            stack.push_text(b"redis.call can only be called inside a script invocation");
            return false;
        };
        let result = callback.call(stack);
        assert!(stack.len() > 0);
        result.is_ok()
    }
    // SAFETY: `run` has the same safety requirement as this function. `run` leaves the result or
    // the error value on top of the stack. `lua_error` leaves this frame with `longjmp`, which is
    // sound because the frame owns nothing to drop.
    unsafe { if run(state) { 1 } else { ffi::lua_error(state) } }
}
