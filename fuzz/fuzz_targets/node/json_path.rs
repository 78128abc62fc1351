//! Fuzzes JSONPath and legacy paths in the JSON commands. Replies and effects do not depend on
//! whether the document is text or indexed, and an error changes nothing.
#![no_main]

#[path = "../shared/json_store.rs"]
mod json_store;

use json_store::JsonStore;
use libfuzzer_sys::fuzz_target;

/// Each command with the arguments after its path.
const COMMANDS: [(&str, &[&[u8]]); 13] = [
    ("JSON.GET", &[]),
    ("JSON.ARRINDEX", &[b"2"]),
    ("JSON.NUMINCRBY", &[b"0.5"]),
    ("JSON.STRAPPEND", &[br#""\"""#]),
    ("JSON.TOGGLE", &[]),
    ("JSON.ARRINSERT", &[b"-1", b"[]", b"{}"]),
    ("JSON.ARRPOP", &[b"0"]),
    ("JSON.ARRTRIM", &[b"1", b"-2"]),
    ("JSON.MERGE", &[br#"{"a":null,"b":{"c":1}}"#]),
    ("JSON.SET", &[b"[1]"]),
    ("JSON.MSET", &[b"{}", b"k", b"$.a.b", b"1"]),
    ("JSON.CLEAR", &[]),
    ("JSON.DEL", &[]),
];

/// Returns two stores with the same document. In the second, the root and its member `a` are
/// indexed, because they have been too large for text.
fn stores() -> [JsonStore; 2] {
    let padding = format!("\"{}\"", "x".repeat(900));
    let document = format!(
        r#"{{"a":[1,2.5,{{"a":[[],"x\"",true]}},{padding}],"b":{{"a":2,"b":null}},"c'\\":"é"}}"#
    );
    let mut stores = [JsonStore::new(), JsonStore::new()];
    for store in &mut stores {
        store
            .call("JSON.SET", &[b"$", document.as_bytes()])
            .unwrap();
    }
    let indexed = &mut stores[1];
    indexed
        .call("JSON.ARRAPPEND", &[b"$.a", padding.as_bytes()])
        .unwrap();
    indexed.call("JSON.ARRPOP", &[b"$.a"]).unwrap();
    stores
}

fuzz_target!(|path: &[u8]| {
    for (command, args) in COMMANDS {
        let [mut text, mut indexed] = stores();
        let (args, before) = ([&[path], args].concat(), text.text());
        let reply = text.call(command, &args);
        assert_eq!(reply, indexed.call(command, &args), "{command}");
        assert_eq!(text.text(), indexed.text(), "{command}");
        if reply.is_err() {
            assert_eq!(text.text(), before, "{command}");
        } else {
            indexed.check_round_trip();
        }
    }
});
