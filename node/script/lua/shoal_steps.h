/* Counts the work of a long operation as *steps*, which bring the count hook forward.
 *
 * Lua counts only instructions, but one instruction or function call can take any time. A step is
 * an instruction, an element of a table, an attempt of the pattern matcher, or 64 bytes of a string.
 * Steps only decide how often the host looks at its clock, so an estimate is enough.
 *
 * src/engine/stack/steps.rs does the same for the functions that are written in Rust.
 */

#include "ldo.h"

/* `LUA_HOOKCOUNT`, which lua.h defines only later. */
enum { COUNT_EVENT = 3 };
enum { BYTES_PER_STEP = 64 };
/* Smaller amounts of work are covered by the step of the instruction that causes them. */
enum { BYTES_MIN = 256, ELEMENTS_MIN = 32 };

/* Counts work without calling the hook. If the hook is due, the next step calls it. */
static inline void add_steps(lua_State *state, size_t steps) {
    state->hookcount = steps < (size_t)state->hookcount ? state->hookcount - (int)steps : 1;
}

static inline void add_bytes(lua_State *state, size_t len) {
    if (UNLIKELY(len >= BYTES_MIN)) {
        add_steps(state, len / BYTES_PER_STEP);
    }
}

static inline void add_elements(lua_State *state, ptrdiff_t count) {
    if (UNLIKELY(count >= ELEMENTS_MIN)) {
        add_steps(state, (size_t)count);
    }
}

static inline void add_string(lua_State *state, const TValue *value) {
    if (ttisstring(value)) {
        add_bytes(state, tsvalue(value)->len);
    }
}

__attribute__((cold, noinline, unused)) static void call_count_hook(lua_State *state) {
    if (state->hookmask & (1 << COUNT_EVENT)) {
        /* The hook stays due if there is no memory for its stack. A script could otherwise catch
         * that error each time, and never reach the hook. */
        state->hookcount = 1;
        luaD_checkstack(state, LUA_MINSTACK);
        state->hookcount = state->basehookcount;
        luaD_callhook(state, COUNT_EVENT, -1);
    }
}

/* Counts one step and calls the hook if it is due, which may move the stack or raise an error. */
static inline void take_step(lua_State *state) {
    if (UNLIKELY(--state->hookcount == 0)) {
        call_count_hook(state);
    }
}

/* Lets a macro replace the calls of a function in the file that also defines the function:
 *
 *     #define f(x) IF_CALL(TYPE_##x, counted_f, (f))(x)
 *
 * A declaration is recognized by the type with which its parameter starts.
 */
#define IF_CALL(probe, call, declaration) THIRD(probe, declaration, call, ~)
#define THIRD(first, second, third, ...) third
#define TYPE_const ~, const
#define TYPE_lua_State ~, lua_State
#define TYPE_MatchState ~, MatchState

