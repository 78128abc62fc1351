//! Hashing of long strings that are nearly identical, such as documents or log lines.

use crate::common::run;

/// Stock Lua hashes only 32 characters of a long string, and `lua/strings.h` makes it hash all of
/// them. If these 64 similar keys had the same hash, they would take consecutive slots of the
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
