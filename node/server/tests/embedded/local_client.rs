//! Calls from the host program to its node, without a socket.

use std::env;
use std::pin::pin;
use std::process::Command;
use std::task::{Context, Waker};
use std::time::Duration;

use shoal_server::{Addresses, Exit, Frame, LocalClient, LocalClientError, ProcessControl, Server};
use shoal_testkit::{text_of, wait_for_long};

use crate::{Test, call, connect, ok, send, wait_for_text};

/// The timeout for a reply that must not arrive.
const BRIEF: Duration = Duration::from_millis(50);

#[test]
fn node_without_listener_serves_its_host_and_keeps_acknowledged_writes() {
    let test = Test::new();
    let builder = || test.builder("a", "port 0\nappendonly yes\nappendfsync always");
    let node = builder().require_listener(false).start().unwrap();
    assert_eq!(node.addresses(), &Addresses::default());
    // The value is larger than the pipe in both directions.
    let value = Vec::from_iter((0..=u8::MAX).cycle().take(300_000));
    let mut client = connect(&node);
    wait_for_text(&mut client, "INFO persistence", "\nloading:0");
    let reply = client.call([&b"SET"[..], b"key", &value]).unwrap();
    assert_eq!(text_of(&reply), "OK");
    node.kill();

    let node = builder().require_listener(false).start().unwrap();
    let mut client = connect(&node);
    wait_for_text(&mut client, "INFO persistence", "\nloading:0");
    assert_eq!(client.call(["GET", "key"]), Ok(Frame::bulk(value)));
}

#[test]
fn each_connection_has_its_own_user_database_and_transaction() {
    let test = Test::new();
    let node = test.start("a", "requirepass secret\nuser reader on nopass ~* +get");
    let (mut first, mut second) = (connect(&node), connect(&node));
    assert!(call(&mut first, "GET key").starts_with("-NOAUTH"));
    for command in ["AUTH secret", "SET key zero", "SELECT 1", "MULTI"] {
        assert_eq!(call(&mut first, command), "OK");
    }
    assert_eq!(call(&mut first, "INCR key"), "QUEUED");
    assert_eq!(call(&mut second, "AUTH reader any"), "OK");
    assert_eq!(call(&mut second, "GET key"), "zero");
    assert!(call(&mut second, "SET key other").starts_with("-NOPERM"));
    assert_eq!(first.call(["EXEC"]), Ok(Frame::array([Frame::Integer(1)])));
}

#[test]
fn empty_command_is_an_error_that_leaves_the_connection_open() {
    let test = Test::new();
    let node = test.start("a", "");
    let mut client = connect(&node);
    assert_eq!(client.call([""; 0]), Err(LocalClientError::EmptyCommand));
    assert_eq!(client.send([""; 0]), Err(LocalClientError::EmptyCommand));
    assert_eq!(call(&mut client, "PING"), "PONG");
}

#[test]
fn pipeline_larger_than_the_pipe_is_answered_in_order() {
    let test = Test::new();
    let node = test.start("a", "");
    let mut client = connect(&node);
    let values = (0..300).map(|number| format!("{number:01000}"));
    for value in values.clone() {
        client.send(["ECHO", &value]).unwrap();
    }
    for value in values {
        assert_eq!(client.receive(), Ok(Frame::bulk(value)));
    }
}

#[test]
fn connection_counts_toward_maxclients_until_it_is_dropped_or_killed() {
    let test = Test::new();
    let node = test.start("a", "maxclients 2");
    let (mut first, second) = (connect(&node), connect(&node));
    let full = LocalClientError::Rejected("ERR max number of clients reached".into());
    assert_eq!(node.connect().unwrap_err(), full);
    let list = call(&mut first, "CLIENT LIST");
    assert_eq!(list.matches(" addr=in-process:0 ").count(), 2, "{list}");

    drop(second);
    wait_for_text(&mut first, "INFO clients", "connected_clients:1\r");
    let mut third = connect(&node);
    let kill = format!("CLIENT KILL ID {}", call(&mut third, "CLIENT ID"));
    assert_eq!(call(&mut first, &kill), "1");
    assert_eq!(third.call(["PING"]), Err(LocalClientError::Closed));
}

