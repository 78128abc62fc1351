//! Each limit refuses a client's command and leaves the document unchanged, but spares a replica.

use shoal_keyspace::extension::Room;

use crate::harness::{Client, Server};

fn nested(depth: usize) -> String {
    format!("{}1{}", "[".repeat(depth), "]".repeat(depth))
}

fn repeated(item: &str, count: usize) -> String {
    format!("[{}]", vec![item; count].join(","))
}

#[test]
fn copies_for_many_matches_need_room() {
    let value = format!("\"{}\"", "v".repeat(2000));
    for name in ["JSON.SET", "JSON.MSET", "JSON.MERGE", "JSON.ARRAPPEND"] {
        let mut server = Server::new();
        server
            .keyspace
            .set_room(Room::new(1000, 10_000, usize::MAX));
        server.line(&format!("JSON.SET k $ {}", repeated("[]", 10)));
        assert!(
            server
                .line(&format!("{name} k $[*] {value}"))
                .starts_with("-OOM"),
            "{name}"
        );
        assert!(!server.line("JSON.GET k").contains('v'));
        assert!(
            !server
                .line(&format!("{name} k $[0] {value}"))
                .starts_with('-'),
            "{name}"
        );
        assert!(
            !server.replay(&[name, "k", "$[*]", &value]).starts_with('-'),
            "{name}"
        );
    }
}

#[test]
fn replies_and_matches_need_room() {
    let mut server = Server::new();
    server.line(&format!("JSON.SET k $ {}", repeated("1", 1000)));
    server.line(&format!("JSON.SET long $ [{}]", string(8000)));
    server.keyspace.set_room(Room::new(0, 10_000, usize::MAX));
    for line in [
        "JSON.GET k INDENT ________",
        "JSON.GET long",
        "JSON.TYPE k $[*]",
        "JSON.DEL k $[*]",
        "JSON.ARRPOP long",
    ] {
        assert!(server.line(line).starts_with("-OOM"), "{line}");
    }
    assert!(server.line("JSON.GET k INDENT _").contains("_1,"));
    assert!(server.line("JSON.STRLEN long $[0]").contains("8000"));
}

fn string(len: usize) -> String {
    format!("\"{}\"", "x".repeat(len))
}

#[track_caller]
fn assert_refused(client: &mut Client, line: &str, message: &str) {
    let before = client.dump();
    let reply = client.line(line);
    assert!(
        reply.starts_with('-') && reply.contains(message),
        "{reply:.200}"
    );
    assert!(client.dump() == before);
}

