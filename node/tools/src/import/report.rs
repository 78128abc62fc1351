//! Progress bars and summaries.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use indicatif::{HumanCount, ProgressBar, ProgressState, ProgressStyle};
use serde_json::json;

use crate::console::Console;
use crate::kept_keys::KeptKeys;
use crate::terminal::plural;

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

/// A shared handle to the latest pass over the source.
#[derive(Clone, Default)]
pub(super) struct CurrentPass(Rc<RefCell<Pass>>);

#[derive(Default)]
struct Pass {
    bar: Option<ProgressBar>,
    kept: KeptKeys,
}

impl CurrentPass {
    /// Begins a pass with the progress bar `bar`, and returns that.
    pub(super) fn watch(&self, bar: ProgressBar) -> ProgressBar {
        self.0.replace(Pass {
            bar: Some(bar.clone()),
            kept: KeptKeys::default(),
        });
        bar
    }

    /// Records a key that the pass has not written, by its database and name in the target.
    pub(super) fn add_kept(&self, database: u32, key: &[u8]) {
        self.0.borrow_mut().kept.add(database, key);
    }

    /// Names the first of the `count` keys that the pass has not written.
    pub(super) fn list_kept(&self, count: u64, print: fn(&str)) {
        let kept = &self.0.borrow().kept;
        for key in kept.listed() {
            print(&key.to_string());
        }
        if count > 0 {
            print(&format!(
                "The other values of those keys were not copied{}. To overwrite all such keys, \
                 repeat the command with --replace",
                kept.nor_the_rest(count)
            ));
        }
    }

    /// Passes the bar's counters to `console` if it prints JSON.
    pub(super) fn report(&self, console: &Console) {
        if let Some(bar) = self.0.borrow().bar.as_ref().filter(|_| console.is_json()) {
            let (phase, keys, total) = (bar.message(), bar.position(), bar.length().unwrap_or(0));
            console.progress_with(
                format!("{phase}: {keys} of {total} keys"),
                json!({"phase": phase, "keys": keys, "total_keys": total}),
            );
        }
    }
}

pub(super) fn bar(what: &'static str, total: u64) -> ProgressBar {
    let bar = ProgressBar::new(total).with_message(what);
    let template = "{msg} {wide_bar} {human_pos} of {human_len} keys, {rate} keys/sec, {eta} left";
    match ProgressStyle::with_template(template) {
        Ok(style) => bar.with_style(style.with_key("rate", write_rate)),
        Err(_) => bar,
    }
}

fn write_rate(state: &ProgressState, out: &mut dyn std::fmt::Write) {
    // Writing to a string cannot fail.
    let _ = write!(out, "{}", HumanCount(state.per_sec() as u64));
}

/// Formats a summary such as `200,000 keys copied in 2.5 s, 80,000 keys/sec`.
pub(super) fn speed(what: &str, keys: u64, took: Duration) -> String {
    let seconds = took.as_secs_f64();
    let rate = (keys as f64 / seconds.max(1e-3)) as u64;
    let (keys, rate) = (plural(keys, "key", "keys"), HumanCount(rate));
    format!("{keys} {what} in {seconds:.1} s, {rate} keys/sec")
}
