//! The clients of a full node wait for room, and only stalled ones are closed.

use shoal_core::{ClientId, DataEvent, MemoryDisk, PeerInfo};

use super::budget::{Process, fill};
use crate::support::{Rig, assert_contains, bulk, encode, encode_args};

const CACHE: &str = "maxmemory-policy allkeys-lru\n";
/// Replies wait in the barrier, and are always copies.
const DURABLE: &str = "maxmemory-policy allkeys-lru\nappendonly yes\nappendfsync always\n";
const OK: &str = "+OK\r\n";
const LEN: usize = 200_000;
const READ: &str = "GETRANGE large 0 -1";

fn set(key: &str, len: usize) -> Vec<u8> {
    encode_args([b"SET", key.as_bytes(), &vec![b'v'; len]])
}

fn value() -> String {
    bulk("v".repeat(LEN))
}

/// A client's end of a connection.
struct Peer {
    id: ClientId,
    input: Vec<u8>,
    sent: usize,
    is_paused: bool,
    /// The bytes that it reads in each step, once it has sent everything.
    speed: usize,
    output: Vec<u8>,
}

/// A nearly full node with a pool of about 2 MB, and a driver that obeys it.
struct Node {
    rig: Rig,
    probe: ClientId,
    peers: Vec<Peer>,
    /// The most memory that the clients have held.
    peak: u64,
}

impl Node {
    fn new(text: &str) -> Self {
        let text = format!("maxmemory-rss 20mb\n{text}");
        let (mut rig, [probe]) = Rig::boot(&text, MemoryDisk::default()).with_clients();
        let (limit, mut key) = (rig.stat(probe, "maxmemory_effective") as usize, 0);
        rig.send(probe, &set("large", LEN));
        while rig.plane.keyspace().memory_used() + 2 * LEN < limit {
            key += 1;
            assert_eq!(rig.send(probe, &set(&key.to_string(), 50_000)), OK);
        }
        Self {
            rig,
            probe,
            peers: Vec::new(),
            peak: 0,
        }
    }

    fn add(&mut self, count: usize, input: &[u8], speed: usize) {
        for _ in 0..count {
            let (id, input, output) = (self.rig.client(), input.to_vec(), Vec::new());
            self.peers.push(Peer {
                id,
                input,
                sent: 0,
                is_paused: false,
                speed,
                output,
            });
        }
    }

    /// Runs for `millis`, and checks that small requests are served throughout.
    fn run(&mut self, millis: u64) {
        let rig = &mut self.rig;
        for _ in 0..millis / 5 {
            for event in std::mem::take(&mut rig.events) {
                if let DataEvent::PauseInput { client, paused } = event {
                    let peers = self.peers.iter_mut().filter(|it| it.id == client);
                    peers.for_each(|it| it.is_paused = paused);
                }
            }
            for peer in &mut self.peers {
                let len = (peer.input.len() - peer.sent).min(16 * 1024);
                if len == 0 {
                    let bytes = rig.plane.take_output(peer.id, peer.speed);
                    peer.output.extend_from_slice(&bytes.unwrap_or_default());
                } else if !peer.is_paused {
                    rig.write(peer.id, &peer.input[peer.sent..][..len]);
                    peer.sent += len;
                }
                rig.drain();
            }
            rig.advance_ms(5);
            rig.expect(self.probe, "EXISTS missing", ":0\r\n");
            let info = rig.ask(self.probe, "INFO memory");
            let held = crate::support::info_field(&info, "mem_clients_normal");
            self.peak = self
                .peak
                .max(held.and_then(|it| it.parse().ok()).expect("a number"));
        }
    }

