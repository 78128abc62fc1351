//! `DEBUG` subcommands that tune internals for tests.

use rand_core::Rng;
use shoal_keyspace::{Keyspace, glob_matches};

use crate::data_plane::base::{Call, NOT_AN_INTEGER, Outcome, Reply};
use crate::data_plane::persistence::aof::Aof;

/// `DEBUG AOF-FLUSH-SLEEP microseconds`: stalls the node before each write to the AOF.
pub(super) fn flush_sleep(aof: &mut Aof, call: &Call<'_>) -> Outcome {
    let micros = call.arg_i64(2).unwrap_or(0);
    aof.set_flush_sleep(u64::try_from(micros).unwrap_or(0));
    Ok(Reply::Ok)
}

/// `DEBUG QUICKLIST-PACKED-THRESHOLD bytes`: sets the size at which a list element gets a node of
/// its own. 0 restores the default.
pub(super) fn packed_threshold(keyspace: &mut Keyspace, call: &Call<'_>) -> Outcome {
    const DEFAULT: usize = 1 << 30;
    const LIMIT: u64 = (1 << 32) - (1 << 20);
    let bytes = call
        .arg(2)
        .and_then(shoal_config::memory)
        .filter(|bytes| *bytes <= LIMIT)
        .and_then(|bytes| usize::try_from(bytes).ok())
        .ok_or("ERR argument must be a memory value bigger than 1 and smaller than 4gb")?;
    keyspace.options_mut().list_packed_threshold = if bytes == 0 { DEFAULT } else { bytes };
    Ok(Reply::Ok)
}

/// `DEBUG REPLYBUFFER PEAK-RESET-TIME NEVER|RESET|ms`: only validates the argument.
pub(super) fn peak_reset_time(call: &Call<'_>) -> Outcome {
    if !call.arg_is(3, "NEVER") && !call.arg_is(3, "RESET") {
        call.arg_i64(3).ok_or(NOT_AN_INTEGER)?;
    }
    Ok(Reply::Ok)
}

/// `DEBUG STRINGMATCH-TEST`: checks that matching random patterns terminates.
pub(super) fn stringmatch_test(rng: &mut impl Rng) -> Outcome {
    const ROUNDS: usize = 1000;
    const LETTERS: &[u8] = b"*?[]^-\\ab";
    for _ in 0..ROUNDS {
        let letters: [u8; 64] = core::array::from_fn(|_| {
            let at = rng.next_u32() as usize % LETTERS.len();
            LETTERS.get(at).copied().unwrap_or(b'*')
        });
        let (pattern, text) = letters.split_at(32);
        let _ = glob_matches(pattern, text);
    }
    let text = "Apparently Redis did not crash: test passed";
    Ok(Reply::Simple(text.into()))
}
