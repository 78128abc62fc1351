/* Inlines the calls of C functions into the interpreter. */

#include "ldo.h"

/* `LUA_MASKCALL` and `LUA_MASKRET`, which lua.h defines only later. The sandbox sets neither, but
 * the program may have Lua states of its own.
 */
enum { CALL_HOOK = 1, RETURN_HOOK = 2 };

/* Like `luaD_precall`, which still handles Lua functions, hooks and stacks that must grow. */
static INLINE int begin_call(lua_State *state, StkId callee, int wanted) {
    int has_room = state->ci != state->end_ci && state->stack_last - state->top > LUA_MINSTACK;
    if (!LIKELY(iscfunction(callee) && has_room && !(state->hookmask & CALL_HOOK))) {
        return luaD_precall(state, callee, wanted);
    }
    CallInfo *frame = ++state->ci;
    frame[-1].savedpc = state->savedpc;
    frame->func = callee;
    frame->base = state->base = callee + 1;
    frame->top = state->top + LUA_MINSTACK;
    frame->nresults = wanted;
    int results = clvalue(callee)->c.f(state);
    if (LIKELY(results == 1 && wanted <= 1 && !(state->hookmask & RETURN_HOOK))) {
        /* The function may have moved both stacks. */
        frame = state->ci--;
        setobjs2s(state, frame->func, state->top - 1);
        state->top = frame->func + (wanted != 0);
        state->base = frame[-1].base;
        state->savedpc = frame[-1].savedpc;
    } else if (results >= 0) {
        luaD_poscall(state, state->top - results);
    } else {
        return PCRYIELD;
    }
    return PCRC;
}

#define luaD_precall begin_call
