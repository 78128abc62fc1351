//! Rule 10: memory is bounded, and one client does not stop the others.

use crate::harness::{Cluster, Driver, Fault, State, encode};
use crate::{on_both, on_both_with, shoal};

const MB: usize = 1 << 20;

/// Starts a proxy with a memory limit of 12 MiB.
fn with_little_memory() -> Driver {
    Driver::new(Cluster::new(3, true), |config| config.max_memory = 12 * MB)
}

#[test]
fn reply_of_500_mb_is_streamed_at_the_pace_of_its_client() {
    let mut net = shoal();
    let [slow, other] = [(); 2].map(|()| net.client());
    net.cluster.nodes[1].once("GET", Fault::Large(500 * MB));
    (net.peer(slow).read_size, net.peer(slow).discards) = (0, true);
    let before = net.peer(slow).bytes_read;
    assert_eq!(net.call(slow, "GET b"), "");
    assert_eq!(net.call(other, "GET b"), "b");
    net.peer(slow).read_size = 60_000;
    assert_eq!(net.wait(slow, 0), "");
    let header = format!("${}\r\n", 500 * MB);
    let expected = header.len() + 500 * MB + 2;
    assert_eq!(net.peer(slow).bytes_read - before, expected);
    assert!(net.peak_memory < 5 * MB as u64, "{}", net.peak_memory);
}

#[test]
fn request_of_500_mb_gets_an_error_without_being_buffered() {
    let mut net = shoal();
    let [large, other] = [(); 2].map(|()| net.client());
    net.send(large, "GET a");
    let header = format!("*3\r\n$3\r\nSET\r\n$1\r\nb\r\n${}\r\n", 500 * MB);
    net.send_bytes(large, header.as_bytes());
    let chunk = vec![b'x'; MB];
    for _ in 0..500 {
        assert_eq!(net.call(other, "GET b"), "b");
        net.send_bytes(large, &chunk);
        net.advance(10);
    }
    assert_eq!(net.wait(large, 0), "a; -OOM");
    assert_eq!(net.wait(large, 2000), "closed");
    assert!(net.peak_memory < MB as u64, "{}", net.peak_memory);
}

#[test]
fn request_and_transaction_of_almost_a_third_of_the_limit_succeed() {
    let value = "x".repeat(4 * MB - 1000);
    for (commands, replies) in [
        (format!("SET b {value}"), "OK"),
        (format!("EVAL x 1 b {value} end"), "end"),
        (format!("MULTI; SET b {value}; EXEC"), "OK; QUEUED; [OK]"),
    ] {
        let mut net = with_little_memory();
        let client = net.client();
        for chunk in encode(&commands).chunks(50_000) {
            net.send_bytes(client, chunk);
        }
        assert_eq!(net.wait(client, 0), replies);
        assert_eq!(net.proxy.stats().evictions, 0);
    }
}

#[test]
fn transaction_and_merged_reply_above_a_third_of_the_limit_get_an_error() {
    let mut net = with_little_memory();
    let client = net.client();
    let set = format!("SET b {}", "x".repeat(5 * MB / 2));
    assert_eq!(net.call(client, &format!("MULTI; {set}")), "OK; QUEUED");
    assert_eq!(
        net.call(client, &format!("{set}; EXEC")),
        "-OOM; -EXECABORT"
    );
    net.cluster.nodes[1].once("MGET", Fault::Large(100 * MB));
    assert_eq!(net.call(client, "MGET a b; GET b"), "-OOM; b");
}

#[test]
fn client_that_never_reads_stops_only_its_own_links() {
    on_both(|mut net| {
        let [deaf, other] = [(); 2].map(|()| net.client());
        net.cluster.nodes[1].always("HGET", Fault::Large(100_000));
        net.peer(deaf).read_size = 0;
        net.send(deaf, &["HGET b x"; 5000].join("; "));
        assert_eq!(net.wait(deaf, 10_000), "");
        assert_eq!(net.call(other, "GET b"), "b");
        assert!(net.peak_memory < 5 * MB as u64, "{}", net.peak_memory);
    });
}

#[test]
fn client_that_never_reads_ahead_of_another_on_a_link_is_closed_when_memory_is_short() {
    let mut net = with_little_memory();
    let [deaf, other] = [(); 2].map(|()| net.client());
    net.cluster.nodes[1].once("LPOP", Fault::Large(100 * MB));
    net.peer(deaf).read_size = 0;
    net.send(deaf, "LPOP b");
    net.send(other, "LPUSH b 1");
    assert_eq!(net.wait(other, 3100), "1");
    assert!(!net.is_open(deaf));
    assert!(net.peak_memory <= 12 * MB as u64);
}

