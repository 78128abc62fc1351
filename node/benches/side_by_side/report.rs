//! Formatting of the result tables.

use std::fmt;

pub(crate) const HEADER: &str = "command         pipeline           peer µs   shoal µs   ratio";

/// Server CPU per command at one pipeline depth.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) pipeline: usize,
    pub(crate) peer_us: f64,
    pub(crate) shoal_us: f64,
    /// The median of the per-run ratios, which is unaffected by drift in machine speed.
    pub(crate) ratio: f64,
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name,
            pipeline,
            peer_us,
            shoal_us,
            ratio,
        } = self;
        write!(
            f,
            "{name:<15} {pipeline:>8} {peer_us:>17.3} {shoal_us:>10.3} {ratio:>7.3}"
        )
    }
}

/// Formats a row of the memory table: the RSS growth per key or member, in bytes.
pub(crate) fn memory(name: &str, peer: f64, shoal: f64) -> String {
    format!(
        "{name:<20} {peer:>17.1} {shoal:>10.1} {:>7.3}",
        shoal / peer
    )
}

pub(crate) const MEMORY_HEADER: &str = "bytes per                    peer       shoal   ratio";

pub(crate) const SCENARIO_HEADER: &str =
    "history                        measure                 peer       shoal   ratio";

/// Formats a row for one metric of a scenario.
pub(crate) fn scenario(name: &str, measure: &str, peer: f64, shoal: f64, ratio: f64) -> String {
    format!("{name:<30} {measure:<15} {peer:>12.3} {shoal:>11.3} {ratio:>7.3}")
}
