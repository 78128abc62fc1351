//! Fuzzes the HyperLogLog commands on arbitrary strings. The commands must agree on whether a
//! string is valid and on its cardinality.
//!
//! The first byte selects the encoding and the number of elements to add. The rest is the value.
#![no_main]

#[path = "commands/node.rs"]
#[allow(dead_code, reason = "the commands target uses the rest")]
mod node;

use libfuzzer_sys::arbitrary::Unstructured;
use libfuzzer_sys::fuzz_target;
use node::{Node, NodeConfig};

const CORRUPT: &[u8] = b"-INVALIDOBJ Corrupted HLL object detected\r\n";
const NO_HLL: &[u8] = b"-WRONGTYPE Key is not a valid HyperLogLog string value.\r\n";
const DENSE_LEN: usize = 16 + 12288;

fuzz_target!(|data: &[u8]| {
    let Some((&choice, body)) = data.split_first() else {
        return;
    };
    // Both generated headers mark the cached cardinality as stale, which forces commands to read
    // the registers.
    let text = match choice & 3 {
        0 => body.to_vec(),
        1 => {
            let mut text = [b"HYLL\0\0\0\0\0\0\0\0\0\0\0\x80", body].concat();
            text.resize(DENSE_LEN, 0);
            text
        }
        _ => [b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80", body].concat(),
    };
    let config = NodeConfig::choose(&mut Unstructured::new(&[choice; 8])).expect("enough bytes");
    assert_commands_agree(&mut Node::primary(&config), &text, choice >> 2);
});

/// Executes a space-separated command, replacing `$` with `text`.
fn execute(node: &mut Node, words: &str, text: &[u8]) -> Vec<u8> {
    let args: Vec<Vec<u8>> = words
        .split(' ')
        .map(|word| if word == "$" { text } else { word.as_bytes() }.to_vec())
        .collect();
    node.execute(&args)
}

fn assert_commands_agree(node: &mut Node, text: &[u8], elements: u8) {
    for key in ["a", "b", "d"] {
        execute(node, &format!("SET {key} $"), text);
    }
    let count = execute(node, "PFCOUNT a", text);
    if count == NO_HLL {
        assert_eq!(execute(node, "PFADD b x", text), NO_HLL);
        return;
    }
    let valid = count != CORRUPT;
    assert_eq!(
        execute(node, "PFCOUNT a", text),
        count,
        "the cached count equals the computed count"
    );
    let dense = execute(node, "PFDEBUG TODENSE d", text);
    let merged = execute(node, "PFMERGE m a", text);
    let union = execute(node, "PFCOUNT a b", text);
    // Compare the commands only if the cached cardinality is marked stale. Otherwise PFCOUNT
    // returns the cached value without validating the registers.
    if text.get(15).is_some_and(|byte| byte & 0x80 != 0) {
        assert_eq!(
            valid,
            dense != CORRUPT,
            "PFCOUNT and PFDEBUG TODENSE disagree on validity"
        );
        assert_eq!(valid, merged != CORRUPT);
        assert_eq!(union, count);
        if valid {
            assert_eq!(
                execute(node, "PFCOUNT d", text),
                count,
                "the dense form counts the same"
            );
            assert_eq!(
                execute(node, "PFCOUNT m", text),
                count,
                "a merged copy has the same count"
            );
        }
    }
    for element in 0..elements {
        let added = execute(node, &format!("PFADD b e{element}"), text);
        if added == b":1\r\n" {
            assert_eq!(
                execute(node, &format!("PFADD b e{element}"), text),
                b":0\r\n"
            );
        }
    }
    execute(node, "PFCOUNT b", text);
    execute(node, "PFDEBUG DECODE b", text);
    node.keyspace
        .audit()
        .expect("the accounting matches the keys");
}
