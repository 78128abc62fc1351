//! Templates and values for the commands of the JSON and Bloom filter extensions.
//!
//! They are selected by the name of a command, so the simulator depends on neither crate. The
//! commands of any other extension get their arguments from their syntax.

use shoal_simworld::Draw;

/// The commands that create values of all sizes.
pub(super) const CREATORS: [&str; 2] = ["json.set", "bf.insert"];

/// The first chunk of `BF.SCANDUMP` for an empty filter with a capacity of 5.
pub(super) const FILTER_HEADER: &[u8] = b"\0\0\0\0\0\0\0\0\x01\0\0\0\x05\0\0\0\x02\0\0\0\
    \x08\0\0\0\0\0\0\0\x40\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x7b\x14\xae\x47\xe1\x7a\x74\x3f\
    \xe4\x86\x2f\xb2\x35\x0e\x26\x40\x08\0\0\0\x05\0\0\0\0\0\0\0\0";

/// The paths in a [`document`], by the type of the values that they select.
const NUMBERS: &[&str] = &["$.n", ".n", "$..n", "$.o.n", "$.a[?(@>1)]"];
const STRINGS: &[&str] = &["$.s", "s", "$..s", "$.a[-1]"];
const BOOLEANS: &[&str] = &["$.t", ".t", "$..t"];
const ARRAYS: &[&str] = &["$.a", "$.a", ".a", "$..a", "$.o.a"];
const OBJECTS: &[&str] = &["$", ".", "$.o", "$.*"];
/// The paths that a write may give any value, because no other command relies on their type.
const SPARE: &[&str] = &["$.x", ".y", "$.o.x", "$.a[0]", "$.a[1:3]", "$..x"];

/// Returns the alternatives for the arguments of the command `name`, if its syntax is not enough.
pub(super) fn templates(name: &str) -> Option<&'static [&'static str]> {
    Some(match name {
        "json.set" => &[
            "<key> $ <document>",
            "<key> . <document> NX",
            "<key> $ <document> NX",
            "<key> <spare-path> <json>",
            "<key> <spare-path> <json> XX",
        ],
        "json.mset" => &[
            "<key> $ <document> <key> $ <document>",
            "<key> <spare-path> <json> <key> <number-path> <score>",
        ],
        "json.merge" => &[
            "<key> $ <document>",
            "<key> <spare-path> <json>",
            r#"<key> $.o {"x":null,"y":{"z":1}}"#,
        ],
        "json.get" => &[
            "<key>",
            "<key> <json-path>",
            "<key> INDENT _ NEWLINE | <json-path> <json-path>",
        ],
        "json.mget" => &["<key> <key> <json-path>"],
        "json.del" | "json.forget" => &[
            "<key> <spare-path>",
            "<key> <spare-path>",
            "<key> <json-path>",
        ],
        "json.clear" | "json.resp" | "json.type" => &["<key> <json-path>"],
        "json.debug" => &["MEMORY <key> <json-path>", "HELP"],
        "json.numincrby" | "json.nummultby" | "json.numpowby" => &["<key> <number-path> <score>"],
        "json.strappend" => &[r#"<key> <string-path> "\u00e9+""#],
        "json.strlen" => &["<key> <string-path>"],
        "json.toggle" => &["<key> <boolean-path>"],
        "json.objkeys" | "json.objlen" => &["<key> <object-path>"],
        "json.arrappend" => &["<key> <array-path> <json> <json>"],
        "json.arrinsert" => &["<key> <array-path> <index> <json>"],
        "json.arrindex" => &["<key> <array-path> <json> <start> <stop>"],
        "json.arrlen" => &["<key> <array-path>"],
        "json.arrpop" => &["<key> <array-path>", "<key> <array-path> <index>"],
        "json.arrtrim" => &["<key> <array-path> <start> <stop>"],
        "bf.reserve" => &[
            "<key> <error-rate> <filter-capacity>",
            "<key> <error-rate> <filter-capacity> EXPANSION <count>",
            "<key> <error-rate> <filter-capacity> NONSCALING",
        ],
        "bf.insert" => &[
            "<key> CAPACITY <filter-capacity> ERROR <error-rate> ITEMS <member> <member>",
            "<key> CAPACITY <filter-capacity> EXPANSION <count> ITEMS <member>",
            "<key> CAPACITY 2 NONSCALING ITEMS <member> <member> <member>",
            "<key> NOCREATE ITEMS <member>",
        ],
        "bf.scandump" => &["<key> <offset>"],
        // The iterator of a chunk is one more than the offset of its end.
        "bf.loadchunk" => &["<key> 1 <filter-header>", "<key> 9 8-bytes."],
        _ => return None,
    })
}

/// Draws a value for a placeholder that only [`templates`] uses.
pub(super) fn value(name: &str, draw: &mut Draw) -> Option<Vec<u8>> {
    let choices = match name {
        "document" => return Some(document(draw).into()),
        "filter-header" => return Some(FILTER_HEADER.into()),
        // No value has a member that a recursive path selects, so documents grow slowly.
        "json" => &["1", "2.5e-3", "null", r#""m0""#, "[1,[]]", r#"{"z":{}}"#],
        "json-path" => draw.pick(&[NUMBERS, STRINGS, BOOLEANS, ARRAYS, OBJECTS, SPARE]),
        "number-path" => NUMBERS,
        "string-path" => STRINGS,
        "boolean-path" => BOOLEANS,
        "array-path" => ARRAYS,
        "object-path" => OBJECTS,
        "spare-path" => SPARE,
        "error-rate" => &["0.01", "0.001"],
        // Small filters scale. The large ones exceed 16 KiB, from which a slot export sends a value
        // separately, and 64 KiB, from which a value is freed lazily.
        "filter-capacity" => &["1", "2", "2", "100", "15000", "15000", "40000"],
        _ => return None,
    };
    Some(draw.pick(choices).into())
}

/// Draws a document that is stored as text, has an index, or exceeds 16 KiB.
fn document(draw: &mut Draw) -> String {
    let number = draw.below(100);
    let elements = format!(r#""{number:0200}","#).repeat(draw.pick(&[0, 0, 0, 0, 10, 100]));
    let text = "x".repeat(draw.pick(&[1, 1, 1, 1, 1, 1, 2000, 20_000]));
    let inner = r#"{"n":2.5,"s":"b","t":false,"a":[]}"#;
    format!(r#"{{"n":{number},"s":"{text}","t":true,"a":[1,2,{elements}"m0"],"o":{inner}}}"#)
}
