//! Commands that need the driver (the I/O layer around the data plane), such as `CONFIG REWRITE`,
//! and miscellaneous server commands.

use core::time::Duration;

use shoal_core::{DataEvent, MemoryStats, NotApplied, ProcessInfo};

use crate::support::{Rig, assert_contains, encode};

fn process_info() -> ProcessInfo {
    ProcessInfo {
        pid: 42,
        config_file: "/etc/shoal.conf".into(),
        ..ProcessInfo::default()
    }
}

#[test]
fn info_reports_process_and_memory_stats_supplied_by_io_layer() {
    let mut rig = Rig::standalone("");
    rig.plane.set_process_info(process_info());
    rig.plane.set_memory_stats(MemoryStats {
        rss: 3 << 20,
        ..MemoryStats::default()
    });
    let client = rig.client();
    let info = rig.ask(client, "INFO");
    for line in [
        "process_id:42\r\n",
        "config_file:/etc/shoal.conf\r\n",
        "used_memory_rss:3145728\r\n",
        "used_memory_rss_human:3.00M\r\n",
    ] {
        assert!(info.contains(line), "{line}");
    }
}

#[test]
fn config_rewrite_replies_only_after_writing_the_file_has_succeeded_or_failed() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let expected = "-ERR The server is running without a config file\r\n";
    rig.expect(client, "CONFIG REWRITE", expected);
    rig.plane.set_process_info(process_info());
    for (result, answer) in [
        (Ok(()), "+OK\r\n+PONG\r\n"),
        (
            Err("disk full".to_owned()),
            "-ERR Rewriting config file: disk full\r\n+PONG\r\n",
        ),
    ] {
        assert_eq!(
            rig.send(client, &[encode("CONFIG REWRITE"), encode("PING")].concat()),
            ""
        );
        let ticket = rig.events.iter().rev().find_map(|event| match event {
            DataEvent::RewriteConfig { ticket } => Some(*ticket),
            _ => None,
        });
        rig.plane
            .config_rewritten(rig.now, ticket.expect("asked"), result);
        rig.drain();
        rig.expect_output(client, answer);
    }
    assert!(
        rig.plane
            .rewritten_config(b"# mine\n")
            .starts_with(b"# mine\n")
    );
}

#[test]
fn config_rewrite_omits_a_later_config_set_until_the_driver_has_applied_it() {
    let (mut rig, [rewriter, setter]) = Rig::standalone("maxclients 55").with_clients();
    rig.plane.set_process_info(process_info());
    let file = |rig: &Rig| String::from_utf8(rig.plane.rewritten_config(b"")).expect("text");
    // Both commands run before the driver takes the first event.
    rig.write(rewriter, &encode("CONFIG REWRITE"));
    rig.write(setter, &encode("CONFIG SET maxclients 77 timeout 9"));
    assert_eq!(rig.plane.config().maxclients(), 77);
    assert_contains(&file(&rig), "maxclients 55\n");
    assert!(!file(&rig).contains("timeout 9"));

    rig.drain();
    rig.expect_output(setter, "+OK\r\n");
    assert_contains(&file(&rig), "maxclients 77\n");
    assert_contains(&file(&rig), "timeout 9\n");
}

#[test]
fn config_set_changes_the_password_at_once_and_restores_the_old_ones_if_it_is_refused() {
    for passwords in [">old >older", "nopass"] {
        let (mut rig, [admin]) = Rig::standalone("").with_clients();
        rig.expect(
            admin,
            &format!("ACL SETUSER default {passwords}"),
            "+OK\r\n",
        );
        let (users, file) = (rig.ask(admin, "ACL LIST"), rig.plane.rewritten_config(b""));
        let set = "CONFIG SET requirepass new port 7777";
        rig.options_refused = Some(NotApplied {
            option: "port",
            reason: "busy".into(),
        });
        rig.write(admin, &encode(set));
        assert_eq!(rig.plane.rewritten_config(b""), file);
        rig.drain();
        assert_contains(&rig.read(admin), "-ERR CONFIG SET failed");
        rig.expect(admin, "ACL LIST", &users);

        // This client connects while the driver opens the port.
        rig.write(admin, &encode(set));
        let early = rig.client();
        rig.expect_prefix(early, "GET key", "-NOAUTH");
        rig.expect_output(admin, "+OK\r\n");
        rig.expect_prefix(early, "AUTH old", "-WRONGPASS");
        rig.expect(early, "AUTH new", "+OK\r\n");
    }
}

