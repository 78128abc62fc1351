//! A harness that executes commands on a keyspace, shared by the benchmarks.
#![allow(dead_code, reason = "each benchmark uses only some of these helpers")]

use shoal_keyspace::command::{Handler, lookup};
use shoal_keyspace::{Blocking, Ctx, Effects, Keyspace, KeyspaceConfig};
use shoal_resp::{Args, ReplyWriter, Version};
use shoal_slots::{Slot, UnixMillis};

pub(crate) const NOW: UnixMillis = UnixMillis(1_700_000_000_000);

/// Returns one million, or 10,000 in a smoke test (`cargo test --benches`).
pub(crate) fn million() -> usize {
    if std::env::args().any(|argument| argument == "--bench") {
        1_000_000
    } else {
        10_000
    }
}

/// Returns element `i` of a pseudorandom permutation of the numbers below `count`. `count` must be
/// odd or a power of ten.
pub(crate) const fn scattered(i: usize, count: usize) -> usize {
    i.wrapping_mul(2_654_435_761) % count
}

pub(crate) struct Server {
    pub(crate) keyspace: Keyspace,
    effects: Effects,
    /// The reply of the last command.
    pub(crate) out: Vec<u8>,
}

impl Server {
    pub(crate) fn new() -> Self {
        Self::with(KeyspaceConfig::standalone(1))
    }

    pub(crate) fn with(config: KeyspaceConfig) -> Self {
        Self {
            keyspace: Keyspace::new(config, 1),
            effects: Effects::new(false),
            out: Vec::with_capacity(1 << 16),
        }
    }

    #[inline]
    pub(crate) fn run(&mut self, args: &[&[u8]]) {
        self.run_in(None, args);
    }

    /// Runs a command with a precomputed slot, as a cluster node does.
    #[inline]
    pub(crate) fn run_in(&mut self, slot: Option<Slot>, args: &[&[u8]]) {
        self.out.clear();
        let Some(Handler::Keyspace(handler)) = lookup(args[0]).map(|spec| spec.handler) else {
            return;
        };
        self.effects.clear();
        handler(&mut Ctx {
            keyspace: &mut self.keyspace,
            args: Args::from_slices(args),
            reply: ReplyWriter::new(&mut self.out, Version::Resp2),
            db: 0,
            slot,
            hash: None,
            now: NOW,
            from_primary: false,
            all_keys: true,
            blocking: Blocking::Forbidden,
            effects: &mut self.effects,
        });
    }
}