    /// Runs until the last `count` clients have received `expected`, within the pool.
    #[track_caller]
    fn expect(&mut self, count: usize, expected: &str) {
        let first = self.peers.len() - count;
        for _ in 0..600 {
            if self.peers[first..]
                .iter()
                .any(|it| it.output.len() < expected.len())
            {
                self.run(50);
            }
        }
        for peer in &self.peers[first..] {
            let end =
                String::from_utf8_lossy(&peer.output[peer.output.len().saturating_sub(150)..]);
            assert!(
                peer.output == expected.as_bytes(),
                "{} bytes: {end}",
                peer.output.len()
            );
            assert!(!self.rig.closed.contains(&peer.id));
        }
        // The peak includes the unused capacity of buffers.
        assert!(self.peak < 4 << 20, "{}", self.peak);
        assert_eq!(self.rig.stat(self.probe, "evicted_keys"), 0);
    }

    fn evicted_clients(&mut self) -> u64 {
        self.rig.stat(self.probe, "evicted_clients")
    }
}

fn transaction(commands: &[u8]) -> Vec<u8> {
    [&encode("MULTI"), commands, &encode("EXEC")].concat()
}

#[test]
fn burst_of_large_writes_is_served_within_the_pool() {
    for text in ["", CACHE, DURABLE] {
        let mut node = Node::new(text);
        node.add(50, &set("large", LEN).repeat(2), LEN);
        node.expect(50, &OK.repeat(2));
    }
}

#[test]
fn requests_and_transactions_that_grow_in_steps_do_not_deadlock() {
    let mut node = Node::new(CACHE);
    let exists = format!("EXISTS{}", format!(" {}", "k".repeat(1000)).repeat(300));
    node.add(30, &encode(&exists), LEN);
    node.expect(30, ":0\r\n");
    node.add(30, &transaction(&set("a", 10_000).repeat(20)), LEN);
    let (queued, replies) = ("+QUEUED\r\n".repeat(20), OK.repeat(20));
    node.expect(30, &format!("{OK}{queued}*20\r\n{replies}"));
}

#[test]
fn transactions_finish_although_the_pool_shrinks_below_their_size() {
    let (mut node, process) = (Node::new(CACHE), Process::default());
    node.rig.expect(node.probe, "FLUSHALL SYNC", OK);
    node.rig.plane.set_memory_gauge(Box::new(process.clone()));
    process.set(&mut node.rig, 10, 0);
    node.add(12, &transaction(&set("a", 10_000).repeat(20)), LEN);
    node.run(50);
    process.set(&mut node.rig, 97, 0);
    node.run(200);
    assert_eq!(node.evicted_clients(), 0);
    process.set(&mut node.rig, 10, 0);
    let (queued, replies) = ("+QUEUED\r\n".repeat(20), OK.repeat(20));
    node.expect(12, &format!("{OK}{queued}*20\r\n{replies}"));
}

#[test]
fn pipeline_of_reads_runs_as_its_replies_are_read() {
    let inline = format!("{READ}\r\n").into_bytes();
    for (text, read) in [
        (CACHE, encode(READ)),
        (CACHE, inline),
        (DURABLE, encode("GET large")),
    ] {
        let mut node = Node::new(text);
        node.add(1, &read.repeat(60), LEN);
        node.expect(1, &value().repeat(60));
    }
}

#[test]
fn burst_of_long_replies_is_served_within_the_pool() {
    for (request, prefix) in [
        (encode(READ), ""),
        (encode("SET large a NX GET"), ""),
        (encode("EVAL return(redis.call('get','large')) 0"), ""),
        (transaction(&encode(READ)), "+OK\r\n+QUEUED\r\n*1\r\n"),
    ] {
        let mut node = Node::new(DURABLE);
        node.add(50, &request, LEN / 4);
        node.expect(50, &format!("{prefix}{}", value()));
    }
}

/// Returns a node whose keys leave `free` percent of the budget to replies, and a read of 1 MB.
fn with_little_memory(free: u64) -> (Node, Process, Vec<u8>) {
    let (mut node, process) = (Node::new(""), Process::default());
    node.rig.expect(node.probe, "FLUSHALL SYNC", OK);
    node.rig.send(node.probe, &set("large", 5 * LEN));
    node.rig.plane.set_memory_gauge(Box::new(process.clone()));
    process.set(&mut node.rig, 98 - free, 0);
    (node, process, encode(READ))
}

