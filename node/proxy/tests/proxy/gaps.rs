//! Rule 9: a subscriber or a tracking client never misses anything silently.

use shoal_proxy::ConnectionId;

use crate::harness::{Driver, Fault, State};
use crate::on_both;

const DROP_CACHE: &str = "[invalidate nil]";

/// Connects a RESP3 client, and checks the reply to its first command.
fn resp3_client(net: &mut Driver, command: &str, reply: &str) -> ConnectionId {
    let client = net.connect();
    assert_eq!(net.call(client, "HELLO 3"), "[mode standalone]");
    assert_eq!(net.call(client, command), reply);
    client
}

#[test]
fn subscriber_whose_link_is_lost_is_closed() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "SUBSCRIBE news"), "[subscribe news 1]");
        (net.link(|it| it.is_subscribed)).push(&["message", "news", "1"]);
        net.restart(1);
        assert_eq!(net.wait(client, 0), "[message news 1]");
        net.restart(0);
        assert_eq!(net.wait(client, 0), "closed");
    });
}

#[test]
fn subscription_whose_link_is_lost_before_the_confirmation_is_repeated() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[0].once("SUBSCRIBE", Fault::Crash(""));
        net.send(client, "SUBSCRIBE x y");
        assert_eq!(net.wait(client, 100), "[subscribe x 1]; [subscribe y 2]");
    });
}

#[test]
fn subscriber_of_a_shard_channel_whose_slot_moves_is_closed() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "SSUBSCRIBE b"), "[ssubscribe b 1]");
        (net.link(|it| it.is_subscribed)).push(&["sunsubscribe", "b", "0"]);
        assert_eq!(net.wait(client, 0), "closed");
    });
}

#[test]
fn subscriber_of_notifications_is_closed_when_a_primary_is_added() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "PSUBSCRIBE *"), "[psubscribe * 1]");
        net.cluster.assign("a", 1);
        assert_eq!(net.wait(client, 1500), "");
        net.cluster.nodes.push(Default::default());
        net.cluster.assign("a", 3);
        assert_eq!(net.wait(client, 1500), "closed");
    });
}

#[test]
fn message_that_arrives_during_a_streamed_reply_follows_it() {
    on_both(|mut net| {
        let client = resp3_client(&mut net, "SUBSCRIBE news", "[subscribe news 1]");
        net.cluster.nodes[1].once("GET", Fault::Reply("$5\r\nhe"));
        assert_eq!(net.call(client, "GET b"), "");
        (net.link(|it| it.is_subscribed)).push(&["message", "news", "1"]);
        assert_eq!(net.wait(client, 100), "");
        net.link(|it| it.node == 1 && it.last == "GET b").output = b"llo\r\n".to_vec();
        assert_eq!(net.wait(client, 0), "hello; [message news 1]");
    });
}

#[test]
fn messages_stay_in_order_during_a_command_for_all_shards() {
    on_both(|mut net| {
        let client = resp3_client(&mut net, "SUBSCRIBE news", "[subscribe news 1]");
        // The first message arrives during the topology query, and the second during the flush.
        net.send(client, "FLUSHALL");
        for (frozen, message) in [(0, "1"), (1, "2")] {
            net.cluster.nodes[frozen].state = State::Frozen;
            net.settle();
            (net.link(|it| it.is_subscribed)).push(&["message", "news", message]);
            net.settle();
            net.cluster.nodes[frozen].state = State::Up;
        }
        let mut replies = Vec::from_iter(net.wait(client, 0).split("; ").map(str::to_owned));
        replies.retain(|it| it != "OK");
        assert_eq!(replies, ["[message news 1]", "[message news 2]"]);
    });
}

#[test]
fn tracking_client_drops_its_cache_when_a_link_is_lost_or_a_slot_moves() {
    on_both(|mut net| {
        let client = resp3_client(&mut net, "CLIENT TRACKING ON; GET a; GET c", "OK; a; c");
        net.restart(2);
        assert_eq!(net.wait(client, 0), DROP_CACHE);
        net.cluster.assign("a", 1);
        assert_eq!(net.wait(client, 1500), DROP_CACHE);
    });
}

