//! The slow log, command log, latency monitor and latency histograms, with a fake stopwatch.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::support::{Rig, assert_contains, encode};

/// Returns a server whose stopwatch advances by `nanos` on every read, a client, and a handle for
/// changing that step.
fn with_stopwatch_step(nanos: u64, config: &str) -> (Rig, shoal_core::ClientId, Arc<AtomicU64>) {
    let mut rig = Rig::standalone(config);
    let step = Arc::new(AtomicU64::new(nanos));
    let (mut time, pace) = (0, Arc::clone(&step));
    rig.plane.set_stopwatch(Box::new(move || {
        time += pace.load(Ordering::Relaxed);
        time
    }));
    let client = rig.client();
    (rig, client, step)
}

#[test]
fn slowlog_records_only_commands_over_threshold() {
    let (mut rig, client, step) = with_stopwatch_step(1000, "slowlog-log-slower-than 20000\n");
    rig.ask(client, "CLIENT SETNAME me");
    rig.ask(client, "KEYS a*");
    rig.expect(client, "SLOWLOG LEN", ":0\r\n");
    step.store(20_000_000, Ordering::Relaxed);
    rig.ask(client, "KEYS b*");
    step.store(1, Ordering::Relaxed);
    let log = rig.ask(client, "SLOWLOG GET");
    assert!(log.starts_with("*1\r\n*6\r\n:0\r\n"), "{log}");
    assert_contains(&log, ":20000\r\n*2\r\n$4\r\nKEYS\r\n$2\r\nb*\r\n");
    assert!(log.ends_with("$2\r\nme\r\n"), "{log}");
    rig.ask(client, "SLOWLOG RESET");
    rig.expect(client, "SLOWLOG LEN", ":0\r\n");
}

#[test]
fn slowlog_threshold_zero_records_all_commands_and_redacts_secrets() {
    let (mut rig, client, _) =
        with_stopwatch_step(1000, "slowlog-log-slower-than 0\nslowlog-max-len 3\n");
    for command in [
        "GET a",
        "SET a 1",
        "AUTH user secret",
        "CONFIG SET masterauth x",
    ] {
        rig.ask(client, command);
    }
    let log = rig.ask(client, "SLOWLOG GET -1");
    assert!(log.starts_with("*3\r\n") && !log.contains("GET"), "{log}");
    assert!(
        !log.contains("secret") && log.matches("(redacted)").count() == 3,
        "{log}"
    );
    let expected = "-ERR count should be greater than or equal to -1\r\n";
    rig.expect(client, "SLOWLOG GET -2", expected);
}

#[test]
fn slowlog_records_blocked_command_once_on_completion() {
    let (mut rig, client, _) = with_stopwatch_step(1000, "slowlog-log-slower-than 0\n");
    let waiting = rig.client();
    rig.ask(waiting, "BLPOP list 0");
    assert!(!rig.ask(client, "SLOWLOG GET").contains("BLPOP"));
    rig.ask(client, "LPUSH list x");
    assert_eq!(rig.ask(client, "SLOWLOG GET").matches("BLPOP").count(), 1);
}

/// Fast commands are timed as a batch, not individually.
#[test]
fn commandstats_attribute_an_equal_share_of_time_to_each_command_in_a_pipeline() {
    let (mut rig, client, _) = with_stopwatch_step(8_000, "");
    let pipeline = ["SET a 1", "GET a", "GET a", "GET a"].map(encode).concat();
    rig.send(client, &pipeline);
    let stats = rig.ask(client, "INFO commandstats");
    assert_contains(&stats, "cmdstat_get:calls=3,usec=6,usec_per_call=2.00");
    assert_contains(&stats, "cmdstat_set:calls=1,usec=2,");
    let expected = "latency_percentiles_usec_get:p50=2.00";
    rig.expect_contains(client, "INFO latencystats", expected);
    let expected =
        "*2\r\n$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:3\r\n$14\r\nhistogram_usec\r\n*2\r\n:2\r\n:3\r\n";
    rig.expect(client, "LATENCY HISTOGRAM get nothing", expected);
}