#[test]
fn read_waits_for_memory_that_an_unread_reply_holds() {
    let (mut node, process, read) = with_little_memory(8);
    node.add(1, &read, 0);
    node.run(5);
    process.set(&mut node.rig, 95, 0);
    node.add(1, &read, LEN);
    node.run(1500);
    process.set(&mut node.rig, 90, 0);
    node.expect(1, &bulk("v".repeat(5 * LEN)));
}

#[test]
fn read_without_room_fails_at_once_unless_memory_may_return() {
    for (free, millis) in [(3, 0), (1, 6000)] {
        let (mut node, _, read) = with_little_memory(free);
        node.add(1, &read, LEN);
        node.run(millis / 10 * 9);
        assert!(node.peers[0].output.is_empty());
        node.run(millis / 3 + 20);
        assert!(node.peers[0].output.starts_with(b"-OOM"));
    }
}

#[test]
fn woken_readers_of_a_stream_wait_for_room() {
    let mut node = Node::new(CACHE);
    node.add(50, &encode("XREAD BLOCK 0 STREAMS s $"), LEN / 4);
    node.run(5);
    node.rig
        .ask(node.probe, &format!("XADD s 1-1 f {}", "v".repeat(LEN)));
    let reply = node.rig.ask(node.probe, "CLIENT NO-EVICT ON");
    assert_eq!(reply, OK);
    let expected = node.rig.ask(node.probe, "XREAD STREAMS s 0");
    assert!(expected.len() > LEN);
    node.expect(50, &expected);
}

#[test]
fn clients_that_send_everything_before_they_read_finish_one_by_one() {
    let text = "e".repeat(1000);
    let mut node = Node::new(CACHE);
    node.add(6, &encode(&format!("ECHO {text}")).repeat(800), LEN);
    node.expect(6, &bulk(&text).repeat(800));
}

#[test]
fn client_whose_pipeline_cannot_fit_is_closed_instead_of_hanging() {
    let mut node = Node::new(CACHE);
    node.add(
        1,
        &encode(&format!("ECHO {}", "e".repeat(1000))).repeat(8000),
        LEN,
    );
    node.run(5000);
    assert_eq!(node.evicted_clients(), 1);
}

#[test]
fn stalled_sender_is_closed_only_when_another_needs_its_room() {
    let mut node = Node::new(CACHE);
    let request = encode(&format!("EXISTS {}", "k".repeat(1_000_000)));
    // One gets a grant, and the other leads.
    node.add(2, &request[..900_000], LEN);
    node.run(5000);
    assert_eq!(node.evicted_clients(), 0);
    node.add(1, &request, LEN);
    node.expect(1, ":0\r\n");
    assert_eq!(node.evicted_clients(), 2);
}

#[test]
fn client_that_quits_without_reading_is_closed_when_another_needs_its_room() {
    let mut node = Node::new(CACHE);
    node.add(4, &[encode(READ), encode("QUIT")].concat(), 0);
    node.run(5000);
    assert_eq!(node.evicted_clients(), 0);
    node.add(30, &[encode(READ), encode("QUIT")].concat(), 0);
    node.add(1, &encode(READ), LEN);
    node.expect(1, &value());
    assert!(node.rig.plane.should_discard_output(node.peers[1].id));
}

#[test]
fn healthy_readers_pass_a_crowd_of_stalled_ones() {
    let mut node = Node::new(CACHE);
    node.add(1, &encode(READ), LEN);
    node.add(80, &encode(READ), 0);
    node.run(100);
    node.peers[0].input.extend(encode(READ));
    node.add(40, &encode(READ), 0);
    node.add(1, &encode(READ), LEN);
    node.run(3500);
    assert!(node.peers[0].output == value().repeat(2).as_bytes());
    assert!(node.peers[121].output == value().as_bytes());
}

