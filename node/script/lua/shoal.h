/* Changes to Lua 5.1. Every Lua source file includes them as LUA_USER_H, in the middle of lua.h.
 *
 * Each source file first defines a macro with its own name, such as `lvm_c`, which selects the
 * changes that apply to it.
 */

/* The minimum size of the table of strings. With Lua's default, short scripts would make the table
 * shrink and grow again in every cycle of the collector.
 */
#define MINSTRTABSIZE 1024

#define INLINE __attribute__((always_inline)) inline
#define LIKELY(condition) __builtin_expect(!!(condition), 1)
#define UNLIKELY(condition) __builtin_expect(!!(condition), 0)

#if defined(lapi_c) || defined(lbaselib_c) || defined(ldebug_c) || defined(lstring_c) ||           \
    defined(lstrlib_c) || defined(ltable_c) || defined(ltablib_c) || defined(lvm_c)
/* Lua's internal headers need these types, which lua.h defines only after this point. */
typedef LUA_NUMBER lua_Number;
typedef struct lua_Debug lua_Debug;
typedef void (*lua_Hook)(lua_State *, lua_Debug *);
#include "shoal_steps.h"
#endif

#ifdef lstring_c
#include "shoal_interning.h"
#endif

#ifdef lvm_c
#include "shoal_calls.h"
#include "shoal_tables.h"
/* Keeps the code that calls hooks out of the path of each instruction. */
__attribute__((cold, noinline)) static void traceexec(lua_State *, const Instruction *);
#endif

/* Keeps the empty array of a table from reaching the allocator. */
#ifdef ltable_c
#include "lmem.h"
#define luaM_realloc_(state, block, old, new)                                                      \
    ((old) == 0 && (new) == 0 ? NULL : luaM_realloc_(state, block, old, new))
#endif

#if defined(lobject_c) || defined(lstrlib_c) || defined(lvm_c)
#include "shoal_numbers.h"
#endif

#ifdef lstrlib_c
#include "shoal_patterns.h"
#include "shoal_repeat.h"
#endif

/* Keeps `pcall` and `xpcall` from failing Lua's API checks, which debug builds enable.
 *
 * Both push their status after any number of results, without reserving a slot for it. That is
 * safe, because every Lua stack ends with spare slots, but the check aborts the process.
 */
#if defined(lbaselib_c) && defined(LUA_USE_APICHECK)
#define lua_pushboolean(state, value) (lua_checkstack(state, 1), lua_pushboolean(state, value))
#endif
