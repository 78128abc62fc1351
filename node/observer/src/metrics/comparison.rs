//! The metrics of the comparison of a shard's copies.

use super::families::Families;
use super::families::Kind::Gauge;
use crate::Info;

/// Adds the metrics of a primary that compares its copies.
pub(super) fn add(families: &mut Families, info: &Info) {
    let Some(difference) = info.get("comparison_difference") else {
        return;
    };
    families.add(
        Gauge,
        "shoal_copies_differ",
        &[],
        u8::from(difference != "none"),
    );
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
