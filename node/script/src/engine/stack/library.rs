//! Library functions that work on the Lua stack, and the stack operations that only they need.

use core::ffi::{CStr, c_int};
use core::{mem, ptr};
use std::rc::Rc;

use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua};

use super::{Item, Stack, read};
use crate::engine::memory::is_over_limit;

/// The error of a library function, which the script receives as a string.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Failure {
    /// A message that is prefixed with the script location of the call.
    Located(String),
    /// Lua's standard `bad argument` error, with the argument's 1-based position and the reason.
    BadArgument(usize, String),
    /// A message without a location.
    Plain(&'static str),
}

impl Failure {
    pub(crate) const NO_MEMORY: Self = Self::Plain("not enough memory");
}

pub(crate) type Outcome<T = ()> = Result<T, Failure>;

impl Stack {
    /// Returns the top value.
    #[inline(always)]
    pub(crate) fn last(&self) -> Item<'_> {
        assert!(self.top() > self.base);
        // SAFETY: the value is on the stack, and removing it requires `&mut self`.
        unsafe { read(self.state, self.top) }
    }

    /// Pushes a light userdata with a null pointer, which is `cjson.null`.
    pub(crate) fn push_null(&mut self) {
        // SAFETY: there is room for the value.
        unsafe { ffi::lua_pushlightuserdata(self.with_room(), ptr::null_mut()) }
    }

    /// Pushes the value at the zero-based `position` again.
    pub(crate) fn push_copy(&mut self, position: usize) {
        assert!(position < self.len());
        // SAFETY: the index is on the stack, and there is room for the copy.
        unsafe { ffi::lua_pushvalue(self.with_room(), self.base + 1 + position as c_int) }
    }

    /// Pushes the element `index` of the table on top of the stack.
    pub(crate) fn push_element(&mut self, index: i32) {
        self.with_table_below(0);
        // SAFETY: the top value is a table, and there is room for the element.
        unsafe { ffi::lua_rawgeti_(self.with_room(), -1, index) }
    }

    /// Returns the length of the table on top of the stack, as the operator `#` does.
    pub(crate) fn table_len(&mut self) -> i32 {
        // SAFETY: the top value is a table, for which Lua 5.1 calls no metamethod.
        let len = unsafe { ffi::lua_objlen(self.with_table_below(0), -1) };
        i32::try_from(len).unwrap_or(i32::MAX)
    }

    /// Pushes the metatable of the table on top of the stack. Returns `false` if it has none.
    pub(crate) fn push_metatable(&mut self) -> bool {
        self.with_table_below(0);
        // SAFETY: the top value is a table, and there is room for its metatable.
        let is_pushed = unsafe { ffi::lua_getmetatable(self.with_room(), -1) } != 0;
        self.top -= c_int::from(!is_pushed);
        is_pushed
    }

    /// Returns whether the table on top of the stack has a metatable whose own field `name` is
    /// neither nil nor `false`.
    pub(crate) fn has_metafield(&mut self, name: &str) -> bool {
        let table = self.top();
        if !self.push_metatable() {
            return false;
        }
        self.push_text(name.as_bytes());
        // SAFETY: the metatable is below the key, which the value replaces.
        unsafe { ffi::lua_rawget_(self.with_table_below(1), -2) };
        let is_set = !matches!(self.last(), Item::Nil | Item::Boolean(false));
        self.truncate(table);
        is_set
    }

    /// Pops a table and makes it the metatable of the table below it.
    pub(crate) fn set_metatable(&mut self) {
        self.with_table_below(0);
        // SAFETY: the two top values are tables.
        unsafe { ffi::lua_setmetatable(self.with_table_below(1), -2) };
        self.top -= 1;
    }

    /// Moves the top value to the bottom of this `Stack`.
    pub(crate) fn move_to_bottom(&mut self) {
        assert!(self.len() > 0);
        // SAFETY: the index is on the stack.
        unsafe { ffi::lua_insert(self.state, self.base + 1) }
    }

    /// Calls `visit` for each entry of the table on top of the stack, until it returns `false` or
    /// an error. `visit` receives the key and a `Stack` that holds only the value. It must not
    /// modify the table. Each entry is a step, so this also fails if the script is killed.
    pub(crate) fn for_each_pair(
        &mut self,
        mut visit: impl FnMut(Item<'_>, &mut Self) -> Outcome<bool>,
    ) -> Outcome {
        let (state, table) = (self.with_table_below(0), self.top());
        assert!(self.has_room(2), "Lua's stack is full");
        self.push_nil();
        // The table and the key are below the new base, so `visit` cannot remove them.
        let base = mem::replace(&mut self.base, table + 1);
        let mut outcome = Ok(true);
        let mut visited = 0;
        while matches!(outcome, Ok(true)) {
            // SAFETY: the top value is nil or a key of the table, and there is room for a value.
            if unsafe { ffi::lua_next(state, table) } == 0 {
                self.top = table;
                break;
            }
            self.top += 1;
            visited += 1;
            // SAFETY: the key stays on the stack during the call.
            outcome = visit(unsafe { read(state, table + 1) }, self);
            self.clear();
        }
        self.base = base;
        self.truncate(table);
        outcome?;
        self.take_steps(visited + 1)
    }

    /// Pushes the key of the entry that [`Self::for_each_pair`] passed with this `Stack`.
    pub(crate) fn push_key(&mut self) {
        assert!(self.base > 0);
        // SAFETY: the index is on the stack, and there is room for the copy.
        unsafe { ffi::lua_pushvalue(self.with_room(), self.base) }
    }

    /// Returns the name by which the running function was called, or `?`.
    fn function_name(&self) -> String {
        // SAFETY: all zeros is a valid `lua_Debug`. `lua_getstack` prepares it for `lua_getinfo`,
        // which sets `name` to null or to a C string that lives as long as the calling function.
        unsafe {
            let mut frame: ffi::lua_Debug = mem::zeroed();
            if ffi::lua_getstack(self.state, 0, &raw mut frame) != 0 {
                ffi::lua_getinfo(self.state, c"n".as_ptr(), &raw mut frame);
            }
            let name = (!frame.name.is_null()).then(|| CStr::from_ptr(frame.name));
            name.unwrap_or(c"?").to_string_lossy().into_owned()
        }
    }

    /// Replaces all values with the message of `failure`.
    #[cold]
    fn set_error(&mut self, failure: Failure) {
        self.clear();
        let text = match failure {
            Failure::Plain(text) => return self.push_text(text.as_bytes()),
            Failure::Located(text) => text,
            Failure::BadArgument(position, reason) => {
                let name = self.function_name();
                format!("bad argument #{position} to '{name}' ({reason})")
            }
        };
        // SAFETY: Lua gives every C function room for 20 values, and allocations cannot fail.
        unsafe { ffi::luaL_where(self.with_room(), 1) };
        let location = match self.last() {
            Item::Text(location) => location,
            _ => b"",
        };
        let message = [location, text.as_bytes()].concat();
        self.push_text(&message);
    }
}

