//! Active defragmentation moves every allocation in bounded steps, and changes nothing else.

use shoal_keyspace::{Allocation, DefragCursor, DefragHint, Keyspace, KeyspaceConfig};

use crate::common::Node;

const NOW: i64 = 1_700_000_000_000;
const BUDGET: usize = 16;

/// Gives the same answer for every allocation, and records the addresses.
struct Recorder {
    moves: bool,
    addresses: Vec<usize>,
}

impl DefragHint for Recorder {
    fn should_move(&mut self, allocation: Allocation<'_>) -> bool {
        self.addresses.push(allocation.as_ptr().addr());
        self.moves
    }
}

/// Runs a whole pass, and returns the addresses that it checked.
fn run_pass(keyspace: &mut Keyspace, moves: bool) -> Vec<usize> {
    let (mut cursor, addresses) = (DefragCursor::default(), Vec::new());
    let mut hint = Recorder { moves, addresses };
    loop {
        let before = hint.addresses.len();
        let unfinished = keyspace.defragment(&mut cursor, BUDGET, &mut hint);
        let checked = hint.addresses.len() - before;
        assert!(checked <= BUDGET + 270, "{checked} allocations in one step");
        if !unfinished {
            return hint.addresses;
        }
    }
}

/// Commands that add one element. `#` is replaced with a number, and `~` with a text whose length
/// varies from 1 to 1300 bytes.
const PATTERNS: [&str; 12] = [
    "SET key# ~",
    "SET key# # EX 100",
    "APPEND key x",
    "HSET key # ~",
    "HSET key # #",
    "HSETEX key EX 100 FIELDS 1 # value",
    "SADD key #",
    "SADD key member#",
    "ZADD key # member#",
    "ZADD key # ~#",
    "RPUSH key ~",
    "XADD key * field ~",
];

fn filled(config: KeyspaceConfig, pattern: &str, elements: usize) -> Node {
    let mut node = Node::new(Keyspace::new(config, 1));
    node.db = node.keyspace.database_count() - 1;
    for n in 0..elements {
        let command = pattern.replace('#', &n.to_string());
        let reply = node.send(&command.replace('~', &"x".repeat(1 + n * 37 % 1300)), NOW);
        assert!(!reply.starts_with('-'), "{pattern}: {reply}");
    }
    node
}

#[test]
fn pass_moves_nearly_all_memory_and_preserves_contents_and_accounting() {
    for pattern in PATTERNS {
        for elements in [3, 120, 300, 5000] {
            let mut node = filled(KeyspaceConfig::standalone(3), pattern, elements);
            let keyspace = &mut node.keyspace;
            let before = (keyspace.digest(), keyspace.memory_used());
            run_pass(keyspace, true);
            let context = format!("{elements} times {pattern}");
            assert_eq!(
                (keyspace.digest(), keyspace.memory_used()),
                before,
                "{context}"
            );
            keyspace.audit().unwrap();
            let stats = keyspace.defrag_stats();
            assert_eq!(stats.key_hits, keyspace.total_keys() as u64, "{context}");
            let data = before.1 - (0..3).map(|db| keyspace.table_memory(db)).sum::<usize>();
            assert!(
                stats.moved_bytes >= data as u64 * 3 / 4,
                "{context}: {stats:?} of {data}"
            );
        }
    }
}

#[test]
fn allocations_move_only_if_the_hint_selects_them() {
    for pattern in PATTERNS {
        let mut node = filled(KeyspaceConfig::cluster(), pattern, 1000);
        let before = run_pass(&mut node.keyspace, false);
        assert_eq!(run_pass(&mut node.keyspace, false), before, "{pattern}");
        let stats = node.keyspace.defrag_stats();
        assert_eq!((stats.hits, stats.misses), (0, 2 * before.len() as u64));
        assert_eq!(stats.key_misses, 2 * node.keyspace.total_keys() as u64);
        run_pass(&mut node.keyspace, true);
        assert_ne!(run_pass(&mut node.keyspace, false), before, "{pattern}");
    }
}