#[test]
fn large_element_claims_room_for_one_more_copy_than_a_string() {
    let [string, element] = ["SET", "RPUSH"].map(|name| {
        let mut node = Node::new(CACHE);
        node.add(
            1,
            &encode(&format!("{name} a {}", "v".repeat(3_000_000)))[..2_900_000],
            LEN,
        );
        node.run(1500);
        node.rig.stat(node.probe, "mem_pool_claimed")
    });
    assert!(element > string + 2_800_000, "{string} {element}");
}

#[test]
fn slow_readers_stay_connected_and_starve_nobody() {
    let mut node = Node::new(CACHE);
    node.add(9, &encode(READ), 10);
    node.add(1, &encode(READ), LEN);
    node.expect(1, &value());
    node.run(3000);
    assert_eq!(node.evicted_clients(), 0);
}

#[test]
fn waiting_clients_continue_when_the_budget_is_removed() {
    let mut node = Node::new(CACHE);
    node.add(1, &[encode(READ).repeat(20), encode("INCR n")].concat(), 0);
    node.add(20, &set("large", LEN)[..LEN], 0);
    node.run(200);
    node.rig.expect(node.probe, "EXISTS n", ":0\r\n");
    node.rig
        .expect(node.probe, "CONFIG SET maxmemory-rss 0", OK);
    node.run(200);
    node.rig.expect(node.probe, "EXISTS n", ":1\r\n");
    assert!(node.peers.iter().all(|it| !it.is_paused));
}

#[test]
fn transaction_without_room_is_aborted_and_its_client_stays() {
    let mut node = Node::new("");
    node.add(1, &transaction(&set("a", 10_000).repeat(800)), LEN);
    node.run(7000);
    assert_contains(
        &String::from_utf8_lossy(&node.peers[0].output),
        "transaction does not fit",
    );
    assert!(
        node.rig.closed.is_empty() && node.peak < 4 << 20,
        "{}",
        node.peak
    );
    node.rig.expect(node.probe, "EXISTS a", ":0\r\n");
}

#[test]
fn write_behind_unread_replies_runs_when_the_client_closes() {
    let Node { mut rig, probe, .. } = Node::new(CACHE);
    let client = rig.client();
    rig.write(
        client,
        &[encode(READ).repeat(20), encode("INCR n")].concat(),
    );
    rig.expect(probe, "EXISTS n", ":0\r\n");
    rig.disconnect(client);
    rig.expect(probe, "EXISTS n", ":1\r\n");
}

#[test]
fn half_closed_client_gets_all_replies_within_the_pool() {
    let mut node = Node::new(CACHE);
    node.add(1, &encode(READ).repeat(40), LEN);
    node.run(5);
    node.rig
        .plane
        .handle_end_of_input(node.rig.now, node.peers[0].id);
    node.run(1000);
    assert!(node.peers[0].output == value().repeat(40).as_bytes());
    assert!(node.rig.closed.contains(&node.peers[0].id) && node.peak < 4 << 20);
}

#[test]
fn stalled_upload_returns_its_room_to_the_keys() {
    let mut node = Node::new(CACHE);
    node.add(1, &set("a", 5_000_000)[..4_000_000], LEN);
    for (seconds, closed) in [(9, 0), (4, 1)] {
        for key in 0..seconds {
            node.run(1000);
            let write = set(&format!("{closed}:{key}"), 100_000);
            assert_eq!(node.rig.send(node.probe, &write), OK);
        }
        assert_eq!(node.evicted_clients(), closed);
    }
    assert_eq!(node.rig.stat(node.probe, "mem_pool_claimed"), 0);
}

#[test]
fn tls_buffers_of_waiting_clients_count_in_the_pool() {
    let [plain, tls] = [false, true].map(|tls| {
        let Node { mut rig, probe, .. } = Node::new(CACHE);
        let upload = &set("a", 3_000_000)[..20_000];
        for input in [&encode(READ)[..], upload, upload] {
            let peer = PeerInfo {
                tls,
                unix: true,
                ..PeerInfo::default()
            };
            let client = rig.plane.connect(rig.now, peer).expect("accepted");
            rig.write(client, input);
        }
        ["mem_pool_input", "mem_pool_output"].map(|it| rig.stat(probe, it))
    });
    assert_eq!(tls, [plain[0] + (32 << 10), plain[1] + (16 << 10)]);
}