#[test]
fn request_over_the_size_limit_returns_the_protocol_error_and_closes() {
    let test = Test::new();
    let node = test.start("a", "proto-max-bulk-len 1mb");
    let mut client = connect(&node);
    let reply = client.call(["ECHO", &"x".repeat(2 << 20)]).unwrap();
    assert!(text_of(&reply).contains("invalid bulk length"), "{reply:?}");
    assert_eq!(client.call(["PING"]), Err(LocalClientError::Closed));
}

#[test]
fn blocked_client_and_subscriber_are_served_by_writes_on_io_threads() {
    let test = Test::new();
    let node = test.start("a", "io-threads 3\nio-threads-always-active yes");
    let (mut waiter, mut subscriber) = (connect(&node), connect(&node));
    waiter.send(["BLPOP", "list", "0"]).unwrap();
    wait_for_text(&mut subscriber, "INFO clients", "blocked_clients:1");
    assert_eq!(call(&mut subscriber, "SUBSCRIBE news"), "subscribe news 1");
    assert_eq!(send(&node, "RPUSH list item"), "1");
    assert_eq!(text_of(&waiter.receive().unwrap()), "list item");
    assert_eq!(send(&node, "PUBLISH news hello"), "1");
    assert_eq!(
        text_of(&subscriber.receive().unwrap()),
        "message news hello"
    );
}

#[test]
fn resp3_pushes_that_precede_a_reply_are_kept_for_receive() {
    let test = Test::new();
    let node = test.start("a", "");
    let mut client = resp3_subscriber(&node);
    for message in ["one", "two"] {
        assert_eq!(send(&node, &format!("PUBLISH news {message}")), "1");
    }
    assert_eq!(call(&mut client, "ECHO reply"), "reply");
    for message in ["one", "two"] {
        let push = ["message", "news", message].map(Frame::bulk);
        assert_eq!(
            client.receive(),
            Ok(Frame::Push(push.into_iter().collect()))
        );
    }
}

#[test]
fn resp3_subscribe_to_several_channels_leaves_no_reply_for_the_next_call() {
    let test = Test::new();
    let node = test.start("a", "user default on nopass ~* &news &a &b +@all");
    let mut client = resp3_subscriber(&node);
    let confirmation = call(&mut client, "SUBSCRIBE a b a");
    let refusal = call(&mut client, "SUBSCRIBE b secret");
    assert!(refusal.starts_with("-NOPERM"), "{refusal}");
    assert_eq!(confirmation, "subscribe a 3");
    for earlier in ["subscribe a 2", "subscribe b 3"] {
        assert_eq!(text_of(&client.receive().unwrap()), earlier);
    }

    // Without arguments, the command has one confirmation for each of the three channels.
    assert!(call(&mut client, "UNSUBSCRIBE").ends_with(" 2"));
    assert_eq!(
        call(&mut client, "UNSUBSCRIBE other"),
        "unsubscribe other 0"
    );
    assert_eq!(call(&mut client, "ECHO reply"), "reply");
}

#[test]
fn call_before_the_reply_to_a_sent_command_is_refused() {
    let test = Test::new();
    let node = test.start("a", "");
    let (mut client, mut other) = (connect(&node), connect(&node));
    client.send(["BLPOP", "list", "0"]).unwrap();
    client.set_timeout(Some(BRIEF));
    assert_eq!(client.receive(), Err(LocalClientError::TimedOut));
    client.set_timeout(None);
    assert_eq!(call(&mut other, "RPUSH list item"), "1");
    let refused = client.call(["INCR", "count"]);
    assert_eq!(refused, Err(LocalClientError::UnreadReplies));
    assert_eq!(text_of(&client.receive().unwrap()), "list item");
    assert_eq!(call(&mut client, "INCR count"), "1");
}

