//! Publish and subscribe: who hears what, what a subscriber may say, and what becomes of channels whose slot goes.

use core::time::Duration;

use bytes::Bytes;
use shoal_core::{ToControl, ToData};
use shoal_slots::SlotSet;

use crate::support::{Rig, encode, info_field, split_cluster, whole_cluster};

/// An array of bulk strings and numbers, as RESP2 shows a message.
fn message(parts: &[&str]) -> String {
    let part = |part: &&str| match part.strip_prefix(':') {
        Some(number) => format!(":{number}\r\n"),
        None => format!("${}\r\n{part}\r\n", part.len()),
    };
    let parts: String = parts.iter().map(part).collect();
    let len = parts.matches("\r\n").count() - parts.matches('$').count();
    format!("*{len}\r\n{parts}")
}

#[test]
fn subscribers_and_fitting_patterns_hear_a_message() {
    let (mut rig, [by_name, by_pattern, speaker]) = Rig::standalone("").with_clients();
    assert_eq!(
        rig.ask(by_name, "SUBSCRIBE news sport"),
        message(&["subscribe", "news", ":1"]) + &message(&["subscribe", "sport", ":2"])
    );
    assert_eq!(
        rig.ask(by_pattern, "PSUBSCRIBE n[ae]*"),
        message(&["psubscribe", "n[ae]*", ":1"])
    );
    assert_eq!(rig.ask(speaker, "PUBLISH news hello"), ":2\r\n");
    assert_eq!(rig.read(by_name), message(&["message", "news", "hello"]));
    assert_eq!(
        rig.read(by_pattern),
        message(&["pmessage", "n[ae]*", "news", "hello"])
    );
    assert_eq!(rig.ask(speaker, "PUBLISH nobody hello"), ":0\r\n");
}

#[test]
fn one_who_subscribes_twice_hears_once() {
    let (mut rig, [listener, speaker]) = Rig::standalone("").with_clients();
    rig.ask(listener, "SUBSCRIBE a a");
    assert_eq!(rig.ask(speaker, "PUBLISH a x"), ":1\r\n");
    assert_eq!(rig.read(listener), message(&["message", "a", "x"]));
}

#[test]
fn unsubscribing_counts_down_and_without_names_ends_all() {
    let (mut rig, [listener]) = Rig::standalone("").with_clients();
    assert_eq!(
        rig.ask(listener, "UNSUBSCRIBE"),
        "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n"
    );
    rig.ask(listener, "SUBSCRIBE a b");
    rig.ask(listener, "PSUBSCRIBE c*");
    assert_eq!(
        rig.ask(listener, "UNSUBSCRIBE"),
        message(&["unsubscribe", "a", ":2"]) + &message(&["unsubscribe", "b", ":1"])
    );
    assert_eq!(
        rig.ask(listener, "PUNSUBSCRIBE c* d*"),
        message(&["punsubscribe", "c*", ":0"]) + &message(&["punsubscribe", "d*", ":0"])
    );
    assert_eq!(
        rig.ask(listener, "GET k"),
        "$-1\r\n",
        "it is no subscriber any more"
    );
}

#[test]
fn in_resp2_a_subscriber_says_little_in_resp3_everything() {
    let (mut rig, [old, new, speaker]) = Rig::standalone("").with_clients();
    rig.ask(old, "SUBSCRIBE a");
    assert_eq!(
        rig.ask(old, "GET k"),
        "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this \
         context\r\n"
    );
    assert_eq!(rig.ask(old, "PING"), message(&["pong", ""]));
    assert_eq!(rig.ask(old, "PING x"), message(&["pong", "x"]));
    assert_eq!(rig.ask(old, "RESET"), "+RESET\r\n");
    assert_eq!(rig.ask(speaker, "PUBLISH a x"), ":0\r\n");

    rig.ask(new, "HELLO 3");
    assert_eq!(
        rig.ask(new, "SUBSCRIBE a"),
        ">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n"
    );
    assert_eq!(rig.ask(new, "GET k"), "_\r\n");
    assert_eq!(rig.ask(new, "PING"), "+PONG\r\n");
    rig.ask(speaker, "PUBLISH a x");
    assert_eq!(
        rig.read(new),
        ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n"
    );
}

