//! The `proxy-port` of a cluster with one shard, whose clients stay connected through its changes.

use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use tokio::net::TcpSocket;
use tokio::runtime::Builder;

use super::recommended::Recommended;
use crate::harness::cluster::wait_long;
use crate::harness::{Client, expect_success, request, run_shoal, text_of};

const SYNCHRONOUS: &str = "sync-replication yes\nappendfsync always";
const THREADS: &str = "io-threads 3\nio-threads-always-active yes";

fn connect(cluster: &Recommended, node: usize) -> Client {
    let client = Client::try_connect(cluster.proxies[node]);
    client.unwrap().long_timeout()
}

fn primary(cluster: &Recommended) -> usize {
    let position = cluster.nodes.iter().position(|it| !it.is_replica());
    position.unwrap()
}

fn fail_over(cluster: &Recommended) {
    let former = primary(cluster);
    let successor = &cluster.nodes[(former + 1) % 3];
    wait_long("a planned failover", || {
        successor.text(&["CLUSTER", "FAILOVER"]);
        !successor.is_replica()
    });
    for node in cluster.nodes.iter().filter(|it| it.port != successor.port) {
        wait_long("a replica", || node.is_synced_replica());
    }
}

/// Stops the clients of [`under_load`], also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Calls `change` while a client of each of three nodes increments one counter. No command may fail,
/// run twice, or miss an increment that was acknowledged before it was sent.
fn under_load(cluster: &mut Recommended, change: impl FnOnce(&mut Recommended)) {
    let (is_stopped, highest) = (AtomicBool::new(false), AtomicU64::new(0));
    let increment = |mut client: Client| {
        let mut count = 0;
        while !is_stopped.load(Ordering::Relaxed) {
            let before = highest.load(Ordering::SeqCst);
            assert!(client.number(&["INCRBY", "counter", "0"]) >= before);
            highest.fetch_max(client.number(&["INCR", "counter"]), Ordering::SeqCst);
            count += 1;
        }
        count
    };
    let clients = [0, 1, 2].map(|node| connect(cluster, node));
    let count: u64 = thread::scope(|scope| {
        let stop = Stop(&is_stopped);
        let threads = clients.map(|client| scope.spawn(|| increment(client)));
        change(cluster);
        let during = highest.load(Ordering::SeqCst);
        wait_long("more writes", || highest.load(Ordering::SeqCst) > during);
        drop(stop);
        threads.into_iter().map(|it| it.join().unwrap()).sum()
    });
    assert_eq!(
        connect(cluster, 0).number(&["INCRBY", "counter", "0"]),
        count
    );
}

/// Publishes numbers through one node until `is_stopped`, and returns their count.
fn publish(mut client: Client, is_stopped: &AtomicBool) -> u64 {
    let mut count = 0;
    while !is_stopped.load(Ordering::Relaxed) {
        assert_eq!(client.number(&["PUBLISH", "news", &count.to_string()]), 3);
        count += 1;
    }
    client.number(&["PUBLISH", "news", "end"]);
    count
}

fn count_messages(mut subscriber: Client) -> u64 {
    let is_last = |count: &u64| {
        let text = text_of(&subscriber.receive());
        assert!(text == "message news end" || text == format!("message news {count}"));
        text.ends_with("end")
    };
    (0..).find(is_last).unwrap()
}

fn check_planned_failovers(lines: &str, rounds: usize) {
    let mut cluster = Recommended::found_with("", lines);
    let mut observer = connect(&cluster, 0);
    let waiters = Vec::from_iter((0..6).map(|rank| {
        let mut waiter = connect(&cluster, rank % 3);
        waiter.send(&request(&["BLPOP", "jobs", "0"]));
        observer.wait_for_text(
            &["INFO", "clients"],
            &format!("blocked_clients:{}", rank + 1),
        );
        waiter
    }));
    let subscribers = [0, 1, 2].map(|node| {
        let mut subscriber = connect(&cluster, node);
        subscriber.text(&["SUBSCRIBE", "news"]);
        subscriber
    });
    let (publisher, is_stopped) = (connect(&cluster, 1), AtomicBool::new(false));
    thread::scope(|scope| {
        let stop = Stop(&is_stopped);
        let readers = subscribers.map(|it| scope.spawn(|| count_messages(it)));
        let publisher = scope.spawn(|| publish(publisher, &is_stopped));
        under_load(&mut cluster, |it| (0..rounds).for_each(|_| fail_over(it)));
        drop(stop);
        let count = publisher.join().unwrap();
        assert_eq!(readers.map(|it| it.join().unwrap()), [count; 3]);
    });
    observer.number(&["RPUSH", "jobs", "0", "1", "2", "3", "4", "5"]);
    for (rank, mut waiter) in waiters.into_iter().enumerate() {
        assert_eq!(text_of(&waiter.receive()), format!("jobs {rank}"));
    }
}