#[test]
fn call_after_sent_commands_without_a_reply_is_accepted() {
    let test = Test::new();
    let node = test.start("a", "");
    let mut client = resp3_subscriber(&node);
    client.send(["SUBSCRIBE", "other"]).unwrap();
    assert_eq!(call(&mut client, "ECHO reply"), "reply");
    client.send(["client", "reply", "off"]).unwrap();
    client.send(["INCR", "count"]).unwrap();
    assert_eq!(call(&mut client, "CLIENT REPLY ON"), "OK");
    assert_eq!(call(&mut client, "GET count"), "1");
}

#[test]
fn calls_that_leave_32_mib_of_pushes_unread_close_the_connection() {
    let test = Test::new();
    let node = test.start("a", "");
    let (mut subscriber, mut publisher) = (resp3_subscriber(&node), connect(&node));
    let message = "x".repeat(1 << 20);
    let mut publish = || publisher.call(["PUBLISH", "news", &message]).unwrap();
    // A message that has been received no longer counts.
    publish();
    subscriber.call(["PING"]).unwrap();
    subscriber.receive().unwrap();
    for _ in 0..31 {
        publish();
        subscriber.call(["PING"]).unwrap();
    }
    publish();
    assert_eq!(
        subscriber.call(["PING"]),
        Err(LocalClientError::TooManyPushes)
    );
    assert_eq!(subscriber.call(["PING"]), Err(LocalClientError::Closed));
}

#[test]
fn subscriber_that_does_not_read_is_closed_at_its_output_limit() {
    let test = Test::new();
    let node = test.start("a", "client-output-buffer-limit pubsub 200kb 0 0");
    let (mut subscriber, mut publisher) = (resp3_subscriber(&node), connect(&node));
    let publish = format!("PUBLISH news {}", "x".repeat(10_000));
    assert!((0..50).any(|_| call(&mut publisher, &publish) == "0"));
    let stats = call(&mut publisher, "INFO stats");
    assert!(stats.contains("client_output_buffer_limit_disconnections:1"));
    let error = std::iter::repeat_with(|| subscriber.receive()).find_map(Result::err);
    assert_eq!(error, Some(LocalClientError::Closed));
}

#[test]
fn cancelled_call_closes_the_connection_and_stops_blocking() {
    let test = Test::new();
    let node = test.start("a", "");
    let (mut client, mut other) = (connect(&node), connect(&node));
    {
        let mut pop = pin!(client.call_async(["BLPOP", "list", "0"]));
        let polled = pop.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert!(polled.is_pending());
        wait_for_text(&mut other, "INFO clients", "blocked_clients:1");
    }
    wait_for_text(&mut other, "INFO clients", "blocked_clients:0");
    assert_eq!(call(&mut other, "RPUSH list item"), "1");
    assert_eq!(call(&mut other, "LLEN list"), "1");
    assert_eq!(client.call(["PING"]), Err(LocalClientError::Closed));
}

#[test]
fn timeout_closes_the_connection_after_call_but_not_after_receive() {
    let test = Test::new();
    let node = test.start("a", "");
    let mut client = connect(&node);
    client.send(["BLPOP", "list", "0"]).unwrap();
    client.set_timeout(Some(BRIEF));
    assert_eq!(client.receive(), Err(LocalClientError::TimedOut));
    assert_eq!(send(&node, "RPUSH list item"), "1");
    let reply = wait_for_long("the element", || client.receive().ok());
    assert_eq!(text_of(&reply), "list item");
    assert_eq!(
        client.call(["BLPOP", "list", "0"]),
        Err(LocalClientError::TimedOut)
    );
    assert_eq!(client.receive(), Err(LocalClientError::Closed));
}

#[test]
fn exit_of_the_node_ends_waiting_calls_and_refuses_connections() {
    let test = Test::new();
    check_exit(&test.start("a", ""), Server::kill);
    check_exit(&test.start("a", ""), |node| node.shutdown().unwrap());
}

