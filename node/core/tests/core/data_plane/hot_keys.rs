//! `HOTKEYS`, in the variants of Redis 8.6 and Valkey 9.2.

use shoal_core::ClientId;

use crate::support::{Rig, assert_contains, encode, whole_cluster};

/// Sends `rounds` pipelines in which half of the commands access key `a`.
fn use_keys(rig: &mut Rig, client: ClientId, rounds: usize) {
    for round in 0..rounds {
        let other = format!("GET other{round}");
        let pipeline = ["GET a", "SET b 1", "GET a", &other];
        rig.send(client, &pipeline.map(encode).concat());
    }
}

fn number(reply: &str, name: &str) -> u64 {
    let (_, rest) = reply.split_once(&format!("\r\n{name}\r\n:")).expect(name);
    let end = rest.find('\r').expect("a line");
    rest[..end].parse().expect("a number")
}

#[test]
fn hotkeys_get_reports_the_most_accessed_keys_of_the_previous_time_window() {
    let options = "hotkey-top-k 2\nhotkey-window-seconds 2\nhotkey-sampling-percentage";
    for (percent, tolerance) in [(100, 0), (10, 500)] {
        let (mut rig, [client]) = Rig::standalone(&format!("{options} {percent}\n")).with_clients();
        rig.ask(client, "SELECT 3");
        use_keys(&mut rig, client, 4000);
        rig.expect(client, "HOTKEYS GET", "*0\r\n");
        rig.advance_ms(2000);
        let hot = rig.ask(client, "HOTKEYS GET");
        let (a, b) = hot
            .split_once("*6\r\n$3\r\nkey\r\n$1\r\nb\r\n")
            .expect("two keys");
        assert!(a.starts_with("*2\r\n*6\r\n$3\r\nkey\r\n$1\r\na\r\n$2\r\ndb\r\n:3\r\n"));
        assert!(number(a, "qps").abs_diff(4000) <= tolerance, "{hot}");
        assert!(number(b, "qps").abs_diff(2000) <= tolerance, "{hot}");
        rig.ask(client, "CONFIG RESETSTAT");
        use_keys(&mut rig, client, 1000);
        rig.advance_ms(2000);
        rig.expect_contains(client, "HOTKEYS GET", "\r\na\r\n");
        rig.expect(client, "HOTKEYS RESET", "+OK\r\n");
        rig.expect(client, "HOTKEYS GET", "*0\r\n");
    }
}

#[test]
fn hotkeys_start_tracks_the_hottest_keys_for_the_given_duration() {
    let mut rig = Rig::standalone("");
    let mut time = 0;
    rig.plane.set_stopwatch(Box::new(move || {
        time += 1000;
        time
    }));
    let client = rig.client();
    rig.expect(client, "HOTKEYS GET", "$-1\r\n");
    let start = "HOTKEYS START METRICS 2 CPU NET COUNT 2 DURATION 5";
    rig.expect(client, start, "+OK\r\n");
    use_keys(&mut rig, client, 100);
    let keys = ["MULTI", "GET a", "GET b", "EXEC"];
    rig.send(client, &keys.map(encode).concat());
    let found = rig.ask(client, "HOTKEYS GET");
    let begin = "*1\r\n*24\r\n$15\r\ntracking-active\r\n:1\r\n$12\r\nsample-ratio\r\n:1\r\n$14\r\nselected-slots\r\n\
                 *1\r\n*2\r\n:0\r\n:16383\r\n$25\r\nall-commands-all-slots-us\r\n";
    assert!(found.starts_with(begin), "{found}");
    assert_eq!(
        number(&found, "collection-start-time-unix-ms"),
        1_767_225_600_000
    );
    let (_, by_net) = found
        .split_once("by-net-bytes\r\n*4\r\n")
        .expect("two keys");
    // Key `a` is charged 20 request bytes and 5 reply bytes for each `GET`, plus up to 100 bytes
    // for its part in the transaction.
    let a = 200 * (20 + 5);
    assert!(
        (a..a + 100).contains(&number(&format!("\r\n{by_net}"), "a")),
        "{by_net}"
    );
    rig.advance_ms(5000);
    let ended = rig.ask(client, "HOTKEYS GET");
    assert_eq!(number(&ended, "tracking-active"), 0);
    assert!(number(&ended, "collection-duration-ms").abs_diff(5000) <= 100);
    use_keys(&mut rig, client, 10);
    rig.expect(client, "HOTKEYS GET", &ended);
    rig.expect(client, "HOTKEYS RESET", "+OK\r\n");
    rig.expect(client, "HOTKEYS GET", "$-1\r\n");
}