/// Fast commands are timed as a batch, and individually only for a while after a slow batch.
#[test]
fn slowlog_records_a_normally_fast_command_only_from_the_second_time_it_is_slow() {
    let (mut rig, client, step) =
        with_stopwatch_step(20_000_000, "slowlog-log-slower-than 10000\n");
    rig.ask(client, "GET a");
    assert_eq!(
        rig.ask(client, "SLOWLOG LEN"),
        ":0\r\n",
        "the first slow command is not timed individually"
    );
    rig.ask(client, "SLOWLOG RESET");
    rig.ask(client, "GET b");
    rig.expect_contains(client, "SLOWLOG GET", "GET\r\n$1\r\nb");
    step.store(1, Ordering::Relaxed);
    rig.advance_ms(2000);
    rig.ask(client, "SLOWLOG RESET");
    step.store(20_000_000, Ordering::Relaxed);
    rig.ask(client, "GET c");
    step.store(1, Ordering::Relaxed);
    assert!(
        !rig.ask(client, "SLOWLOG GET").contains("GET\r\n$1\r\nc"),
        "individual timing should have stopped"
    );
}

#[test]
fn latency_monitor_records_spikes_by_event() {
    let (mut rig, client, step) =
        with_stopwatch_step(300_000_000, "latency-monitor-threshold 100\n");
    rig.ask(client, "KEYS *");
    step.store(1, Ordering::Relaxed);
    let latest = rig.ask(client, "LATENCY LATEST");
    assert!(
        latest.starts_with("*1\r\n*4\r\n$7\r\ncommand\r\n:"),
        "{latest}"
    );
    assert!(latest.ends_with(":300\r\n:300\r\n"), "{latest}");
    rig.expect_contains(client, "LATENCY GRAPH command", "high 300 ms");
    rig.expect_contains(client, "LATENCY DOCTOR", "command: 1 latency spikes");
    rig.expect(client, "LATENCY HISTORY nothing", "*0\r\n");
    rig.expect(client, "LATENCY RESET", ":1\r\n");
    let expected = "-ERR No samples available for event 'command'\r\n";
    rig.expect(client, "LATENCY GRAPH command", expected);
}

#[test]
fn commandstats_count_failed_auth_and_reset_with_resetstat() {
    let (mut rig, client, _) = with_stopwatch_step(1, "");
    rig.ask(client, "AUTH x");
    let stats = rig.ask(client, "INFO commandstats");
    assert!(stats.contains("cmdstat_auth:calls=1,") && stats.contains("failed_calls=1"));
    rig.ask(client, "CONFIG RESETSTAT");
    let stats = rig.ask(client, "INFO commandstats");
    assert!(stats.contains("cmdstat_config|resetstat:calls=1") && !stats.contains("auth"));
}

/// The expected sizes and replies are those of Valkey 9.1.2.
#[test]
fn commandlog_records_large_requests_and_replies() {
    let mut rig = Rig::standalone(
        "commandlog-request-larger-than 200\ncommandlog-reply-larger-than 234\ncommandlog-large-reply-max-len 2\n",
    );
    let client = rig.client();
    rig.ask(client, "CLIENT SETNAME me");
    let value = "a".repeat(226);
    rig.ask(client, &format!("SET big {value}"));
    rig.ask(client, &format!("SET almost {}", "a".repeat(225)));
    rig.expect(client, "COMMANDLOG LEN LARGE-REQUEST", ":2\r\n");
    let requests = rig.ask(client, "COMMANDLOG GET -1 large-request");
    assert!(
        requests.contains("*6\r\n:0\r\n:1767225600\r\n:256\r\n*3\r\n$3\r\nSET\r\n$3\r\nbig\r\n")
    );
    assert!(requests.ends_with("a... (98 more bytes)\r\n$15\r\n127.0.0.1:50000\r\n$2\r\nme\r\n"));
    rig.ask(client, "COMMANDLOG RESET large-reply");
    // A large reply is recorded at any position in a pipeline, and in a transaction.
    let others = ["GET none", "GET almost", "GET big", "GET none", "GET big"];
    rig.send(client, &others.map(encode).concat());
    let replies = rig.ask(client, "COMMANDLOG GET 5 large-reply");
    assert!(
        replies.starts_with("*2\r\n") && replies.matches(":234\r\n").count() == 2,
        "{replies}"
    );
    rig.ask(client, "COMMANDLOG RESET large-reply");
    rig.send(client, &["MULTI", "GET big", "EXEC"].map(encode).concat());
    rig.expect(client, "COMMANDLOG LEN large-reply", ":1\r\n");
    rig.expect(client, "SLOWLOG LEN", ":0\r\n");
    rig.ask(client, "COMMANDLOG RESET large-reply");
    let waiting = rig.client();
    rig.ask(waiting, "BLPOP list 0");
    rig.ask(client, &format!("RPUSH list {value}"));
    rig.expect_contains(client, "COMMANDLOG GET 1 large-reply", "BLPOP");
    rig.ask(client, "CONFIG SET commandlog-reply-larger-than -1");
    rig.ask(client, "GET big");
    rig.expect(client, "COMMANDLOG LEN large-reply", ":1\r\n");
}