#[test]
fn shutdown_with_exit_flag_ends_waiting_calls() {
    const NAME: &str = "local_client::shutdown_with_exit_flag_ends_waiting_calls";
    let test = Test::new();
    // Such a node leaves its threads and memory behind, so it needs a process of its own.
    if env::var_os("SHOAL_TEST_CHILD").is_none() {
        let mut child = Command::new(env::current_exe().unwrap());
        let child = child.args(["--exact", NAME]).env("SHOAL_TEST_CHILD", "1");
        let output = String::from_utf8(child.output().unwrap().stdout).unwrap();
        return assert!(output.contains("ok. 1 passed"), "{output}");
    }
    let builder = test.builder("a", "").process_control(ProcessControl::EXIT);
    check_exit(&builder.start().unwrap(), |node| node.shutdown().unwrap());
}

#[tokio::test]
async fn tasks_call_concurrently_and_blocking_calls_work_inside_a_runtime() {
    let test = Test::new();
    let node = test.builder("a", "").start_async().await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let mut client = node.connect_async().await.unwrap();
        tasks.spawn(async move {
            for _ in 0..25 {
                client.call_async(["INCR", "count"]).await.unwrap();
            }
        });
    }
    tasks.join_all().await;
    // These calls exceed tokio's cooperative budget of 128 operations.
    let mut client = connect(&node);
    for _ in 0..200 {
        assert_eq!(call(&mut client, "GET count"), "200");
    }
}

#[test]
#[ignore = "slow"]
fn reply_waits_for_synchronous_replication() {
    let test = Test::new();
    let options = "cluster-enabled yes\nsync-replication yes\nsync-replica-timeout 600000\n\
                   repl-diskless-sync-delay 0";
    let [primary, replica] = ["a", "b"].map(|name| test.start(name, options));
    ok(&primary, "CLUSTER ADDSLOTSRANGE 0 16383");
    crate::meet(&replica, &primary);
    let id = send(&primary, "CLUSTER MYID");
    ok(&replica, &format!("CLUSTER REPLICATE {id}"));
    let mut client = connect(&primary);
    wait_for_text(&mut client, &format!("CLUSTER ADDVOTER {id}"), "OK");
    wait_for_text(&mut client, "INFO everything", "sync_state:ok");
    wait_for_text(&mut client, "SET key first", "OK");

    // A paused replica applies and acknowledges nothing.
    ok(&replica, "CLIENT PAUSE 600000 WRITE");
    client.send(["SET", "key", "second"]).unwrap();
    let mut observer = connect(&primary);
    assert_eq!(call(&mut observer, "CLIENT SYNC-REPLICATION OFF"), "OK");
    wait_for_text(&mut observer, "GET key", "second");
    client.set_timeout(Some(BRIEF));
    assert_eq!(client.receive(), Err(LocalClientError::TimedOut));
    ok(&replica, "CLIENT UNPAUSE");
    let reply = wait_for_long("the commit", || client.receive().ok());
    assert_eq!(text_of(&reply), "OK");
}

/// Stops `node` while one client waits for a reply and another one is idle.
fn check_exit(node: &Server, stop: fn(&Server) -> Exit) {
    let (mut client, mut other) = (connect(node), connect(node));
    let waiter = std::thread::spawn(move || client.call(["BLPOP", "list", "0"]));
    wait_for_text(&mut other, "INFO clients", "blocked_clients:1");
    assert!(!stop(node).is_failure());
    assert_eq!(waiter.join().unwrap(), Err(LocalClientError::Closed));
    assert_eq!(other.send(["PING"]), Err(LocalClientError::Closed));
    assert_eq!(node.connect().unwrap_err(), LocalClientError::Closed);
}

/// Returns a RESP3 client of the channel `news`.
fn resp3_subscriber(node: &Server) -> LocalClient {
    let mut client = connect(node);
    assert!(matches!(client.call(["HELLO", "3"]), Ok(Frame::Map(_))));
    assert!(matches!(
        client.call(["SUBSCRIBE", "news"]),
        Ok(Frame::Push(_))
    ));
    client
}
