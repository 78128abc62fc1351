//! The metrics of a proxy.

use super::families::Families;
use super::families::Kind::{Counter, Gauge};

/// Renders the metrics of a proxy from the fields of its `INFO proxy`. The result can be appended
/// to a node's [`page`](super::page).
#[must_use]
pub fn proxy_page<'a>(fields: impl IntoIterator<Item = (&'a str, u64)>) -> String {
    let mut families = Families::default();
    for (field, value) in fields {
        let (kind, suffix) = match field {
            "proxy_clients" | "proxy_links" | "proxy_shards" => (Gauge, ""),
            "proxy_memory" => (Gauge, "_bytes"),
            _ => (Counter, "_total"),
        };
        families.add(kind, &format!("shoal_{field}{suffix}"), &[], value);
    }
    families.text()
}