#[test]
fn commandlog_selects_log_by_type_and_validates_arguments() {
    let (mut rig, client, _) = with_stopwatch_step(1000, "commandlog-execution-slower-than 0\n");
    rig.ask(client, "GET a");
    let (slow, old) = ("COMMANDLOG GET 1 slow", "SLOWLOG GET 1");
    rig.expect_contains(client, slow, "GET\r\n$1\r\na\r\n");
    rig.expect_contains(client, old, "COMMANDLOG\r\n$3\r\nGET\r\n");
    let kinds = "-ERR type should be one of the following: slow, large-request, large-reply\r\n";
    let count = "-ERR count should be greater than or equal to -1\r\n";
    let arity = "-ERR wrong number of arguments for 'commandlog|get' command\r\n";
    for (command, expected) in [
        ("COMMANDLOG RESET slow", "+OK\r\n"),
        ("COMMANDLOG RESET fast", kinds),
        ("COMMANDLOG LEN fast", kinds),
        ("COMMANDLOG GET 1 fast", kinds),
        ("COMMANDLOG GET x slow", count),
        ("COMMANDLOG GET -2 slow", count),
        ("COMMANDLOG GET 1", arity),
        ("COMMANDLOG GET 1 slow x", arity),
    ] {
        rig.expect(client, command, expected);
    }
}

#[test]
fn used_active_time_grows_with_commands_and_is_cleared_by_config_resetstat() {
    let (mut rig, client, step) = with_stopwatch_step(1_000_000_000, "");
    rig.ask(client, "KEYS *");
    step.store(0, Ordering::Relaxed);
    let seconds = rig.info(client, "used_active_time_main_thread");
    assert!(seconds.parse::<f64>().unwrap() >= 1.0, "{seconds}");
    rig.ask(client, "CONFIG RESETSTAT");
    assert_eq!(rig.info(client, "used_active_time_main_thread"), "0.000000");
}

#[test]
fn latency_latest_adds_sum_and_count_with_encoding_version_9() {
    let options = "latency-monitor-threshold 100\nencoding-version 9.0";
    let (mut rig, client, step) = with_stopwatch_step(300_000_000, options);
    rig.ask(client, "KEYS *");
    step.store(200_000_000, Ordering::Relaxed);
    rig.ask(client, "KEYS *");
    step.store(1, Ordering::Relaxed);
    let latest = rig.ask(client, "LATENCY LATEST");
    assert!(latest.starts_with("*1\r\n*6\r\n"), "{latest}");
    assert!(
        latest.ends_with(":300\r\n:300\r\n:500\r\n:2\r\n"),
        "{latest}"
    );
}

#[test]
fn slowlog_redacts_user_names_of_acl_getuser_and_deluser() {
    let (mut rig, client, _) = with_stopwatch_step(1000, "slowlog-log-slower-than 0");
    rig.ask(client, "ACL GETUSER alice");
    rig.ask(client, "ACL DELUSER alice bob");
    let log = rig.ask(client, "SLOWLOG GET");
    assert_eq!(log.matches("(redacted)").count(), 3, "{log}");
    assert!(!log.contains("alice") && !log.contains("bob"), "{log}");
}
