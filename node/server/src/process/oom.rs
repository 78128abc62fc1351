//! `oom-score-adj`: the process's priority for the kernel's OOM killer.

use std::io;
use std::sync::{Mutex, PoisonError};

use shoal_config::OomScores;

const FILE: &str = "/proc/self/oom_score_adj";

/// The process's original `oom_score_adj` value, saved so that it can be restored. `None` while the
/// node has not changed that value.
static BEFORE: Mutex<Option<i32>> = Mutex::new(None);

/// Sets the process's `oom_score_adj` to the value in `scores` for its role, primary or replica. If
/// `scores` is `None`, restores the original value. Lowering the value requires privileges.
pub(super) fn set_score(scores: Option<OomScores>, is_replica: bool) -> io::Result<()> {
    let mut before = BEFORE.lock().unwrap_or_else(PoisonError::into_inner);
    let Some(scores) = scores else {
        return match before.take() {
            Some(score) => std::fs::write(FILE, score.to_string()),
            None => Ok(()),
        };
    };
    let base = match *before {
        Some(score) => score,
        None => std::fs::read_to_string(FILE)?.trim().parse().unwrap_or(0),
    };
    *before = Some(base);
    std::fs::write(FILE, wanted(scores, is_replica, base).to_string())
}

fn wanted(scores: OomScores, is_replica: bool, base: i32) -> i32 {
    let own = if is_replica {
        scores.replica
    } else {
        scores.primary
    };
    let base = if scores.relative { base } else { 0 };
    (base + own).clamp(-1000, 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oom_score_adj_is_capped_at_the_kernel_maximum_of_1000() {
        let mut scores = OomScores {
            relative: true,
            primary: 10,
            replica: 2000,
        };
        assert_eq!(wanted(scores, false, 100), 110);
        assert_eq!(wanted(scores, true, 100), 1000);
        scores.relative = false;
        assert_eq!(wanted(scores, false, 100), 10);
    }
}