#[test]
fn long_read_ahead_of_another_client_moves_to_a_link_of_its_own() {
    let mut net = with_little_memory();
    let [slow, other] = [(); 2].map(|()| net.client());
    net.cluster.nodes[1].always("HGET", Fault::Large(100 * MB));
    (net.peer(slow).read_size, net.peer(slow).discards) = (0, true);
    let before = net.peer(slow).bytes_read;
    net.send(slow, "HGET b x");
    assert_eq!(net.call(other, "LPUSH b 1"), "1");
    net.peer(slow).read_size = 60_000;
    assert_eq!(net.wait(slow, 100), "");
    let expected = format!("${}\r\n\r\n", 100 * MB).len() + 100 * MB;
    assert_eq!(net.peer(slow).bytes_read - before, expected);
    assert!(net.peak_memory <= 12 * MB as u64);
}

#[test]
fn replies_behind_a_slow_node_are_not_read_without_limit() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[0].state = State::Frozen;
        net.cluster.nodes[1].once("GET", Fault::Large(20 * MB));
        net.peer(client).discards = true;
        assert_eq!(net.call(client, "GET a; GET b"), "");
        net.cluster.nodes[0].state = State::Up;
        assert_eq!(net.wait(client, 0), "");
        assert!(net.peer(client).bytes_read > 20 * MB);
        assert!(net.peak_memory < 5 * MB as u64, "{}", net.peak_memory);
    });
}

#[test]
fn slow_client_does_not_delay_the_handshake_of_its_next_link() {
    on_both(|mut net| {
        let client = net.client();
        assert_eq!(net.call(client, "WAIT 0 1; GET a"), "0; a");
        // The reply fills the client's output with its last bytes.
        net.cluster.nodes[0].once("GET", Fault::Large((64 << 10) - "$12345\r\n\r\n".len()));
        net.peer(client).read_size = 0;
        net.cluster.nodes[2].state = State::Frozen;
        assert_eq!(net.call(client, "GET a; GET c; MULTI; GET c; EXEC"), "");
        net.cluster.nodes[2].state = State::Up;
        net.advance(10_000);
        net.peer(client).read_size = usize::MAX;
        net.advance(0);
        assert_eq!(net.take_replies(client)[1..], ["c", "OK", "QUEUED", "[c]"]);
    });
}

#[test]
fn subscriber_that_never_reads_is_not_sent_messages_without_limit() {
    let mut net = shoal();
    let client = net.client();
    assert_eq!(net.call(client, "SUBSCRIBE news"), "[subscribe news 1]");
    net.peer(client).read_size = 0;
    let message = "x".repeat(10_000);
    for _ in 0..300 {
        (net.link(|it| it.is_subscribed)).push(&["message", "news", &message]);
    }
    net.advance(1000);
    assert!(net.peak_memory < MB as u64, "{}", net.peak_memory);
    net.peer(client).read_size = usize::MAX;
    net.advance(0);
    assert_eq!(net.take_replies(client).len(), 300);
}

#[test]
fn client_that_sends_too_much_ahead_gets_an_error_after_its_earlier_replies() {
    on_both_with(
        |config| config.max_memory = 2 * MB,
        |mut net| {
            let [eager, other] = [(); 2].map(|()| net.client());
            net.cluster.nodes[1].state = State::Frozen;
            net.send(eager, "SET b 1");
            let chunk = encode(&["SET b 2"; 2000].join("; "));
            (0..100).for_each(|_| net.send_bytes(eager, &chunk));
            assert_eq!(net.call(other, "GET a"), "a");
            net.cluster.nodes[1].state = State::Up;
            assert_eq!(net.wait(eager, 2000), "OK; -OOM; closed");
            assert!(net.peak_memory <= 2 * MB as u64);
        },
    );
}

#[test]
fn client_is_not_read_without_limit_while_its_login_is_checked() {
    let mut net = shoal();
    let client = net.connect();
    net.send(client, &["GET a"; 4000].join("; "));
    assert!(net.is_paused(client));
    net.settle();
    assert!(!net.is_paused(client));
    assert_eq!(net.take_replies(client).len(), 4000);
}

