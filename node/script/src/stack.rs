//! Lua's stack, for what every script does: it gets its arguments, calls commands, and returns a value.
//!
//! The bridge to Lua makes a handle of each value that passes, and for a short script that takes longer than Lua does. Here values
//! are read and made where they lie. No error of Lua may leave through functions of ours, so no allocation fails meanwhile
//! ([`Running::unguarded`]), no metamethod is called, and an error of ours is raised when they have returned.
#![allow(unsafe_code)]

use core::cell::RefCell;
use core::ffi::c_int;
use core::{ptr, slice};

use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, RegistryKey, Result};

use crate::memory::Running;

/// Lua raises an error when a table has more entries than this.
pub(crate) const TABLE_LEN_MAX: usize = 1 << 26;

/// A value on the stack.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Item<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    Text(&'a [u8]),
    /// A light userdata, which no script can make.
    Word(usize),
    Other,
}

/// The top of a stack: what was pushed since this was made, or the arguments of a function of ours.
///
/// A method panics if it does not find there what it needs.
pub(crate) struct Stack {
    state: *mut lua_State,
    /// How many values lie below.
    base: c_int,
    _running: Running,
}

// SAFETY, for all calls below: `state` is alive and belongs to this thread for as long as a `Stack` is lent, each index lies
// between `base` and the top, and there is room for each push. None of them raises an error, for the reasons in the module's text.
impl Stack {
    pub(crate) fn len(&self) -> usize {
        usize::try_from(unsafe { ffi::lua_gettop(self.state) } - self.base).unwrap_or(0)
    }

    /// The values, from the lowest on.
    pub(crate) fn items(&self) -> impl ExactSizeIterator<Item = Item<'_>> + DoubleEndedIterator {
        (self.base + 1..unsafe { ffi::lua_gettop(self.state) } + 1).map(|index| self.item(index))
    }

    /// A text stays where it is as long as the stack is not changed.
    fn item(&self, index: c_int) -> Item<'_> {
        let state = self.state;
        match unsafe { ffi::lua_type(state, index) } {
            ffi::LUA_TNIL => Item::Nil,
            ffi::LUA_TBOOLEAN => Item::Boolean(unsafe { ffi::lua_toboolean(state, index) } != 0),
            ffi::LUA_TNUMBER => Item::Number(unsafe { ffi::lua_tonumber(state, index) }),
            ffi::LUA_TSTRING => {
                let mut len = 0;
                let text = unsafe { ffi::lua_tolstring(state, index, &raw mut len) };
                Item::Text(unsafe { slice::from_raw_parts(text.cast(), len) })
            }
            ffi::LUA_TLIGHTUSERDATA => {
                Item::Word(unsafe { ffi::lua_touserdata(state, index) }.addr())
            }
            _ => Item::Other,
        }
    }

    pub(crate) fn clear(&mut self) {
        unsafe { ffi::lua_settop(self.state, self.base) }
    }

    pub(crate) fn pop(&mut self) {
        assert!(self.len() > 0);
        unsafe { ffi::lua_pop(self.state, 1) }
    }

    /// The state, with room for one more value.
    fn with_room(&mut self) -> *mut lua_State {
        assert!(
            unsafe { ffi::lua_checkstack(self.state, 1) } != 0,
            "Lua's stack is full"
        );
        self.state
    }

    /// The state, with a table below so many values.
    fn with_table_below(&mut self, values: c_int) -> *mut lua_State {
        let index = unsafe { ffi::lua_gettop(self.state) } - values;
        assert!(
            index > self.base && unsafe { ffi::lua_type(self.state, index) } == ffi::LUA_TTABLE
        );
        self.state
    }

    pub(crate) fn push_nil(&mut self) {
        unsafe { ffi::lua_pushnil(self.with_room()) }
    }

    pub(crate) fn push_boolean(&mut self, value: bool) {
        unsafe { ffi::lua_pushboolean(self.with_room(), value.into()) }
    }

    pub(crate) fn push_number(&mut self, number: f64) {
        unsafe { ffi::lua_pushnumber(self.with_room(), number) }
    }

    pub(crate) fn push_text(&mut self, text: &[u8]) {
        unsafe { ffi::lua_pushlstring_(self.with_room(), text.as_ptr().cast(), text.len()) }
    }

    /// An empty table with room for so many elements and fields.
    pub(crate) fn push_table(&mut self, elements: usize, fields: u8) {
        let elements = c_int::try_from(elements).unwrap_or(0);
        unsafe { ffi::lua_createtable(self.with_room(), elements, fields.into()) }
    }

    pub(crate) fn push_kept(&mut self, key: &RegistryKey) {
        unsafe { ffi::lua_rawgeti_(self.with_room(), ffi::LUA_REGISTRYINDEX, key.id()) }
    }

    /// Moves the top value into the table below it, which was made with room for it. The first position is 1.
    pub(crate) fn set_element(&mut self, position: usize) {
        let position = c_int::try_from(position).unwrap_or(c_int::MAX);
        unsafe { ffi::lua_rawseti_(self.with_table_below(1), -2, position) }
    }

    /// Moves the top value into the table below it.
    pub(crate) fn set_field(&mut self, name: &str) {
        self.push_text(name.as_bytes());
        unsafe { ffi::lua_insert(self.with_table_below(2), -2) };
        self.set_pair();
    }

    /// Moves a key and the value above it into the table below them, which has fewer than [`TABLE_LEN_MAX`] entries. They are
    /// dropped if no table can have that key.
    pub(crate) fn set_pair(&mut self) {
        let state = self.with_table_below(2);
        match self.item(-2) {
            Item::Nil => unsafe { ffi::lua_pop(state, 2) },
            Item::Number(number) if number.is_nan() => unsafe { ffi::lua_pop(state, 2) },
            _ => unsafe { ffi::lua_rawset(state, -3) },
        }
    }

    /// Moves the top value to where the bridge finds it, in place of what was there.
    pub(crate) fn keep(&mut self, key: &RegistryKey) {
        assert!(self.len() > 0 && key.id() > 0);
        unsafe { ffi::lua_rawseti_(self.state, ffi::LUA_REGISTRYINDEX, key.id()) }
    }

    /// Moves the top value, a table, into the function below it as its environment.
    pub(crate) fn set_environment(&mut self) {
        assert!(self.len() > 1 && unsafe { ffi::lua_type(self.state, -1) } == ffi::LUA_TTABLE);
        unsafe { ffi::lua_setfenv(self.state, -2) };
    }

    /// Calls the top value, with the one below it as the handler of errors. Then there is its result or, with false, what the
    /// handler has made of its error.
    pub(crate) fn call_with_handler(&mut self) -> bool {
        assert!(self.len() > 1);
        let _running = Running::lua();
        unsafe { ffi::lua_pcall(self.state, 0, 1, -2) == ffi::LUA_OK }
    }

    /// Calls the lowest value with the others. Then there are so many results or, with false, an error.
    pub(crate) fn call(&mut self, results: u8) -> bool {
        let arguments = unsafe { ffi::lua_gettop(self.state) } - self.base - 1;
        assert!(arguments >= results.into());
        let _running = Running::lua();
        unsafe { ffi::lua_pcall(self.state, arguments, results.into(), 0) == ffi::LUA_OK }
    }
}

