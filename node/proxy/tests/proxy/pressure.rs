//! Rule 10: when memory is short, clients wait, and only those without progress are closed.

use shoal_proxy::{Config, ConnectionId};

use crate::harness::{Cluster, Driver, Fault, State, encode};

const LIMIT: usize = 4 << 20;

fn start() -> Driver {
    Driver::new(Cluster::new(3, true), |config| config.max_memory = LIMIT)
}

fn reconfigure(net: &mut Driver, change: impl FnOnce(&mut Config)) {
    let mut config = net.proxy.config().clone();
    change(&mut config);
    net.proxy.set_config(config);
}

/// Connects `count` clients, each with `requests` in its socket.
fn crowd(net: &mut Driver, count: usize, requests: &[u8]) -> Vec<ConnectionId> {
    let clients = Vec::from_iter((0..count).map(|_| net.client()));
    for client in &clients {
        net.peer(*client).unsent.extend_from_slice(requests);
    }
    clients
}

fn set(size: usize) -> String {
    format!("SET b {}", "x".repeat(size))
}

fn repeat(command: &str, count: usize) -> String {
    vec![command; count].join("; ")
}

/// Checks that each client has got `count` replies, and that nobody has paid for them.
fn expect_served(net: &mut Driver, clients: &[ConnectionId], count: usize) {
    for client in clients {
        let replies = net.take_replies(*client);
        assert_eq!(replies.iter().find(|it| it.starts_with('-')), None);
        assert_eq!(replies.len(), count);
    }
    let stats = net.proxy.stats();
    assert_eq!((stats.evictions, stats.retries), (0, 0));
    assert!(net.peak_memory <= LIMIT as u64, "{}", net.peak_memory);
}

#[test]
fn burst_of_large_requests_is_served_without_a_pause() {
    let elements = format!(" {}", "x".repeat(2000)).repeat(150);
    for (clients, commands) in [
        (60, set(100_000)),
        (500, set(20_000)),
        (8, repeat(&set(1_200_000), 2)),
        (70, repeat(&set(1000), 150)),
        // The size of these requests shows only at their end.
        (30, format!("LPUSH b{elements}")),
        (30, format!("MULTI; {}; EXEC", repeat(&set(10_000), 30))),
    ] {
        let mut net = start();
        let clients = crowd(&mut net, clients, &encode(&commands));
        net.settle();
        expect_served(&mut net, &clients, commands.split("; ").count());
    }
}

#[test]
fn writers_that_wait_for_a_slow_node_stay_open_and_let_smaller_requests_pass() {
    let mut net = start();
    let other = net.client();
    let clients = crowd(&mut net, 60, &encode(&set(100_000)));
    net.cluster.nodes[1].state = State::Stalled;
    net.advance(5000);
    let unsent = net.links.keys().map(|it| net.proxy.output(*it).len()).max();
    assert!(unsent < Some(LIMIT / 16 + 101_000), "{unsent:?}");
    let medium = encode(&format!("SET a {}", "x".repeat(20_000)));
    net.peer(other).unsent.extend(medium);
    assert_eq!(net.wait(other, 0), "OK");
    net.send(other, "SET b 1");
    net.cluster.nodes[1].state = State::Up;
    assert_eq!(net.wait(other, 200), "OK");
    assert!(
        net.cluster.executed[..6]
            .iter()
            .any(|it| it == "1: SET b 1")
    );
    expect_served(&mut net, &clients, 1);
}

#[test]
fn share_below_the_size_of_a_request_admits_one_at_a_time() {
    let mut net = Driver::new(Cluster::new(3, true), |config| config.memory_share = 0);
    let clients = crowd(&mut net, 10, &encode(&set(300_000)));
    net.settle();
    expect_served(&mut net, &clients, 1);
    assert!(net.peak_memory < 800_000, "{}", net.peak_memory);
}

#[test]
fn announced_requests_that_do_not_arrive_lose_their_memory_but_not_their_connections() {
    let mut net = start();
    let request = encode(&set(200_000));
    let mut clients = crowd(&mut net, 10, &request[..30_000]);
    net.settle();
    let healthy = crowd(&mut net, 1, &request);
    net.advance(2500);
    expect_served(&mut net, &healthy, 1);
    net.advance(10_000);
    for client in &mut clients {
        net.peer(*client)
            .unsent
            .extend_from_slice(&request[30_000..]);
    }
    net.settle();
    expect_served(&mut net, &clients, 1);
}

