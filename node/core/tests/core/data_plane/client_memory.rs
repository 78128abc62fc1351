//! Accounting of client buffers for `maxmemory` and `maxmemory-clients`.

use shoal_core::{ClientId, ClientInput, MemoryStats};

use crate::support::{Rig, encode};

/// A value size, in bytes, that exceeds any pooled buffer.
const LARGE: usize = 100_000;

fn rig(options: &str) -> (Rig, ClientId) {
    // Disable latency histograms, which allocate memory on the first call of each command.
    let mut rig = Rig::standalone(&format!("latency-tracking no\n{options}"));
    let client = rig.client();
    rig.ask(client, &format!("SET large {}", "v".repeat(LARGE)));
    let stats = MemoryStats {
        allocated: 4_000_000,
        ..MemoryStats::default()
    };
    rig.plane.set_memory_stats(stats);
    (rig, client)
}

#[test]
fn unread_replies_count_toward_used_memory() {
    let (mut rig, client) = rig("");
    let slow = rig.client();
    rig.write(slow, &encode("GET large"));
    let used = rig.stat(client, "used_memory");
    assert!(used >= 4_000_000 + LARGE as u64, "{used}");
    rig.read(slow);
    assert_eq!(rig.stat(client, "used_memory"), 4_000_000);
}

#[test]
fn partial_request_counts_toward_used_memory_until_disconnect() {
    let (mut rig, client) = rig("");
    let slow = rig.client();
    let request = format!("*2\r\n${LARGE}\r\n{}", "x".repeat(LARGE - 1));
    rig.write(slow, request.as_bytes());
    assert!(rig.stat(client, "used_memory") >= 4_000_000 + LARGE as u64);
    rig.disconnect(slow);
    assert_eq!(rig.stat(client, "used_memory"), 4_000_000);
}

#[test]
fn writes_stop_failing_with_oom_as_soon_as_a_slow_client_reads_its_large_reply() {
    let (mut rig, client) = rig("maxmemory 4050000");
    let slow = rig.client();
    rig.write(slow, &encode("GET large"));
    rig.expect_prefix(client, "SET a 1", "-OOM");
    rig.read(slow);
    rig.expect(client, "SET a 1", "+OK\r\n");
}

#[test]
fn maxmemory_clients_evicts_largest_client_and_no_keys() {
    let options = "maxmemory-clients 250kb\nmaxmemory 100mb\nmaxmemory-policy allkeys-lru";
    let (mut rig, client) = rig(options);
    let (small, large) = (rig.client(), rig.client());
    rig.write(small, &encode("GET large"));
    rig.write(large, &encode("MGET large large"));
    rig.advance_ms(100);
    assert!(rig.closed.contains(&large) && !rig.closed.contains(&small));
    assert!(
        rig.log
            .iter()
            .any(|line| line.starts_with("Evicting client: id="))
    );
    assert_eq!(rig.stat(client, "evicted_clients"), 1);
    assert_eq!(rig.stat(client, "evicted_keys"), 0);
    rig.expect(client, "CONFIG SET maxmemory-clients 10%", "+OK\r\n");
    rig.write(small, &encode("MGET large large large"));
    rig.advance_ms(100);
    assert!(
        !rig.closed.contains(&small),
        "the client is below the limit of 10%, which is 10 MB"
    );
}

#[test]
fn client_no_evict_prevents_client_eviction() {
    let (mut rig, _) = rig("maxmemory-clients 150kb");
    let (kept, other) = (rig.client(), rig.client());
    rig.expect(kept, "CLIENT NO-EVICT on", "+OK\r\n");
    rig.write(kept, &encode("GET large"));
    rig.write(other, &encode("GET large"));
    rig.advance_ms(100);
    assert!(rig.closed.contains(&other) && !rig.closed.contains(&kept));
}

#[test]
fn replicas_do_not_count_toward_maxmemory_clients() {
    let (mut rig, client) = rig("");
    for _ in 0..40 {
        rig.replica();
    }
    rig.expect(client, "CONFIG SET maxmemory-clients 16kb", "+OK\r\n");
    rig.expect(client, "PING", "+PONG\r\n");
    assert_eq!(rig.stat(client, "evicted_clients"), 0);
}

#[test]
fn partly_received_argument_counts_toward_client_memory_at_its_full_length() {
    let (mut rig, client) = rig("maxmemory-clients 250kb");
    let (modest, greedy) = (rig.client(), rig.client());
    let id = rig.ask(modest, "CLIENT ID").trim().replace(':', "");
    let memory = |rig: &mut Rig| {
        let line = rig.ask(client, &format!("CLIENT LIST ID {id}"));
        let mut words = line.split(' ');
        let value = words.find_map(|word| word.strip_prefix("tot-mem="));
        value.and_then(|value| value.parse::<usize>().ok())
    };
    rig.write(modest, b"*2\r\n$200000\r\nx");
    let announced = memory(&mut rig);
    assert!(announced.is_some_and(|bytes| bytes > 200_000));
    for _ in 0..15 {
        rig.write(modest, &[b'x'; 10_000]);
        assert_eq!(
            memory(&mut rig),
            announced,
            "the argument was already counted at its declared length"
        );
    }
    rig.write(greedy, b"*2\r\n$300000\r\nx");
    rig.advance_ms(100);
    assert!(rig.closed.contains(&greedy) && !rig.closed.contains(&modest));
}

#[test]
fn unreceived_argument_bytes_do_not_count_toward_used_memory() {
    let (mut rig, client) = rig("");
    let sender = rig.client();
    rig.write(sender, b"*2\r\n$100000000\r\nx");
    assert!(rig.stat(client, "used_memory") < 4_001_000);
    // When the second byte of the 100 MB argument arrives, the server allocates a buffer for all of
    // it. Simulate the allocator reporting that buffer, which `used_memory` must exclude.
    rig.write(sender, b"x");
    let stats = MemoryStats {
        allocated: 104_000_000,
        ..MemoryStats::default()
    };
    rig.plane.set_memory_stats(stats);
    assert!(rig.stat(client, "used_memory") < 4_010_000);
}

#[test]
fn tracking_prefixes_count_toward_client_memory() {
    let (mut rig, _) = rig("maxmemory-clients 200kb");
    let listener = rig.client();
    for number in 0..4000 {
        let command = format!("CLIENT TRACKING on BCAST PREFIX {number:012}");
        rig.write(listener, &encode(&command));
    }
    rig.advance_ms(100);
    assert!(rig.closed.contains(&listener));
}

#[test]
fn client_that_exceeds_maxmemory_clients_is_evicted_before_the_next_command_runs() {
    let (mut rig, client) = rig("maxmemory-clients 250kb");
    let greedy = rig.client();
    let mut buffer = b"*2\r\n$300000\r\nx".to_vec();
    let announced = 0..buffer.len();
    buffer.extend(encode("INFO stats"));
    let asked = announced.end..buffer.len();
    let inputs = [(greedy, announced), (client, asked)];
    let inputs = inputs.map(|(client, range)| ClientInput { client, range });
    rig.plane.handle_inputs(rig.now, &buffer, &inputs);
    assert!(rig.read(client).contains("evicted_clients:1\r\n"));
}
