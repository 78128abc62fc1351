//! The separation of users on a managed cluster, on each kind of port.

use super::{ProxyProcess, check, connect};
use crate::harness::cluster::wait_long;
use crate::harness::{Client, application_user, text_of, words};
use crate::managed::recommended::Recommended;

fn log_in(port: u16, user: &str) -> Client {
    let mut client = connect(port).long_timeout();
    wait_long("the user", || {
        client.text(&["AUTH", user, "app-secret"]) == "OK"
    });
    client
}

/// `app` may use the keys `app:*`, and `queue` those of database 1. Returns an administrator's
/// connection to the primary, and that node's index.
fn two_applications(lines: &str) -> (Recommended, Client, usize) {
    let diagnostics = "allchannels +hotkeys +slowlog +monitor";
    let cluster = Recommended::found_with(diagnostics, lines);
    let primary = cluster.nodes.iter().position(|node| !node.is_replica());
    let primary = primary.unwrap();
    let mut admin = cluster.nodes[primary].client().long_timeout();
    application_user::create(&mut admin, "queue", &application_user::own_database());
    (cluster, admin, primary)
}

#[test]
fn listings_have_only_the_keys_that_the_user_may_read() {
    let (cluster, mut admin, primary) = two_applications("");
    let node = &cluster.nodes[primary];
    for number in 0..400 {
        admin.ok(&["SET", &format!("session:{number}"), "secret"]);
    }
    admin.ok(&words("SET app:own 1"));
    let proxy = ProxyProcess::start(&node.address(), &[]);
    let relayed = cluster.proxies[(primary + 1) % 3];
    for port in [node.port, cluster.proxies[primary], relayed, proxy.port] {
        let mut app = log_in(port, "app");
        check(
            &mut app,
            &[
                ("KEYS *", "app:own"),
                ("RANDOMKEY", "app:own"),
                ("EVAL return(redis.call('KEYS','*')) 0", "app:own"),
                ("EVAL return(redis.call('RANDOMKEY')) 0", "app:own"),
                ("MULTI", "OK"),
                ("KEYS *", "QUEUED"),
                ("EXEC", "app:own"),
            ],
        );
        let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
        loop {
            let page = app.text(&["SCAN", &cursor, "COUNT", "500"]);
            let mut words = page.split_whitespace().map(str::to_owned);
            cursor = words.next().unwrap();
            found.extend(words);
            if cursor == "0" {
                break;
            }
        }
        assert_eq!(found, ["app:own"]);
    }
    let slot = admin.text(&words("CLUSTER KEYSLOT any"));
    let list = ["CLUSTER", "GETKEYSINSLOT", &slot, "1"];
    assert_eq!(log_in(node.port, "app").text(&list), "app:own");
    assert_eq!(log_in(node.port, "queue").text(&list), "");
    assert_contains!(admin.text(&words("KEYS session:7")), "session:7");
}

#[test]
fn notifications_and_invalidations_name_only_the_keys_that_the_user_may_read() {
    let (cluster, mut admin, primary) = two_applications("notify-keyspace-events KE$");
    let proxy = ProxyProcess::start(&cluster.nodes[primary].address(), &[]);
    for port in [cluster.proxies[(primary + 1) % 3], proxy.port] {
        for (user, db, key) in [("app", "0", "app:own"), ("queue", "1", "job")] {
            let [mut subscriber, mut tracker] = [(); 2].map(|()| log_in(port, user));
            subscriber.ok(&["SELECT", db]);
            subscriber.ask(&words("PSUBSCRIBE __key*"));
            tracker.ok(&["SELECT", db]);
            tracker.ask(&words("HELLO 3"));
            tracker.ok(&words("CLIENT TRACKING ON BCAST"));
            for line in ["SELECT 0", "SET session:1 secret", &format!("SELECT {db}")] {
                admin.ok(&words(line));
            }
            admin.ok(&["SET", key, "1"]);
            for _ in ["keyspace", "keyevent"] {
                assert_contains!(text_of(&subscriber.receive()), key);
            }
            assert_eq!(text_of(&tracker.receive()), format!("invalidate {key}"));
        }
    }
}

#[test]
fn reports_name_only_the_keys_and_channels_that_the_user_may_read() {
    let (cluster, mut admin, primary) = two_applications("slowlog-log-slower-than 0");
    let node = &cluster.nodes[primary];
    application_user::create(&mut admin, "narrow", "");
    let mut subscriber = node.client();
    for channel in ["app:news", "private", "__keyspace@0__:session:1"] {
        subscriber.ask(&["SUBSCRIBE", channel]);
    }
    check(
        &mut log_in(node.port, "narrow"),
        &[
            ("PUBSUB CHANNELS", "app:news"),
            ("PUBSUB NUMSUB private app:news", "private 0 app:news 1"),
        ],
    );
    let [mut app, mut monitor] = [(); 2].map(|()| log_in(node.port, "app"));
    monitor.ok(&["MONITOR"]);
    admin.ok(&words("HOTKEYS START METRICS 1 NET"));
    admin.ok(&words("SET session:1 secret"));
    admin.ok(&words("SET app:own 1"));
    for report in ["HOTKEYS GET", "SLOWLOG GET -1", "PUBSUB CHANNELS"] {
        assert_contains!(admin.text(&words(report)), "session:1");
        let text = app.text(&words(report));
        assert!(!text.contains("session:1"), "{report}: {text}");
    }
    assert_contains!(app.text(&words("HOTKEYS GET")), "app:own");
    let lines = std::iter::repeat_with(|| text_of(&monitor.receive()));
    for line in lines.take_while(|line| !line.contains("app:own")) {
        assert!(!line.contains("session:1"), "{line}");
    }
}

#[test]
fn script_changes_library_settings_only_for_its_own_user() {
    let (cluster, mut admin, primary) = two_applications("");
    let mut app = log_in(cluster.proxies[primary], "app");
    let change = "cjson.encode_number_precision(2) math.randomseed(7) return math.random(1e9)";
    let encode = words("EVAL return(cjson.encode(1234.56)) 0");
    let draw = words("EVAL return(math.random(1e9)) 0");
    app.ask(&["EVAL", change, "0"]);
    let second = app.text(&draw);
    app.ask(&["EVAL", change, "0"]);
    assert_eq!(admin.text(&encode), "1234.56");
    assert_ne!(admin.text(&draw), second);
    assert_eq!(app.text(&encode), "1.2e+03");
    assert_eq!(app.text(&draw), second);
    let reply = app.text(&words("EVAL return(type(setfenv)) 0"));
    assert_contains!(reply, "nonexistent global");
}
