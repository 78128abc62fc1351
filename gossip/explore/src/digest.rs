//! A 128-bit hash of the node state that affects behavior. The model checker treats nodes with
//! equal hashes as the same state.

use core::fmt::{self, Write};
use core::hash::{BuildHasher, Hash, Hasher};

use foldhash::quality::{FixedState, FoldHasher};

use crate::member::Member;

/// Two differently seeded hashers, because a single 64-bit hash would eventually collide.
struct Hasher128<'a>(FoldHasher<'a>, FoldHasher<'a>);

impl Hasher for Hasher128<'_> {
    fn write(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
        self.1.write(bytes);
    }

    fn finish(&self) -> u64 {
        self.0.finish()
    }
}

impl Write for Hasher128<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.write(text.as_bytes());
        Ok(())
    }
}

pub(crate) fn digest(member: &Member) -> u128 {
    let seeds = [1, 2].map(FixedState::with_seed);
    let mut state = Hasher128(seeds[0].build_hasher(), seeds[1].build_hasher());
    member.node.hash(&mut state);
    member.record.hash(&mut state);
    member.process.is_some().hash(&mut state);
    if let Some(process) = &member.process {
        process.coordinator.digest(&mut state);
    }
    (u128::from(state.0.finish()) << 64) | u128::from(state.1.finish())
}
