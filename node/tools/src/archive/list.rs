//! `shoal backup --list`: shows the restorable periods, the gaps between them, and the flushes.

use std::collections::BTreeMap;

use serde_json::json;
use shoal_archive::{Event, Listing, Task};
use shoal_slots::UnixMillis;

use super::Driver;
use super::session::show;
use super::time::timestamp;
use crate::console::Console;
use crate::remote::Access;
use crate::store::Store;
use crate::terminal::plural;

/// The most milliseconds between flushes of a database that may come from one command, because the
/// shards of a cluster execute it at different times.
const FLUSH_SPREAD: i64 = 2000;

pub(crate) async fn run(store: &Store, console: &Console) -> Result<String, String> {
    let mut driver = Driver::new(Task::list(), Access::default()).with_store(store);
    let mut summary = String::new();
    while let Some(event) = driver.next().await.map_err(|error| error.to_string())? {
        match event {
            Event::Listing(listing) => summary = print(&listing, console),
            event => show(console, event),
        }
    }
    Ok(summary)
}

/// Prints a line for each entry, and returns a summary.
fn print(listing: &Listing, console: &Console) -> String {
    let second = |millis| format!("{:.0}", timestamp(UnixMillis(millis)));
    let range = |event, label, first, last| {
        let (from, to) = (second(first), second(last));
        let text = format!("{label:<12}{from} to {to}");
        console.emit(json!({"event": event, "from": from, "to": to}), &text);
    };
    let mut previous = None::<i64>;
    for period in &listing.periods {
        let (first, last) = (period.start().0, period.end().0);
        if let Some(end) = previous.replace(last) {
            range(
                "gap",
                "Gap",
                end.saturating_add(1000),
                first.saturating_sub(1),
            );
        }
        range("period", "Restorable", first, last);
    }
    let mut series = BTreeMap::new();
    for flush in &listing.flushes {
        let (first, last) = series.entry(flush.db).or_insert((flush.time, flush.time));
        if flush.time.0.saturating_sub(last.0) > FLUSH_SPREAD {
            *first = flush.time;
        }
        *last = flush.time;
        let time = second(flush.time.0);
        let period = listing.periods.iter().rfind(|it| *it.start() < *first);
        let before = period.map(|it| second(it.end().0.min(first.0 - 1)));
        let is_in_gap = period.is_some_and(|it| it.end().0 + 1000 < first.0);
        let flag = if is_in_gap { " --before-flush" } else { "" };
        let hint = before
            .as_ref()
            .map(|it| format!("; to undo it, restore --until {it}{flag}"));
        let command = flush
            .db
            .map_or("FLUSHALL".into(), |db| format!("FLUSHDB {db}"));
        let text = format!("{command:<11} {time}{}", hint.unwrap_or_default());
        let mut event = json!({"event": "flush", "time": time, "db": flush.db, "until": before});
        event["in_gap"] = is_in_gap.into();
        console.emit(event, &text);
    }
    let periods = plural(listing.periods.len() as u64, "period", "periods");
    let flushes = plural(listing.flushes.len() as u64, "flush", "flushes");
    format!("The archive has {periods} and {flushes}")
}
