//! A program's own Lua states use the interpreter that this crate builds, with all its debug hooks.

use std::cell::Cell;
use std::rc::Rc;

use mlua::{HookTriggers, Lua, VmState};

#[test]
fn line_call_and_return_hooks_of_another_lua_state_see_every_event() {
    let events = |triggers, lines| {
        let (lua, count) = (Lua::new(), Rc::new(Cell::new(0)));
        let counter = Rc::clone(&count);
        let hook = lua.set_hook(triggers, move |_, _| {
            counter.update(|count| count + 1);
            Ok(VmState::Continue)
        });
        hook.unwrap();
        lua.load("type(1)\n".repeat(lines)).exec().unwrap();
        count.get()
    };
    let triggers = [
        HookTriggers::EVERY_LINE,
        HookTriggers::ON_CALLS,
        HookTriggers::ON_RETURNS,
    ];
    assert_eq!(triggers.map(|it| events(it, 6) - events(it, 1)), [5; 3]);
}
