/* What Lua 5.1 asks for in every file as LUA_USER_H, the place for local definitions. There is one for lstring.c.
 *
 * That file finds a string among all others by a hash of its characters, but of a long string it looks at 32 of them at
 * most: `step` is how far it goes from one to the next. Documents and log lines that differ elsewhere then all have the
 * same hash, and each new one is compared with all before it. The file takes every character through the macro `cast`,
 * which it leaves to us. So here each use of it says that the next step is the next character.
 */
#ifdef lstring_c
/* For the uses of the macro where the file has no variable of this name. It is never read. */
static size_t step;
#define cast(type, value) (step = 1, (type)(value))
#endif