/// Creates a Lua function that calls `callback` with a stack of its arguments. The values that
/// `callback` leaves on the stack are the results.
pub(crate) fn library_function<F>(lua: &Lua, callback: F) -> mlua::Result<Function>
where
    F: Fn(&mut Stack) -> Outcome + 'static,
{
    let callback = Rc::new(callback);
    let address = Rc::as_ptr(&callback).cast_mut().cast();
    // The Lua function's first upvalue owns the callback, and the second points to it.
    let owner = lua.create_any_userdata(callback)?;
    // SAFETY: mlua runs the closure in protected mode, with `owner` and some room on the stack.
    unsafe {
        lua.exec_raw(owner, |state| {
            ffi::lua_pushlightuserdata(state, address);
            ffi::lua_pushcclosure(state, enter::<F>, 2);
        })
    }
}

/// The C entry point of a Lua function created by [`library_function`]. A panic in the callback
/// aborts the process, because it must not unwind through Lua.
///
/// # Safety
/// The second upvalue must point to a live `F`.
unsafe extern "C-unwind" fn enter<F: Fn(&mut Stack) -> Outcome>(state: *mut lua_State) -> c_int {
    /// Returns the number of results, or -1 if the top value is an error.
    unsafe extern "C" fn run<F: Fn(&mut Stack) -> Outcome>(state: *mut lua_State) -> c_int {
        // SAFETY: the second upvalue points to a live `F`. If that has no size, any aligned address
        // does too.
        let callback = unsafe {
            &*match size_of::<F>() {
                0 => ptr::dangling_mut(),
                _ => ffi::lua_touserdata(state, ffi::lua_upvalueindex(2)).cast::<F>(),
            }
        };
        // SAFETY: Lua has just called `enter` with this state.
        let stack = &mut unsafe { Stack::of_arguments(state) };
        match callback(stack) {
            Ok(()) if !is_over_limit() => return stack.top(),
            Ok(()) => stack.set_error(Failure::NO_MEMORY),
            Err(failure) => stack.set_error(failure),
        }
        -1
    }
    // SAFETY: `run` has the same safety requirement as this function. `lua_error` leaves this frame
    // with `longjmp`, which is sound because the frame owns nothing to drop.
    unsafe {
        match run::<F>(state) {
            -1 => ffi::lua_error(state),
            results => results,
        }
    }
}
