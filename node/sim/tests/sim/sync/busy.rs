//! Clients wait, instead of failing, while the members wait for room or catch up.

use shoal_core::shoal_keyspace::{Allocation, DefragHint};
use shoal_core::{MemoryGauge, MemoryStats};

use super::*;

/// A process with 18 MiB of resident memory, of which defragmentation could free four.
struct Fragmented;

impl MemoryGauge for Fragmented {
    fn resident(&mut self) -> u64 {
        18 << 20
    }

    fn release(&mut self) -> MemoryStats {
        let rss = self.resident();
        MemoryStats {
            rss,
            allocated: 14 << 20,
            active: rss,
            resident: rss,
        }
    }
}

impl DefragHint for Fragmented {
    fn should_move(&mut self, _: Allocation<'_>) -> bool {
        true
    }
}

/// Returns a shard whose replicas have delayed a write beyond the node timeout, the client of that
/// write, and a later client.
fn busy_shard() -> (World, Connection, Connection) {
    let mut world = shard("");
    for key in 0..50 {
        call(&mut world, A, &format!("SETRANGE {key} 100000 x"));
    }
    for host in [B, C] {
        ok(&mut world, host, "CONFIG SET maxmemory-rss 20mb");
        world.with_planes(host, |_, data, _| {
            data.set_memory_gauge(Box::new(Fragmented));
            data.set_defrag_hint(Box::new(Fragmented));
            data.set_memory_stats(Fragmented.release());
        });
    }
    let first = held(&mut world, A, "SETRANGE large 2500000 x");
    world.advance_ms(2300);
    assert_eq!(field(&mut world, A, "sync_state"), "too-few-replicas");
    let second = held(&mut world, A, "INCR count");
    assert_silent(&mut world, first);
    (world, first, second)
}

#[test]
fn clients_wait_while_all_members_wait_for_room() {
    let (mut world, first, second) = busy_shard();
    for host in [B, C] {
        ok(&mut world, host, "CONFIG SET maxmemory-rss 100mb");
    }
    world.advance_ms(500);
    assert_eq!(world.read(first), ":2500001\r\n");
    assert_eq!(world.read(second), ":1\r\n");
}

#[test]
fn wait_ends_when_busy_members_stop_responding() {
    let (mut world, first, second) = busy_shard();
    world.suspend_data_plane(B);
    world.suspend_data_plane(C);
    world.advance_ms(2300);
    assert!(!world.is_connected(first));
    assert!(world.read(second).starts_with("-NOSYNCREPLICAS"));
}

#[test]
fn clients_wait_while_all_members_lag_but_keep_acknowledging() {
    let mut world = shard("sync-replica-timeout 200\n");
    let (mut clients, mut has_lagged) = (Vec::new(), false);
    for step in 0..80 {
        for host in [B, C] {
            let lag = std::time::Duration::from_millis(step.min(28) * 10);
            world.network_mut().slow_down(A, host, lag);
        }
        let client = world.client(A);
        clients.push((client, world.ask(client, "SET key value")));
        world.advance_ms(20);
        has_lagged |= field(&mut world, A, "sync_state") == "too-few-replicas";
    }
    assert!(has_lagged);
    world.advance_ms(1000);
    for (client, reply) in clients {
        assert_eq!(reply + &world.read(client), "+OK\r\n");
    }
}
