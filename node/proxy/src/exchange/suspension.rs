//! Interrupts a pipeline for a command that must be split, because its database has become sharded.

use super::Exchange;
use super::job::{Job, Mode, Traits};

impl Exchange {
    /// Makes the pipeline's first open part a job of its own, which the session must plan.
    #[cold]
    pub(super) fn suspend_pipeline(&mut self) {
        let part = &self.job.parts[self.job.head];
        let job = Job {
            mode: Mode::Merged,
            original: self.job.requests[part.request.clone()].to_vec(),
            caching: part.traits & (Traits::CACHING_YES | Traits::CACHING_NO),
            ..Job::default()
        };
        self.suspended = Some(Box::new(core::mem::replace(&mut self.job, job)));
    }

    /// Continues a suspended pipeline behind the command whose reply has just been written.
    pub(super) fn resume_pipeline(&mut self) {
        if let Some(pipeline) = self.suspended.take() {
            self.job = *pipeline;
            self.complete(self.job.head, &[]);
        }
    }
}
