//! The Prometheus text format, which groups samples by metric name under `# HELP` and `# TYPE`.

use core::fmt::{Display, Write};
use std::collections::{BTreeMap, BTreeSet};

use super::help::help;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    Gauge,
    Counter,
    Histogram,
    Summary,
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Self::Gauge => "gauge",
            Self::Counter => "counter",
            Self::Histogram => "histogram",
            Self::Summary => "summary",
        }
    }
}

/// All samples of one metric.
struct Family {
    kind: Kind,
    samples: String,
    /// The name and labels of each sample, to detect duplicates.
    series: BTreeSet<String>,
}

/// Metric families, keyed by name.
///
/// Prometheus rejects the whole page for one malformed line, and names, labels and values all come
/// from a server's replies. This type therefore sanitizes names, escapes label values, and drops
/// samples that are not numbers or that repeat an earlier series.
#[derive(Default)]
pub(super) struct Families(BTreeMap<String, Family>);

impl Families {
    /// Adds a sample to the metric `name`. The metric's Prometheus type is the `kind` of its first
    /// sample.
    pub(super) fn add(
        &mut self,
        kind: Kind,
        name: &str,
        labels: &[(&str, &str)],
        value: impl Display,
    ) {
        self.add_part(kind, name, "", labels, value);
    }

    /// Adds a sample whose name has a suffix, such as `_bucket`, `_sum` or `_count`.
    pub(super) fn add_part(
        &mut self,
        kind: Kind,
        name: &str,
        suffix: &str,
        labels: &[(&str, &str)],
        value: impl Display,
    ) {
        let value = value.to_string();
        if value.parse::<f64>().is_err() {
            return;
        }
        let name = name.replace(|char: char| !char.is_ascii_alphanumeric(), "_");
        let mut series = format!("{name}{suffix}");
        let mut separator = '{';
        for (label, text) in labels {
            series.push(separator);
            series.push_str(label);
            series.push_str("=\"");
            escape(text, &mut series);
            series.push('"');
            separator = ',';
        }
        if !labels.is_empty() {
            series.push('}');
        }
        let family = self.0.entry(name).or_insert_with(|| Family {
            kind,
            samples: String::new(),
            series: BTreeSet::new(),
        });
        if !family.series.contains(&series) {
            // Writing to a string cannot fail.
            let _ = writeln!(family.samples, "{series} {value}");
            family.series.insert(series);
        }
    }

    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        for (name, family) in &self.0 {
            let _ = writeln!(text, "# HELP {name} {}", help(name));
            let _ = writeln!(text, "# TYPE {name} {}", family.kind.name());
            text.push_str(&family.samples);
        }
        text
    }
}

/// Appends a label value, escaping backslashes, quotes and newlines.
fn escape(text: &str, escaped: &mut String) {
    for char in text.chars() {
        match char {
            '\\' => escaped.push_str("\\\\"),
            '"' => escaped.push_str("\\\""),
            '\n' => escaped.push_str("\\n"),
            char => escaped.push(char),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prometheus_output_groups_samples_by_metric_name_and_escapes_label_values() {
        let mut families = Families::default();
        families.add(Kind::Gauge, "keys", &[("db", "db0")], 3);
        families.add(Kind::Counter, "hits", &[], 7);
        families.add(Kind::Gauge, "keys", &[("db", "a\"\n\\"), ("of", "b")], 0.5);
        let expected = "# HELP hits The server's field hits.\n# TYPE hits counter\nhits 7\n\
                        # HELP keys The server's field keys.\n\
                        # TYPE keys gauge\nkeys{db=\"db0\"} 3\n\
                        keys{db=\"a\\\"\\n\\\\\",of=\"b\"} 0.5\n";
        assert_eq!(families.text(), expected);
    }

    #[test]
    fn invalid_metric_names_are_sanitized_and_duplicate_or_non_numeric_samples_dropped() {
        let mut families = Families::default();
        families.add(Kind::Gauge, "auth-req {é", &[], 1);
        families.add(Kind::Gauge, "auth_req___", &[], 2);
        families.add(Kind::Gauge, "empty", &[], "");
        families.add(Kind::Gauge, "text", &[], "1 x");
        let expected = "# HELP auth_req___ The server's field auth_req___.\n\
                        # TYPE auth_req___ gauge\nauth_req___ 1\n";
        assert_eq!(families.text(), expected);
    }
}
