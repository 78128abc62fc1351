//! The text of integers and doubles.

use shoal_resp::{
    canonical_integer, parse_double_prefix, push_double, push_shortest_double, seventeen_digits,
};

use super::draw::Draw;

pub fn check(draw: &mut Draw) {
    let number = i128::from(draw.signed()) + draw.pick(&[0, 0, -1, 1, 1 << 64]);
    let (prefix, suffix) = draw.pick(&[
        ("", ""),
        ("", ""),
        ("+", ""),
        ("0", ""),
        ("-0", ""),
        ("", ":"),
        ("", "/"),
    ]);
    let expected = i64::try_from(number).ok().filter(|_| prefix == suffix);
    assert_eq!(
        canonical_integer(format!("{prefix}{number}{suffix}").as_bytes()),
        expected
    );

    let value = double(draw);
    let (mut plain, mut short) = (Vec::new(), Vec::new());
    push_double(&mut plain, value);
    push_shortest_double(&mut short, value);
    check_shortest(value, str::from_utf8(&short).unwrap());
    let is_whole = value.fract() == 0.0 && value.abs() <= (1_u64 << 62) as f64;
    assert_eq!(
        plain,
        if is_whole {
            format!("{value:.0}").into()
        } else {
            short
        },
        "{value:e}"
    );
    assert_eq!(
        String::from_utf8(seventeen_digits(value)).unwrap(),
        printf(value)
    );

    check_decimal(draw, value);
    check_hexadecimal(draw);
}

/// Returns a double, often with few digits and near a change of the notation.
pub fn double(draw: &mut Draw) -> f64 {
    let (digits, exponent) = (
        draw.signed() % 10_i64.pow(1 + draw.below(17) as u32),
        draw.below(44) as i32 - 24,
    );
    let decimal = format!("{digits}e{exponent}").parse().unwrap();
    let any = draw.double();
    draw.pick(&[decimal, decimal, decimal, decimal, any, any, any, f64::NAN])
}

/// Splits Rust's scientific notation into the mantissa and the exponent.
fn split(text: &str) -> (&str, i32) {
    let (mantissa, exponent) = text.split_once('e').unwrap();
    (mantissa, exponent.parse().unwrap())
}

/// Checks the notation of Redis 7.2. The last digit can differ from Rust's if two are equally near.
fn check_shortest(value: f64, text: &str) {
    if !value.is_finite() {
        return assert_eq!(text, value.to_string().to_lowercase());
    }
    assert_eq!(text.parse::<f64>().unwrap().to_bits(), value.to_bits());
    let scientific = format!("{value:e}");
    let (mantissa, exponent) = split(&scientific);
    let places = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32 - 1 - exponent;
    let expected = match (-7..=6).contains(&places) || (places > 0 && exponent.abs() <= 3) {
        true => value.to_string(),
        false => format!("{mantissa}e{exponent:+}"),
    };
    let shape = |text: &str| text.replace(|it: char| it.is_ascii_digit(), "0");
    assert_eq!(shape(text), shape(&expected), "{text} {expected}");
}

/// Returns the result of `%.17g`.
fn printf(value: f64) -> String {
    if !value.is_finite() {
        return value.to_string().to_lowercase();
    }
    let scientific = format!("{value:.16e}");
    let (mantissa, exponent) = split(&scientific);
    let trim = |text: &str| text.trim_end_matches('0').trim_end_matches('.').to_owned();
    match exponent {
        16 => format!("{value:.0}"),
        -4..16 => trim(&format!("{value:.*}", (16 - exponent) as usize)),
        _ => format!("{}e{exponent:+03}", trim(mantissa)),
    }
}

fn expect(draw: &mut Draw, number: &str, rest: &str, magnitude: f64, out_of_range: bool) {
    let (sign, value) = draw.pick(&[("", magnitude), ("+", magnitude), ("-", -magnitude)]);
    let mut text = format!("{sign}{number}{rest}");
    if draw.flag() {
        text.make_ascii_uppercase();
    }
    let found = parse_double_prefix(text.as_bytes()).expect(&text);
    assert!(
        found.value.to_bits() == value.to_bits() || (value.is_nan() && found.value.is_nan()),
        "{text} {found:?}"
    );
    assert_eq!(
        (found.len, found.out_of_range),
        (text.len() - rest.len(), out_of_range),
        "{text}"
    );
}

fn check_decimal(draw: &mut Draw, value: f64) {
    let rest = draw.pick(&["", " 1", "e", "e+", "p1", "init"]);
    expect(
        draw,
        &format!("{:e}", value.abs()),
        rest,
        value.abs(),
        false,
    );
    let (number, rest, value, out_of_range) = draw.pick(&[
        ("infinity", "1", f64::INFINITY, false),
        ("1e+309", "", f64::INFINITY, true),
        ("0.01e-400", "", 0.0, true),
        ("0.00e-400", "", 0.0, false),
        (".5", ".5", 0.5, false),
        ("5.", "e-", 5.0, false),
        ("0", "x.p1", 0.0, false),
        ("0x0.0p99999", "", 0.0, false),
        ("0x.8", "p+", 0.5, false),
        ("0x1p99999999999999999999", "", f64::INFINITY, true),
    ]);
    expect(draw, number, rest, value, out_of_range);
    let bad = draw.pick(&["", ".", "-", "+-1", " 1", "e1", "in", ".e1"]);
    assert_eq!(parse_double_prefix(bad.as_bytes()), None);
}

/// Writes a double in hexadecimal, and appends digits that decide its rounding.
fn check_hexadecimal(draw: &mut Draw) {
    let (field, fraction) = (draw.number(2046), draw.number((1 << 52) - 1));
    let mantissa = fraction | u64::from(field > 0) << 52;
    let (extra, rounds_up) = draw.pick(&[
        ("", false),
        ("7fffffffffff", false),
        ("8", fraction % 2 == 1),
        ("800000000000", fraction % 2 == 1),
        ("800000000001", true),
        ("81", true),
        ("c", true),
    ]);
    let digits = format!("{mantissa:x}{extra}");
    let (whole, places) = digits.split_at(draw.below(digits.len() + 1));
    let exponent = field.max(1) as i64 - 1075 + 4 * (places.len() as i64 - extra.len() as i64);
    let value = f64::from_bits((field << 52 | fraction) + u64::from(rounds_up));
    let out_of_range = value.is_infinite() || (value == 0.0 && !extra.is_empty());
    expect(
        draw,
        &format!("0x{whole}.{places}p{exponent}"),
        "a",
        value,
        out_of_range,
    );
}
