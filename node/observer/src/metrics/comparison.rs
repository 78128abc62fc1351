//! The metrics of the comparison of a shard's copies.

use super::families::Families;
use super::families::Kind::Gauge;
use crate::Info;

/// Adds the metrics of a primary that compares its copies. `interval` is the value of
/// `repl-compare-interval`.
pub(super) fn add(families: &mut Families, info: &Info, interval: Option<&str>) {
    let Some(difference) = info.get("comparison_difference") else {
        return;
    };
    families.add(
        Gauge,
        "shoal_copies_differ",
        &[],
        u8::from(difference != "none"),
    );
    let name = "shoal_copies_compare_interval_seconds";
    families.add(Gauge, name, &[], interval.unwrap_or_default());
    for (field, name) in [
        (
            "comparison_seconds_ago",
            "shoal_copies_compared_seconds_ago",
        ),
        ("comparison_copies", "shoal_copies_compared"),
    ] {
        families.add(Gauge, name, &[], info.get(field).unwrap_or_default());
    }
}