#[test]
fn refused_config_set_keeps_a_password_that_was_added_meanwhile() {
    let (mut rig, [setter, other]) = Rig::standalone("").with_clients();
    rig.expect(setter, "ACL SETUSER default >old", "+OK\r\n");
    rig.options_refused = Some(NotApplied {
        option: "port",
        reason: "busy".into(),
    });
    rig.write(setter, &encode("CONFIG SET requirepass new port 7777"));
    rig.expect(other, "ACL SETUSER default >added", "+OK\r\n");
    rig.expect_prefix(other, "AUTH new", "-WRONGPASS");
    rig.expect(other, "AUTH old", "+OK\r\n");
    rig.expect(other, "AUTH added", "+OK\r\n");
}

#[test]
fn config_set_rolls_back_all_options_if_the_new_port_cannot_be_bound() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let both = "CONFIG SET maxclients 77 port 7777";
    rig.options_refused = Some(NotApplied {
        option: "port",
        reason: "Unable to listen on this port. Check server logs.".into(),
    });
    let expected = "-ERR CONFIG SET failed (possibly related to argument 'port') - \
         Unable to listen on this port. Check server logs.\r\n";
    rig.expect(client, both, expected);
    assert_eq!(rig.plane.config().maxclients(), 10_000);
    assert_eq!(rig.plane.config().port(), 6379);
    rig.expect(client, both, "+OK\r\n");
    assert_eq!(rig.plane.config().port(), 7777);
    let is_change = |event: &DataEvent| matches!(event, DataEvent::OptionsChanged { names, .. } if names.as_slice() == ["maxclients", "port"]);
    assert_eq!(
        rig.events.iter().filter(|event| is_change(event)).count(),
        2
    );
    rig.events.clear();
    rig.expect(client, "CONFIG SET maxmemory 1gb", "+OK\r\n");
    assert!(
        rig.events
            .iter()
            .all(|event| !matches!(event, DataEvent::OptionsChanged { .. })),
        "the driver should not be notified of this option"
    );
}

#[test]
fn shutdown_abort_returns_error_to_shutdown_caller() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    rig.expect(client, "SHUTDOWN NOSAVE SAVE", "-ERR syntax error\r\n");
    let expected = "-ERR No shutdown in progress.\r\n";
    rig.expect(client, "SHUTDOWN ABORT", expected);
    rig.expect(client, "SHUTDOWN NOSAVE NOW", "");
    let request = rig.events.iter().find_map(|event| match event {
        DataEvent::Shutdown(request) => Some(*request),
        _ => None,
    });
    let request = request.expect("asked");
    assert_eq!(
        (request.save, request.now, request.force),
        (Some(false), true, false)
    );
    rig.expect(other, "SHUTDOWN ABORT", "+OK\r\n");
    rig.expect_output(client, "-ERR Errors trying to SHUTDOWN. Check logs.\r\n");
}

#[test]
fn debug_sleep_asks_the_io_layer_to_sleep_for_the_given_time() {
    let (mut rig, [client]) = Rig::standalone("enable-debug-command yes").with_clients();
    let answer = rig.send(
        client,
        &[encode("DEBUG SLEEP 0.25"), encode("PING")].concat(),
    );
    assert_eq!(answer, "+OK\r\n+PONG\r\n");
    assert!(
        matches!(rig.events.first(), Some(DataEvent::Stall(time)) if *time == Duration::from_millis(250))
    );
    rig.expect_prefix(client, "DEBUG NOSUCH", "-ERR unknown subcommand");
}

#[test]
fn client_unblock_ends_wait_command() {
    let (mut rig, [blocked, admin]) = Rig::standalone("").with_clients();
    for (word, answer) in [
        ("", ":0\r\n"),
        (
            " ERROR",
            "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n",
        ),
    ] {
        rig.block(blocked, "WAIT 1 0");
        rig.expect_contains(admin, "INFO clients", "blocked_clients:1\r\n");
        rig.expect_contains(admin, "CLIENT LIST", "flags=b");
        rig.expect(admin, &format!("CLIENT UNBLOCK 1{word}"), ":1\r\n");
        rig.expect_output(blocked, answer);
    }
    rig.expect(admin, "CLIENT UNBLOCK 1", ":0\r\n");
}