#[test]
fn hotkeys_start_with_the_slots_option_tracks_only_keys_in_those_slots() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    // `a` is in slot 15495, and `b` in slot 3300.
    rig.ask(
        client,
        "HOTKEYS START METRICS 1 NET SAMPLE 3 SLOTS 4 3300 9 7 8",
    );
    for _ in 0..50 {
        rig.send(client, &["GET a", "GET b"].map(encode).concat());
    }
    rig.ask(client, "HOTKEYS STOP");
    let found = rig.ask(client, "HOTKEYS GET");
    assert!(found.contains("selected-slots\r\n*2\r\n*2\r\n:7\r\n:9\r\n*1\r\n:3300\r\n"));
    assert_contains(&found, "by-net-bytes\r\n*2\r\n$1\r\nb\r\n");
    let sampled = number(&found, "net-bytes-sampled-commands-selected-slots");
    let all = number(&found, "net-bytes-all-commands-selected-slots");
    assert!(sampled > 0 && all == 3 * sampled && !found.contains("by-cpu-time"));
}

#[test]
fn hotkeys_with_invalid_arguments_or_state_returns_error() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for (request, expected) in [
        ("START", "METRICS parameter is required"),
        (
            "START METRICS 0",
            "METRICS count must be a positive integer",
        ),
        (
            "START METRICS 2 CPU",
            "METRICS count does not match number of metric types provided",
        ),
        ("START METRICS 1 CPU NET", "syntax error"),
        (
            "START METRICS 1 GPU",
            "METRICS no valid metrics passed, supported: CPU, NET",
        ),
        (
            "START METRICS 2 NET NET",
            "METRICS NET defined more than once",
        ),
        (
            "START METRICS 1 CPU COUNT 65",
            "COUNT must be between 1 and 64",
        ),
        (
            "START METRICS 1 CPU SAMPLE 0",
            "SAMPLE ratio must be positive",
        ),
        (
            "START METRICS 1 CPU SLOTS 1 5",
            "SLOTS parameter cannot be used in non-cluster mode",
        ),
        ("STOP", "no hotkey tracking session in progress"),
    ] {
        let command = format!("HOTKEYS {request}");
        rig.expect(client, &command, &format!("-ERR {expected}\r\n"));
    }
    rig.ask(client, "HOTKEYS START METRICS 2 GPU CPU");
    for (request, expected) in [
        (
            "START METRICS 1 NET",
            "hotkey tracking session already in progress",
        ),
        (
            "RESET",
            "hotkey tracking session in progress, stop tracking first",
        ),
    ] {
        let command = format!("HOTKEYS {request}");
        rig.expect(client, &command, &format!("-ERR {expected}\r\n"));
    }
}

#[test]
fn hot_key_in_transaction_is_counted_in_selected_database() {
    let options = "hotkey-top-k 1\nhotkey-window-seconds 1\nhotkey-sampling-percentage 100\n";
    let (mut rig, [client]) = Rig::standalone(options).with_clients();
    let transaction = ["MULTI", "SELECT 3", "GET a", "SELECT 0", "EXEC"];
    rig.send(client, &transaction.map(encode).concat().repeat(10));
    rig.advance_ms(1000);
    let hot = rig.ask(client, "HOTKEYS GET");
    assert_eq!(number(&hot, "db"), 3, "{hot}");
}
