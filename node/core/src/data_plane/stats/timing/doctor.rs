//! `LATENCY DOCTOR`: a summary of latency spikes, with advice.

use std::fmt::Write as _;

use super::events::Series;
use super::{Thresholds, Timing};

const DISABLED: &str = "Latency monitoring is disabled on this node, so there is nothing to report. \
    Enable it with CONFIG SET latency-monitor-threshold <milliseconds>.\n";
const HEALTHY: &str = "No latency spikes have been recorded.\n";

const CHECK_SLOWLOG: &str = "- Run SLOWLOG GET to find the slow commands.\n";
const LARGE_VALUES: &str = "- Deleting, expiring or copying very large values is slow. Split them into smaller values, \
    and delete them with UNLINK.\n";
const SCHEDULING: &str = "- Constant-time commands were slow, which suggests that the process was waiting for the CPU or \
    for memory. Check for other load on this machine, for swapping, and for noisy neighbors if this is a virtual \
    machine. Measure the system's own latency with redis-cli --intrinsic-latency 100.\n";
const EXPIRY: &str =
    "- Many keys expire at the same time. Spread out their TTLs, or lower active-expire-effort.\n";

/// Returns the report at Unix time `now`, in seconds.
pub(super) fn report(timing: &Timing, thresholds: &Thresholds, now: i64) -> String {
    let events = &timing.events;
    if events.iter().len() == 0 {
        return match thresholds.spike {
            None => DISABLED,
            Some(_) => HEALTHY,
        }
        .to_owned();
    }
    let mut text = "Latency spikes were recorded on this node.\n\n".to_owned();
    for (index, (kind, series)) in events.iter().enumerate() {
        describe(&mut text, index + 1, kind, series, now);
    }
    text.push_str("\nRecommendations:\n\n");
    for (kind, _) in events.iter() {
        advise(&mut text, thresholds, kind);
    }
    text
}

fn describe(text: &mut String, number: usize, kind: &str, series: &Series, now: i64) {
    let summary = series.summary(now);
    let count = series.samples.len();
    // Writing to a string cannot fail.
    let _ = writeln!(
        text,
        "{number}. {kind}: {count} latency spikes (average {}ms, mean deviation {}ms, period {:.2} sec). Worst all \
         time event {}ms.",
        summary.average,
        summary.deviation,
        summary.period as f64 / count.max(1) as f64,
        series.worst,
    );
}

fn advise(text: &mut String, thresholds: &Thresholds, kind: &str) {
    match kind {
        "command" => {
            let wanted = thresholds.spike.unwrap_or(0).saturating_mul(1_000_000);
            if thresholds.slow.is_none_or(|slow| slow > wanted) {
                let _ = writeln!(
                    text,
                    "- The slow log threshold is too high to record all of these commands. Lower it with \
                     CONFIG SET slowlog-log-slower-than {}.",
                    wanted / 1000
                );
            }
            text.push_str(CHECK_SLOWLOG);
            text.push_str(LARGE_VALUES);
        }
        "fast-command" => text.push_str(SCHEDULING),
        "expire-cycle" => text.push_str(EXPIRY),
        _ => text.push_str(LARGE_VALUES),
    }
}
