//! `LATENCY GRAPH`: an ASCII chart of one event type's spikes, labeled with their ages.

use super::events::Series;

const COLUMNS: usize = 80;
const ROWS: usize = 4;
/// The characters for increasing heights within one row.
const LETTERS: [char; 3] = ['_', 'o', '#'];

pub(super) fn graph(kind: &str, series: &Series, now: i64) -> String {
    let all = || series.samples.iter().map(|sample| sample.millis);
    let (high, low) = (all().max().unwrap_or(0), all().min().unwrap_or(0));
    let mut text = format!(
        "{kind} - high {high} ms, low {low} ms (all time high {} ms)\n{}\n",
        series.worst,
        "-".repeat(COLUMNS)
    );
    let columns: Vec<Column> = series
        .samples
        .iter()
        .map(|sample| Column {
            step: step_of(sample.millis, low, high),
            label: age(now - sample.unix_seconds),
        })
        .collect();
    for (index, part) in columns.chunks(COLUMNS).enumerate() {
        if index > 0 {
            text.push('\n');
        }
        draw(part, &mut text);
    }
    text
}

struct Column {
    step: usize,
    label: String,
}

fn step_of(millis: u64, low: u64, high: u64) -> usize {
    let steps = (ROWS * LETTERS.len()) as u64;
    let step = (millis - low).saturating_mul(steps) / (high - low).max(1);
    usize::try_from(step.min(steps - 1)).unwrap_or(0)
}

fn age(seconds: i64) -> String {
    match seconds {
        ..60 => format!("{}s", seconds.max(0)),
        60..3600 => format!("{}m", seconds / 60),
        3600..86400 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86400),
    }
}

fn draw(columns: &[Column], text: &mut String) {
    for row in (0..ROWS).rev() {
        let letter = |column: &Column| match column.step.checked_sub(row * LETTERS.len()) {
            None => ' ',
            Some(above) => LETTERS.get(above).copied().unwrap_or('|'),
        };
        text.extend(columns.iter().map(letter));
        text.push('\n');
    }
    text.push_str(&" ".repeat(columns.len()));
    text.push('\n');
    let longest = columns.iter().map(|column| column.label.len()).max();
    for at in 0..longest.unwrap_or(0) {
        // Each column's age label is printed vertically, one character per line.
        let letter = |column: &Column| column.label.chars().nth(at).unwrap_or(' ');
        text.extend(columns.iter().map(letter));
        text.push('\n');
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_plane::stats::timing::events::{Sample, Series};

    #[test]
    fn latency_graph_draws_each_sample_to_scale_and_labels_it_with_its_age() {
        let mut series = Series::default();
        for (unix_seconds, millis) in [(0, 100), (50, 400), (55, 250)] {
            series.samples.push_back(Sample {
                unix_seconds,
                millis,
            });
            series.worst = 400;
        }
        let text = graph("command", &series, 61);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[0],
            "command - high 400 ms, low 100 ms (all time high 400 ms)"
        );
        assert_eq!(
            &lines[2..],
            [" # ", " |_", " ||", "_||", "   ", "116", "m1s", " s "]
        );
    }
}
