/* Changes to Lua 5.1, mostly to strings. Every Lua source file includes them as LUA_USER_H. */

/* Makes Lua hash every character of a string.
 *
 * lstring.c interns strings in a hash table. It hashes at most 32 characters of a long string,
 * advancing by its local variable `step`. Documents or log lines that differ only in the skipped
 * characters collide, so each new one is compared with all earlier ones. The hash loop reads each
 * character through the macro `cast`, which this header may define. The definition below sets
 * `step` to 1 as a side effect, so that no character is skipped.
 */
#ifdef lstring_c
/* Assigned by `cast` in functions that have no local `step`. It is never read. */
static size_t step;
#define cast(type, value) (step = 1, (type)(value))
#endif

/* Converts small positive integers to strings without `sprintf`, which takes several times longer.
 * Scripts do this whenever they build a key name from a counter.
 */
#ifdef lvm_c
#include <stdio.h>

static void number_to_string(char *text, double number) {
    if (!(number >= 1 && number < 1e9 && number == (int)number)) {
        sprintf(text, LUA_NUMBER_FMT, number);
        return;
    }
    int rest = (int)number, len = 0;
    for (int left = rest; left > 0; left /= 10) {
        len++;
    }
    text[len] = '\0';
    for (; rest > 0; rest /= 10) {
        text[--len] = (char)('0' + rest % 10);
    }
}

#undef lua_number2str
#define lua_number2str(text, number) number_to_string(text, number)
#endif

/* Keeps `pcall` and `xpcall` from failing Lua's API checks, which debug builds enable.
 *
 * Both push their status after any number of results, without reserving a slot for it. That is
 * safe, because every Lua stack ends with spare slots, but the check aborts the process.
 */
#if defined(lbaselib_c) && defined(LUA_USE_APICHECK)
#define lua_pushboolean(state, value) (lua_checkstack(state, 1), lua_pushboolean(state, value))
#endif
