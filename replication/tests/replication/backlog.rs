//! A property test that compares the backlog with a `Vec` of all appended bytes.

use proptest::prelude::*;
use shoal_replication::{BACKLOG_SIZE_MIN, Backlog, Bytes};
use shoal_slots::ReplOffset;

#[derive(Clone, Debug)]
enum Step {
    /// Append this many bytes, which the backlog shares if the flag is set.
    Append(usize, bool),
    /// Trim the backlog. `Some(n)` simulates a replica that lags `n` bytes behind the end of the
    /// backlog.
    Trim(Option<u64>),
    Resize(u64),
    /// Read from the backlog, starting this many bytes before its end.
    Read(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (prop_oneof![0usize..200, 16_000usize..17_000, 0usize..100_000], any::<bool>())
            .prop_map(|(len, is_shared)| Step::Append(len, is_shared)),
        2 => prop::option::of(0u64..300_000).prop_map(Step::Trim),
        1 => (0u64..200_000).prop_map(Step::Resize),
        3 => (0u64..400_000).prop_map(Step::Read),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn backlog_reads_match_plain_vec_after_random_appends_and_trims(start in prop_oneof![Just(0u64), 0..u64::from(u32::MAX)], steps in prop::collection::vec(step(), 1..60)) {
        let mut backlog = Backlog::new(64 * 1024, ReplOffset(start));
        let mut all: Vec<u8> = Vec::new();
        for step in steps {
            match step {
                Step::Append(len, is_shared) => {
                    let bytes: Vec<u8> = (0..len).map(|i| (all.len() + i) as u8 ^ (i >> 8) as u8).collect();
                    all.extend_from_slice(&bytes);
                    match is_shared {
                        true => backlog.append_shared(&Bytes::from(bytes)),
                        false => backlog.append(&bytes),
                    }
                }
                Step::Trim(behind) => {
                    let reader = behind.map(|behind| backlog.end().0.saturating_sub(behind).max(backlog.start().0));
                    let before = backlog.start();
                    backlog.trim(reader.map(ReplOffset));
                    prop_assert!(reader.is_none_or(|reader| backlog.start().0 <= reader));
                    prop_assert!(backlog.start() >= before);
                    let wanted = backlog.size().min(backlog.end().0 - before.0);
                    prop_assert!(backlog.len() >= wanted, "trimmed below the configured size");
                    if reader.is_none() {
                        prop_assert!(backlog.len() < backlog.size() + 2 * BACKLOG_SIZE_MIN, "kept far more than the configured size");
                    }
                }
                Step::Resize(size) => {
                    backlog.resize(size);
                    prop_assert!(backlog.size() >= BACKLOG_SIZE_MIN);
                }
                Step::Read(behind) => {
                    let offset = (start + all.len() as u64).saturating_sub(behind);
                    match backlog.read(ReplOffset(offset)) {
                        None => prop_assert!(offset < backlog.start().0),
                        Some(bytes) => {
                            let from = (offset - start) as usize;
                            prop_assert_eq!(bytes, &all[from..from + bytes.len()]);
                            prop_assert_eq!(bytes.is_empty(), from == all.len());
                        }
                    }
                }
            }
            prop_assert_eq!(backlog.end().0, start + all.len() as u64);
            // Allow for the backlog's `VecDeque` of chunks, which may have up to 256 unused
            // entries.
            let queue = 64 * (backlog.len() / BACKLOG_SIZE_MIN + 256);
            prop_assert!(backlog.memory() as u64 <= backlog.len() + 2 * BACKLOG_SIZE_MIN + queue);
        }
        prop_assert_eq!(backlog.read(ReplOffset(backlog.end().0 + 1)), None);
        let mut at = backlog.start();
        let mut copy = Vec::new();
        while let Some(bytes) = backlog.read(at).filter(|bytes| !bytes.is_empty()) {
            copy.extend_from_slice(bytes);
            at = at.advance(bytes.len() as u64);
        }
        prop_assert_eq!(&copy[..], &all[all.len() - backlog.len() as usize..]);
    }
}
