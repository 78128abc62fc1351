/* Converts integers to and from text without `sprintf` and `strtod`, which take several times
 * longer. Scripts do this for most arguments, and whenever they build a key name from a counter.
 */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Writes at most 21 bytes, including the terminator. */
static inline void integer_to_text(char *text, long long integer) {
    unsigned long long rest = (unsigned long long)integer;
    if (integer < 0) {
        *text++ = '-';
        rest = 0 - rest;
    }
    int len = 1;
    for (unsigned long long left = rest; left >= 10; left /= 10) {
        len++;
    }
    for (text[len] = '\0'; len > 0; rest /= 10) {
        text[--len] = (char)('0' + rest % 10);
    }
}

#ifdef lvm_c
static void number_to_text(char *text, double number) {
    /* The format has an exponent from 1e14 up, and shows the sign of zero. */
    if (number > -1e14 && number < 1e14 && number != 0 && number == (long long)number) {
        integer_to_text(text, (long long)number);
    } else {
        sprintf(text, LUA_NUMBER_FMT, number);
    }
}

#undef lua_number2str
#define lua_number2str number_to_text
#endif

#ifdef lobject_c
static double text_to_number(const char *text, char **end) {
    /* A double holds every integer of up to 15 digits exactly. */
    long long integer = 0;
    int len = 0;
    for (; len < 15 && text[len] >= '0' && text[len] <= '9'; len++) {
        integer = integer * 10 + (text[len] - '0');
    }
    if (text[len] != '\0') {
        return strtod(text, end);
    }
    *end = (char *)text + len;
    return (double)integer;
}

#undef lua_str2number
#define lua_str2number text_to_number
#endif

/* `string.format` calls `sprintf` for each item, and has checked that the result fits. */
#ifdef lstrlib_c
static void format_integer(char *text, const char *format, LUA_INTFRM_T integer) {
    if (strcmp(format, "%" LUA_INTFRMLEN "d") == 0) {
        integer_to_text(text, integer);
    } else {
        sprintf(text, format, integer);
    }
}

static void format_string(char *text, const char *format, const char *string) {
    if (strcmp(format, "%s") == 0) {
        strcpy(text, string);
    } else {
        sprintf(text, format, string);
    }
}

#undef sprintf
#define sprintf(text, format, item)                                                                \
    _Generic((item), LUA_INTFRM_T: format_integer, const char *: format_string, default: sprintf)( \
        text, format, item)
#endif
