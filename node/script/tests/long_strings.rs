//! Hashing of long strings that are nearly identical, such as documents or log lines.

mod common;

use common::run;

/// Stock Lua hashes only 32 characters of a long string; `lua/strings.h` changes that. Colliding
/// keys take consecutive free slots of a table, so `pairs` would return them in sequence.
#[test]
fn long_string_hash_covers_every_character() {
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
        "{neighbours} of 64 stand beside each other"
    );
}
