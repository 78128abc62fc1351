//! Steps of the disk that follow each other: each is asked for when the one before it is done, and the first that fails
//! ends the chain.
//!
//! Everything that changes which files there are goes this way, one chain after the other, so that the directory makes
//! sense after any step.

use std::collections::VecDeque;

use super::LogPurpose;
use super::rewrite::Phase;
use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::Outbox;
use crate::data_plane::persistence::files::{DiskPurpose, DiskResult};
use crate::disk::{DiskDone, DiskOperation, FileKey, Lane};

/// One operation, and what is logged of it.
#[derive(Debug)]
pub(super) struct Step {
    operation: DiskOperation,
    /// Logged with the error if it fails.
    failure: String,
    /// Logged when it is done.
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

/// What goes on when a chain has ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Then {
    /// The rewrite of the log.
    Rewrite(Phase),
    /// Nothing: the manifest does not know of history any more.
    Tidied,
    /// The start, with a log of before Redis 7 that is in the directory now.
    Moved,
    /// The start, with this file open for writing.
    Opened(FileKey),
}

/// Chains that are under way or wait for their turn.
#[derive(Debug, Default)]
pub(super) struct Chain {
    /// Answers of another number are of a chain that was given up.
    number: u64,
    waiting: VecDeque<(VecDeque<Step>, Then)>,
    /// The step that is under way.
    current: Option<Step>,
    /// The length of the file that was asked for last.
    len: u64,
}

impl Chain {
    /// The length of the file that the last chain opened, or asked for.
    pub(super) const fn file_len(&self) -> u64 {
        self.len
    }

    /// Carries out steps, behind those of other chains.
    pub(super) fn run(&mut self, steps: Vec<Step>, then: Then, outbox: &mut Outbox) {
        self.waiting.push_back((steps.into(), then));
        self.go_on(outbox);
    }

    /// Gives up all chains. The step that is under way is still carried out.
    pub(super) fn give_up(&mut self) {
        self.number += 1;
        self.waiting.clear();
        self.current = None;
    }

    /// Asks for the next step, unless one is under way.
    pub(super) fn go_on(&mut self, outbox: &mut Outbox) {
        if self.current.is_none()
            && let Some((steps, _)) = self.waiting.front_mut()
            && let Some(step) = steps.pop_front()
        {
            let purpose = DiskPurpose::Log(LogPurpose::Step(self.number));
            outbox.ask_disk(Lane::Log, step.operation.clone(), purpose);
            self.current = Some(step);
        }
    }

    /// The disk answered a step of the chain of this number. If that was the end of it: what goes on now, and whether all
    /// was done.
    pub(super) fn answered(
        &mut self,
        number: u64,
        result: DiskResult,
        outbox: &mut Outbox,
    ) -> Option<(Then, bool)> {
        if self.number != number {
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
                    outbox.ask_disk(Lane::Log, close, DiskPurpose::Cleanup);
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