#[test]
fn server_keeps_working_when_wait_times_out_for_a_disconnected_client() {
    let (mut rig, [blocked]) = Rig::standalone("").with_clients();
    rig.ask(blocked, "WAIT 1 100");
    rig.disconnect(blocked);
    rig.advance_ms(500);
    let next = rig.client();
    rig.expect(next, "PING", "+PONG\r\n");
}

#[test]
fn command_subcommands_return_command_count_keys_and_details() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.expect_prefix(client, "COMMAND COUNT", ":");
    rig.expect(client, "COMMAND GETKEYS SET k v", "*1\r\n$1\r\nk\r\n");
    let expected = "*1\r\n*10\r\n$3\r\nget\r\n:2\r\n";
    rig.expect_prefix(client, "COMMAND INFO get", expected);
}

#[test]
fn scores_are_formatted_with_17_digits_when_emulating_redis_7_0() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.expect(client, "ZADD z INCR 0.1 m", "$3\r\n0.1\r\n");
    rig.expect(client, "CONFIG SET encoding-version 7.0", "+OK\r\n");
    let expected = "*2\r\n$1\r\nm\r\n$19\r\n0.10000000000000001\r\n";
    rig.expect(client, "ZRANGE z 0 -1 WITHSCORES", expected);
    rig.ask(client, "HELLO 3");
    rig.expect(client, "ZSCORE z m", ",0.10000000000000001\r\n");
    rig.expect(client, "ZINCRBY z 0.4 m", ",0.5\r\n");
}

#[test]
fn client_list_counts_current_request_in_qbuf() {
    let (mut rig, [client, _other]) = Rig::standalone("").with_clients();
    let list = rig.ask(client, "client list");
    assert_eq!(list.matches(" qbuf=26 ").count(), 1, "{list}");
    assert_eq!(list.matches(" qbuf=0 ").count(), 1, "{list}");
    rig.expect_contains(client, "client info", " qbuf=26 ");
}

/// A connection is idle if no data flows in either direction. Monitors never time out.
#[test]
fn client_slowly_reading_a_reply_is_not_disconnected_as_idle() {
    let mut rig = Rig::standalone("timeout 5");
    let [reader, monitor, idle, waiting, other] = [0; 5].map(|_| rig.client());
    rig.write(reader, &encode("ECHO 0123456789"));
    rig.ask(monitor, "MONITOR");
    rig.write(waiting, &encode("BLPOP k 7"));
    for second in 0..12 {
        // The client reads its reply one byte per second.
        rig.advance_ms(1000);
        rig.plane.output_written(reader, 1);
        let list = rig.ask(other, "CLIENT LIST ID 1");
        assert!(list.contains(" idle=0 "), "after {second} s: {list}");
    }
    assert!(rig.closed.contains(&idle) && rig.logged("Closing idle client"));
    assert_eq!(rig.closed.len(), 1);
    rig.expect_output(waiting, "*-1\r\n");
    rig.advance_ms(6000);
    assert!(rig.closed.contains(&reader) && !rig.closed.contains(&monitor));
}

#[test]
fn peak_client_buffer_sizes_in_info_drop_to_zero_after_ten_idle_seconds() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let largest = |rig: &mut Rig| -> Vec<u64> {
        let info = rig.ask(client, "INFO clients");
        let lines = info.lines().filter_map(|line| line.split_once(':'));
        let lines = lines.filter(|(name, _)| name.starts_with("client_recent_max_"));
        lines.filter_map(|(_, bytes)| bytes.parse().ok()).collect()
    };
    rig.ask(client, &format!("ECHO {}", "x".repeat(5000)));
    assert_eq!(largest(&mut rig), [5023, 5009]);
    rig.advance_ms(10_000);
    assert_eq!(largest(&mut rig), [0, 0]);
}

#[test]
fn client_pause_and_slowlog_argument_errors_match_redis() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for (command, error) in [
        (
            "CLIENT PAUSE 0 BOGUS",
            "CLIENT PAUSE mode must be WRITE or ALL",
        ),
        (
            "CLIENT PAUSE 0 ALL x",
            "unknown subcommand or wrong number of arguments for 'PAUSE'. Try CLIENT HELP.",
        ),
        (
            "SLOWLOG GET x",
            "count should be greater than or equal to -1",
        ),
    ] {
        rig.expect(client, command, &format!("-ERR {error}\r\n"));
    }
}
