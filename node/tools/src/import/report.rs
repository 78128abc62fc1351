//! Shows the progress of an import.

use indicatif::{HumanCount, ProgressBar, ProgressState, ProgressStyle};
use serde_json::json;
use shoal_archive::Event;
use shoal_archive::import::ImportEvent;

use crate::console::Console;
use crate::kept_keys::KeptKeys;

/// The state of the latest pass over the source.
pub(super) struct Report {
    print: fn(&str),
    bar: Option<ProgressBar>,
    kept: KeptKeys,
}

impl Report {
    pub(super) fn new(console: &Console) -> Self {
        Self {
            print: console.printer(),
            bar: None,
            kept: KeptKeys::default(),
        }
    }

    pub(super) fn handle(&mut self, event: Event) {
        match (event, &self.bar) {
            (Event::Notice(text), Some(bar)) => bar.suspend(|| (self.print)(&text)),
            (Event::Notice(text), None) => (self.print)(&text),
            (Event::Kept { database, key, .. }, _) => self.kept.add(database, &key),
            (Event::Import(ImportEvent::PassBegan { stage, total }), _) => {
                self.bar = Some(bar(stage, total));
                self.kept = KeptKeys::default();
            }
            (Event::Import(ImportEvent::Advanced(done)), Some(bar)) => bar.set_position(done),
            (Event::Import(ImportEvent::PassEnded(done)), Some(bar)) => {
                bar.set_position(done);
                bar.finish_and_clear();
            }
            (Event::Import(ImportEvent::Compared { kept }), _) => self.list_kept(kept),
            _ => {}
        }
    }

    /// Passes the bar's counters to `console` if it prints JSON.
    pub(super) fn show_json(&self, console: &Console) {
        if let Some(bar) = self.bar.as_ref().filter(|_| console.is_json()) {
            let phase = bar.message();
            let keys = bar.position();
            let total = bar.length().unwrap_or(0);
            console.progress_with(
                format!("{phase}: {keys} of {total} keys"),
                json!({"phase": phase, "keys": keys, "total_keys": total}),
            );
        }
    }

    /// Names the first of the `count` keys that the pass has not written.
    fn list_kept(&self, count: u64) {
        for key in self.kept.listed() {
            (self.print)(&key.to_string());
        }
        if count > 0 {
            (self.print)(&format!(
                "The other values of those keys were not copied{}. To overwrite all such keys, \
                 repeat the command with --replace",
                self.kept.nor_the_rest(count)
            ));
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