/// The stack on which scripts begin.
#[derive(Debug)]
pub(crate) struct MainStack {
    state: *mut lua_State,
    /// Keeps it alive.
    _lua: Lua,
}

impl MainStack {
    /// That of a state in which nothing runs.
    pub(crate) fn of(lua: &Lua) -> Result<Self> {
        let mut state = ptr::null_mut();
        // SAFETY: nothing is done with it.
        unsafe { lua.exec_raw::<()>((), |main| state = main)? };
        Ok(Self {
            state,
            _lua: lua.clone(),
        })
    }

    /// Lends it, and leaves it as it was.
    pub(crate) fn with<R>(&self, work: impl FnOnce(&mut Stack) -> R) -> R {
        let mut stack = Stack {
            state: self.state,
            // SAFETY: the state is alive.
            base: unsafe { ffi::lua_gettop(self.state) },
            _running: Running::unguarded(),
        };
        let result = work(&mut stack);
        stack.clear();
        result
    }
}

/// The top value of the stack is to be raised as an error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raise;

/// A function of ours. It finds its arguments on the stack, and leaves its result on top.
type Called<'a> = RefCell<&'a mut dyn FnMut(&mut Stack) -> core::result::Result<(), Raise>>;

/// Lets Lua call a function of ours for as long as `run` takes. A script that keeps it for longer gets an error.
pub(crate) fn lend_function<R>(
    lua: &Lua,
    called: &mut dyn FnMut(&mut Stack) -> core::result::Result<(), Raise>,
    run: impl FnOnce(&Function) -> R,
) -> Result<R> {
    let called: Called<'_> = RefCell::new(called);
    let address = ptr::from_ref(&called).cast_mut().cast();
    // The closure points to a block that points to the function: the block can be changed without memory, so without failing.
    let mut block = ptr::null_mut();
    // SAFETY: the bridge guards these calls. The block has the size of a pointer.
    let function: Function = unsafe {
        lua.exec_raw((), |state| {
            block = ffi::lua_newuserdata(state, size_of::<*mut ()>()).cast::<*mut ()>();
            block.write(address);
            ffi::lua_pushcclosure(state, enter, 1);
        })?
    };
    let _loan = Loan(block);
    Ok(run(&function))
}

/// Ends the loan of a function, also in a panic. It must be dropped while the closure is held.
struct Loan(*mut *mut ());

impl Drop for Loan {
    fn drop(&mut self) {
        // SAFETY: the closure keeps its block alive.
        unsafe { self.0.write(ptr::null_mut()) }
    }
}

/// What Lua calls. A panic ends the process: it must not pass through Lua.
///
/// # Safety
/// The first upvalue is the block of [`lend_function`].
unsafe extern "C-unwind" fn enter(state: *mut lua_State) -> c_int {
    unsafe extern "C" fn run(state: *mut lua_State) -> bool {
        // SAFETY: the block holds null, or a function that is still lent.
        let called = unsafe {
            let block = ffi::lua_touserdata(state, ffi::lua_upvalueindex(1));
            block.cast::<*const Called<'_>>().read().as_ref()
        };
        let _running = Running::unguarded();
        let stack = &mut Stack {
            state,
            base: 0,
            _running,
        };
        let Some(mut called) = called.and_then(|called| called.try_borrow_mut().ok()) else {
            stack.clear();
            stack.push_text(b"redis.call can only be called inside a script invocation");
            return false;
        };
        let result = called(stack);
        assert!(stack.len() > 0);
        result.is_ok()
    }
    // SAFETY: there is a value to return or to raise, and nothing of ours is left to be dropped.
    unsafe { if run(state) { 1 } else { ffi::lua_error(state) } }
}
