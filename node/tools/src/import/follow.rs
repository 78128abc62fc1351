//! `shoal import --follow`: passes the user's requests to the task, and records its cut-over.

use std::cell::Cell;
use std::pin::pin;

use serde_json::json;
use shoal_archive::Event;
use shoal_archive::import::ImportEvent;
use tokio::signal::unix::Signal;

use super::cut_over_record::CutOverRecord;
use super::runner::Runner;
use crate::console::{Console, PlanStep};
use crate::terminal::{self, plural};

/// Asks whether to delete the target's `contents`. Fails if the user declines.
pub(super) fn confirm_flush(
    contents: &str,
    record: &CutOverRecord,
    console: &Console,
) -> Result<(), String> {
    let steps = [
        PlanStep::new("flush", format!("Delete {contents} from the cluster")),
        PlanStep::new("follow", "Copy the source, and follow its writes"),
    ];
    console
        .confirm(&steps, record.warning().as_slice())
        .map(drop)
}

/// Runs a planned import to its end. The signal `request` or a line on standard input requests the
/// cut-over. Sets `has_switched` when clients may use the target.
pub(super) async fn run(
    runner: &mut Runner<'_>,
    mut request: Signal,
    record: &CutOverRecord,
    console: &Console,
    has_switched: &Cell<bool>,
) -> Result<(), String> {
    let mut lines = terminal::lines();
    let mut requested = pin!(async {
        tokio::select! {
            Some(_) = lines.recv() => {}
            _ = request.recv() => {}
        }
    });
    let stop_signal = terminal::stop_signal()?;
    let hang_up_signal = terminal::hang_up_signal()?;
    let mut stopped = pin!(async {
        tokio::select! {
            () = stop_signal => {}
            () = hang_up_signal => {}
        }
    });
    let mut is_requested = false;
    let mut is_stopped = false;
    let result = loop {
        let event = tokio::select! {
            biased;
            () = &mut stopped, if !is_stopped => {
                is_stopped = true;
                runner.stop();
                continue;
            }
            () = &mut requested, if !is_requested => {
                is_requested = true;
                runner.request_cut_over();
                continue;
            }
            event = runner.next() => event,
        };
        match event {
            Ok(Some(Event::Import(ImportEvent::FollowingBegan))) => record.remove(),
            Ok(Some(Event::Import(ImportEvent::Switched { keys }))) => {
                has_switched.set(true);
                announce_cut_over(keys, record, console);
            }
            Ok(Some(_)) => {}
            ended => break ended.map(drop),
        }
    };
    if let Some(sentinels) = &runner.sentinels
        && let Some(advice) = sentinels.reset_advice().await
    {
        console.warn(&advice);
    }
    result
}

/// Records the cut-over before any client can learn of it.
fn announce_cut_over(keys: u64, record: &CutOverRecord, console: &Console) {
    if let Err(error) = record.save() {
        console.warn(&format!(
            "Cannot record the cut-over in the state directory: {error}"
        ));
    }
    let text = format!(
        "The lag is zero, and the cluster has {}. Clients may switch to the cluster now",
        plural(keys, "key", "keys")
    );
    let event = json!({"event": "switch", "keys": keys, "text": text});
    console.emit(event, &text);
}
