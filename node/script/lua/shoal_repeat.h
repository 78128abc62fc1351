/* Makes `string.rep` allocate its whole result first, and fill it by doubling.
 *
 * Lua's own function appends up to 2^31 copies byte by byte, and cannot be interrupted. It does so
 * even if the string is empty, or if the result cannot fit in memory.
 */

#include <stdint.h>
#include <string.h>

/* lua.h declares these only after this point. */
typedef LUA_NUMBER lua_Number;
typedef LUA_INTEGER lua_Integer;
LUA_API void *lua_newuserdata(lua_State *, size_t);
LUA_API void lua_pushlstring(lua_State *, const char *, size_t);

#include "lauxlib.h"

static int repeat_string(lua_State *state) {
    size_t len, total = 0;
    const char *text = luaL_checklstring(state, 1, &len);
    int count = luaL_checkint(state, 2);
    if (count > 0 && __builtin_mul_overflow(len, (size_t)count, &total)) {
        /* Lua refuses to allocate this size. */
        total = SIZE_MAX;
    }
    char small[LUAL_BUFFERSIZE];
    char *result = total <= sizeof small ? small : lua_newuserdata(state, total);
    size_t filled = total > 0 ? len : 0;
    memcpy(result, text, filled);
    while (filled < total) {
        size_t part = filled < total - filled ? filled : total - filled;
        memcpy(result + filled, result, part);
        filled += part;
    }
    lua_pushlstring(state, result, total);
    return 1;
}

#define luaL_register(state, name, functions)                                                      \
    (luaL_register(state, name, functions), lua_pushcfunction(state, repeat_string),               \
     lua_setfield(state, -2, "rep"))
