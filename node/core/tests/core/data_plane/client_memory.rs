//! What clients hold counts: for `maxmemory` at once, and for `maxmemory-clients` until the largest are closed.

use shoal_core::{ClientId, ClientInput, MemoryFacts};

use crate::support::{Rig, encode};

/// More than any buffer that is merely lent.
const LARGE: usize = 100_000;

/// A server with a large value, and the client that wrote it.
fn rig(options: &str) -> (Rig, ClientId) {
    // Without distributions, which take memory when a command is called for the first time.
    let mut rig = Rig::standalone(&format!("latency-tracking no\n{options}"));
    let client = rig.client();
    rig.ask(client, &format!("SET large {}", "v".repeat(LARGE)));
    let facts = MemoryFacts {
        allocated: 4_000_000,
        ..MemoryFacts::default()
    };
    rig.plane.set_memory_facts(facts);
    (rig, client)
}

#[test]
fn unread_replies_count_until_they_are_read() {
    let (mut rig, client) = rig("");
    let slow = rig.client();
    rig.write(slow, &encode("GET large"));
    let used = rig.stat(client, "used_memory");
    assert!(used >= 4_000_000 + LARGE as u64, "{used}");
    rig.read(slow);
    assert_eq!(rig.stat(client, "used_memory"), 4_000_000);
}

#[test]
fn half_a_request_counts_until_its_client_is_gone() {
    let (mut rig, client) = rig("");
    let slow = rig.client();
    let request = format!("*2\r\n${LARGE}\r\n{}", "x".repeat(LARGE - 1));
    rig.write(slow, request.as_bytes());
    assert!(rig.stat(client, "used_memory") >= 4_000_000 + LARGE as u64);
    rig.disconnect(slow);
    assert_eq!(rig.stat(client, "used_memory"), 4_000_000);
}

#[test]
fn a_refusal_never_rests_on_replies_that_are_gone() {
    let (mut rig, client) = rig("maxmemory 4050000");
    let slow = rig.client();
    rig.write(slow, &encode("GET large"));
    assert!(rig.ask(client, "SET a 1").starts_with("-OOM"));
    rig.read(slow);
    assert_eq!(rig.ask(client, "SET a 1"), "+OK\r\n");
}

#[test]
fn the_largest_client_goes_first_and_no_key_does() {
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
    assert_eq!(
        rig.ask(client, "CONFIG SET maxmemory-clients 10%"),
        "+OK\r\n"
    );
    rig.write(small, &encode("MGET large large large"));
    rig.advance_ms(100);
    assert!(
        !rig.closed.contains(&small),
        "ten percent are ten megabytes"
    );
}

#[test]
fn whoever_asked_not_to_be_evicted_stays() {
    let (mut rig, _) = rig("maxmemory-clients 150kb");
    let (kept, other) = (rig.client(), rig.client());
    assert_eq!(rig.ask(kept, "CLIENT NO-EVICT on"), "+OK\r\n");
    rig.write(kept, &encode("GET large"));
    rig.write(other, &encode("GET large"));
    rig.advance_ms(100);
    assert!(rig.closed.contains(&other) && !rig.closed.contains(&kept));
}

#[test]
fn an_argument_counts_with_the_size_that_its_client_announces() {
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
        assert_eq!(memory(&mut rig), announced, "it was counted already");
    }
    rig.write(greedy, b"*2\r\n$300000\r\nx");
    rig.advance_ms(100);
    assert!(rig.closed.contains(&greedy) && !rig.closed.contains(&modest));
}

#[test]
fn no_key_goes_for_an_argument_that_does_not_arrive() {
    let (mut rig, client) = rig("");
    let boaster = rig.client();
    rig.write(boaster, b"*2\r\n$100000000\r\nx");
    assert!(rig.stat(client, "used_memory") < 4_001_000);
    // Its place is reserved now, and the allocator counts that.
    rig.write(boaster, b"x");
    let facts = MemoryFacts {
        allocated: 104_000_000,
        ..MemoryFacts::default()
    };
    rig.plane.set_memory_facts(facts);
    assert!(rig.stat(client, "used_memory") < 4_010_000);
}

#[test]
fn prefixes_count_for_the_client_that_listens_to_them() {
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
fn whoever_speaks_next_in_a_turn_finds_a_greedy_client_gone() {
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
