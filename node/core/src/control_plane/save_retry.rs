//! `cluster-config-save-behavior best-effort`: retries failed saves of nodes.conf instead of exiting.
//!
//! The [`Barrier`] never releases output whose save has failed. If no output waits for the save, the
//! node works as usual. Otherwise the node is *suspended* until a save succeeds. Its peers then
//! treat it as failed and may replace it, so it must stop serving keys.

use core::time::Duration;
use std::sync::Arc;

use shoal_resp::{ReplyWriter, Version};
use shoal_slots::Instant;

use super::barrier::Barrier;
use super::event::Generation;
use crate::messages::{ToControl, ToData};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The number of withheld packets and messages at which a suspended node exits after all.
const WITHHELD_MAX: usize = 100_000;

/// The state of a node whose last save of nodes.conf has failed.
#[derive(Debug, Default)]
pub(super) struct SaveRetry {
    due: Option<Instant>,
    /// The I/O error that has suspended the node.
    suspended_by: Option<String>,
}

impl SaveRetry {
    pub(super) const fn is_suspended(&self) -> bool {
        self.suspended_by.is_some()
    }

    /// Returns the time of the next retry.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Requests another save if one is due.
    pub(super) fn handle_timeout(&mut self, now: Instant, barrier: &mut Barrier) {
        if self.due.take_if(|due| *due <= now).is_some() {
            barrier.request_save(false);
        }
    }

    /// Returns whether the node can keep running after a failed save.
    pub(super) fn can_continue(barrier: &Barrier) -> bool {
        barrier.is_best_effort && barrier.queued() < WITHHELD_MAX
    }

    /// Schedules a retry after a failed save.
    pub(super) fn schedule(&mut self, now: Instant) {
        self.due = Some(now + RETRY_INTERVAL);
    }

    /// Handles the failure of a save of changed cluster state. Returns `true` if this suspends the
    /// node.
    pub(super) fn handle_failure(
        &mut self,
        generation: Generation,
        reason: &str,
        barrier: &mut Barrier,
    ) -> bool {
        if !self.is_suspended() && !barrier.is_running_save_urgent() {
            // No output waits for this save, so finishing it releases nothing.
            barrier.saved(generation);
            return false;
        }
        barrier.abandon_save();
        let is_new = self.suspended_by.replace(reason.to_owned()).is_none();
        if is_new && let Some(view) = barrier.released_view() {
            barrier.overtake(ToData::View(Arc::new(view.to_down())));
        }
        is_new
    }

    /// Handles a successful save. Returns `true` if the node was suspended.
    pub(super) fn handle_success(&mut self) -> bool {
        core::mem::take(self).suspended_by.is_some()
    }

    /// Refuses or drops a message from the data plane whose output would pile up while the node is
    /// suspended. Returns `false` if the caller must handle the message.
    pub(super) fn intercept(&self, message: &ToControl, barrier: &mut Barrier) -> bool {
        let Some(reason) = &self.suspended_by else {
            return false;
        };
        let ticket = match message {
            ToControl::Publish { .. } => return true,
            // The options' effect on routing is invisible while the node refuses keys.
            ToControl::ConfirmOptions { ticket, reply } => {
                let (ticket, reply) = (*ticket, reply.clone());
                barrier.overtake(ToData::AdminReply { ticket, reply });
                return true;
            }
            ToControl::Cluster(call) => call.ticket,
            #[expect(deprecated, reason = "kept for compatibility")]
            ToControl::Admin(request) => request.ticket,
            ToControl::Voters { ticket, .. }
            | ToControl::SentinelFailover { ticket, .. }
            | ToControl::DetachFromPrimary(ticket) => *ticket,
            _ => return false,
        };
        let mut reply = Vec::new();
        let text =
            format!("CLUSTERDOWN This node is suspended until it can save nodes.conf: {reason}");
        ReplyWriter::new(&mut reply, Version::Resp2).error(&text);
        barrier.overtake(ToData::AdminReply { ticket, reply });
        true
    }
}
