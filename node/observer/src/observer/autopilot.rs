//! Publishes the state of the autopilot and of the topology lock, and their changes as events.

use crate::message::autopilot::Autopilot;
use crate::message::{Event, Kind, Message};

#[derive(Debug, Default)]
pub(super) struct AutopilotFeed {
    /// The content of the last [`Message::Autopilot`].
    last: Option<Autopilot>,
    /// Whether the fields of a node have changed since [`Self::take_changed`].
    pub(super) is_stale: bool,
}

impl AutopilotFeed {
    /// Returns the new state and its events, if `current` differs from the last message. The first
    /// state has no events, because it may have begun long before.
    pub(super) fn take_changed(&mut self, at: u64, current: Option<Autopilot>) -> Vec<Message> {
        self.is_stale = false;
        let Some(mut current) = current else {
            return Vec::new();
        };
        current.at = self.last.as_ref().map_or(at, |last| last.at);
        if self.last.as_ref() == Some(&current) {
            return Vec::new();
        }
        current.at = at;
        let mut messages = vec![Message::Autopilot(current.clone())];
        if let Some(last) = &self.last {
            if last.activity() != current.activity() {
                let event = Event::new(at, Kind::Autopilot, &current.leader, current.activity());
                messages.push(Message::Event(event));
            }
            let holder = current.other_lock_holder();
            if last.other_lock_holder() != holder {
                let event = Event::new(at, Kind::Lock, None::<&str>, holder.unwrap_or_default());
                messages.push(Message::Event(event));
            }
        }
        self.last = Some(current);
        messages
    }

    pub(super) const fn has_begun(&self) -> bool {
        self.last.is_some()
    }

    /// Returns the last message, if there was one.
    pub(super) fn message(&self) -> Option<Message> {
        self.last.clone().map(Message::Autopilot)
    }
}
