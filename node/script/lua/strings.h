/* Makes Lua 5.1 hash every character of a string. Every Lua source file includes this header as
 * LUA_USER_H, but only lstring.c is affected.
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