#[test]
fn client_above_a_configured_limit_is_closed() {
    let mut net = Driver::new(Cluster::new(3, true), |config| {
        (config.max_clients, config.query_buffer_max) = (1, 1000);
    });
    let [first, second] = [net.client(), net.connect()];
    assert_eq!(net.wait(second, 0), "-ERR; closed");
    net.send(first, "BLPOP a 0");
    assert_eq!(net.call(first, &["GET a"; 100].join("; ")), "closed");
}

/// Writes a whole pipeline before reading any reply.
fn run_pipeline(mut net: Driver, commands: usize) {
    let [eager, other] = [(); 2].map(|()| net.client());
    net.peer(eager).read_size = 0;
    for start in (0..commands).step_by(1000) {
        let push = |it: usize| format!("LPUSH {} {it}", ["a", "b", "c"][it % 3]);
        let pipeline = Vec::from_iter((start..start + 1000).map(push));
        net.send(eager, &pipeline.join("; "));
        assert_eq!(net.call(other, "ECHO x"), "x");
    }
    net.peer(eager).read_size = usize::MAX;
    let mut replies = 0;
    while net.round(MB) {
        for reply in net.take_replies(eager) {
            assert_eq!(reply.parse(), Ok(replies));
            replies += 1;
        }
    }
    assert_eq!(replies, commands);
    assert_eq!(net.cluster.count_received("LPUSH"), commands);
    assert!(net.peak_memory < (MB + commands * 64) as u64);
}

#[test]
fn pipeline_that_is_written_before_any_read_completes() {
    on_both(|net| run_pipeline(net, 10_000));
}

#[test]
#[ignore = "slow"]
fn pipeline_of_a_million_commands_completes() {
    run_pipeline(shoal(), 1_000_000);
}

#[test]
fn pipeline_in_which_every_command_is_redirected_needs_a_linear_number_of_requests() {
    on_both(|mut net| {
        let client = net.client();
        net.cluster.nodes[1].always("HGET", Fault::redirect("ASK", "b", 2));
        net.send(client, &["HGET b x"; 1000].join("; "));
        net.settle();
        assert_eq!(net.take_replies(client), ["x"; 1000]);
        assert!(net.cluster.count_received("HGET") < 5 * 1000);
    });
}

#[test]
fn five_thousand_clients_over_ten_shards_share_ten_links_and_need_little_memory() {
    let mut net = Driver::new(Cluster::new(10, true), |_| {});
    let key_on = |node| {
        (0..)
            .map(|it| format!("k{it}"))
            .find(|it| net.cluster.owner(it) == node)
    };
    let keys = Vec::from_iter((0..10).filter_map(key_on));
    let pipeline = encode(&format!("GET {}", keys.join("; GET ")));
    let clients = Vec::from_iter((0..5000).map(|_| net.connect()));
    clients.iter().for_each(|it| net.send_bytes(*it, &pipeline));
    net.settle();
    for client in clients {
        assert_eq!(net.take_replies(client), keys);
    }
    assert_eq!(net.proxy.stats().links, 10);
    assert!(net.peak_memory < 25 * MB as u64, "{}", net.peak_memory);
}

#[test]
fn large_logins_count_toward_the_memory_limit() {
    let mut net = shoal();
    let clients = [(); 20].map(|()| net.client());
    for (number, client) in clients.iter().enumerate() {
        let login = format!("AUTH default {number}{}", "x".repeat(39_000));
        assert_eq!(net.call(*client, &login), "OK");
    }
    // Idle connections free their buffers.
    net.advance(3000);
    assert!(net.proxy.stats().memory >= 20 * 39_000);
    clients.into_iter().for_each(|it| net.disconnect(it));
    net.advance(2000);
    assert!(net.proxy.stats().links <= 3);
}

#[test]
fn pipeline_of_long_replies_fits_into_one_megabyte() {
    let mut net = Driver::new(Cluster::new(3, true), |config| config.max_memory = MB);
    let client = net.client();
    for node in &mut net.cluster.nodes {
        node.always("GET", Fault::Large(200_000));
    }
    net.peer(client).read_size = 0;
    assert_eq!(
        net.call(client, &["GET a; GET b; GET c"; 10].join("; ")),
        ""
    );
    net.peer(client).read_size = 60_000;
    net.advance(100);
    assert_eq!(net.take_replies(client).len(), 30);
}
