/* Makes Lua hash every character of a string.
 *
 * lstring.c interns strings in a hash table. It hashes at most 32 characters of a long string, so
 * documents or log lines that differ only in the other characters would collide, and each new one
 * would be compared with all earlier ones.
 */

#include <stdint.h>
#include <string.h>

#include "lstring.h"

/* Strings of at least this many bytes are hashed by words. Shorter ones keep Lua's hash function,
 * because it determines the order in which `pairs` and `cjson.encode` visit the keys of a table.
 */
#define LONG_STRING_MIN 256

/* lstring.c defines this function, which adds a string to the table. */
static TString *newlstr(lua_State *state, const char *text, size_t len, unsigned int hash);

static unsigned int hash_short(const char *text, size_t len) {
    unsigned int hash = (unsigned int)len;
    while (len > 0) {
        hash ^= hash * 32 + hash / 4 + (unsigned char)text[--len];
    }
    return hash;
}

static uint64_t mix_word(uint64_t hash, const char *bytes) {
    uint64_t word;
    memcpy(&word, bytes, sizeof word);
    hash = (hash ^ word) * UINT64_C(0x9e3779b97f4a7c15);
    return hash ^ hash >> 32;
}

static unsigned int hash_long(const char *text, size_t len) {
    const char *last = text + len - sizeof(uint64_t);
    uint64_t hash = len;
    for (const char *word = text; word < last; word += sizeof(uint64_t)) {
        hash = mix_word(hash, word);
    }
    /* The last word may overlap the previous one. It is mixed twice, so that each of its bytes
     * affects the low bits, which select the bucket. */
    return (unsigned int)mix_word(mix_word(hash, last), last);
}

TString *luaS_newlstr(lua_State *state, const char *text, size_t len) {
    unsigned int hash;
    if (len < LONG_STRING_MIN) {
        hash = hash_short(text, len);
    } else {
        /* This covers every operation whose work is proportional to the string that it returns. */
        add_bytes(state, len);
        hash = hash_long(text, len);
    }
    stringtable *strings = &G(state)->strt;
    for (GCObject *it = strings->hash[lmod(hash, strings->size)]; it; it = it->gch.next) {
        TString *known = rawgco2ts(it);
        if (known->tsv.hash != hash || known->tsv.len != len || memcmp(getstr(known), text, len)) {
            continue;
        }
        /* The collector must not free an unreachable string that is now in use again. */
        if (isdead(G(state), it)) {
            changewhite(it);
        }
        return known;
    }
    return newlstr(state, text, len, hash);
}

/* Renames the function that lstring.c defines, so that the compiler discards it. */
#define luaS_newlstr replaced_newlstr
static inline TString *luaS_newlstr(lua_State *state, const char *text, size_t len);
