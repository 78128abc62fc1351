//! Fuzzes the replay of `shoal import --follow`, with delayed samples, failing writes and a slot that
//! moves.
//!
//! - No command for the target has keys in two slots.
//! - Whenever the replay claims to be exact, the target equals the source at that offset.
//! - Unless a write has failed, no comparison finds a difference.
//! - Once the writes stop, the replay becomes exact.
//!
//! | Step | Meaning |
//! | --- | --- |
//! | `w` command key key | The source executes a command. |
//! | `d` | The source selects its other database. |
//! | `r` n | The replay handles the next n + 1 commands of the stream. |
//! | `s` | Read samples of the stale keys. |
//! | `v` key | Read a sample to verify a key. |
//! | `a` | The target executes the batch. |
//! | `x` | The next replayed write fails. |
//! | `m` key | A key's slot leaves the shard and returns, with a wrong value in the target. |
//! | `c` | Copy the slots that have returned. |
//!
//! The target includes the files of the replay, because they are private to `shoal-archive`. The
//! imports and modules below stand for the parts of that crate which those files use.
#![no_main]
#![allow(
    dead_code,
    reason = "the target uses only a part of the included files"
)]

#[path = "../../shared/script.rs"]
mod script;

#[path = "../../../../node/tools/archive/src/import/follow"]
mod follow {
    mod batch;
    mod key;
    mod ranges;
    mod replay;
    #[path = "../../../../../../fuzz/fuzz_targets/node/import_follow/session.rs"]
    pub(super) mod session;
    mod slots;

    mod spooled {
        #[derive(Debug)]
        pub(super) struct Spooled {
            pub(super) len: usize,
        }
    }
}

pub(crate) mod import {
    pub(crate) use shoal_archive::import::{KeyError, TTL_SLACK_MS, is_same};

    pub(crate) fn explain_rejection(_: &[u8], error: &str) -> String {
        error.into()
    }
}

use follow::session::Session;
use libfuzzer_sys::fuzz_target;
use script::Script;
use shoal_archive::{DatabaseMap, Error, command, piece, writer};

fuzz_target!(|data: &[u8]| {
    let mut session = Session::new();
    Script::run(data, |letter, script| session.step(letter, script));
    session.finish();
});
