//! The results of calls whose numbers overflow an `int`, or ask for billions of steps.

use crate::common::replies;

#[test]
fn unpack_truncates_its_range_to_32_bits() {
    replies("return {unpack({1, 2, 3}, 2, 2^32 + 3)}", "*2|:2|:3|");
    replies("return {unpack({1, 2, 3}, 1, 1e308)}", "*0|");
    replies(
        "local last = 2^31 - 1 return {unpack({[last] = 7}, last, last)}",
        "*1|:7|",
    );
}