#[test]
fn invalidation_never_completes_a_truncated_reply() {
    on_both(|mut net| {
        let client = resp3_client(&mut net, "CLIENT TRACKING ON", "OK");
        net.cluster.nodes[1].once("GET", Fault::Crash("$4\r\nhe"));
        assert_eq!(net.call(client, "GET b"), "closed");
    });
}

#[test]
fn invalidation_follows_the_reply_that_it_outdates() {
    on_both(|mut net| {
        let client = resp3_client(&mut net, "CLIENT TRACKING ON; GET a; GET b", "OK; a; b");
        net.cluster.nodes[0].state = State::Frozen;
        assert_eq!(net.call(client, "GET a; GET b"), "");
        (net.link(|it| it.node == 1 && it.is_tracking)).push(&["invalidate", "b"]);
        net.settle();
        net.cluster.nodes[0].state = State::Up;
        assert_eq!(net.wait(client, 0), "a; b; [invalidate b]");
    });
}

#[test]
fn broadcast_tracking_reconnects_and_drops_the_cache_again() {
    on_both(|mut net| {
        let client = resp3_client(&mut net, "CLIENT TRACKING ON BCAST", "OK");
        net.restart(2);
        assert_eq!(net.wait(client, 1500), [DROP_CACHE; 2].join("; "));
        (net.link(|it| it.node == 2 && it.is_tracking)).push(&["invalidate", "c"]);
        assert_eq!(net.wait(client, 0), "[invalidate c]");
    });
}

#[test]
fn repeated_subscription_drops_only_the_messages_of_its_failed_attempt() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "SUBSCRIBE old"), "[subscribe old 1]");
        net.cluster.nodes[2].state = State::Frozen;
        assert_eq!(net.call(client, "PSUBSCRIBE *"), "");
        let home = net.link(|it| it.node == 0 && it.is_subscribed);
        home.push(&["pmessage", "*", "new", "1"]);
        home.push(&["message", "old", "2"]);
        net.settle();
        net.restart(2);
        assert_eq!(net.wait(client, 500), "[psubscribe * 2]; [message old 2]");
    });
}

#[test]
fn unconfirmed_shard_channel_takes_messages_only_from_the_node_that_was_asked() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "SUBSCRIBE old"), "[subscribe old 1]");
        net.cluster.nodes[1].state = State::Frozen;
        assert_eq!(net.call(client, "SSUBSCRIBE b"), "");
        (net.link(|it| it.is_subscribed)).push(&["smessage", "b", "copy"]);
        net.settle();
        net.cluster.nodes[1].state = State::Up;
        assert_eq!(net.wait(client, 0), "[ssubscribe b 1]");
    });
}

#[test]
fn own_message_follows_the_reply_to_publish() {
    on_both(|mut net| {
        let client = resp3_client(&mut net, "SUBSCRIBE news", "[subscribe news 1]");
        assert_eq!(net.call(client, "PUBLISH other 0"), "0");
        net.cluster.nodes[0].state = State::Frozen;
        assert_eq!(net.call(client, "PUBLISH news 1"), "");
        for message in ["1", "2"] {
            (net.link(|it| it.is_subscribed)).push(&["message", "news", message]);
        }
        assert_eq!(net.wait(client, 0), "");
        net.cluster.nodes[0].state = State::Up;
        assert_eq!(net.wait(client, 0), "1; [message news 1]; [message news 2]");
    });
}

#[test]
fn messages_stay_in_order_while_a_publish_is_held() {
    on_both(|mut net| {
        let client = resp3_client(&mut net, "SUBSCRIBE news", "[subscribe news 1]");
        assert_eq!(net.call(client, "PUBLISH other 0"), "0");
        net.cluster.nodes[0].always("PUBLISH", Fault::reject("LOADING now"));
        net.cluster.nodes[0].state = State::Frozen;
        net.call(client, "PUBLISH other 0");
        (net.link(|it| it.is_subscribed)).push(&["message", "news", "1"]);
        net.settle();
        net.cluster.nodes[0].state = State::Up;
        net.settle();
        (net.link(|it| it.is_subscribed)).push(&["message", "news", "2"]);
        net.settle();
        net.cluster.nodes[0].faults.clear();
        net.advance(500);
        let mut received = net.take_replies(client);
        received.retain(|it| it != "0");
        assert_eq!(received, ["[message news 1]", "[message news 2]"]);
    });
}
