//! The texts of summaries.

use core::time::Duration;

/// The maximum number of rejected keys that the summary lists.
const LISTED_MAX: usize = 10;

/// The keys and libraries that cannot be copied: their number, and the first few with the reason.
#[derive(Debug)]
pub(super) struct CopyErrors {
    count: usize,
    listed: Vec<String>,
    listed_max: usize,
}

impl Default for CopyErrors {
    fn default() -> Self {
        Self::listing(LISTED_MAX)
    }
}

impl CopyErrors {
    /// Returns an empty collection whose report lists at most `listed_max` errors.
    pub(super) const fn listing(listed_max: usize) -> Self {
        Self {
            count: 0,
            listed: Vec::new(),
            listed_max,
        }
    }

    pub(super) fn extend(&mut self, errors: impl IntoIterator<Item = impl ToString>) {
        for key_error in errors {
            self.count += 1;
            if self.listed.len() < self.listed_max {
                self.listed.push(key_error.to_string());
            }
        }
    }

    pub(super) fn report(&self) -> Option<String> {
        let (count, mut listed) = (self.count, self.listed.join("\n  "));
        if count > self.listed_max {
            listed += &format!("\n  and {} more", count - self.listed_max);
        }
        let items = plural(count as u64, "item", "items");
        (count > 0).then(|| format!("{items} cannot be copied:\n  {listed}"))
    }
}

/// Formats a summary such as `200,000 keys copied in 2.5 s, 80,000 keys/sec`.
pub(super) fn speed(what: &str, keys: u64, took: Duration) -> String {
    let seconds = took.as_secs_f64();
    let rate = grouped((keys as f64 / seconds.max(1e-3)) as u64);
    let keys = plural(keys, "key", "keys");
    format!("{keys} {what} in {seconds:.1} s, {rate} keys/sec")
}

/// Formats a count with the matching form of a noun, such as `1 key` or `2,000 keys`.
pub(super) fn plural(count: u64, one: &str, many: &str) -> String {
    format!("{} {}", grouped(count), if count == 1 { one } else { many })
}

/// Formats a number with a comma between groups of three digits.
pub(super) fn grouped(number: u64) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), number % 1000),
    }
}