#[test]
fn clients_of_io_threads_do_not_notice_a_planned_failover() {
    check_planned_failovers(THREADS, 1);
}

#[test]
#[ignore = "slow"]
fn clients_do_not_notice_twenty_planned_failovers() {
    check_planned_failovers("", 20);
}

#[test]
#[ignore = "slow"]
fn clients_do_not_notice_twenty_planned_failovers_with_synchronous_replication() {
    check_planned_failovers(SYNCHRONOUS, 20);
}

#[test]
#[ignore = "slow"]
fn relayed_client_keeps_its_state_and_scripts_through_a_crash() {
    let mut cluster = Recommended::found_with("", SYNCHRONOUS);
    let former = primary(&cluster);
    let mut clients = [1, 2].map(|offset| connect(&cluster, (former + offset) % 3));
    let script = clients[0].text(&["SCRIPT", "LOAD", "return redis.call('GET', KEYS[1])"]);
    for client in &mut clients {
        client.ok(&["SELECT", "3"]);
        client.ok(&["SET", "key", "value"]);
    }
    let ids = clients.each_mut().map(|it| it.number(&["CLIENT", "ID"]));
    cluster.nodes[former].kill();
    for (client, id) in clients.iter_mut().zip(ids) {
        assert_eq!(client.text(&["GET", "key"]), "value");
        assert_eq!(client.text(&["EVALSHA", &script, "1", "key"]), "value");
        assert_eq!(client.number(&["CLIENT", "ID"]), id);
    }
}

#[test]
fn readonly_moves_a_client_to_the_proxy_with_its_pipeline() {
    for lines in ["", THREADS] {
        let cluster = Recommended::found_with("", lines);
        for node in 0..3 {
            let mut client = connect(&cluster, node);
            client.ok(&["SELECT", "3"]);
            assert_contains!(client.text(&["INFO", "proxy"]), "proxy_path:");
            let increments = request(&["INCR", &format!("key:{node}")]).repeat(5000);
            client.send(&[request(&["READONLY"]), increments].concat());
            assert_eq!(text_of(&client.receive()), "OK");
            for count in 1..=5000 {
                assert_eq!(client.receive().as_integer(), Some(count));
            }
            assert!(!client.text(&["INFO", "proxy"]).contains("proxy_path:"));
            assert_contains!(client.text(&["CLIENT", "INFO"]), "db=3");
        }
    }
}

#[test]
fn readonly_client_stays_until_wait_can_count_all_copies_of_its_write() {
    let cluster = Recommended::found("");
    let primary = primary(&cluster);
    let [mut confirmed, mut unconfirmed] = [(); 2].map(|()| connect(&cluster, primary));
    confirmed.ok(&["SET", "first", "value"]);
    assert_eq!(confirmed.number(&["WAIT", "2", "0"]), 2);
    cluster.nodes[(primary + 1) % 3].signal("STOP");
    unconfirmed.ok(&["SET", "second", "value"]);
    assert_eq!(unconfirmed.number(&["WAIT", "1", "0"]), 1);
    for client in [&mut unconfirmed, &mut confirmed] {
        client.ok(&["READONLY"]);
        // This write changes nothing, and needs no replica.
        assert_eq!(client.number(&["DEL", "missing"]), 0);
    }
    assert_eq!(unconfirmed.number(&["WAIT", "2", "100"]), 1);
    cluster.nodes[(primary + 1) % 3].signal("CONT");
    for mut client in [unconfirmed, confirmed] {
        assert_eq!(client.number(&["WAIT", "2", "0"]), 2);
        wait_long("the move to the proxy", || {
            client.text(&["GET", "missing"]);
            !client.text(&["INFO", "proxy"]).contains("proxy_path:")
        });
        assert_eq!(client.number(&["WAIT", "2", "0"]), 2);
    }
}

#[test]
fn commands_after_readonly_run_although_the_input_has_ended() {
    for lines in ["", THREADS] {
        let cluster = Recommended::found_with("", lines);
        for count in 1..=30 {
            let stream = TcpStream::connect(("127.0.0.1", cluster.proxies[count % 3])).unwrap();
            let mut client = Client::over(stream.try_clone().unwrap()).long_timeout();
            client.send(b"READONLY\r\nINCR key\r\n");
            stream.shutdown(Shutdown::Write).unwrap();
            let replies = [(); 2].map(|()| text_of(&client.receive()));
            assert_eq!(replies, ["OK".into(), count.to_string()]);
        }
    }
}