#[test]
fn postponed_upload_keeps_its_claim_until_it_runs() {
    for name in ["SET", "RPUSH"] {
        let mut node = Node::new(CACHE);
        let request = encode(&format!("{name} a {}", "v".repeat(3_000_000)));
        let (start, end) = request.split_at(request.len() - 10);
        node.add(1, start, LEN);
        node.run(1500);
        node.rig.expect(node.probe, "CLIENT PAUSE 500 WRITE", OK);
        node.peers[0].input.extend(end);
        node.run(100);
        assert!(node.rig.stat(node.probe, "mem_pool_claimed") > 1_000_000);
        node.run(1000);
        node.rig.expect(node.probe, "EXISTS a", ":1\r\n");
        assert_eq!(node.rig.stat(node.probe, "mem_pool_claimed"), 0);
    }
}

#[test]
fn messages_behind_the_barrier_keep_their_order_and_need_no_large_buffer() {
    let rig = Rig::boot(DURABLE, MemoryDisk::default());
    let (mut rig, [publisher, subscriber]) = rig.with_clients();
    rig.ask(subscriber, "SUBSCRIBE news");
    let publish = |rig: &mut Rig| -> String {
        let messages = (0..200).map(|it| {
            let len = if it % 30 < 2 { 50_000 } else { 1000 };
            let text = format!("{it:0len$}");
            rig.ask(publisher, &format!("PUBLISH news {text}"));
            format!("*3\r\n{}{}{}", bulk("message"), bulk("news"), bulk(text))
        });
        messages.collect()
    };
    let released = publish(&mut rig);
    let line = rig.ask(publisher, "CLIENT LIST TYPE pubsub");
    let size = line.split(' ').find_map(|it| it.strip_prefix("rbs="));
    assert!(size.unwrap().parse::<u64>().unwrap() < 40_000, "{line}");

    rig.disk_stalls = true;
    rig.expect(publisher, "SET a 1", "");
    let withheld = publish(&mut rig);
    assert!(rig.read(subscriber) == released);
    rig.resume_disk();
    assert!(rig.read(subscriber) == withheld);
}

#[test]
fn buffer_of_a_stalled_subscriber_counts_in_full_and_does_not_double() {
    for text in [CACHE, DURABLE] {
        let Node { mut rig, probe, .. } = Node::new(text);
        let subscriber = rig.client();
        rig.ask(subscriber, "SUBSCRIBE news");
        for _ in 0..270 {
            rig.ask(probe, &format!("PUBLISH news {}", "m".repeat(1000)));
        }
        let [held, counted] =
            ["mem_clients_normal", "mem_pool_output"].map(|it| rig.stat(probe, it));
        assert!(
            held < counted + 30_000 && counted < 360_000,
            "{held} {counted}"
        );
    }
}

/// Returns an empty node whose resident memory is `percent` of its budget.
fn at_percent(percent: u64) -> Node {
    let (mut node, process) = (Node::new(""), Process::default());
    node.rig.expect(node.probe, "FLUSHALL SYNC", OK);
    node.rig.plane.set_memory_gauge(Box::new(process.clone()));
    process.set(&mut node.rig, percent, 0);
    node
}

#[test]
fn under_pressure_only_the_oldest_small_and_privileged_requests_are_read() {
    let (mut node, request) = (at_percent(97), set("a", 100_000));
    node.add(2, &request[..50_000], LEN);
    node.add(1, &set("a", 10_000)[..5000], LEN);
    node.add(
        1,
        &[&encode("CLIENT NO-EVICT ON"), &request[..50_000]].concat(),
        LEN,
    );
    node.run(50);
    let paused = node.peers.iter().map(|peer| peer.is_paused);
    assert_eq!(Vec::from_iter(paused), [false, true, false, false]);
}

