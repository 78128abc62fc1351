//! Hashing of long strings that are nearly identical, such as documents or log lines.

use proptest::prelude::*;
use shoal_resp::Version;

use crate::common::{Host, run, run_as};

/// Stock Lua hashes only 32 characters of a long string, and `lua/shoal_interning.h` makes it hash
/// all of them. If these 64 similar keys had the same hash, they would take consecutive slots of the
/// table, and `pairs` would return them in sequence.
#[test]
fn long_lua_strings_that_differ_in_one_character_do_not_collide_in_a_table() {
    let neighbours = run("local t, last, neighbours = {}, 0, 0
         for i = 1, 64 do t[('x'):rep(329) .. string.char(i) .. 'x'] = i end
         for _, i in pairs(t) do
             if math.abs(i - last) == 1 then neighbours = neighbours + 1 end
             last = i
         end
         return neighbours");
    let neighbours: usize = neighbours.trim_matches([':', '|']).parse().unwrap();
    assert!(
        neighbours < 12,
        "{neighbours} of 64 keys were returned in sequence, so their hashes collide"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Lua compares strings by address, so equal strings must be interned as one object, also while
    /// the collector is about to free an earlier copy.
    #[test]
    fn equal_strings_around_the_long_string_threshold_are_identical(
        text in prop::collection::vec(any::<u8>(), 240..600),
    ) {
        let script = "local text, seen = ARGV[1], {}
             for len = 1, #text do
                 collectgarbage('step')
                 local prefix = text:sub(1, len)
                 assert(prefix == text:sub(1, len - 1) .. text:sub(len, len))
                 assert(prefix ~= text:sub(1, len - 1) .. string.char((text:byte(len) + 1) % 256))
                 if len % 2 == 0 then seen[prefix] = len end
             end
             collectgarbage()
             for len = 2, #text, 2 do assert(seen[text:sub(1, len)] == len) end
             return true";
        prop_assert_eq!(run_as(&mut Host::default(), Version::Resp2, script, &[&text]), ":1|");
    }
}

/// The expected order is that of Redis 8.8.
#[test]
fn order_of_short_keys_in_a_table_matches_redis() {
    assert_eq!(
        run("return cjson.encode({id = 1, name = 2, tags = 3, created_at = 4, ['user:1000'] = 5})"),
        r#"$55|{"name":2,"tags":3,"id":1,"created_at":4,"user:1000":5}|"#
    );
}