#[test]
fn unfinished_request_is_closed_only_if_it_stalls_while_another_waits() {
    let mut net = start();
    let request = encode(&set(1_000_000));
    let slow = crowd(&mut net, 1, &request[..900_000])[0];
    assert_eq!(net.wait(slow, 10_000), "");
    let healthy = crowd(&mut net, 1, &request)[0];
    for chunk in request[900_000..904_000].chunks(2000) {
        net.peer(slow).unsent.extend_from_slice(chunk);
        assert_eq!(net.wait(slow, 2000), "");
    }
    assert_eq!(net.wait(slow, 1500), "closed");
    assert_eq!(net.wait(healthy, 0), "OK");
}

#[test]
fn trickle_of_input_does_not_keep_the_memory_of_a_request() {
    let mut net = start();
    let request = encode(&set(1_000_000));
    let slow = crowd(&mut net, 1, &request[..900_000])[0];
    net.settle();
    let healthy = crowd(&mut net, 1, &request)[0];
    for chunk in request[900_000..900_030].chunks(10) {
        net.peer(slow).unsent.extend_from_slice(chunk);
        net.advance(900);
    }
    assert_eq!(net.wait(healthy, 1000), "OK");
}

#[test]
fn wait_for_memory_is_bounded() {
    let mut net = start();
    let clients = crowd(&mut net, 2, &encode(&set(400_000)));
    net.cluster.nodes[1].state = State::Frozen;
    assert_eq!(net.wait(clients[1], 9000), "-OOM; closed");
}

#[test]
fn slow_readers_of_one_link_get_replies_that_do_not_fit_together() {
    for command in ["GET b", "LPOP b"] {
        let mut net = start();
        net.cluster.nodes[1].always(command, Fault::Large(300_000));
        let other = net.client();
        let clients = crowd(&mut net, 40, &encode(command));
        clients.iter().for_each(|it| net.peer(*it).read_size = 0);
        net.advance(2000);
        assert_eq!(net.call(other, "SET b 1"), "OK");
        clients.iter().for_each(|it| net.peer(*it).read_size = 5000);
        net.advance(100);
        expect_served(&mut net, &clients, 1);
    }
}

#[test]
fn small_write_does_not_wait_behind_the_long_reads_of_stalled_clients() {
    for (len, count) in [(300_000, 1), (500_000, 2), (3000, 100)] {
        let mut net = start();
        net.cluster.nodes[1].always("GET", Fault::Large(len));
        let other = net.client();
        let clients = Vec::from_iter((0..40).map(|_| net.client()));
        for client in &clients {
            net.peer(*client).read_size = 0;
            net.send(*client, &repeat("GET b", count));
        }
        assert_eq!(net.call(other, "SET b 1"), "OK", "{len}");
        clients
            .iter()
            .for_each(|it| net.peer(*it).read_size = 50_000);
        net.advance(100);
        expect_served(&mut net, &clients, count);
    }
}

#[test]
fn pipelines_that_are_written_before_any_read_complete_if_their_replies_fit() {
    let short_replies = format!("LPUSH b {} {}", "x".repeat(2000), "y".repeat(200));
    for (clients, command, count) in [
        (1, short_replies.as_str(), 4000),
        (8, short_replies.as_str(), 2000),
        (8, "GET b", 1500),
    ] {
        let mut net = start();
        net.cluster.nodes[1].always("GET", Fault::Large(1000));
        let clients = crowd(&mut net, clients, &encode(command).repeat(count));
        for _ in 0..50 {
            for client in &clients {
                let peer = net.peer(*client);
                peer.read_size = if peer.unsent.is_empty() { 60_000 } else { 0 };
            }
            net.advance(100);
        }
        expect_served(&mut net, &clients, count);
    }
}

#[test]
fn pipeline_whose_unread_replies_do_not_fit_ends_with_an_error() {
    let mut net = start();
    let command = encode(&format!("LPUSH b {}", "x".repeat(10_000)));
    let client = crowd(&mut net, 1, &command.repeat(500))[0];
    net.peer(client).read_size = 0;
    net.advance(4000);
    net.peer(client).read_size = usize::MAX;
    assert!(net.wait(client, 2000).ends_with("x; -OOM; closed"));
}