#[test]
fn senders_that_wait_with_little_input_stay_although_the_budget_is_exceeded() {
    let mut node = at_percent(100);
    node.add(40, &set("a", 100_000), LEN);
    node.run(200);
    assert!(
        node.peers[20..]
            .iter()
            .all(|it| !node.rig.closed.contains(&it.id))
    );
}

#[test]
fn request_that_fits_only_without_its_copies_claims_room() {
    let mut node = Node::new(DURABLE);
    node.rig.expect(node.probe, "FLUSHALL SYNC", OK);
    node.add(1, &set("a", 4_400_000)[..2_000_000], LEN);
    node.run(700);
    assert!(node.rig.stat(node.probe, "mem_pool_claimed") > 0);
}

#[test]
fn request_on_a_nearly_full_node_waits_for_the_room_of_another() {
    let mut node = Node::new("");
    let exists = |len| encode(&format!("EXISTS {}", "k".repeat(len)));
    node.add(1, &exists(850_000)[..800_000], LEN);
    node.add(1, &exists(1_120_000), LEN);
    node.expect(1, ":0\r\n");
}

#[test]
fn replies_under_pressure_hold_no_more_than_is_free() {
    let (mut rig, [probe, client]) = Rig::standalone("maxmemory-rss 200mb").with_clients();
    rig.send(probe, &set("large", 50_000));
    let process = Process::default();
    rig.plane.set_memory_gauge(Box::new(process.clone()));
    process.set(&mut rig, 979, 0);
    rig.write(client, &encode(READ).repeat(100));
    assert!(rig.stat(probe, "mem_pool_output") < 300_000);
}

#[test]
fn output_counts_while_it_is_shared_and_while_the_driver_holds_it() {
    let Node { mut rig, probe, .. } = Node::new(CACHE);
    let client = rig.client();
    rig.write(client, &encode("GET large"));
    assert!(rig.stat(probe, "mem_pool_output") >= LEN as u64);
    rig.read(client);
    rig.write(client, &encode(READ));
    let _taken = rig.plane.take_output(client, 2 * LEN);
    rig.advance_ms(200);
    assert!(rig.stat(probe, "mem_pool_output") >= LEN as u64);
}

#[test]
fn client_whose_next_reply_has_no_room_beside_its_unread_ones_is_closed() {
    let mut node = Node::new(DURABLE);
    let echo = |len| encode(&format!("ECHO {}", "e".repeat(len)));
    let read = encode(&format!("MGET{}", " large".repeat(12)));
    node.add(
        1,
        &[encode(READ).repeat(2), read, echo(1000).repeat(8000)].concat(),
        LEN,
    );
    node.run(5000);
    assert_eq!(node.evicted_clients(), 1);
}

#[test]
fn keepalives_are_no_progress_but_a_proxy_gets_more_time() {
    let mut node = Node::new(CACHE);
    node.add(
        1,
        &[encode("CLIENT PROXY SHARED"), encode(READ).repeat(2)].concat(),
        0,
    );
    node.add(1, &encode(READ), 0);
    node.add(60, &encode(READ), 0);
    for _ in 0..4 {
        node.peers[1].input.extend(encode("PING"));
        node.run(1000);
    }
    let closed = [0, 1].map(|index| node.rig.closed.contains(&node.peers[index].id));
    assert_eq!(closed, [false, true]);
}

