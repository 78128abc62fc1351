//! Fuzzes every keyspace command on a primary that propagates its writes to a replica.
//!
//! Each command must have exactly one well-formed reply in RESP2 or RESP3, and the keyspace's
//! accounting must match its keys. The replica, which has a different seed, limits and clock, must
//! end with the same data. Every value must survive DUMP and RESTORE.
//!
//! Some inputs also run on a `Store` with a memory limit and change events.
//!
//! The first bytes select the configuration. The rest select commands and background tasks.
#![no_main]

mod arguments;
mod contents;
mod history;
mod node;
mod store;
mod values;

use arguments::Generator;
use libfuzzer_sys::arbitrary::{Result, Unstructured};
use libfuzzer_sys::fuzz_target;
use node::{Node, NodeConfig};
use shoal_keyspace::{Allocation, DefragCursor, DefragHint};
use shoal_resp::Version;

const STEPS_MAX: usize = 150;
/// The possible clock advances per step, in milliseconds.
const PAUSES: [i64; 8] = [0, 0, 0, 1, 7, 1000, 60_000, 10_000_000];
/// Offset of the replica's clock from the primary's, in milliseconds.
const DELAY: i64 = 5_000;

/// Small enough that a defragmentation pass stops in the middle of a collection.
const DEFRAG_BUDGET: usize = 40;

/// Moves every allocation, and checks that jemalloc could be queried for it.
struct MoveAll;

impl DefragHint for MoveAll {
    fn should_move(&mut self, allocation: Allocation<'_>) -> bool {
        assert!(allocation.size() > 0);
        #[cfg(target_os = "linux")]
        {
            unsafe extern "C" {
                fn malloc_usable_size(start: *const std::ffi::c_void) -> usize;
            }
            // SAFETY: an `Allocation` is live, and the global allocator is `malloc`.
            // AddressSanitizer intercepts the call, and reports any other address.
            let usable = unsafe { malloc_usable_size(allocation.as_ptr().cast()) };
            assert!(usable >= allocation.size());
        }
        true
    }
}

fuzz_target!(|data: &[u8]| {
    // Running out of input in the middle of a step is not a failure.
    let _ = run(&mut Unstructured::new(data));
    // Checking a store is several times slower, because it reads the keys after every command.
    if data.len().is_multiple_of(3) {
        let _ = store::run(&mut Unstructured::new(data));
    }
});

fn run(input: &mut Unstructured<'_>) -> Result<()> {
    let config = NodeConfig::choose(input)?;
    let mut primary = Node::primary(&config);
    let mut replica = Node::replica(&config);
    let mut generator = Generator::new(config.cluster);
    let mut defrag = DefragCursor::default();
    history::begin();
    let mut now = 1_700_000_000_000;
    for _ in 0..STEPS_MAX {
        if input.is_empty() {
            break;
        }
        now += input.choose(&PAUSES)?;
        primary.now = now;
        replica.now = now + DELAY;
        match input.int_in_range(0..=30u8)? {
            0 => primary.expire(input.int_in_range(0..=100)?),
            1 => {
                primary.keyspace.free_some(input.int_in_range(0..=100)?);
                replica.keyspace.free_some(100);
                // The replica is not defragmented, so a damaged value shows up as a difference.
                if !primary
                    .keyspace
                    .defragment(&mut defrag, DEFRAG_BUDGET, &mut MoveAll)
                {
                    defrag = DefragCursor::default();
                }
            }
            2 => primary.version = *input.choose(&[Version::Resp2, Version::Resp3])?,
            3 if !config.cluster => primary.db = input.int_in_range(0..=1)?,
            _ => {
                let args = generator.command(input)?;
                history::record(&args, now);
                let reply = primary.execute(&args);
                generator.learn(&args, &reply);
            }
        }
        primary.feed(&mut replica);
    }
    finish(&mut primary, &mut replica, &config);
    Ok(())
}

fn finish(primary: &mut Node, replica: &mut Node, config: &NodeConfig) {
    for node in [&*primary, &*replica] {
        node.keyspace
            .audit()
            .expect("the accounting matches the keys");
    }
    // XINFO omits expired idempotent IDs, so all nodes must be read at the same time.
    let mut restored = Node::replica(config);
    (replica.now, restored.now) = (primary.now, primary.now);
    let (on_primary, on_replica) = (contents::of(primary), contents::of(replica));
    for (key, value) in &on_primary {
        let same = on_replica.get(key);
        assert_eq!(
            Some(value),
            same,
            "{key:?}: the replica has a different value"
        );
    }
    for (key, value) in &on_replica {
        assert!(
            on_primary.contains_key(key),
            "{key:?}: only the replica has it: {value}"
        );
    }
    contents::assert_dump_round_trips(primary, &mut restored);
}
