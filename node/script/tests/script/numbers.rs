//! Conversions between numbers and text. `lua/shoal_numbers.h` handles common numbers, so each test
//! compares one with an equivalent form that the C library converts.

use proptest::prelude::*;

use crate::common::{replies, run};

fn integer() -> impl Strategy<Value = i64> {
    let near_power = (0..19_u32, -2..=2_i64).prop_map(|(power, by)| 10_i64.pow(power) + by);
    let any_length = (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift);
    (prop_oneof![near_power, any_length], any::<bool>()).prop_map(|(number, negate)| {
        if negate {
            number.wrapping_neg()
        } else {
            number
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn integer_conversions_match_the_c_library(numbers in prop::collection::vec(integer(), 20)) {
        let texts = Vec::from_iter(numbers.iter().map(|number| format!("'{number}'")));
        let script = format!(
            "for _, text in ipairs({{{}}}) do
                 local n = tonumber(text)
                 if n ~= tonumber(text .. '.0')
                     or tostring(n) ~= string.format('%.14g', n)
                     or string.format('%d', n) ~= string.format('%1d', n)
                     or string.format('<%s>', text) ~= '<' .. text .. '>' then
                     return text
                 end
             end
             return true",
            texts.join(",")
        );
        prop_assert_eq!(run(&script), ":1|");
    }
}

#[test]
fn tonumber_of_text_that_only_starts_with_digits_is_parsed_as_in_c() {
    replies(
        "return {tonumber('0x10'), tonumber('1e2'), tonumber('007'), tonumber('5 '),
                 tonumber('') == nil, tonumber('5x') == nil}",
        "*6|:16|:100|:7|:5|:1|:1|",
    );
}

#[test]
fn zero_and_format_flags_are_printed_as_in_c() {
    replies("local n = tonumber('0') return n .. ' ' .. -n", "$4|0 -0|");
    replies(
        "return string.format('%d|%03d|%3s|%.1s|%s', 0, 7, 'a', 'bc', 'd\\0e')",
        "$13|0|007|  a|b|d|",
    );
}

#[test]
fn fraction_conversions_match_the_c_library() {
    replies(
        "for i = 1, 5000 do
             local power = 10 ^ math.random(-6, 15)
             -- The last two are near a tie in the last digit, and near a power of ten.
             for _, n in ipairs({math.random() - 0.5, i / 64, 1 + i * 5e-14, 1 - i % 90 * 1e-16}) do
                 n = n * power
                 local text = string.format('%#.' .. i % 18 .. 'f', n)
                 if tostring(n) ~= string.format('%.14g', n)
                     or cjson.encode(n) ~= tostring(n)
                     or tonumber(text) ~= tonumber(text .. 'e0') then
                     return string.format('%.17g', n)
                 end
             end
         end
         return not (tonumber('.') or tonumber('1.2.3'))",
        ":1|",
    );
}
