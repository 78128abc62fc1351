//! The progress and the result of following a source, summed over its shards.

use super::Follower;
use super::replay::Counters;
use super::shard::Shard;
use super::shards::Shards;
use crate::import::SCRIPTS_NOT_COPIED;
use crate::import::event::{FollowStatus, ImportEvent};
use crate::import::report::{grouped, plural};

const SOURCE_IS_PAUSED: &str = "The source's writes stay paused, so that it acknowledges none that \
    the cluster lacks. To use the source again, send CLIENT UNPAUSE to each of its nodes";

pub(super) struct Status {
    pub(super) counters: Counters,
    /// The lag in bytes, or `None` while a snapshot is incomplete.
    lag: Option<u64>,
    is_verified: bool,
    moving_slots: u64,
}

impl Status {
    pub(super) fn of(shards: &Shards) -> Self {
        let mut sum = Counters::default();
        shards.iter().for_each(|it| sum += it.replay.counters);
        Self {
            counters: sum,
            lag: shards.active().map(Shard::lag).sum(),
            is_verified: shards.active().all(Shard::is_verified),
            moving_slots: shards.moving_slots() as u64,
        }
    }

    /// Reports the progress. `obstacle` is the reason why the source could not be queried, and
    /// `pending` describes the event that a requested cut-over is waiting for.
    pub(super) fn report(&self, follower: &Follower, obstacle: Option<String>, pending: String) {
        let Counters {
            loaded,
            commands,
            compared,
            ..
        } = self.counters;
        let (phase, detail) = match self.lag {
            None => ("loading", format!("{} keys loaded", grouped(loaded))),
            _ if !self.is_verified => ("verifying", format!("{} keys verified", grouped(compared))),
            _ if self.moving_slots > 0 => (
                "verifying",
                format!(
                    "{} to copy again",
                    plural(self.moving_slots, "moved slot", "moved slots")
                ),
            ),
            _ if follower.is_requested() => ("cut-over", pending),
            _ => ("ready", "ready for the cut-over".to_owned()),
        };
        let status = FollowStatus {
            phase,
            detail: obstacle.unwrap_or(detail),
            lag: self.lag,
            loaded,
            verified: compared,
            commands,
        };
        follower.io.emit(ImportEvent::Following(status).into());
    }

    /// Reports that the verification is complete. `errors` lists the data that cannot be copied.
    pub(super) fn report_ready(&self, follower: &Follower, errors: Option<String>) {
        if let Some(errors) = errors {
            follower.io.warn(errors);
        }
        let Counters {
            compared, differed, ..
        } = self.counters;
        if differed > 0 {
            let keys = plural(differed, "key", "keys");
            let text = format!("Copied {keys} that differed from the source");
            follower.io.warn(text);
        }
        let ready = ImportEvent::Ready {
            verified: compared,
            is_requested: follower.is_requested(),
        };
        follower.io.emit(ready.into());
    }

    /// Returns the closing message. `late` is the number of client writes after the cut-over, and
    /// `is_paused` is whether the import has paused the source.
    pub(super) fn conclude(
        &self,
        errors: Option<String>,
        late: u64,
        is_paused: bool,
    ) -> Result<String, String> {
        let mut failures = Vec::from_iter(errors);
        if late > 0 {
            failures.push(format!(
                "The cluster lacks {} that reached the source after the cut-over. Find the client \
                 that still writes to the source",
                plural(late, "write", "writes")
            ));
        }
        let mut lines = Vec::from_iter(is_paused.then(|| SOURCE_IS_PAUSED.to_owned()));
        if !failures.is_empty() {
            return Err([failures, lines].concat().join("\n"));
        }
        lines.push(match self.counters.messages {
            0 => format!("The import is complete. {SCRIPTS_NOT_COPIED}"),
            messages => format!(
                "The import is complete. It did not forward {}. {SCRIPTS_NOT_COPIED}",
                plural(messages, "Pub/Sub message", "Pub/Sub messages")
            ),
        });
        Ok(lines.join("\n"))
    }
}
