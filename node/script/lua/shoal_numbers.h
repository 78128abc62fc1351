/* Converts common numbers to and from text without `sprintf` and `strtod`, which take several times
 * longer. Scripts do this for most arguments, and whenever they build a key name from a counter.
 */

#include <math.h>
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
/* Writes a number with 14 significant digits and without trailing zeros. Returns 0 if the number
 * needs an exponent, or if its last digit is uncertain.
 */
static int fraction_to_text(char *text, double number) {
    double magnitude = number < 0 ? -number : number;
    if (!(magnitude >= 1e-4 && magnitude < 1e13)) {
        return 0;
    }
    long long scale = 1;
    while (magnitude * scale < 1e13) {
        scale *= 10;
    }
    /* The product is below 2^47, so its rounding error is at most 2^-7. */
    double scaled = magnitude * scale;
    long long digits = (long long)scaled;
    double rest = scaled - digits;
    if (rest > 0.49 && rest < 0.51) {
        return 0;
    }
    digits += rest > 0.5;
    for (; scale > 1 && digits % 10 == 0; scale /= 10) {
        digits /= 10;
    }
    if (number < 0) {
        *text++ = '-';
    }
    integer_to_text(text, digits / scale);
    if (scale > 1) {
        /* A leading 1 preserves the fraction's leading zeros, and the point then replaces it. */
        text += strlen(text);
        integer_to_text(text, scale + digits % scale);
        *text = '.';
    }
    return 1;
}

static void number_to_text(char *text, double number) {
    /* The format has an exponent from 1e14 up, and shows the sign of zero. */
    if (number > -1e14 && number < 1e14 && number != 0 && number == (long long)number) {
        integer_to_text(text, (long long)number);
    } else if (!fraction_to_text(text, number)) {
        sprintf(text, LUA_NUMBER_FMT, number);
    }
}

#undef lua_number2str
#define lua_number2str number_to_text

/* The operator `%` rounds down, for which the baseline of x86-64 has no instruction. */
static inline double round_down(double number) {
    return LIKELY(number > 0 && number < 1e18) ? (double)(long long)number : floor(number);
}

#define floor round_down
#endif

#ifdef lobject_c
static double text_to_number(const char *text, char **end) {
    long long digits = 0, scale = 1;
    int len = 0, has_point = 0;
    for (; len < 18; len++) {
        if (text[len] >= '0' && text[len] <= '9') {
            digits = digits * 10 + (text[len] - '0');
            scale *= has_point ? 10 : 1;
        } else if (text[len] == '.' && len > 0 && !has_point) {
            has_point = 1;
        } else {
            break;
        }
    }
    if (text[len] != '\0' || digits > 1LL << 53) {
        return strtod(text, end);
    }
    *end = (char *)text + len;
    /* A double holds both operands exactly, so the quotient is correctly rounded. */
    return has_point ? (double)digits / (double)scale : (double)digits;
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
