//! Generates the manual's page of metrics from their descriptions, and checks that the committed
//! page is up to date.

use std::{env, fs};

use super::help::HELP;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/metrics.md");
const UPDATE: &str = "SHOAL_UPDATE_DOCS=1 cargo test --workspace --lib reference";

const INTRODUCTION: &str = "\
This page lists the [Prometheus metrics](monitoring.md#prometheus) with the text of their `# HELP`
lines. A node omits the metrics that do not apply to its role or configuration. Most counts of past
events start again at 0 after a restart or `CONFIG RESETSTAT`.

The names and types of the `redis_` metrics are those of redis_exporter, so that its dashboards and
alerts keep working. `promtool check metrics` objects to twenty of these names, because they
abbreviate a unit, or because the suffix `_total` does not match the type. It reports nothing else.
";

#[test]
fn metric_reference_is_up_to_date() {
    let mut expected = format!(
        "# Metric reference\n\n<!-- Generated from node/observer/src/metrics by `{UPDATE}`. -->\n\n\
         {INTRODUCTION}\n| Metric | Meaning |\n| --- | --- |\n"
    );
    for (name, text) in HELP {
        expected += &format!("| `{name}` | {text} |\n");
    }
    if env::var_os("SHOAL_UPDATE_DOCS").is_some() {
        fs::write(PAGE, &expected).unwrap();
    }
    assert!(
        fs::read_to_string(PAGE).is_ok_and(|page| page == expected),
        "node/docs/metrics.md is out of date; regenerate it with `{UPDATE}`"
    );
}