#[test]
fn subscribers_get_a_message_whose_copies_do_not_fit_together() {
    let mut net = start();
    let clients = crowd(&mut net, 40, &encode("SUBSCRIBE news"));
    net.settle();
    let message = "x".repeat(300_000);
    for link in net.links.values_mut().filter(|it| it.is_subscribed) {
        link.push(&["message", "news", &message]);
    }
    net.settle();
    expect_served(&mut net, &clients, 2);
}

#[test]
fn link_that_was_paused_for_a_stalled_client_resumes_when_the_shortage_ends() {
    let mut net = start();
    let [stalled, other] = [(); 2].map(|()| net.client());
    net.cluster.nodes[1].always("LPOP", Fault::Large(800_000));
    net.peer(stalled).read_size = 0;
    reconfigure(&mut net, |it| it.memory_share = 600_000);
    net.send(stalled, "LPOP b");
    assert_eq!(net.call(other, "SET b 1"), "");
    reconfigure(&mut net, |it| it.memory_share = LIMIT);
    assert_eq!(net.wait(other, 10_000), "OK");
}

#[test]
fn write_that_waits_for_the_link_of_a_silent_node_is_dropped_with_its_client() {
    let mut net = start();
    reconfigure(&mut net, |it| it.hold_timeout *= 15);
    let clients = Vec::from_iter((0..30).map(|_| net.client()));
    net.cluster.nodes[1].state = State::Stalled;
    for client in &clients {
        net.call(*client, &set(10_000));
    }
    clients.iter().for_each(|it| net.disconnect(*it));
    net.advance(2500);
    net.cluster.replace(1);
    net.advance(3000);
    assert_eq!(net.cluster.executed.len(), 0);
}

#[test]
fn request_beyond_the_limit_waits_until_the_driver_has_raised_it() {
    let transaction = format!("MULTI; {}; EXEC", repeat(&set(100_000), 50));
    for commands in [set(5_000_000), transaction] {
        let mut net = start();
        reconfigure(&mut net, |it| it.max_memory_on_demand = 4 * LIMIT);
        let request = encode(&commands);
        let clients = crowd(&mut net, 2, &request[..200_000]);
        net.settle();
        assert!(net.proxy.stats().memory_wanted < LIMIT as u64);
        for client in &clients {
            net.peer(*client).unsent.extend(&request[200_000..]);
        }
        net.advance(500);
        assert!(net.peak_memory <= LIMIT as u64);
        for _ in 0..20 {
            // The driver's figures can be out of date.
            for wanted in [0, net.proxy.stats().memory_wanted as usize] {
                reconfigure(&mut net, |it| it.max_memory = wanted.max(LIMIT));
                net.advance(100);
            }
        }
        assert_eq!(net.proxy.stats().memory_wanted, 0);
        net.peak_memory = 0;
        expect_served(&mut net, &clients, commands.split("; ").count());
    }
}

#[test]
fn tls_buffers_count_while_a_client_and_its_link_wait() {
    let mut net = start();
    let client = net.client();
    reconfigure(&mut net, |it| it.tls = true);
    net.cluster.nodes[1].once("GET", Fault::Large(LIMIT));
    net.peer(client).read_size = 0;
    net.call(client, "GET b");
    assert_eq!(net.proxy.stats().tls_memory, 48 << 10);
    net.disconnect(client);
    net.settle();
    assert_eq!(net.proxy.stats().tls_memory, 0);
}

/// Connects a client that sends a write with a reply of `len` bytes, and does not read.
fn stall(net: &mut Driver, len: usize) -> ConnectionId {
    let client = net.client();
    net.cluster.nodes[1].once("LPOP", Fault::Large(len));
    net.peer(client).read_size = 0;
    net.send(client, "LPOP b");
    client
}

#[test]
fn unread_reply_to_a_write_that_fits_delays_nobody() {
    let mut net = start();
    let other = net.client();
    let stalled = stall(&mut net, LIMIT / 8 * 5);
    assert_eq!(net.call(other, "SET b 1"), "OK");
    net.peer(stalled).read_size = usize::MAX;
    net.settle();
    expect_served(&mut net, &[stalled], 1);
}

