//! Runs chains of disk operations. Each step starts after the previous one has succeeded, and the
//! first failure ends the chain.
//!
//! All changes to the set of AOF files use chains, one chain at a time, so that the directory is
//! consistent after any step.

use std::collections::VecDeque;

use super::rewrite::Phase;
use crate::data_plane::base::{AofPurpose, DiskPurpose, DiskResult, LogLevel, Outbox};
use crate::disk::{DiskDone, DiskOperation, FileKey, Lane};

/// One disk operation in a sequence, with the log messages for its failure and its success.
#[derive(Debug)]
pub(super) struct Step {
    operation: DiskOperation,
    /// The message to log, followed by the I/O error, if the operation fails.
    failure: String,
    /// The message to log if the operation succeeds.
    success: Option<String>,
}

impl Step {
    pub(super) fn new(operation: DiskOperation, failure: impl Into<String>) -> Self {
        Self {
            operation,
            failure: failure.into(),
            success: None,
        }
    }

    pub(super) fn then_log(mut self, success: String) -> Self {
        self.success = Some(success);
        self
    }
}

/// The action to take when a sequence of disk operations has finished or failed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Continuation {
    /// Continues the AOF rewrite. The value is the phase that queued the operations.
    Rewrite(Phase),
    /// No further action. Used for the operations that delete obsolete AOF files.
    HistoryRemoved,
    /// Continues loading the AOF. Used for the operations that move a legacy AOF (a single file,
    /// from before Redis 7.0) into the AOF directory.
    Moved,
    /// Continues startup with this file open for appending.
    Opened(FileKey),
}

/// Runs sequences ("chains") of AOF file operations, one operation at a time and one chain after
/// another.
#[derive(Debug, Default)]
pub(super) struct Chain {
    /// Incremented by `cancel`. Each disk operation carries the current value, so that the late
    /// result of a canceled operation can be recognized and ignored.
    generation: u64,
    waiting: VecDeque<(VecDeque<Step>, Continuation)>,
    /// The step in progress.
    current: Option<Step>,
    len: u64,
}

impl Chain {
    /// Returns the file length in bytes that the last open or length operation reported.
    pub(super) const fn file_len(&self) -> u64 {
        self.len
    }

    /// Queues `steps` to run in order, after all steps that were queued earlier. `then` is the
    /// action to take when they have finished or one has failed.
    pub(super) fn run(&mut self, steps: Vec<Step>, then: Continuation, outbox: &mut Outbox) {
        self.waiting.push_back((steps.into(), then));
        self.start_next_step(outbox);
    }

    /// Drops all queued disk operations. The one in progress still completes, but its result is
    /// ignored.
    pub(super) fn cancel(&mut self) {
        self.generation += 1;
        self.waiting.clear();
        self.current = None;
    }

    /// Starts the next step, unless one is in progress.
    pub(super) fn start_next_step(&mut self, outbox: &mut Outbox) {
        if self.current.is_none()
            && let Some((steps, _)) = self.waiting.front_mut()
            && let Some(step) = steps.pop_front()
        {
            let purpose = DiskPurpose::Aof(AofPurpose::Step(self.generation));
            outbox.submit_disk_op(Lane::Log, step.operation.clone(), purpose);
            self.current = Some(step);
        }
    }

    /// Handles the result of one disk operation in a sequence. A result with an outdated
    /// `generation` belongs to a canceled sequence, and is ignored.
    ///
    /// A sequence ends with its last operation or its first failure. Until then, returns `None`. At
    /// the end, returns the next action and whether the sequence succeeded.
    pub(super) fn handle_result(
        &mut self,
        generation: u64,
        result: DiskResult,
        outbox: &mut Outbox,
    ) -> Option<(Continuation, bool)> {
        if self.generation != generation {
            return None;
        }
        let step = self.current.take()?;
        let succeeded = result.is_ok();
        match result {
            Ok(done) => {
                if let Some(text) = step.success {
                    outbox.log(LogLevel::Notice, text);
                }
                if let DiskDone::Length { len } | DiskDone::Opened { len } = done {
                    self.len = len;
                }
            }
            Err(error) => {
                outbox.log(LogLevel::Warning, format!("{}: {error}", step.failure));
                if let DiskOperation::Write { file, .. } | DiskOperation::Sync { file } =
                    step.operation
                {
                    let close = DiskOperation::Close { file };
                    outbox.submit_disk_op(Lane::Log, close, DiskPurpose::Cleanup);
                }
            }
        }
        let (steps, _) = self.waiting.front()?;
        if succeeded && !steps.is_empty() {
            return None;
        }
        let (_, then) = self.waiting.pop_front()?;
        Some((then, succeeded))
    }
}
