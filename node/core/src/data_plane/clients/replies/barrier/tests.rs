use std::sync::Arc;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_acl::{Policy, User};
use shoal_slots::Now;

use super::*;
use crate::data_plane::base::PeerInfo;

/// One client whose replies are withheld until the AOF is synced.
struct Fixture {
    clients: Clients,
    client: ClientId,
    outbox: Outbox,
}

impl Fixture {
    fn new() -> Self {
        let (mut clients, now) = (Clients::default(), Now::default());
        let user = Arc::new(User::default_user(Policy::default()));
        let client = clients.connect(PeerInfo::default(), &user, now);
        clients.enable_barrier(true);
        Self {
            clients,
            client,
            outbox: Outbox::new(now),
        }
    }

    /// Adds `bytes` to the client's output, and then reports the AOF's [`Progress`] as
    /// `[required, in_flight, reached]`.
    fn step(&mut self, bytes: &[u8], positions: [u64; 3]) {
        let [required, in_flight, reached] = positions.map(Position);
        let progress = Progress {
            required,
            in_flight,
            reached,
        };
        self.clients.reply(self.client).raw(bytes);
        self.clients.submit_output(self.client);
        self.clients.advance_barrier(progress, &mut self.outbox);
        self.clients.finish_closing(&mut self.outbox);
    }

    fn read(&mut self, max: usize) -> Vec<u8> {
        let (client, now) = (self.client, self.outbox.now.instant);
        let mut bytes = self.clients.output(client).unwrap().to_vec();
        bytes.truncate(max);
        self.clients.output_written(client, bytes.len(), now);
        bytes
    }

    fn closes(&mut self) -> usize {
        let events = core::iter::from_fn(|| self.outbox.poll_event());
        events
            .filter(|it| matches!(it, DataEvent::Close(_)))
            .count()
    }
}

#[test]
fn reply_is_not_sent_before_it_is_known_whether_it_must_wait_for_fsync() {
    let mut it = Fixture::new();
    it.step(b"a", [0, 0, 0]);
    it.clients.reply(it.client).raw(b"b");
    assert_eq!(it.read(9), b"a");
    assert_eq!(it.read(9), b"");
}

#[test]
fn reply_is_sent_once_its_own_write_is_fsynced_even_if_later_writes_are_not() {
    let mut it = Fixture::new();
    it.step(b"a", [100, 0, 0]);
    it.step(b"b", [150, 100, 0]);
    it.step(b"c", [170, 100, 0]);
    assert_eq!(it.read(9), b"");
    it.step(b"d", [200, 170, 100]);
    assert_eq!(it.read(9), b"a");
    it.step(b"", [200, 200, 170]);
    assert_eq!(it.read(9), b"bc");
    it.step(b"", [200, 200, 200]);
    assert_eq!(it.read(9), b"d");
}

/// The configuration change stops replies from waiting for an fsync, like leaving
/// `appendfsync always`.
#[test]
fn reply_that_is_waiting_for_an_fsync_is_not_released_early_by_a_config_change() {
    let mut it = Fixture::new();
    it.step(b"a", [1, 1, 0]);
    it.clients.enable_barrier(false);
    it.step(b"b", [0, 1, 0]);
    assert_eq!(it.read(9), b"");
    it.step(b"", [0, 1, 1]);
    assert!(!it.clients.barrier.is_active());
    assert_eq!(it.read(9), b"ab");
}

#[test]
fn client_closed_while_its_reply_waits_for_fsync_is_closed_exactly_once() {
    for force_close in [false, true] {
        let mut it = Fixture::new();
        it.clients.close_after_reply(it.client);
        it.step(b"a", [1, 1, 0]);
        assert_eq!(it.closes(), 0);
        if force_close {
            it.clients.close_now(it.client, &mut it.outbox);
        }
        it.step(b"", [1, 1, 1]);
        assert_eq!(it.closes(), 1);
        assert_eq!(it.read(9).is_empty(), force_close);
    }
}

#[test]
fn sent_replies_are_freed_while_later_ones_wait() {
    let mut it = Fixture::new();
    let reply = |round: u64| vec![round as u8; 10_000];
    it.step(&reply(1), [1, 1, 0]);
    it.step(&reply(2), [2, 2, 0]);
    for round in 3..200 {
        it.step(&reply(round), [round, round, round - 2]);
        assert!(it.read(usize::MAX) == reply(round - 2), "round {round}");
        assert!(it.clients.get(it.client).unwrap().output_memory() < 300_000);
    }
}

#[test]
fn sent_output_is_freed_for_a_reader_that_never_catches_up() {
    let mut it = Fixture::new();
    it.clients.enable_barrier(false);
    it.step(b"x", [0; 3]);
    for _ in 0..200 {
        it.step(&[b'x'; 10_000], [0; 3]);
        let first = it.read(10_000).len();
        assert_eq!(first + it.read(10_000 - first).len(), 10_000);
        assert!(it.clients.get(it.client).unwrap().output_memory() < 300_000);
    }
}

/// In each round, the AOF grows, is synced, and the client reads, each by a random amount.
#[test]
fn replies_are_sent_in_order_and_only_after_their_writes_are_fsynced() {
    for seed in 0..200 {
        let (mut it, mut rng) = (Fixture::new(), Pcg64Mcg::seed_from_u64(seed));
        let mut up_to = |max: u64| rng.next_u64() % (max + 1);
        // Each byte of output that has not been read yet, with the AOF position that must be
        // durable before it may be sent.
        let mut expected = VecDeque::new();
        let [mut required, mut in_flight, mut reached] = [0; 3];
        for round in 0..=255 {
            // With a higher seed the durable position advances less often, so more output is
            // withheld at once.
            required += up_to(2);
            in_flight += up_to(required - in_flight);
            if up_to(seed / 4) == 0 {
                reached += up_to(in_flight - reached);
            }
            let bytes = vec![round; up_to(3) as usize];
            expected.extend(bytes.iter().map(|byte| (*byte, required)));
            it.step(&bytes, [required, in_flight, reached]);
            for byte in it.read(up_to(8) as usize) {
                let (next, position) = expected.pop_front().unwrap();
                assert_eq!(byte, next, "seed {seed}");
                assert!(position <= reached, "seed {seed}");
            }
            let held = it.clients.get(it.client).unwrap().held.as_ref().unwrap();
            assert!(held.marks.len() <= MARKS_MAX, "seed {seed}");
        }
        it.step(b"", [required; 3]);
        let rest: Vec<u8> = expected.iter().map(|(byte, _)| *byte).collect();
        assert_eq!(it.read(usize::MAX), rest, "seed {seed}");
        assert_eq!(it.clients.barrier.holding(), 0, "seed {seed}");
    }
}