#[test]
fn waiting_sender_frees_the_buffer_of_its_previous_request() {
    let (mut node, process, _) = with_little_memory(80);
    let exists = |len| encode(&format!("EXISTS {}", "k".repeat(len)));
    let partial = &exists(200_000)[..20_000];
    let prefix = ["CLIENT SETNAME waiter", "BLPOP list 0.3"].map(encode);
    let pipeline = [&prefix.concat(), &exists(500_000), partial].concat();
    node.add(1, &pipeline, LEN);
    node.run(200);
    process.set(&mut node.rig, 97, 0);
    node.add(1, partial, LEN);
    node.run(250);
    assert_eq!(node.peers[0].output, b"+OK\r\n*-1\r\n:0\r\n");
    assert!(node.peers[0].is_paused);
    let list = node.rig.ask(node.probe, "CLIENT LIST");
    let line = list.lines().find(|line| line.contains("name=waiter"));
    let mut fields = line.expect("a client").split(' ');
    let spare = fields.find_map(|field| field.strip_prefix("qbuf-free="));
    assert!(spare.unwrap().parse::<usize>().unwrap() < 20_000, "{list}");
}

#[test]
fn large_read_on_a_full_node_does_not_wait_for_defragmentation() {
    let mut node = Node::new("");
    assert!(fill(&mut node.rig, node.probe, 100) < 100);
    Process::install(&mut node.rig, 97);
    node.add(1, &encode(&format!("GET {}", "k".repeat(1 << 20))), LEN);
    node.run(500);
    assert_eq!(String::from_utf8_lossy(&node.peers[0].output), "$-1\r\n");
}

#[test]
fn paused_sender_with_an_unread_reply_is_not_closed_as_stalled() {
    let mut node = Node::new(CACHE);
    let slow = encode(&format!("EXISTS {}", "k".repeat(1_000_000)));
    node.add(2, &slow[..900_000], LEN);
    node.run(500);
    let exists = format!("EXISTS{}", format!(" {}", "k".repeat(1000)).repeat(1000));
    let pipeline = [encode("GETRANGE large 1 20000"), encode(&exists)];
    node.add(1, &pipeline.concat(), LEN);
    for part in slow[900_000..].chunks(20_000) {
        node.run(1000);
        assert!(node.peers[2].is_paused);
        node.peers[0].input.extend(part);
        node.peers[1].input.extend(part);
    }
    node.expect(1, &format!("{}:0\r\n", bulk("v".repeat(20_000))));
}

#[test]
fn spare_capacity_of_a_subscriber_counts_in_the_pool() {
    let Node { mut rig, probe, .. } = Node::new(CACHE);
    let subscriber = rig.client();
    rig.ask(subscriber, "SUBSCRIBE news");
    // These fill little more than half of a buffer of 32 KiB.
    for _ in 0..18 {
        rig.ask(probe, &format!("PUBLISH news {}", "m".repeat(1000)));
    }
    let [held, counted] =
        ["mem_clients_normal", "mem_pool_output"].map(|name| rig.stat(probe, name));
    assert!(held < counted + 4000, "{held} {counted}");
}

#[test]
fn reader_of_a_granted_reply_stays_although_the_budget_is_exceeded() {
    let (mut node, process, read) = with_little_memory(8);
    node.add(1, &read, 1000);
    node.run(20);
    process.set(&mut node.rig, 100, 0);
    node.run(4000);
    assert_eq!(node.evicted_clients(), 0);
    node.expect(1, &bulk("v".repeat(5 * LEN)));
}

#[test]
fn lone_upload_that_displaces_keys_is_read_sparingly() {
    let mut node = Node::new(CACHE);
    let (client, request) = (node.rig.client(), set("upload", 5_000_000));
    assert!(!node.rig.plane.is_short_of_input_room());
    node.rig.write(client, &request[..LEN]);
    assert!(node.rig.plane.is_short_of_input_room());
}

#[test]
fn io_threads_execute_nothing_while_an_input_is_paused() {
    let mut node = Node::new(CACHE);
    let request = set("upload", 5_000_000);
    let [first, second] = [(); 2].map(|()| node.rig.client());
    node.rig.write(first, &request[..LEN]);
    node.rig.drain();
    assert!(node.rig.plane.can_execute_inline());
    node.rig.write(second, &request[..LEN]);
    node.rig.drain();
    assert!(!node.rig.plane.can_execute_inline());
}
