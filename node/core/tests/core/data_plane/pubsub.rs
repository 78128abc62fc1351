//! Pub/Sub delivery, subscriber mode, keyspace notifications and shard channels.

use core::time::Duration;

use bytes::Bytes;
use shoal_core::{ToControl, ToData};
use shoal_slots::SlotSet;

use crate::support::{Rig, bulk, encode, info_field, split_cluster, whole_cluster};

/// Encodes a RESP2 array. Parts that start with `:` are integers, and the rest bulk strings.
fn message(parts: &[&str]) -> String {
    let part = |part: &&str| match part.strip_prefix(':') {
        Some(number) => format!(":{number}\r\n"),
        None => bulk(part),
    };
    let parts: String = parts.iter().map(part).collect();
    let len = parts.matches("\r\n").count() - parts.matches('$').count();
    format!("*{len}\r\n{parts}")
}

#[test]
fn publish_reaches_channel_and_pattern_subscribers() {
    let (mut rig, [by_name, by_pattern, publisher]) = Rig::standalone("").with_clients();
    assert_eq!(
        rig.ask(by_name, "SUBSCRIBE news sport"),
        message(&["subscribe", "news", ":1"]) + &message(&["subscribe", "sport", ":2"])
    );
    let expected = message(&["psubscribe", "n[ae]*", ":1"]);
    rig.expect(by_pattern, "PSUBSCRIBE n[ae]*", &expected);
    rig.expect(publisher, "PUBLISH news hello", ":2\r\n");
    rig.expect_output(by_name, &message(&["message", "news", "hello"]));
    assert_eq!(
        rig.read(by_pattern),
        message(&["pmessage", "n[ae]*", "news", "hello"])
    );
    rig.expect(publisher, "PUBLISH nobody hello", ":0\r\n");
}

#[test]
fn duplicate_subscription_receives_message_once() {
    let (mut rig, [subscriber, publisher]) = Rig::standalone("").with_clients();
    rig.ask(subscriber, "SUBSCRIBE a a");
    rig.expect(publisher, "PUBLISH a x", ":1\r\n");
    rig.expect_output(subscriber, &message(&["message", "a", "x"]));
}

#[test]
fn unsubscribe_without_arguments_removes_all_channels() {
    let (mut rig, [subscriber]) = Rig::standalone("").with_clients();
    let expected = "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n";
    rig.expect(subscriber, "UNSUBSCRIBE", expected);
    rig.ask(subscriber, "SUBSCRIBE a b");
    rig.ask(subscriber, "PSUBSCRIBE c*");
    assert_eq!(
        rig.ask(subscriber, "UNSUBSCRIBE"),
        message(&["unsubscribe", "a", ":2"]) + &message(&["unsubscribe", "b", ":1"])
    );
    assert_eq!(
        rig.ask(subscriber, "PUNSUBSCRIBE c* d*"),
        message(&["punsubscribe", "c*", ":0"]) + &message(&["punsubscribe", "d*", ":0"])
    );
    assert_eq!(
        rig.ask(subscriber, "GET k"),
        "$-1\r\n",
        "the client should have left subscriber mode"
    );
}

