//! The commands that are sent to replicas, and those that Redis and Valkey primaries send.

use shoal_keyspace::{Args, Extensions, Version};

use crate::harness::Server;

#[test]
fn replicated_commands_mean_the_same_in_both_families() {
    let mut primary = Server::new();
    primary.version = Version::Resp3;
    for (line, replicated) in [
        (
            "JSON.SET k $ [0.33333,1] FPHA FP16",
            "JSON.SET k $ [0.3333,1.0]",
        ),
        ("JSON.SET k $[0] 1 NX", ""),
        ("JSON.ARRPOP k FORMAT EXPAND $ 0", "JSON.ARRPOP k $ 0"),
        ("JSON.NUMINCRBY k $[0] 1", "JSON.NUMINCRBY k $[0] 1"),
        ("JSON.MSET k $[0] 1 k $[1] 1", ""),
        ("JSON.DEL k $[0]", "JSON.DEL k"),
        ("JSON.SET k $ [1,2,3]", "JSON.SET k $ [1,2,3]"),
        ("JSON.DEL k $[0,0]", "JSON.SET k $ [2,3]"),
        (
            r#"JSON.SET k $ {"format":[1]}"#,
            r#"JSON.SET k $ {"format":[1]}"#,
        ),
        (
            "JSON.ARRPOP k FORMAT STRINGS format 0",
            "JSON.ARRPOP k .format 0",
        ),
    ] {
        primary.line(line);
        assert_eq!(primary.replicated, replicated, "{line}");
    }
}

/// Replays the lines on `document`, and returns the result.
fn replayed(document: &str, lines: &[&str]) -> String {
    let mut replica = Server::new();
    replica.replay(&["JSON.SET", "k", "$", document]);
    for line in lines {
        let reply = replica.replay(&line.split(' ').collect::<Vec<_>>());
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
    let reply = replica.line("JSON.GET k");
    reply.split_once(' ').unwrap().1.to_owned()
}

#[test]
fn options_of_a_redis_primary_apply() {
    assert_eq!(
        replayed("[1,2]", &["JSON.ARRPOP k FORMAT EXPAND $ 0"]),
        "[2]"
    );
    assert_eq!(
        replayed("1", &["JSON.SET k $ [1] FORMAT JSON FPHA FP32"]),
        "[1.0]"
    );
    assert_eq!(replayed("1", &["JSON.MERGE k $ 2 FORMAT STRING"]), "2");
}

#[test]
fn large_integer_arithmetic_of_a_redis_primary_rounds_only_outside_arrays() {
    let document = r#"{"a":9223372036854775808,"b":[9223372036854775808]}"#;
    assert_eq!(
        replayed(document, &["JSON.NUMINCRBY k $..* 1"]),
        r#"{"a":9.223372036854776e18,"b":[9223372036854775809]}"#
    );
}

#[test]
fn syntax_of_a_valkey_primary_applies() {
    let names = [
        "JSON.SET k $.é 1",
        r#"JSON.SET k $["\u0061\n"] 2"#,
        "JSON.SET k $..z 3",
    ];
    assert_eq!(replayed("{}", &names), r#"{"é":1,"a\n":2}"#);
    let parents = replayed("[1,{},{}]", &["JSON.SET k $[*].a 2"]);
    assert_eq!(parents, r#"[1,{"a":2},{"a":2}]"#);
    let indices = [
        "JSON.SET k $[+0] 9",
        "JSON.SET k $[3:1:-1] 8",
        "JSON.SET k $[?(@==1e0)] 7",
    ];
    assert_eq!(replayed("[0,1,2,3]", &indices), "[9,7,8,8]");
    assert_eq!(
        replayed("1", &["JSON.SET k  true", "JSON.TOGGLE k"]),
        "false"
    );
    assert_eq!(
        replayed("1", &["JSON.NUMINCRBY k $ 9223372036854775807"]),
        "9.223372036854776e18"
    );
    assert_eq!(replayed("2e308", &[]), "1.7976931348623157e308");
}

#[test]
fn addition_to_a_document_that_valkey_has_emptied_applies() {
    let object = ["JSON.DEL k $.a", "JSON.SET k $.b 2"];
    assert_eq!(replayed(r#"{"a":1}"#, &object), r#"{"b":2}"#);
    assert_eq!(
        replayed("[1]", &["JSON.DEL k $[0]", "JSON.ARRAPPEND k $ 2"]),
        "[2]"
    );
    assert_eq!(
        replayed("[1]", &["JSON.DEL k $[0]", "JSON.SET k $ 2 XX"]),
        "2"
    );
}

#[test]
fn replayed_deletion_with_a_repeated_match_fails_instead_of_guessing() {
    let mut replica = Server::new();
    replica.replay(&["JSON.SET", "k", "$", "[1,2,3]"]);
    let reply = replica.replay(&["JSON.DEL", "k", "$[0,0]"]);
    assert!(reply.contains("repeated match"), "{reply}");
    assert!(replica.line("JSON.GET k").ends_with("[1,2,3]"));
}

#[test]
fn only_listed_writes_from_valkey_count_as_exact() {
    let extensions = Extensions::new([&shoal_json::JSON]).unwrap();
    let may_differ = |line: &str| {
        let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        extensions.may_differ_in_valkey(Args::from_slices(&args), &|key| key == b"volatile")
    };
    assert_eq!(may_differ("APPEND k 1"), None);
    for line in [
        "JSON.SET k $ 1",
        r#"json.set k . [-0.5,"a-0"] NX"#,
        "JSON.SET volatile $.a._b1 1",
        "JSON.MSET k $ 1 l . 2",
        "JSON.ARRAPPEND volatile $ 1",
        "JSON.ARRAPPEND k .a 1",
        "JSON.DEL k",
        "JSON.FORGET volatile $",
    ] {
        assert_eq!(may_differ(line), Some(false), "{line}");
    }
    for line in [
        "JSON.DEL k $.a[?(@.b!=1)]",
        "JSON.DEL k $.a",
        "JSON.SET volatile $ 1",
        r#"JSON.SET k $ {"a":-0}"#,
        "JSON.SET k $[0] 1",
        "JSON.SET k $..a 1",
        "JSON.SET k $.* 1",
        "JSON.SET k $.0 1",
        "JSON.MSET k $ 1 volatile $ 2",
        "JSON.MSET k $ 1 k $.a 2",
        "JSON.ARRAPPEND k $ 1 -0",
        "JSON.ARRAPPEND k $['a','a'] 1",
        "json.toggle k $",
        "JSON.UNKNOWN k",
    ] {
        assert_eq!(may_differ(line), Some(true), "{line}");
    }
}
