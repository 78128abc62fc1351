/* Counts each element that the `table` library reads as one instruction, so that the count hook can
 * pause or kill a script inside that library.
 *
 * Memory does not bound its loops: `table.insert` moves every index from its position up, which may
 * be -2^31, and a table with 30 entries can have the length 2^29.
 */

#include "ldo.h"

/* `LUA_HOOKCOUNT`, which lua.h defines only later. */
enum { COUNT_EVENT = 3 };

static inline void count_step(lua_State *state) {
    if ((state->hookmask & (1 << COUNT_EVENT)) && --state->hookcount == 0) {
        state->hookcount = state->basehookcount;
        luaD_callhook(state, COUNT_EVENT, -1);
    }
}

#define lua_rawgeti(state, table, index) (count_step(state), lua_rawgeti(state, table, index))