#[test]
fn subscriber_commands_are_restricted_in_resp2_but_not_resp3() {
    let (mut rig, [old, new, publisher]) = Rig::standalone("").with_clients();
    rig.ask(old, "SUBSCRIBE a");
    let expected = "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this \
         context\r\n";
    rig.expect(old, "GET k", expected);
    rig.expect(old, "PING", &message(&["pong", ""]));
    rig.expect(old, "PING x", &message(&["pong", "x"]));
    rig.expect(old, "RESET", "+RESET\r\n");
    rig.expect(publisher, "PUBLISH a x", ":0\r\n");

    rig.ask(new, "HELLO 3");
    let expected = ">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n";
    rig.expect(new, "SUBSCRIBE a", expected);
    rig.expect(new, "GET k", "_\r\n");
    rig.expect(new, "PING", "+PONG\r\n");
    rig.ask(publisher, "PUBLISH a x");
    rig.expect_output(new, ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n");
}

#[test]
fn pubsub_subcommands_report_channels_and_subscriber_counts() {
    let (mut rig, [a, b, admin]) = Rig::standalone("").with_clients();
    rig.ask(a, "SUBSCRIBE x1 y");
    rig.ask_all(b, &["SUBSCRIBE x1", "PSUBSCRIBE p*", "SSUBSCRIBE s"]);
    rig.expect(admin, "PUBSUB CHANNELS", &message(&["x1", "y"]));
    rig.expect(admin, "PUBSUB CHANNELS x*", &message(&["x1"]));
    let expected = message(&["x1", ":2", "nobody", ":0"]);
    rig.expect(admin, "PUBSUB NUMSUB x1 nobody", &expected);
    rig.expect(admin, "PUBSUB NUMPAT", ":1\r\n");
    rig.expect(admin, "PUBSUB SHARDCHANNELS", &message(&["s"]));
    rig.expect(admin, "PUBSUB SHARDNUMSUB s", &message(&["s", ":1"]));
    let expected = "flags=P db=0 sub=1 psub=1 ssub=1";
    rig.expect_contains(admin, "CLIENT LIST TYPE pubsub", expected);
    rig.disconnect(b);
    rig.expect(admin, "PUBSUB NUMSUB x1", &message(&["x1", ":1"]));
    rig.expect(admin, "PUBSUB NUMPAT", ":0\r\n");
}

#[test]
fn keyspace_notifications_follow_configured_event_classes() {
    let mut rig = Rig::standalone("notify-keyspace-events KEx$");
    let (subscriber, other) = (rig.client(), rig.client());
    rig.ask(subscriber, "PSUBSCRIBE __key*");
    rig.ask(other, "SET k v PX 100");
    rig.ask(other, "LPUSH list 1");
    assert_eq!(
        rig.read(subscriber),
        message(&["pmessage", "__key*", "__keyspace@0__:k", "set"])
            + &message(&["pmessage", "__key*", "__keyevent@0__:set", "k"])
    );
    rig.advance(Duration::from_secs(2));
    assert_eq!(
        rig.read(subscriber),
        message(&["pmessage", "__key*", "__keyspace@0__:k", "expired"])
            + &message(&["pmessage", "__key*", "__keyevent@0__:expired", "k"])
    );
    let expected = "-ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - Invalid event class \
         character. Use 'Ag$lshzxeKEtmdn'.\r\n";
    rig.expect(other, "CONFIG SET notify-keyspace-events ''", expected);
    rig.send(
        other,
        b"*4\r\n$6\r\nCONFIG\r\n$3\r\nSET\r\n$22\r\nnotify-keyspace-events\r\n$0\r\n\r\n",
    );
    rig.ask(other, "SET k v");
    rig.expect_output(subscriber, "");
}

#[test]
fn pubsub_messages_are_sent_and_received_over_the_cluster_bus() {
    let (mut rig, [subscriber, publisher]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(subscriber, "SUBSCRIBE a");
    rig.ask(subscriber, "SSUBSCRIBE a");
    rig.messages();
    rig.expect(publisher, "SPUBLISH a x", ":1\r\n");
    rig.expect_output(subscriber, &message(&["smessage", "a", "x"]));
    let sent = rig.messages();
    assert!(
        matches!(&sent[..], [ToControl::Publish { channel, message, shard: true }]
            if channel == "a" && message == "x"),
        "{sent:?}"
    );
    rig.control(ToData::Published {
        channel: Bytes::from_static(b"a"),
        message: Bytes::from_static(b"y"),
        shard: false,
    });
    rig.expect_output(subscriber, &message(&["message", "a", "y"]));
    assert!(
        rig.messages().is_empty(),
        "a message from the cluster bus must not be sent back to it"
    );
}

#[test]
fn shard_subscriber_is_unsubscribed_when_slot_is_lost() {
    let (mut rig, [subscriber, other]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(subscriber, "SSUBSCRIBE a");
    rig.control(ToData::View(std::sync::Arc::new(split_cluster(
        &SlotSet::new(),
        Some(&SlotSet::full()),
    ))));
    rig.expect_output(subscriber, &message(&["sunsubscribe", "a", ":0"]));
    rig.expect_prefix(other, "SSUBSCRIBE a", "-MOVED 15495 127.0.0.1:21301");
}

#[test]
fn subscriber_over_output_limit_is_disconnected() {
    let mut rig = Rig::standalone("client-output-buffer-limit pubsub 1000 0 0");
    let (subscriber, publisher) = (rig.client(), rig.client());
    rig.ask(subscriber, "SUBSCRIBE a");
    let long = encode(&format!("PUBLISH a {}", "x".repeat(600)));
    assert_eq!(rig.send(publisher, &long), ":1\r\n");
    rig.send(publisher, &long);
    assert!(rig.closed.contains(&subscriber));
    assert_eq!(rig.send(publisher, &long), ":0\r\n");
}

#[test]
fn mem_cluster_links_includes_messages_queued_for_bus() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.control(ToData::BusBuffers(500));
    assert_eq!(rig.stat(client, "mem_cluster_links"), 500);
    for command in [
        "MULTI",
        "PUBLISH news hello",
        "PUBLISH news again",
        "INFO memory",
    ] {
        rig.ask(client, command);
    }
    let info = rig.ask(client, "EXEC");
    assert_eq!(info_field(&info, "mem_cluster_links"), Some("518"));
    while rig.plane.poll_to_control().is_some() {}
    assert_eq!(rig.stat(client, "mem_cluster_links"), 500);
}

#[test]
fn all_subscribers_share_one_copy_of_a_message() {
    let (mut rig, [publisher]) = Rig::standalone("").with_clients();
    let subscribers = [(); 50].map(|()| rig.client());
    for subscriber in subscribers {
        rig.ask(subscriber, "SUBSCRIBE news");
    }
    rig.ask(publisher, "PUBLISH news hello");
    let taken = subscribers.map(|client| rig.plane.take_output(client, usize::MAX).unwrap());
    assert_eq!(taken[0], message(&["message", "news", "hello"]));
    assert!(taken.iter().all(|it| it.as_ptr() == taken[0].as_ptr()));
}

#[test]
fn subscriber_gets_messages_and_replies_in_order_across_partial_socket_writes() {
    let large = "x".repeat(20_000);
    // Try all five-step sequences of: partial write, reply, short message, large message.
    for steps in 0..1 << 10 {
        let (mut rig, [subscriber, publisher]) = Rig::standalone("").with_clients();
        rig.ask(subscriber, "SUBSCRIBE c");
        let (mut wanted, mut got) = (String::new(), Vec::new());
        for nth in 0..5 {
            match steps >> (2 * nth) & 3 {
                0 => got.extend(rig.plane.take_output(subscriber, 7).unwrap_or_default()),
                1 => {
                    rig.write(subscriber, &encode("PING"));
                    wanted += &message(&["pong", ""]);
                }
                kind => {
                    let text = format!("{nth}{}", if kind == 2 { "" } else { &large });
                    rig.ask(publisher, &format!("PUBLISH c {text}"));
                    wanted += &message(&["message", "c", &text]);
                }
            }
        }
        got.extend(rig.read_bytes(subscriber));
        assert!(got == wanted.as_bytes(), "steps {steps:010b}");
    }
}
