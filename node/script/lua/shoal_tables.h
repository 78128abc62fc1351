/* Inlines the most common table lookups into the interpreter.
 *
 * The sandbox puts globals and libraries behind read-only proxies, so an expression such as
 * `redis.call` would take four lookups and two searches for `__index`.
 */

#include "lstate.h"
#include "ltable.h"

static INLINE const TValue *find_field(Table *table, TString *name) {
    Node *it = gnode(table, lmod(name->tsv.hash, sizenode(table)));
    do {
        if (LIKELY(ttisstring(gkey(it)) && rawtsvalue(gkey(it)) == name)) {
            return gval(it);
        }
    } while ((it = gnext(it)));
    return luaO_nilobject;
}

/* Like `luaH_get`, but looks through a proxy: a table without fields whose `__index` is a table.
 * After a nil result, the interpreter follows `__index` as usual.
 */
static INLINE const TValue *find_value(lua_State *state, Table *table, const TValue *key) {
    if (LIKELY(ttisstring(key))) {
        if (LIKELY(table->lsizenode == 0 && table->metatable && ttisnil(gval(table->node)))) {
            const TValue *index = find_field(table->metatable, G(state)->tmname[TM_INDEX]);
            table = LIKELY(ttistable(index)) ? hvalue(index) : table;
        }
        return find_field(table, rawtsvalue(key));
    }
    if (ttisnumber(key) && nvalue(key) >= 1 && nvalue(key) <= table->sizearray) {
        int position = (int)nvalue(key);
        if (position == nvalue(key)) {
            return &table->array[position - 1];
        }
    }
    return luaH_get(table, key);
}

static inline const TValue *find_metamethod(Table *metatable, TMS event, TString *name) {
    const TValue *found = find_field(metatable, name);
    /* Lua's own function records that a metamethod is absent. */
    return ttisnil(found) ? luaT_gettm(metatable, event, name) : found;
}

/* Inlining gives global and field lookups their own copies of these branches. */
INLINE void luaV_gettable(lua_State *, const TValue *, TValue *, StkId);

#define luaH_get(table, key) find_value(L, table, key)
#define luaT_gettm find_metamethod
