//! Saves of nodes.conf that hang, or that fail with `cluster-config-save-behavior best-effort`.
//!
//! The [`Barrier`] never releases output whose save is incomplete. If no output waits for the save,
//! the node works as usual. Otherwise the node is *suspended* until a save succeeds: at once after a
//! failure, or when the save has taken `cluster-node-timeout`. Its peers then treat it as failed and
//! may replace it, so it must stop serving keys.

use core::time::Duration;
use std::sync::Arc;

use shoal_resp::{ReplyWriter, Version};
use shoal_slots::Instant;

use super::barrier::Barrier;
use super::event::Generation;
use crate::messages::{ToControl, ToData};

/// The log message of a suspension.
pub(super) const SUSPENDED: &str = "This node is suspended until it can save nodes.conf. It sends \
    nothing on the cluster bus, and replies CLUSTERDOWN. Repair the disk";
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The number of withheld packets and messages at which a failed save is fatal after all.
const WITHHELD_MAX: usize = 100_000;

/// Retries failed saves of nodes.conf, and decides whether the node is suspended.
#[derive(Debug, Default)]
pub(super) struct SaveRetry {
    due: Option<Instant>,
    /// The time at which the node is suspended unless a save completes.
    overdue_at: Option<Instant>,
    /// The I/O error or the timeout that has suspended the node.
    suspended_by: Option<String>,
}

impl SaveRetry {
    pub(super) const fn is_suspended(&self) -> bool {
        self.suspended_by.is_some()
    }

    /// Returns the time at which to call [`Self::handle_timeout`].
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.due.into_iter().chain(self.overdue_at).min()
    }

    /// Starts the time limit for a save that output waits for.
    pub(super) fn watch(&mut self, now: Instant, timeout: Duration, barrier: &Barrier) {
        let is_waiting = barrier.is_withholding() && !self.is_suspended();
        self.overdue_at = is_waiting.then(|| self.overdue_at.unwrap_or(now + timeout));
    }

    /// Gives the current save its full time limit again, because the whole process has been frozen.
    pub(super) const fn restart_watch(&mut self) {
        self.overdue_at = None;
    }

    /// Requests another save if one is due. Returns `true` if an overdue save suspends the node.
    pub(super) fn handle_timeout(&mut self, now: Instant, barrier: &mut Barrier) -> bool {
        if self.due.take_if(|due| *due <= now).is_some() {
            barrier.request_save(false);
        }
        self.overdue_at.take_if(|at| *at <= now).is_some()
            && self.suspend("the save takes longer than cluster-node-timeout", barrier)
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
        self.suspend(reason, barrier)
    }

    /// Returns `false` if the node was already suspended.
    fn suspend(&mut self, reason: &str, barrier: &mut Barrier) -> bool {
        let is_new = self.suspended_by.replace(reason.to_owned()).is_none();
        if is_new && let Some(view) = barrier.released_view() {
            barrier.overtake(ToData::View(Arc::new(view.to_down())));
        }
        is_new
    }

    /// Handles a save that has succeeded, or that only `CLUSTER SAVECONFIG` needed. Returns `true`
    /// if this ends a suspension.
    pub(super) fn finish_save(&mut self, generation: Generation, barrier: &mut Barrier) -> bool {
        if self.is_suspended() {
            if barrier.awaits_save_after(generation) {
                // The output of this save alone could let a replaced primary accept writes again.
                barrier.abandon_save();
                return false;
            }
            barrier.mark_outdated_views_down();
        }
        barrier.saved(generation);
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
