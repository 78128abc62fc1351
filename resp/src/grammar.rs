//! nom parsers for single-line values and the verbatim string prefix. Each receives a complete line
//! without its CRLF, so input is never incomplete.

use nom::Parser;
use nom::branch::alt;
use nom::bytes::complete::{tag, tag_no_case, take, take_while};
use nom::character::complete::{digit1, i64 as integer_token, one_of};
use nom::combinator::{all_consuming, map_opt, opt, recognize, rest, value};
use nom::number::complete::recognize_float;

/// The result of a nom parser, with `()` as the error type. Error details are not needed, because
/// the decoder reports one fixed error per frame type, such as `BadDouble`.
type Parsed<'a, T> = nom::IResult<&'a [u8], T, ()>;

/// Parses an integer with an optional `+` or `-` sign.
pub(crate) fn integer(line: &[u8]) -> Option<i64> {
    finish(all_consuming(integer_token).parse(line))
}

pub(crate) fn boolean(line: &[u8]) -> Option<bool> {
    finish(all_consuming(alt((value(true, tag("t")), value(false, tag("f"))))).parse(line))
}

/// Parses a double such as `1.5e3`, `inf`, `-inf` or `nan`. Rejects a number that overflows to
/// infinity. Accepts a NaN suffix such as `nan(ind)`, which some C libraries print.
pub(crate) fn double(line: &[u8]) -> Option<f64> {
    let infinite = alt((
        value(f64::INFINITY, tag_no_case("inf")),
        value(f64::NEG_INFINITY, tag_no_case("-inf")),
    ));
    let note = (
        tag("("),
        take_while(|byte: u8| byte.is_ascii_alphanumeric() || byte == b'_'),
        tag(")"),
    );
    let nan = (opt(one_of("+-")), tag_no_case("nan"), opt(note));
    let nan = value(f64::NAN, nan);
    finish(all_consuming(alt((finite, infinite, nan))).parse(line))
}

fn finite(line: &[u8]) -> Parsed<'_, f64> {
    map_opt(recognize_float, |text: &[u8]| {
        core::str::from_utf8(text)
            .ok()?
            .parse()
            .ok()
            .filter(|value: &f64| value.is_finite())
    })
    .parse(line)
}

/// Returns whether `line` is an optional sign followed by one or more decimal digits.
pub(crate) fn is_big_number(line: &[u8]) -> bool {
    finish(all_consuming(recognize((opt(one_of("+-")), digit1))).parse(line)).is_some()
}

/// Returns the three-byte format of a verbatim payload such as `txt:hello`.
pub(crate) fn verbatim(payload: &[u8]) -> Option<[u8; 3]> {
    let (format, _, _) = finish((take(3usize), tag(":"), rest).parse(payload))?;
    format.try_into().ok()
}

fn finish<T>(parsed: Parsed<'_, T>) -> Option<T> {
    parsed.ok().map(|(_, found)| found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integer_and_double_syntax_is_validated() {
        let integers: [(&[u8], Option<i64>); 8] = [
            (b"0", Some(0)),
            (b"+5", Some(5)),
            (b"-9223372036854775808", Some(i64::MIN)),
            (b"9223372036854775808", None),
            (b"", None),
            (b"-", None),
            (b"1 ", None),
            (b"1.0", None),
        ];
        for (text, wanted) in integers {
            assert_eq!(integer(text), wanted, "{}", text.escape_ascii());
        }
        let doubles: [(&[u8], f64); 9] = [
            (b"1", 1.0),
            (b"-0.5", -0.5),
            (b"+1.5", 1.5),
            (b"1.5e3", 1500.0),
            (b"1E-2", 0.01),
            (b".5", 0.5),
            (b"inf", f64::INFINITY),
            (b"-inf", f64::NEG_INFINITY),
            (b"INF", f64::INFINITY),
        ];
        for (text, wanted) in doubles {
            assert_eq!(double(text), Some(wanted), "{}", text.escape_ascii());
        }
        for text in [
            &b"nan"[..],
            b"-nan",
            b"NaN",
            b"nan()",
            b"nan(ind)",
            b"-nan(0x8_0)",
        ] {
            let read = double(text);
            assert!(read.is_some_and(f64::is_nan), "{}", text.escape_ascii());
        }
        for text in [
            &b""[..],
            b"infinity",
            b"1e999",
            b"0x10",
            b"1,5",
            b"1e",
            b"nan(1",
            b"nan(-1)",
            b"nan(1)1",
            b"--1",
            b"1 ",
        ] {
            assert_eq!(double(text), None, "{}", text.escape_ascii());
        }
    }

    #[test]
    fn big_number_boolean_and_verbatim_syntax_is_validated() {
        for text in [
            &b"3492890328409238509324850943850943825024385"[..],
            b"-1",
            b"+1",
            b"0",
        ] {
            assert!(is_big_number(text));
        }
        for text in [&b""[..], b"-", b"+-1", b"1a", b"1.0", b" 1"] {
            assert!(!is_big_number(text), "{}", text.escape_ascii());
        }
        assert_eq!((boolean(b"t"), boolean(b"f")), (Some(true), Some(false)));
        assert_eq!(
            (boolean(b"x"), boolean(b""), boolean(b"tt")),
            (None, None, None)
        );
        assert_eq!(verbatim(b"txt:"), Some(*b"txt"));
        assert_eq!(verbatim(b"mkd:# a"), Some(*b"mkd"));
        assert_eq!(
            (verbatim(b"txt"), verbatim(b""), verbatim(b"txt a")),
            (None, None, None)
        );
    }
}
