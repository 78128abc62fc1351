//! The checks of a standby, whose position is in its keys and therefore unknown to the observer.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use shoal_archive::{Event, StandbyStatus, Task};
use shoal_observer::{Finding, Level};
use tokio::time::timeout;

use crate::archive::{Driver, timestamp};
use crate::remote::{Address, Watcher};
use crate::terminal::plural;

const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The age of the data above which a follower counts as stalled. It is twice the longest
/// interval of an archiver.
const AGE_MAX: SignedDuration = SignedDuration::from_secs(60);

/// Reads the state of the standby to which `node` belongs.
pub(super) async fn read(watcher: &Watcher, node: &str) -> Result<StandbyStatus, String> {
    let task = Task::inspect_standby(node.parse::<Address>()?.into());
    let mut driver = Driver::new(task, watcher.access.clone());
    let status = async {
        loop {
            match driver.next().await.map_err(|error| error.to_string())? {
                Some(Event::Standby(status)) => return Ok(status),
                Some(_) => {}
                None => return Err("no state was reported".into()),
            }
        }
    };
    (timeout(READ_TIMEOUT, status).await).unwrap_or_else(|_| Err("no reply in time".into()))
}

/// Returns the JSON event and the line that state the standby's position.
pub(super) fn position(status: &StandbyStatus, now: Timestamp) -> (Value, String) {
    let time = status.applied.filter(|_| status.incomplete.is_empty());
    let time = time.map(timestamp);
    let lag = time.map(|time| now.duration_since(time).as_secs().max(0));
    let mut text = match time.zip(lag) {
        Some((time, lag)) => {
            let age = plural(lag.unsigned_abs(), "second", "seconds");
            format!("This is a standby. Its data is {age} old, as of {time:.0}.")
        }
        None => "This is a standby. Its data is incomplete.".into(),
    };
    let compared = status.compared.map(timestamp);
    text += &match compared {
        Some(time) => format!(" Its last comparison with the archive began at {time:.0}."),
        None => " It has not been compared with the archive yet.".into(),
    };
    let event = json!({
        "event": "standby",
        "time": time.map(|time| time.to_string()),
        "lag_seconds": lag,
        "follower": status.has_follower,
        "compared": compared.map(|time| time.to_string()),
    });
    (event, text)
}

/// Returns the most fundamental problem of the standby. The others would be its symptoms.
pub(super) fn problem(status: &StandbyStatus, now: Timestamp) -> Option<Finding> {
    let is_old = |time| now.duration_since(timestamp(time)) > AGE_MAX;
    let (title, advice) = if status.is_promoting {
        (
            "A promotion of the standby is unfinished".into(),
            "Unless it is still running, repeat shoal restore --promote",
        )
    } else if let Some(evidence) = &status.source_loss {
        let title =
            format!("The standby has stopped, because its source has lost data: {evidence}");
        let advice = "To use the standby's copy, run shoal restore with --promote --force. To delete \
                      that copy, run it with --follow --accept-loss";
        return Some(finding(Level::Error, &title, advice));
    } else if !status.has_follower {
        (
            "No follower is connected, so the standby receives no writes".into(),
            "Start shoal restore --follow. If that is running, its output names what it waits for",
        )
    } else if !status.incomplete.is_empty() {
        let slots = plural(status.incomplete.len() as u64, "slot", "slots");
        (
            format!("The follower has yet to load or rebuild {slots} of the standby"),
            "The follower's output shows its progress",
        )
    } else if status.applied.is_none_or(is_old) {
        (
            "The follower is stalled or behind: the standby's data is over a minute old".into(),
            "Check that the archiver is running, and read the follower's output",
        )
    } else {
        return None;
    };
    Some(finding(Level::Warning, &title, advice))
}

/// Returns a note if the last comparison has found a difference, which a rebuild then removes.
pub(super) fn difference(status: &StandbyStatus) -> Option<Finding> {
    let title = "The last comparison found data of the standby that differed from the archive";
    let advice = "The follower repairs it, and names the slots or the functions in its output. If this recurs, \
                  check the memory of the machines, and look for clients that write to the standby";
    (status.has_differed).then(|| finding(Level::Note, title, advice))
}

/// Returns the finding for a failure of [`read`].
pub(super) fn unexamined(reason: &str) -> Finding {
    let title =
        format!("Could not examine the position and the follower of this standby: {reason}");
    let advice = "All primaries must be up, and the user needs the rights that the manual lists for \
                  shoal doctor on a standby";
    finding(Level::Warning, &title, advice)
}

fn finding(level: Level, title: &str, advice: &str) -> Finding {
    Finding {
        level,
        // A title can quote a node, which must not be able to control a terminal.
        title: title.replace(char::is_control, " "),
        advice: advice.into(),
        nodes: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use shoal_slots::{SlotSet, UnixMillis};

    use super::*;

    fn title(seconds: i64, change: impl FnOnce(&mut StandbyStatus)) -> String {
        let mut status = StandbyStatus::default();
        (status.applied, status.has_follower) = (Some(UnixMillis(0)), true);
        change(&mut status);
        let problem = problem(&status, Timestamp::from_second(seconds).unwrap());
        problem.map(|finding| finding.title).unwrap_or_default()
    }

    #[test]
    fn connected_follower_is_stalled_once_the_data_is_over_a_minute_old() {
        assert_eq!(title(60, |_| {}), "");
        assert!(title(61, |_| {}).contains("stalled"));
    }

    #[test]
    fn difference_in_the_last_comparison_is_a_note() {
        let mut status = StandbyStatus::default();
        assert!(difference(&status).is_none());
        status.has_differed = true;
        assert!(difference(&status).is_some_and(|finding| finding.level == Level::Note));
    }

    #[test]
    fn cause_of_old_data_is_reported_instead_of_its_age() {
        assert!(title(61, |status| status.has_follower = false).contains("No follower"));
        assert!(title(61, |status| *status.incomplete = SlotSet::full()).contains("16,384 slots"));
        assert!(title(61, |status| status.is_promoting = true).contains("promotion"));
        let halt = |status: &mut StandbyStatus| status.source_loss = Some("a\nb".into());
        assert!(title(61, halt).ends_with("has lost data: a b"));
    }
}