#[test]
fn reads_pass_an_unread_reply_that_does_not_fit_and_writes_run_once() {
    for (reads, replies) in [
        ("GET b", "b"),
        ("HGET b 1; MULTI; HGET b 2; EXEC", "1; OK; QUEUED; [2]"),
        ("MGET a b", "[a b]"),
    ] {
        let mut net = start();
        let [reader, writer] = [(); 2].map(|()| net.client());
        assert_eq!(net.call(reader, reads), replies);
        let stalled = stall(&mut net, 2 * LIMIT);
        net.send(writer, "GET b; SET b 1");
        assert_eq!(net.call(reader, reads), replies);
        net.peer(stalled).read_size = usize::MAX;
        assert_eq!(net.wait(writer, 0), "b; OK");
        assert_eq!(net.call(reader, "HGET b 3"), "3");
        assert_eq!(net.cluster.count_received("SET b"), 1);
        expect_served(&mut net, &[stalled], 1);
    }
}

#[test]
fn client_that_stalled_long_ago_gives_its_memory_to_a_blocked_link() {
    let mut net = start();
    let other = net.client();
    let old = stall(&mut net, LIMIT / 2);
    net.send(other, "SET b 1");
    assert_eq!(net.wait(other, 5000), "OK");
    let new = stall(&mut net, LIMIT / 2);
    net.send(other, "SET b 2");
    assert_eq!(net.wait(other, 250), "OK");
    assert!(net.is_open(new) && !net.is_open(old));
}

#[test]
fn leader_that_stops_early_lets_the_next_request_pass_and_stays_open() {
    let mut net = start();
    let request = encode(&set(1_000_000));
    let slow = crowd(&mut net, 1, &request[..200_000])[0];
    net.settle();
    let healthy = crowd(&mut net, 1, &request)[0];
    assert_eq!(net.wait(healthy, 1000), "OK");
    net.peer(slow).unsent.extend(&request[200_000..]);
    assert_eq!(net.wait(slow, 0), "OK");
}

#[test]
fn wait_for_memory_has_no_timeout_while_the_line_moves() {
    let mut net = start();
    let request = encode(&set(1_000_000));
    let clients = crowd(&mut net, 6, &request[..900_000]);
    let mut waiting = clients.clone();
    while !waiting.is_empty() {
        net.advance(2000);
        let leader = waiting
            .iter()
            .position(|id| net.peer(*id).unsent.is_empty());
        let leader = waiting.remove(leader.expect("one client is read"));
        net.peer(leader).unsent.extend(&request[900_000..]);
    }
    net.settle();
    expect_served(&mut net, &clients, 1);
}

/// Lets `millis` pass, in which `client` reads a few bytes between any two ticks.
fn read_slowly(net: &mut Driver, client: ConnectionId, millis: u64) {
    for _ in 0..millis / 50 {
        net.peer(client).read_size = 100;
        net.round(1000);
        net.peer(client).read_size = 0;
        net.advance(50);
    }
}

#[test]
fn stalled_client_that_blocks_a_link_is_closed_although_it_holds_little() {
    let mut net = start();
    let other = net.client();
    let slow = stall(&mut net, LIMIT / 2);
    assert_eq!(net.call(other, "SET b 1"), "OK");
    reconfigure(&mut net, |config| config.memory_share = LIMIT / 8 * 5);
    let stalled = stall(&mut net, LIMIT / 4);
    net.send(other, "SET b 2");
    while net.round(1000) {}
    assert_eq!(net.wait(other, 0), "");
    read_slowly(&mut net, slow, 3500);
    assert_eq!(net.wait(other, 0), "OK");
    assert!(net.is_open(slow) && !net.is_open(stalled));
}

#[test]
fn stalled_client_that_blocks_a_link_is_closed_although_it_waits_to_send() {
    let mut net = start();
    let other = net.client();
    let stalled = stall(&mut net, 2 * LIMIT);
    assert_eq!(net.call(other, "SET b 1"), "");
    net.peer(stalled).unsent.extend(encode(&set(1_000_000)));
    net.advance(1000);
    assert!(net.is_paused(stalled));
    assert_eq!(net.wait(other, 2500), "OK");
    assert!(!net.is_open(stalled));
}

#[test]
fn long_pipeline_of_a_slow_reader_waits_in_its_socket() {
    let mut net = start();
    net.cluster.nodes[1].always("GET", Fault::Large(10_000));
    let reader = crowd(&mut net, 1, &encode("GET b").repeat(200_000))[0];
    read_slowly(&mut net, reader, 8000);
    assert_eq!(net.proxy.stats().evictions, 0);
    assert!(net.is_paused(reader));
}
