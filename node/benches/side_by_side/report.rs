//! What the comparison prints.

use std::fmt;

/// The head of the table whose lines are [`Row`]s.
pub(crate) const HEADER: &str = "command         pipeline           peer µs   shoal µs   ratio";

/// Server CPU per command at one pipeline depth.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) pipeline: usize,
    pub(crate) peer_us: f64,
    pub(crate) shoal_us: f64,
    /// Median of the ratios run by run, which the machine's drift does not move.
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

/// What a key or a member costs: growth of the resident set while it was written, in bytes.
pub(crate) fn memory(name: &str, peer: f64, shoal: f64) -> String {
    format!(
        "{name:<20} {peer:>17.1} {shoal:>10.1} {:>7.3}",
        shoal / peer
    )
}

/// The head of the table of `memory`.
pub(crate) const MEMORY_HEADER: &str = "bytes per                    peer       shoal   ratio";

/// The head of the table of `history`.
pub(crate) const HISTORY_HEADER: &str =
    "history                        measure                 peer       shoal   ratio";

/// One figure of something that takes a while.
pub(crate) fn history(name: &str, measure: &str, peer: f64, shoal: f64, ratio: f64) -> String {
    format!("{name:<30} {measure:<15} {peer:>12.3} {shoal:>11.3} {ratio:>7.3}")
}
