//! Shows the progress of an import.

use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressState, ProgressStyle};
use serde_json::json;
use shoal_archive::Event;
use shoal_archive::import::{CheckReport, FollowStatus, ImportEvent};

use crate::console::Console;
use crate::kept_keys::KeptKeys;
use crate::terminal::plural;

/// The state of the latest pass over the source.
pub(super) struct Report<'a> {
    console: &'a Console,
    print: fn(&str),
    bar: Option<ProgressBar>,
    kept: KeptKeys,
}

impl<'a> Report<'a> {
    pub(super) fn new(console: &'a Console) -> Self {
        Self {
            console,
            print: console.printer(),
            bar: None,
            kept: KeptKeys::default(),
        }
    }

    pub(super) fn handle(&mut self, event: &Event) {
        match (event, &self.bar) {
            (Event::Notice(text), Some(bar)) => bar.suspend(|| (self.print)(text)),
            (Event::Notice(text), None) => (self.print)(text),
            (Event::Unverified(reason), _) => self.console.unverified(reason),
            (Event::Kept { database, key, .. }, _) => self.kept.add(*database, key),
            (Event::Import(event), _) => self.handle_import(event),
            _ => {}
        }
    }

    fn handle_import(&mut self, event: &ImportEvent) {
        match (event, &self.bar) {
            (ImportEvent::Warning(text), _) => self.console.warn(text),
            (ImportEvent::PassBegan { stage, total }, _) => {
                self.bar = Some(bar(stage, *total));
                self.kept = KeptKeys::default();
            }
            (ImportEvent::Advanced(done), Some(bar)) => bar.set_position(*done),
            (ImportEvent::PassEnded(done), Some(bar)) => {
                bar.set_position(*done);
                bar.finish_and_clear();
            }
            (ImportEvent::Compared { kept }, _) => self.list_kept(*kept),
            (ImportEvent::Checked(report), _) if self.console.is_json() => self.show_check(report),
            (ImportEvent::Following(status), _) => self.show_following(status),
            (
                ImportEvent::Ready {
                    verified,
                    is_requested,
                },
                _,
            ) => self.show_ready(*verified, *is_requested),
            _ => {}
        }
    }

    /// Passes the bar's counters to the console if it prints JSON.
    pub(super) fn show_json(&self) {
        if let Some(bar) = self.bar.as_ref().filter(|_| self.console.is_json()) {
            let phase = bar.message();
            let keys = bar.position();
            let total = bar.length().unwrap_or(0);
            self.console.progress_with(
                format!("{phase}: {keys} of {total} keys"),
                json!({"phase": phase, "keys": keys, "total_keys": total}),
            );
        }
    }

    fn show_check(&self, report: &CheckReport) {
        let refused_keys = report.refused_keys.iter().map(|error| {
            let key = String::from_utf8_lossy(&error.key);
            json!({"database": error.database, "key": key, "reason": error.reason})
        });
        let event = json!({
            "event": "check",
            "keys": report.keys,
            "refused_count": report.refused_count,
            "refused_keys": Vec::from_iter(refused_keys),
            "libraries": report.libraries,
            "users": report.users,
            "blockers": report.blockers,
        });
        self.console.emit(event, "");
    }

    fn show_following(&self, status: &FollowStatus) {
        let detail = &status.detail;
        let replayed = plural(status.commands, "command", "commands");
        let text = match status.lag {
            Some(lag) => format!("Lag {}, {replayed} replayed, {detail}", HumanBytes(lag)),
            None => format!("Copying the snapshot: {detail}"),
        };
        if !self.console.is_json() {
            return self.console.progress(text);
        }
        let event = json!({
            "event": "progress",
            "phase": status.phase,
            "lag_bytes": status.lag,
            "loaded_keys": status.loaded,
            "verified_keys": status.verified,
            "commands": status.commands,
            "text": text,
        });
        self.console.emit(event, &text);
    }

    fn show_ready(&self, verified: u64, is_requested: bool) {
        let pid = std::process::id();
        let request = match is_requested {
            true => String::new(),
            false => format!(", then press Enter or run 'kill -USR1 {pid}'"),
        };
        let text = format!(
            "{} verified. Ready for the cut-over: stop the writes to the source{request}",
            plural(verified, "key", "keys")
        );
        let event = json!({"event": "ready", "verified_keys": verified, "text": text});
        self.console.emit(event, &text);
    }

    /// Names the first of the `count` keys that the pass has not written.
    fn list_kept(&self, count: u64) {
        for key in self.kept.listed() {
            let event = json!({"event": "kept", "database": key.database, "key": key.name});
            self.console.emit(event, &key.to_string());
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

fn bar(what: &'static str, total: u64) -> ProgressBar {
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