/// The long node timeout removes the link's probes, which would also return the credit.
#[test]
fn relayed_client_of_an_io_thread_gets_credit_once_it_reads_again() {
    const MESSAGES: usize = 3000;
    let cluster = Recommended::found_with("", &format!("{THREADS}\nmaxmemory-rss 1gb"));
    for node in &cluster.nodes {
        node.ok(&["CONFIG", "SET", "cluster-node-timeout", "3600000"]);
    }
    let primary = primary(&cluster);
    let subscribe = |_| {
        // A small buffer fills again and again.
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(16 * 1024).unwrap();
        let address = ([127, 0, 0, 1], cluster.proxies[(primary + 1) % 3]).into();
        let runtime = Builder::new_current_thread().enable_io().build().unwrap();
        let stream = runtime.block_on(socket.connect(address)).unwrap();
        let stream = stream.into_std().unwrap();
        stream.set_nonblocking(false).unwrap();
        let mut subscriber = Client::over(stream);
        subscriber.text(&["SUBSCRIBE", "news"]);
        subscriber
    };
    let subscribers = Vec::from_iter((0..15).map(subscribe));
    let mut publisher = connect(&cluster, primary);
    publisher.send(&request(&["PUBLISH", "news", &"m".repeat(1000)]).repeat(MESSAGES));
    (0..MESSAGES).for_each(|_| assert_eq!(publisher.receive().as_integer(), Some(15)));
    for mut subscriber in subscribers {
        (0..MESSAGES).for_each(|_| assert_contains!(text_of(&subscriber.receive()), "message"));
    }
}

#[test]
fn stopping_node_answers_its_blocked_client_and_leaves_later_elements() {
    let mut cluster = Recommended::found("");
    let primary = primary(&cluster);
    let entry = (primary + 1) % 3;
    let (mut waiter, mut client) = (connect(&cluster, entry), connect(&cluster, primary));
    waiter.send(&request(&["BLPOP", "jobs", "0"]));
    client.wait_for_text(&["INFO", "clients"], "blocked_clients:1");
    cluster.nodes[entry].terminate();
    assert_eq!(text_of(&waiter.receive()), "(nil)");
    assert!(waiter.try_receive().is_none());
    client.number(&["RPUSH", "jobs", "first"]);
    assert_eq!(client.number(&["LLEN", "jobs"]), 1);
}

#[test]
#[ignore = "slow"]
fn stopping_primary_hands_its_clients_over_although_one_waits_for_an_edit() {
    let mut cluster = Recommended::found("");
    let primary = primary(&cluster);
    let [mut subscriber, mut editor] = [(); 2].map(|()| connect(&cluster, (primary + 1) % 3));
    subscriber.text(&["SUBSCRIBE", "news"]);
    cluster.nodes[(primary + 2) % 3].kill();
    editor.send(&request(&["ACL", "SETUSER", "late"]));
    (cluster.nodes[primary].client()).wait_for_text(&["ACL", "USERS"], "late");
    cluster.nodes[primary].terminate();
    cluster.nodes[(primary + 2) % 3].restart();
    assert_contains!(subscriber.text(&["PING"]), "pong");
}

#[test]
#[ignore = "slow"]
fn clients_move_to_the_proxy_when_the_second_shard_is_added() {
    let mut cluster = Recommended::found("");
    let mut client = connect(&cluster, 0);
    // The proxy streams no request with this budget.
    cluster.nodes[0].ok(&["CONFIG", "SET", "maxmemory-rss", "4gb"]);
    assert_contains!(client.text(&["INFO", "proxy"]), "proxy_path:");
    client.text(&["SLOWLOG", "LEN"]);
    client.ok(&["MULTI"]);
    client.text(&["INCR", "queued"]);
    under_load(&mut cluster, |cluster| {
        cluster.double();
        let address = cluster.nodes[0].address();
        let shard = ["shard", &address, "--shards", "2", "--yes"];
        let (succeeded, output) = run_shoal(&shard);
        assert!(!succeeded, "{output}");
        assert_contains!(output, "Sharding any database breaks server commands");
        expect_success(run_shoal(&[&shard[..], &["--force"]].concat()));
        wait_long("two shards", || cluster.has_settled_at("2"));
    });
    assert_eq!(client.text(&["EXEC"]), "1");
    assert!(!client.text(&["INFO", "proxy"]).contains("proxy_path:"));
}
