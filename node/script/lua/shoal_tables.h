/* Inlines the most common table lookups into the interpreter.
 *
 * The sandbox puts globals and libraries behind read-only proxies, so an expression such as
 * `redis.call` takes four lookups and two searches for `__index`.
 */

#include "lstate.h"
#include "ltable.h"

static inline const TValue *find_field(Table *table, TString *name) {
    for (Node *it = gnode(table, lmod(name->tsv.hash, sizenode(table))); it; it = gnext(it)) {
        if (ttisstring(gkey(it)) && rawtsvalue(gkey(it)) == name) {
            return gval(it);
        }
    }
    return luaO_nilobject;
}

static inline const TValue *find_value(Table *table, const TValue *key) {
    return ttisstring(key) ? find_field(table, rawtsvalue(key)) : luaH_get(table, key);
}

static inline const TValue *find_metamethod(Table *metatable, TMS event, TString *name) {
    const TValue *found = find_field(metatable, name);
    /* Lua's own function records that a metamethod is absent. */
    return ttisnil(found) ? luaT_gettm(metatable, event, name) : found;
}

/* Inlining gives global and field lookups their own copies of these branches. */
__attribute__((always_inline)) inline void luaV_gettable(lua_State *, const TValue *, TValue *, StkId);

#define luaH_get find_value
#define luaT_gettm find_metamethod
