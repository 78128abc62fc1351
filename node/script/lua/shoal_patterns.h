/* Counts the steps of pattern matching, and calls the count hook inside the matcher. Backtracking
 * can take exponential time, and even a plain search quadratic time.
 */

#include <string.h>

/* Inlining these functions of lstrlib.c makes up for the counting. */
struct MatchState;
static INLINE const char *classend(struct MatchState *, const char *);
static INLINE int singlematch(int, const char *, const char *);

/* Each attempt is a step. A successful one may also have scanned any number of bytes. */
#define match(matcher, subject, pattern)                                                           \
    IF_CALL(TYPE_##pattern, counted_match, (match))(matcher, subject, pattern)
#define counted_match(matcher, subject, pattern)                                                   \
    (take_step((matcher)->L),                                                                      \
     IS_OUTERMOST ? add_span((matcher)->L, subject, (match)(matcher, subject, pattern))            \
                  : (match)(matcher, subject, pattern))
/* The library's functions own the state `ms`, and the recursive calls have a pointer to it. */
#define IS_OUTERMOST _Generic(ms, MatchState: 1, default: 0)

static inline const char *add_span(lua_State *state, const char *start, const char *end) {
    if (end) {
        add_elements(state, end - start);
    }
    return end;
}

/* Each item of a pattern is a step. */
#define classend(matcher, item) IF_CALL(TYPE_##matcher, counted_classend, (classend))(matcher, item)
#define counted_classend(matcher, item) (take_step((matcher)->L), (classend)(matcher, item))

/* `%b` scans to the closing character, or else to the end of the subject. */
#define matchbalance(matcher, subject, pair)                                                       \
    IF_CALL(TYPE_##matcher, counted_balance, (matchbalance))(matcher, subject, pair)
#define counted_balance(matcher, subject, pair)                                                    \
    ({                                                                                             \
        const char *end = (matchbalance)(matcher, subject, pair);                                  \
        if (*(subject) == *(pair)) {                                                               \
            add_span((matcher)->L, subject, end ? end : (matcher)->src_end);                       \
        }                                                                                          \
        end;                                                                                       \
    })

/* `%1` compares a capture. The function raises an error unless `digit` names one. */
#define match_capture(matcher, subject, digit)                                                     \
    IF_CALL(TYPE_##matcher, counted_capture, (match_capture))(matcher, subject, digit)
#define counted_capture(matcher, subject, digit)                                                   \
    ({                                                                                             \
        const char *end = (match_capture)(matcher, subject, digit);                                \
        add_bytes((matcher)->L, (matcher)->capture[(digit) - '1'].len);                            \
        end;                                                                                       \
    })

/* `gsub` reads its whole third argument for each match, even if that adds nothing to the result. */
#define add_s(matcher, buffer, start, end)                                                         \
    IF_CALL(TYPE_##matcher, counted_replacement, (add_s))(matcher, buffer, start, end)
#define counted_replacement(matcher, buffer, start, end)                                           \
    (add_string(L, L->base + 2), (add_s)(matcher, buffer, start, end))

/* lstrlib.c defines this function, which searches for plain text. */
static const char *lmemfind(const char *text, size_t len, const char *wanted, size_t wanted_len);

static const char *find_plain(lua_State *state, const char *text, size_t len, const char *wanted,
                              size_t wanted_len) {
    if (!UNLIKELY(wanted_len >= BYTES_MIN)) {
        const char *found = lmemfind(text, len, wanted, wanted_len);
        add_bytes(state, found ? (size_t)(found - text) : len);
        return found;
    }
    /* Each position can take a comparison of the whole length, so search a few at a time. */
    enum { POSITIONS = 64 };
    add_bytes(state, wanted_len);
    for (size_t start = 0; start + wanted_len <= len; start += POSITIONS) {
        take_step(state);
        if (memchr(text + start, *wanted, POSITIONS)) {
            size_t part = wanted_len + POSITIONS - 1;
            part = part < len - start ? part : len - start;
            const char *found = lmemfind(text + start, part, wanted, wanted_len);
            if (found) {
                return found;
            }
            add_bytes(state, wanted_len);
        }
    }
    return NULL;
}

#define lmemfind(text, len, wanted, wanted_len)                                                    \
    IF_CALL(TYPE_##text, counted_find, (lmemfind))(text, len, wanted, wanted_len)
#define counted_find(...) find_plain(L, __VA_ARGS__)

/* `string.byte` reserves a slot for each result. lauxlib.h puts the name in parentheses. */
#define luaL_checkstack(state, count, message)                                                     \
    (add_elements(state, count), luaL_checkstack(state, count, message))
