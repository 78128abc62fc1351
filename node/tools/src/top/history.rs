//! The latest cluster events, in chronological order.

use shoal_observer::{Event, Inferred, Kind};

const EVENTS_MAX: usize = 15;
/// The time in milliseconds without events after which the next event begins a new incident.
const INCIDENT_GAP: u64 = 60_000;

#[derive(Default)]
pub(super) struct History(Vec<Entry>);

pub(super) struct Entry {
    pub(super) event: Event,
    /// The bounds of the event's time, if the observer did not see all of it.
    pub(super) inferred: Option<Inferred>,
}

impl History {
    /// Adds an event. Events arrive out of order, because each node reports its own past events.
    pub(super) fn insert(&mut self, event: Event, inferred: Option<Inferred>) {
        let index = self.0.partition_point(|other| other.event.at <= event.at);
        self.0.insert(index, Entry { event, inferred });
        // Keep more events than are shown, to know when their incident began.
        if self.0.len() > 20 * EVENTS_MAX {
            self.0.remove(0);
        }
    }

    /// Returns at most `count` of the latest events, each with the milliseconds since the start of
    /// its incident. An incident ends when the cluster is healthy again, or after a pause.
    pub(super) fn latest(&self, count: usize) -> impl Iterator<Item = (u64, &Entry)> {
        let (mut began, mut previous) = (0, None::<&Event>);
        let events = self.0.iter().map(move |entry| {
            let event = &entry.event;
            let is_over = |it: &Event| it.kind == Kind::Well || event.at - it.at > INCIDENT_GAP;
            if previous.replace(event).is_none_or(is_over) {
                began = event.at;
            }
            (event.at - began, entry)
        });
        events.skip(self.0.len().saturating_sub(count.min(EVENTS_MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_sorted_and_timed_from_the_start_of_their_incident() {
        let mut history = History::default();
        for at in [200_500, 3_000, 200_000, 1_000] {
            history.insert(Event::new(at, Kind::Failed, ["1"], ""), None);
        }
        let times = history.latest(3).map(|(after, it)| (it.event.at, after));
        assert_eq!(
            Vec::from_iter(times),
            [(3_000, 2_000), (200_000, 0), (200_500, 500)]
        );
    }
}
