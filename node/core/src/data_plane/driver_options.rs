//! Completes a `CONFIG SET` that has waited for the driver.

use std::collections::BTreeMap;

use shoal_config::{SetError, Update};
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::Now;

use super::DataPlane;
use super::base::NotApplied;
use super::commands::config::answer_set;
use crate::messages::Ticket;

/// `CONFIG SET` changes that the driver has not applied yet, by the ticket of the blocked client.
pub(crate) type PendingChanges = BTreeMap<Ticket, Vec<Update>>;

impl DataPlane {
    /// Reports the result of [`DataEvent::OptionsChanged`](super::DataEvent::OptionsChanged). After
    /// an error, the driver must have left its own state unchanged; the options are reverted.
    pub fn options_applied(&mut self, now: Now, ticket: Ticket, result: Result<(), NotApplied>) {
        self.run_call(now, |plane| {
            let changes = plane.pending_options.remove(&ticket).unwrap_or_default();
            let mut reply = Vec::new();
            let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
            match result {
                Ok(()) => writer.ok(),
                Err(NotApplied { option, reason }) => {
                    plane.config.revert(changes.clone());
                    plane.options_changed(&changes);
                    let refused = SetError::Refused {
                        argument: option.to_owned(),
                        reason,
                    };
                    writer.error(&refused.to_string());
                }
            }
            answer_set(ticket, reply, &changes, &plane.settings, &mut plane.outbox);
        });
    }
}