/* Converts a string to a number, for arithmetic or for the argument of a function. */
#if defined(lapi_c) || defined(lvm_c)
#define luaV_tonumber(value, result)                                                               \
    IF_CALL(TYPE_##value, counted_tonumber, (luaV_tonumber))(value, result)
#define counted_tonumber(value, result) (add_string(L, value), (luaV_tonumber)(value, result))
#endif

#ifdef lvm_c
#define l_strcmp(left, right) IF_CALL(TYPE_##left, counted_strcmp, (l_strcmp))(left, right)
#define counted_strcmp(left, right) (add_bytes(L, (left)->tsv.len), (l_strcmp)(left, right))

/* The expression `...` reserves a slot for each value that it copies. */
static inline void reserve_slots(lua_State *state, int count) {
    add_elements(state, count);
    luaD_checkstack(state, count);
}

#undef luaD_checkstack
#define luaD_checkstack reserve_slots
#define luaD_callhook(state, event, line)                                                          \
    ((event) == COUNT_EVENT ? call_count_hook(state) : luaD_callhook(state, event, line))
#endif

/* An error message names a variable, which Lua finds by reading the function's code. */
#ifdef ldebug_c
#define getobjname(state, frame, slot, name)                                                       \
    IF_CALL(TYPE_##state, counted_getobjname, (getobjname))(state, frame, slot, name)
#define counted_getobjname(state, frame, slot, name)                                               \
    (add_elements(state, isLua(frame) ? ci_func(frame)->l.p->sizecode : 0),                        \
     (getobjname)(state, frame, slot, name))
#endif

#ifdef ltable_c
#include "ltable.h"

/* Any new key can make Lua count all elements of a table. */
#define rehash(state, table, key) IF_CALL(TYPE_##state, counted_rehash, (rehash))(state, table, key)
#define counted_rehash(state, table, key)                                                          \
    (add_elements(state, ((table)->sizearray + sizenode(table)) / 8), (rehash)(state, table, key))

/* ltable.c defines this function. It numbers the slots of the array first, and then the nodes. */
static int findindex(lua_State *state, Table *table, StkId key);

/* Counts the empty slots that `next` skips. A table keeps its slots when its entries are removed. */
int luaH_next(lua_State *state, Table *table, StkId key) {
    int first = findindex(state, table, key) + 1, slot = first;
    for (; slot < table->sizearray; slot++) {
        if (!ttisnil(&table->array[slot])) {
            setnvalue(key, slot + 1);
            setobj2s(state, key + 1, &table->array[slot]);
            add_elements(state, slot - first);
            return 1;
        }
    }
    first -= table->sizearray;
    for (slot -= table->sizearray; slot < sizenode(table); slot++) {
        Node *node = gnode(table, slot);
        if (!ttisnil(gval(node))) {
            setobj2s(state, key, key2tval(node));
            setobj2s(state, key + 1, gval(node));
            add_elements(state, slot - first);
            return 1;
        }
    }
    add_elements(state, slot - first);
    return 0;
}

/* Renames the function that ltable.c defines, so that the compiler discards it. */
#define luaH_next replaced_next
static inline int luaH_next(lua_State *state, Table *table, StkId key);
#endif

#ifdef lbaselib_c
/* lua.h declares this only after this point. */
LUA_API int lua_resume(lua_State *, int);

/* Lends the count to a coroutine. With a count of its own, no short coroutine would reach the hook,
 * and nested ones could run for any time.
 */
static inline int resume_with_count(lua_State *state, lua_State *coroutine, int arguments) {
    if (!(state->hookmask & coroutine->hookmask & (1 << COUNT_EVENT))) {
        return lua_resume(coroutine, arguments);
    }
    coroutine->hookcount = state->hookcount;
    int status = lua_resume(coroutine, arguments);
    state->hookcount = coroutine->hookcount;
    return status;
}

#define lua_resume(coroutine, arguments) resume_with_count(L, coroutine, arguments)
/* `unpack` reserves a slot for each result. */
#define lua_checkstack(state, count) (add_elements(L, count), lua_checkstack(state, count))
/* `tonumber` with a base. */
#define strtoul(text, end, base) (add_string(L, L->base), strtoul(text, end, base))
/* A collection makes the hook due. So does `loadstring`, because its guard stops the collector. */
#define lua_gc(state, option, argument)                                                            \
    (add_steps(state, (option) == LUA_GCCOUNT || (option) == LUA_GCCOUNTB ? 0 : MAX_INT),          \
     lua_gc(state, option, argument))
#endif

/* Calls the hook inside the `table` library, because memory does not bound its loops:
 * `table.insert` moves every index from its position up, which may be -2^31, and a table with 30
 * entries can have the length 2^29.
 */
#ifdef ltablib_c
#define lua_rawgeti(state, table, index) (take_step(state), lua_rawgeti(state, table, index))
#define lua_next(state, table) (take_step(state), lua_next(state, table))
#endif