#[test]
fn pubsub_tells_who_listens() {
    let (mut rig, [a, b, asker]) = Rig::standalone("").with_clients();
    rig.ask(a, "SUBSCRIBE x1 y");
    rig.ask(b, "SUBSCRIBE x1");
    rig.ask(b, "PSUBSCRIBE p*");
    rig.ask(b, "SSUBSCRIBE s");
    assert_eq!(rig.ask(asker, "PUBSUB CHANNELS"), message(&["x1", "y"]));
    assert_eq!(rig.ask(asker, "PUBSUB CHANNELS x*"), message(&["x1"]));
    assert_eq!(
        rig.ask(asker, "PUBSUB NUMSUB x1 nobody"),
        message(&["x1", ":2", "nobody", ":0"])
    );
    assert_eq!(rig.ask(asker, "PUBSUB NUMPAT"), ":1\r\n");
    assert_eq!(rig.ask(asker, "PUBSUB SHARDCHANNELS"), message(&["s"]));
    assert_eq!(
        rig.ask(asker, "PUBSUB SHARDNUMSUB s"),
        message(&["s", ":1"])
    );
    let list = rig.ask(asker, "CLIENT LIST TYPE pubsub");
    assert!(list.contains("flags=P db=0 sub=1 psub=1 ssub=1"), "{list}");
    rig.disconnect(b);
    assert_eq!(rig.ask(asker, "PUBSUB NUMSUB x1"), message(&["x1", ":1"]));
    assert_eq!(rig.ask(asker, "PUBSUB NUMPAT"), ":0\r\n");
}

#[test]
fn what_happens_to_keys_is_published_if_asked_for() {
    let mut rig = Rig::standalone("notify-keyspace-events KEx$");
    let (listener, other) = (rig.client(), rig.client());
    rig.ask(listener, "PSUBSCRIBE __key*");
    rig.ask(other, "SET k v PX 100");
    rig.ask(other, "LPUSH list 1");
    assert_eq!(
        rig.read(listener),
        message(&["pmessage", "__key*", "__keyspace@0__:k", "set"])
            + &message(&["pmessage", "__key*", "__keyevent@0__:set", "k"])
    );
    rig.advance(Duration::from_secs(2));
    assert_eq!(
        rig.read(listener),
        message(&["pmessage", "__key*", "__keyspace@0__:k", "expired"])
            + &message(&["pmessage", "__key*", "__keyevent@0__:expired", "k"])
    );
    assert_eq!(
        rig.ask(other, "CONFIG SET notify-keyspace-events ''"),
        "-ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - Invalid event class \
         character. Use 'Ag$lshzxeKEtmdn'.\r\n"
    );
    rig.send(
        other,
        b"*4\r\n$6\r\nCONFIG\r\n$3\r\nSET\r\n$22\r\nnotify-keyspace-events\r\n$0\r\n\r\n",
    );
    rig.ask(other, "SET k v");
    assert_eq!(rig.read(listener), "");
}

#[test]
fn in_a_cluster_messages_go_over_the_bus_and_come_from_there() {
    let (mut rig, [listener, speaker]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(listener, "SUBSCRIBE a");
    rig.ask(listener, "SSUBSCRIBE a");
    rig.messages();
    assert_eq!(rig.ask(speaker, "SPUBLISH a x"), ":1\r\n");
    assert_eq!(rig.read(listener), message(&["smessage", "a", "x"]));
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
    assert_eq!(rig.read(listener), message(&["message", "a", "y"]));
    assert!(
        rig.messages().is_empty(),
        "what came from the bus does not go back"
    );
}

#[test]
fn subscribers_of_a_slot_that_goes_are_told() {
    let (mut rig, [listener, stranger]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(listener, "SSUBSCRIBE a");
    rig.control(ToData::View(std::sync::Arc::new(split_cluster(
        &SlotSet::new(),
        Some(&SlotSet::full()),
    ))));
    assert_eq!(rig.read(listener), message(&["sunsubscribe", "a", ":0"]));
    let moved = rig.ask(stranger, "SSUBSCRIBE a");
    assert!(moved.starts_with("-MOVED 15495 127.0.0.1:21301"), "{moved}");
}

#[test]
fn a_subscriber_that_does_not_read_is_cut_off() {
    let mut rig = Rig::standalone("client-output-buffer-limit pubsub 1000 0 0");
    let (listener, speaker) = (rig.client(), rig.client());
    rig.ask(listener, "SUBSCRIBE a");
    let long = encode(&format!("PUBLISH a {}", "x".repeat(600)));
    assert_eq!(rig.send(speaker, &long), ":1\r\n");
    rig.send(speaker, &long);
    assert!(rig.closed.contains(&listener));
    assert_eq!(rig.send(speaker, &long), ":0\r\n");
}

/// What was published counts as memory of the bus until its links have sent it.
#[test]
fn memory_of_the_bus_is_what_waits_for_it() {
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
fn shared_messages_and_replies_keep_their_order_however_they_are_taken() {
    let large = "x".repeat(20_000);
    // Every sequence of five steps: a short message, a large one, a reply, a partial write.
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