#[test]
fn nesting_beyond_127_is_refused() {
    let mut client = Client::with(&nested(127));
    assert_refused(
        &mut client,
        &format!("JSON.SET k $ {}", nested(128)),
        "recursion limit",
    );
    assert_refused(
        &mut client,
        &format!("JSON.SET k $ {}", nested(100_000)),
        "recursion limit",
    );
    for command in [
        "SET k $.a.x",
        "SET k $.a.new",
        "MSET k $.r 1 k $.a.x",
        "MERGE k $.a.x",
        "ARRAPPEND k $.r",
        "ARRINSERT k $.r 0",
    ] {
        let mut client = Client::with(r#"{"a":{"x":1},"r":[]}"#);
        assert_refused(
            &mut client,
            &format!("JSON.{command} {}", nested(126)),
            "recursion limit",
        );
        assert!(
            !client
                .line(&format!("JSON.{command} {}", nested(125)))
                .starts_with('-')
        );
    }
}

#[test]
fn deepest_document_and_filter_fit_a_small_stack() {
    let run = || {
        let mut server = Server::new();
        for leaf in ["1".to_owned(), string(2000)] {
            let document = format!("{}{leaf}{}", r#"{"a":"#.repeat(256), "}".repeat(256));
            assert_eq!(server.replay(&["JSON.SET", "k", "$", &document]), "+OK");
            let filter = format!("$..{}[?@==$]{}", "[?@".repeat(63), "]".repeat(63));
            let parentheses = format!("$..[?{}@==$.a{}]", "(1&&1==2||".repeat(63), ")".repeat(63));
            let deepest = format!("${}", ".a".repeat(256));
            for command in [
                &[
                    "JSON.GET",
                    "k",
                    "INDENT",
                    " ",
                    &filter,
                    &parentheses,
                    "$[?@==$.a]",
                ][..],
                &["JSON.RESP", "k"],
                &["JSON.MERGE", "k", "$", &document],
                &["JSON.SET", "k", &deepest, &string(3000)],
                &["COPY", "k", "copy", "REPLACE"],
                &["JSON.DEL", "k", "$..a"],
            ] {
                assert!(!server.replay(command).starts_with('-'), "{}", command[0]);
            }
        }
        assert!(
            server
                .replay(&["JSON.SET", "k", "$", &nested(257)])
                .contains("recursion limit")
        );
    };
    let thread = std::thread::Builder::new().stack_size(2 << 20);
    thread.spawn(run).unwrap().join().unwrap();
}

#[test]
fn document_beyond_the_size_limit_is_refused() {
    let value = string(1_000_000);
    for (element, command) in [
        ("0", "SET k $[*]"),
        ("0", "MERGE k $[*]"),
        ("0", "MSET k $[0] 1 k $[*]"),
        ("[]", "ARRAPPEND k $[*]"),
        ("[]", "ARRINSERT k $[*] 0"),
        ("\"\"", "STRAPPEND k $[*]"),
    ] {
        let mut client = Client::with(&repeated(element, 500));
        assert_refused(
            &mut client,
            &format!("JSON.{command} {value}"),
            "would exceed 500000000",
        );
    }
    let halves = format!("JSON.MSET k $[:250] {value} k $[250:] {value}");
    assert_refused(
        &mut Client::with(&repeated("0", 500)),
        &halves,
        "would exceed 500000000",
    );
}

#[test]
#[ignore = "slow"]
fn replica_grows_a_document_beyond_the_size_limit() {
    let mut replica = Server::new();
    replica.line(&format!("JSON.SET k $ {}", repeated("0", 501)));
    assert_eq!(
        replica.replay(&["JSON.SET", "k", "$[*]", &string(1_000_000)]),
        "+OK"
    );
    assert!(
        replica
            .line("JSON.ARRAPPEND k $ 1")
            .contains("would exceed")
    );
    assert_eq!(replica.line("JSON.SET k $[0] 1"), "+OK");
}

#[test]
fn long_or_deeply_nested_path_is_refused() {
    let mut client = Client::with("{}");
    let set = |len: usize| format!("JSON.SET k $.{} 1", "a".repeat(len - 2));
    assert_refused(&mut client, &set(65_537), "longer than 65536");
    assert_eq!(client.line(&set(65_536)), "OK");

    let get = |depth| format!("JSON.GET k $[?{}@{}]", "(".repeat(depth), ")".repeat(depth));
    assert_eq!(client.line(&get(63)), "[1]");
    assert_refused(&mut client, &get(64), "nests more than 64");
}

#[test]
fn path_that_multiplies_its_work_is_refused() {
    let mut client = Client::with(&nested(100));
    assert_refused(&mut client, "JSON.DEL k $..*..*..*..*..*.z", "work limit");
    assert_refused(
        &mut client,
        "JSON.GET k $..[?@..[?@..[?@..[?@..z]]]]",
        "work limit",
    );

    let mut client = Client::with(&repeated("0", 5000));
    assert_refused(&mut client, "JSON.SET k $[?$[*]<$[*]] 1", "work limit");

    let mut client = Client::with(&repeated(&string(100_000), 1));
    assert_refused(
        &mut client,
        "JSON.DEL k $[?@=~'(x{30}){30}y']",
        "work limit",
    );
    assert_eq!(client.line("JSON.STRLEN k $[?@=~'^x+$']"), "<100000>");
    let groups = format!("JSON.STRLEN k $[?@=~'{}']", "(x?)".repeat(1000) + "y");
    assert_refused(&mut client, &groups, "work limit");
    let classes = format!("JSON.STRLEN k $[?@=~'(?i){}']", "[^x]".repeat(1000));
    assert_refused(&mut client, &classes, "work limit");

    let mut client = Client::with(&repeated(&repeated("0", 50_000), 1));
    let zeros = repeated("0", 10_000);
    for command in [
        "ARRINDEX k ${} 1",
        "ARRINSERT k ${} 25000 1",
        "ARRPOP k ${} 25000",
    ] {
        let line = format!("JSON.{}", command.replace("{}", &zeros));
        assert_refused(&mut client, &line, "work limit");
    }
}

#[test]
fn reply_that_repeats_a_value_counts_toward_the_work_limit() {
    let mut client = Client::with(&repeated(&repeated("[]", 10_000), 1));
    for command in ["GET k", "RESP k", "MGET k", "GET k FORMAT EXPAND"] {
        // Each index selects 30 kB, and the limit allows about 4.5 MB.
        let line = |indices| format!("JSON.{command} ${}", repeated("0", indices));
        assert_refused(&mut client, &line(200), "work limit");
        assert!(client.line(&line(100)).len() > 3_000_000, "{command}");
    }
}

#[test]
fn copies_of_a_written_value_count_toward_the_work_limit() {
    let value = string(20_000);
    for (element, command) in [
        ("0", "SET k $[*]"),
        ("0", "MSET k $[0] 1 k $[*]"),
        ("[]", "ARRAPPEND k $[*]"),
        ("[]", "ARRINSERT k $[*] 0"),
        ("\"\"", "STRAPPEND k $[*]"),
    ] {
        let line = format!("JSON.{command} {value}");
        let mut client = Client::with(&repeated(element, 300));
        assert_refused(&mut client, &line, "work limit");
        let mut client = Client::with(&repeated(element, 150));
        assert!(!client.line(&line).starts_with('-'), "{command}");
        assert!(client.document().len() > 3_000_000, "{command}");
    }
}

#[test]
fn single_copy_of_a_large_value_is_within_the_work_limit() {
    let value = string(6_000_000);
    for (command, path, reply) in [
        ("SET", "$.a", "OK"),
        ("SET", "$.new", "OK"),
        ("MSET", "$.a", "OK"),
        ("ARRAPPEND", "$.r", "<1>"),
        ("STRAPPEND", "$.a", "<6000000>"),
    ] {
        let mut client = Client::with(r#"{"a":"","r":[]}"#);
        let line = format!("JSON.{command} k {path} {value}");
        assert_eq!(client.line(&line), reply, "{command} {path}");
        assert!(client.line(&format!("JSON.GET k {path}")).contains(&value));
    }
}

#[test]
fn replica_makes_copies_beyond_the_work_limit() {
    let (mut replica, value) = (Server::new(), string(20_000));
    replica.line(&format!("JSON.SET k $ {}", repeated("0", 300)));
    assert_eq!(replica.replay(&["JSON.SET", "k", "$[*]", &value]), "+OK");
    assert_eq!(replica.line("JSON.STRLEN k $[299]"), "*1 :20000");
}

#[test]
fn search_of_a_large_document_is_within_the_work_limit() {
    let mut client = Client::with(&repeated(r#"{"a":[0,{"b":1}]}"#, 100_000));
    assert_eq!(client.line("JSON.GET k $..[?(@.b==2||@.c)]"), "[]");
    assert_eq!(client.line("JSON.CLEAR k $..b"), "100000");
}

#[test]
fn ordinary_filters_on_many_records_are_within_the_work_limit() {
    let record = |id| format!(r#"{{"id":{id},"mail":"user{id}@example.com"}}"#);
    let records: Vec<_> = (0..10_000).map(record).collect();
    let mut client = Client::with(&format!("[{}]", records.join(",")));
    let series = |term: fn(usize) -> String, join| Vec::from_iter((0..1000).map(term)).join(join);
    for (filter, count) in [
        (
            "@.mail=~'^[a-z0-9._]{1,64}@[a-z0-9.-]{1,255}$'".to_owned(),
            10_000,
        ),
        (series(|n| format!("@.id=={}", n * 3), "||"), 1000),
        (series(|n| format!("@.id!={}", n * 3), "&&"), 9000),
        (
            series(|n| format!("@.mail=='user{n}@example.com'"), "||"),
            1000,
        ),
    ] {
        let reply = client.line(&format!("JSON.GET k $[?({filter})].id"));
        assert_eq!(reply.split(',').count(), count, "{reply:.100}");
    }
}

#[test]
#[ignore = "slow"]
fn more_than_ten_million_matches_are_refused() {
    let mut client = Client::with(&repeated(&repeated("0", 3_400_000), 1));
    assert_refused(&mut client, "JSON.GET k $[0,0,0][*]", "more than 10000000");
}

#[test]
fn amplified_reply_is_refused() {
    let mut client = Client::with(&repeated(&string(1_000_000), 1));
    let zeros = repeated("0", 600);
    for command in ["GET k", "RESP k", "MGET k", "GET k FORMAT EXPAND"] {
        assert_refused(
            &mut client,
            &format!("JSON.{command} ${zeros}"),
            "reply would exceed",
        );
    }
    let indent = format!("JSON.GET k INDENT {}", "_".repeat(100_000));
    assert_refused(
        &mut Client::with(&nested(100)),
        &indent,
        "reply would exceed",
    );
}

#[test]
fn replica_applies_commands_beyond_the_path_and_work_limits() {
    let mut replica = Server::new();
    replica.line(&format!("JSON.SET k $ {}", repeated("0", 130)));
    let costly = "JSON.SET k $[?$[*]<$[*]||@==0] 1";
    assert!(replica.line(costly).contains("work limit"));
    assert_eq!(
        replica.replay(&costly.split(' ').collect::<Vec<_>>()),
        "+OK"
    );

    let path = format!("$.{}", "a".repeat(100_000));
    replica.line("JSON.SET k $ {}");
    for value in ["100", "1", &string(2000), "22"] {
        assert_eq!(replica.replay(&["JSON.SET", "k", &path, value]), "+OK");
    }
    assert_eq!(replica.line("JSON.GET k $.*"), "$4 [22]");
}
