//! Replies and effects. The expected values were compared with Redis 8.8, except for arithmetic
//! above `i64`.

use shoal_keyspace::StoreEvent;

use crate::harness::{Client, Server};

const DOCUMENT: &str = r#"{"a":1,"s":"x","t":true,"r":[1,2,3],"o":{"a":2.5,"r":[]}}"#;

/// Runs each command on a new [`DOCUMENT`]. A row is `command => reply`, optionally followed by
/// `=> path => value` to check the effect. Without that, the document must not change.
fn check(rows: &str) {
    for row in rows.lines().map(str::trim).filter(|row| !row.is_empty()) {
        let cells: Vec<_> = row.split(" => ").collect();
        let mut client = Client::with(DOCUMENT);
        assert_eq!(
            client.line(&format!("JSON.{}", cells[0])),
            cells[1],
            "{row}"
        );
        match cells[2..] {
            [path, value] => assert_eq!(client.call(&["JSON.GET", "k", path]), value, "{row}"),
            _ => assert_eq!(client.document(), DOCUMENT, "{row}"),
        }
    }
}

#[test]
fn get_options_and_paths_shape_the_reply() {
    check(
        r#"
        GET missing => nil
        GET k ..a => 1
        GET k o.a => 2.5
        GET k .z => -ERR Path does not exist
        GET k $.z => []
        GET k .a .s .a => {".a":1,".s":"x"}
        GET k .a $.z => {".a":[1],"$.z":[]}
        GET k INDENT _ NEWLINE / SPACE ~ NOESCAPE $.o => [/_{/__"a":~2.5,/__"r":~[]/_}/]
        GET k INDENT => -ERR wrong number of arguments for 'json.get' command
        GET k FORMAT EXPAND $.o .t => <<(a=Double(2.5) r=<>)> <Boolean(true)>>
        GET k FORMAT EXPAND1 $.r => <<[1,2,3]>>
        MGET k missing $..a => <[1,2.5] nil>
        MGET k .z => <nil>
        RESP k .o => <{ a Double(2.5) r <[>>
        RESP k $.t => <true>
        "#,
    );
}

#[test]
fn paths_select_like_redis() {
    check(
        r#"
        GET k $..* => [1,"x",true,[1,2,3],{"a":2.5,"r":[]},1,2,3,2.5,[]]
        GET k $["s",'a'] => ["x",1]
        GET k $.r[2,0,0,9] => [3,1,1]
        GET k $.r[-1] => [3]
        GET k $.r[-9] => [1]
        GET k $.r[1:] => [2,3]
        GET k $.r[-9:9:2] => [1,3]
        GET k $.r[:-1] => [1,2]
        GET k $.r[99999999999999999999:] => []
        GET k $.r[?(@>1&&@<=$.o.a)] => [2]
        GET k $.r[?@==3||(@==1.0&&true)] => [1,3]
        GET k $[?(@.a)].a => [2.5]
        GET k $[?(@[*]==2)] => [[1,2,3]]
        GET k $[?(@==$.r)] => [[1,2,3]]
        GET k $.r[?(@.z!=1)] => [1,2,3]
        GET k $[?(@>'w')] => ["x"]
        GET k $[?(@=~"(?i)^X$")] => ["x"]
        GET k $[?(@=~"(")] => []
        GET k $. => -Error occurred at position 2, Error at position 2: expected one of the following: <string>, '*'
        "#,
    );
}

#[test]
fn inspection_reports_each_match() {
    check(
        "
        TYPE k $.* => <<integer string boolean array object>>
        TYPE k o.a => <number>
        TYPE missing => <nil>
        STRLEN k $['s','a'] => <1 nil>
        STRLEN k .a => -WRONGTYPE wrong type of path value - expected string
        ARRLEN k $..r => <3 0>
        ARRLEN missing => nil
        ARRLEN missing $ => -ERR could not perform this operation on a key that doesn't exist
        OBJLEN k => 5
        OBJKEYS k $.o => <<a r>>
        ARRINDEX k $..r 3 => <2 -1>
        ARRINDEX k .r 3.0 => -1
        ARRINDEX k .r 3 0 -1 => -1
        DEBUG MEMORY missing => 0
        DEBUG x => -ERR unknown subcommand - try `JSON.DEBUG HELP`
        ",
    );
}

#[test]
fn set_and_merge_replace_or_add() {
    check(
        r#"
        SET k $..a [] => OK => $..a => [[],[]]
        SET k $.o.z 1 NX => OK => .o => {"a":2.5,"r":[],"z":1}
        SET k $.a 1 NX => nil
        SET k $.z 1 XX => nil
        SET k $.y.z 1 => nil
        SET k $.a.z 1 => nil
        SET k $..z 1 => -Err wrong static path
        SET k $.r[3] 1 => -ERR array index out of range
        SET missing $.a 1 => -ERR new objects must be created at the root
        SET k $ 1 NX XX => -ERR syntax error
        SET k .r [1.123456789,65000.5,3] FPHA fp16 => OK => .r => [1.123,64992.0,3.0]
        SET k .r [[1.123456789,0.33333],"[1]"] FPHA BF16 => OK => .r => [[1.125,0.334],"[1]"]
        SET k .r [1.123456789] FPHA FP32 => OK => .r => [1.1234568]
        SET k .r [1e9] FPHA FP16 => -value out of range for F16
        MERGE k $ {"a":null,"o":{"r":null,"n":{"x":null}}} => OK => . => {"o":{"a":2.5,"n":{}},"s":"x","t":true,"r":[1,2,3]}
        MERGE k $.a null => OK => .a => null
        MERGE k $.z {"x":null} => OK => .z => {"x":null}
        MERGE k $..* [[]] => OK => .r => [[[]]]
        MSET k .a 5 k .s {} k .s.z 6 => OK => $['a','s'] => [5,{"z":6}]
        MSET k .o 1 k .o.a 5 => OK => .o => 1
        MSET k .a 5 k .s x => -expected value at line 1 column 1
        MSET k .a 5 missing .a 1 => -ERR new objects must be created at the root
        "#,
    );
}

/// Operations on integers outside `i64`: the command, the old value, the operand and the result.
const LARGE_ARITHMETIC: [(&str, i128, i128, i128); 8] = [
    ("NUMINCRBY", 1 << 63, 1, (1 << 63) + 1),
    ("NUMINCRBY", 1 << 63, -1, (1 << 63) - 1),
    ("NUMINCRBY", (1 << 63) - 1, 1, 1 << 63),
    ("NUMINCRBY", -1, (1 << 64) - 1, (1 << 64) - 2),
    ("NUMMULTBY", 1 << 63, -1, -1 << 63),
    ("NUMMULTBY", (1 << 64) / 3, 3, (1 << 64) - 1),
    ("NUMPOWBY", (1 << 63) + 1, 1, (1 << 63) + 1),
    ("NUMPOWBY", 3, 40, 12_157_665_459_056_928_801),
];

#[test]
fn arithmetic_above_i64_is_exact_in_arrays() {
    for (command, old, operand, new) in LARGE_ARITHMETIC {
        let mut server = Server::new();
        server.line(&format!(r#"JSON.SET k $ {{"a":[{old}]}}"#));
        let reply = server.line(&format!("JSON.{command} k $.a[0] {operand}"));
        assert!(reply.ends_with(&format!(" [{new}]")), "{reply} for {new}");
        assert_eq!(server.line("JSON.GET k .a"), reply);
    }
    let mut client = Client::with("[9223372036854775808]");
    let reply = client.line("JSON.NUMINCRBY k $[0] 1");
    assert_eq!(reply, "<Double(9.223372036854776e18)>");
    assert_eq!(client.document(), "[9223372036854775809]");
    client.line("JSON.NUMINCRBY k $[0] 1.0");
    assert_eq!(client.document(), "[9.223372036854776e18]");
}

#[test]
fn arithmetic_that_would_round_an_integer_is_refused() {
    let refused = |document: &str, command: &str| {
        let mut client = Client::with(document);
        assert_eq!(client.line(command), "-ERR numeric overflow", "{command}");
        assert_eq!(client.document(), document);
    };
    for (command, old, operand, _) in LARGE_ARITHMETIC {
        refused(&old.to_string(), &format!("JSON.{command} k $ {operand}"));
        let member = format!(r#"[{{"a":{old}}}]"#);
        refused(&member, &format!("JSON.{command} k $[0].a {operand}"));
    }
    let largest = format!("[0,{}]", u64::MAX);
    refused(&largest, "JSON.NUMINCRBY k $[*] 1");
    refused(&largest, "JSON.NUMMULTBY k $[*] -1");
    refused(&largest, &format!("JSON.NUMMULTBY k $[*] {}", u64::MAX));
    refused(&largest, "JSON.NUMPOWBY k $[*] 2");
}

#[test]
fn scalars_and_arrays_change_in_place() {
    check(
        r#"
        NUMINCRBY k $..a 1 => <2 Double(3.5)> => $..a => [2,3.5]
        NUMINCRBY k $["a","a"] 1 => <2 3> => .a => 3
        NUMINCRBY k $..a 9223372036854775807 => -ERR numeric overflow
        NUMINCRBY k $.a "1" => -bad input number
        NUMMULTBY k $..a 1e308 => -ERR result is not a number
        NUMPOWBY k $.r[1] 10 => <1024> => .r => [1,1024,3]
        STRAPPEND k $.s "é\n" => <4> => .s => "xé\n"
        STRAPPEND k $.s 1 => -WRONGTYPE wrong type of path value - expected string
        TOGGLE k .t => false => .t => false
        TOGGLE k => -ERR wrong number of arguments for 'json.toggle' command
        ARRAPPEND k $..r 4 {} => <5 2> => $..r => [[1,2,3,4,{}],[4,{}]]
        ARRINSERT k .r -1 8 9 => 5 => .r => [1,2,8,9,3]
        ARRINSERT k $..r 1 8 => -ERR index out of bounds
        ARRPOP k $..r => <3 nil> => .r => [1,2]
        ARRPOP k ..r 0 => 1 => .r => [2,3]
        ARRPOP k FORMAT EXPAND $.r 9 => <3> => .r => [1,2]
        ARRTRIM k .r -2 9 => 2 => .r => [2,3]
        ARRTRIM k .r 3 9 => 0 => .r => []
        CLEAR k $..* => 3 => . => {"a":0,"s":"x","t":true,"r":[],"o":{}}
        DEL k $..a => 2 => . => {"o":{"r":[]},"s":"x","t":true,"r":[1,2,3]}
        DEL k $.r[2,0,0] => 2 => .r => [2]
        DEL k $.z => 0
        DEL k $.* => 5 => . => nil
        FORGET k => 1 => . => nil
        "#,
    );
}

#[test]
fn text_is_stored_in_canonical_form() {
    for (input, canonical) in [
        (" { \"a\" : [ 1 ,\n2 ] }\t", r#"{"a":[1,2]}"#),
        (
            r#"{"a":1,"b":2,"\u0061":{"c":1,"c":3}}"#,
            r#"{"a":{"c":3},"b":2}"#,
        ),
        (r#""\/\u000a\u001F\ud83d\ude00""#, r#""/\n\u001f😀""#),
        (
            "[-0,1.10,1E2,0.00001,0.000001,1e16]",
            "[-0.0,1.1,100.0,0.00001,1e-6,1e16]",
        ),
        (
            "[18446744073709551615,18446744073709551616]",
            "[18446744073709551615,1.8446744073709552e19]",
        ),
    ] {
        assert_eq!(Client::with(input).document(), canonical);
    }
}

#[test]
fn invalid_text_is_reported_with_its_position() {
    for (input, error) in [
        ("", "EOF while parsing a value at line 1 column 0"),
        ("[1,\n]", "trailing comma at line 2 column 1"),
        ("{a:1}", "key must be a string at line 1 column 2"),
        ("01", "invalid number at line 1 column 2"),
        ("1e999", "number out of range at line 1 column 5"),
        ("1 2", "trailing characters at line 1 column 3"),
        (
            r#""\ud800""#,
            "unexpected end of hex escape at line 1 column 8",
        ),
    ] {
        let reply = Client::new().call(&["JSON.SET", "k", "$", input]);
        assert_eq!(reply, format!("-{error}"));
    }
}

#[test]
fn bson_value_is_the_first_of_its_document() {
    let bson = b"\x18\0\0\0\x03a\0\x10\0\0\0\x08b\0\x01\x10c\0\x07\0\0\0\0\0";
    let mut client = Client::new();
    let mut set = |bson| client.call(&[b"JSON.SET", &b"k"[..], b"$", bson, b"FORMAT", b"BSON"]);
    assert!(set(&bson[..20]).starts_with("-ERR invalid BSON"));
    assert_eq!(set(bson), "OK");
    assert_eq!(client.document(), r#"{"b":true,"c":7}"#);
}

#[test]
fn resp2_replies_are_not_wrapped() {
    let mut server = Server::new();
    server.line(&format!("JSON.SET k $ {DOCUMENT}"));
    assert_eq!(server.line("JSON.TYPE k .a"), "$7 integer");
    assert_eq!(server.line("JSON.NUMINCRBY k $['a','s'] 1"), "$8 [2,null]");
    assert_eq!(server.line("JSON.NUMINCRBY k ..a 1"), "$3 3.5");
    assert_eq!(
        server.line("JSON.GET k FORMAT EXPAND"),
        "-ERR FORMAT argument is not supported on RESP2"
    );
    assert_eq!(server.line("JSON.GET k $.r FORMAT EXPAND"), "$9 [[1,2,3]]");
}

#[test]
fn key_keeps_its_ttl_and_other_types_are_refused() {
    let mut client = Client::with("1");
    client.line("EXPIRE k 100");
    client.line("JSON.SET k $ 2");
    assert_eq!(client.line("TTL k"), "100");
    assert_eq!(client.line("TYPE k"), "ReJSON-RL");
    client.line("SET text x");
    assert_eq!(
        client.line("JSON.MSET k $ 3 text $ 3"),
        "-Existing key has wrong Redis type"
    );
    assert_eq!(client.line("JSON.MGET k text ."), "<2 nil>");
}

#[test]
fn only_changes_publish_events() {
    let mut client = Client::with(DOCUMENT);
    client.0.set_event_limit(Some(1 << 16));
    let changes = [
        "SET k .a 2",
        "MSET k .a 2",
        "MERGE k .a 2",
        "NUMINCRBY k .a 1",
        "NUMMULTBY k .a 1",
        "NUMPOWBY k .a 1",
        "STRAPPEND k .s \"\"",
        "TOGGLE k .t",
        "ARRAPPEND k .r 1",
        "ARRINSERT k .r 0 1",
        "ARRPOP k .r",
        "ARRTRIM k .r 0 0",
        "CLEAR k .r",
        "DEL k .a",
    ];
    let others = [
        "SET k .y.z 1",
        "DEL k .z",
        "ARRPOP k .r",
        "CLEAR k .r",
        "TOGGLE k $.s",
    ];
    for line in changes.iter().chain(&others) {
        client.line(&format!("JSON.{line}"));
    }
    let events: Vec<_> = std::iter::from_fn(|| match client.0.poll_event()? {
        StoreEvent::Key(event) => Some(event.name),
        other => panic!("{other:?}"),
    })
    .collect();
    let event = |line: &str| format!("json.{}", line.split(' ').next().unwrap().to_lowercase());
    assert_eq!(events, changes.map(event));
}

#[test]
fn memory_of_a_copy_falls_when_its_large_member_is_deleted() {
    let mut server = Server::new();
    let (large, small) = ("x".repeat(800_000), "x".repeat(1000));
    server.line(&format!(
        r#"JSON.SET k $ {{"large":"{large}","small":"{small}"}}"#
    ));
    server.line(r#"JSON.STRAPPEND k $.large "y""#);
    assert_eq!(server.line("COPY k copy"), ":1");
    assert_eq!(server.line("JSON.DEL copy $.large"), ":1");
    let usage: usize = server.line("MEMORY USAGE copy")[1..].parse().unwrap();
    assert!(usage < 4000, "{usage}");
}

#[test]
fn regular_expressions_follow_the_rules_of_unicode() {
    let mut server = Server::new();
    for pattern in ["(?i)é", r"^\\w$", r"\\p{Lu}"] {
        server.line(r#"JSON.SET k $ ["É","-"]"#);
        let reply = server.line(&format!(r#"JSON.DEL k $[?(@=~"{pattern}")]"#));
        assert_eq!(reply, ":1", "{pattern}");
        assert!(server.line("JSON.GET k").ends_with(r#"["-"]"#), "{pattern}");
    }
}

#[test]
fn regular_expressions_match_anywhere_unless_anchored() {
    let mut client = Client::with(r#"["","ab","cab","aéb","a b","abab"]"#);
    for (pattern, matches) in [
        ("", r#"["","ab","cab","aéb","a b","abab"]"#),
        ("^$", r#"[""]"#),
        ("^ab", r#"["ab","abab"]"#),
        ("^c|b.b$", r#"["cab","abab"]"#),
        ("^(ab){2,3}$", r#"["abab"]"#),
        ("a.b", r#"["aéb","a b"]"#),
        (r"\\bb", r#"["a b"]"#),
        ("(x|y|é|)*z", "[]"),
    ] {
        let path = format!("$[?@=~'{pattern}']");
        assert_eq!(client.call(&["JSON.GET", "k", &path]), matches, "{path}");
    }
}

/// A literal on the left keeps a comparison from being merged with its neighbors.
#[test]
fn series_of_comparisons_selects_the_same_values_as_its_terms() {
    let literals = "0 -0.0 1 1.0 9007199254740992 9007199254740993 \"1\" \"\" true null";
    let items = literals.split(' ').chain(["[1]", "{}"]);
    let items: Vec<_> = items
        .map(|it| format!(r#"{it},{{"a":{it},"b":1}}"#))
        .collect();
    let mut client = Client::with(&format!("[{}]", items.join(",")));
    let literals = || literals.split(' ');
    for (x, y) in literals().flat_map(|x| literals().map(move |y| (x, y))) {
        for (p, q) in [("@", "@"), ("@.a", "@.a"), ("@.a", "@.b"), ("@.*", "@.*")] {
            for (is, join) in [("==", "||"), ("!=", "&&"), ("==", "&&"), ("!=", "||")] {
                let series = format!("{p}{is}7{join}{p}{is}{x}{join}{q}{is}{y}");
                let terms = format!("7{is}{p}{join}{x}{is}{p}{join}{y}{is}{q}");
                let mut select = |filter| client.line(&format!("JSON.GET k $[?{filter}]"));
                assert_eq!(select(&series), select(&terms), "{series}");
            }
        }
    }
}

#[test]
fn members_are_found_while_an_object_grows_beyond_16_bit_positions() {
    let mut server = Server::new();
    let members = Vec::from_iter((0..57_000).map(|n| format!(r#""m{n}":{n}"#)));
    server.line(&format!("JSON.SET k $ {{{}}}", members.join(",")));
    for n in 57_000..66_000 {
        server.line(&format!("JSON.SET k $.m{n} {n}"));
    }
    assert_eq!(server.line("JSON.DEL k $.m7"), ":1");
    for n in [0, 57_343, 57_344, 65_535, 65_536, 65_999] {
        let reply = server.line(&format!("JSON.GET k $.m{n}"));
        assert!(reply.ends_with(&format!("[{n}]")), "{n}: {reply}");
    }
    assert!(server.line("JSON.GET k $.m7").ends_with("[]"));
}
