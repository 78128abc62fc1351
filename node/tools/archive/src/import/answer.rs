//! What the driver tells an import.

use core::fmt;
use std::rc::Rc;

use shoal_slots::Address;

use super::config::Input;
use super::database_mode::DatabaseMode;
use super::event::ImportEvent;
use super::storage::Storage;
use crate::io::{Io, suspend};

/// The argument of [`Task::answer`](crate::Task::answer).
#[derive(Debug)]
#[non_exhaustive]
pub enum Answer {
    /// Answers [`ImportEvent::SourceNeeded`], and may precede it.
    Source(Start),
    /// Answers [`ImportEvent::ModeNeeded`].
    Mode(DatabaseMode),
    /// Answers [`ImportEvent::PrimaryNeeded`], or gives the reason why that is not possible.
    Primary(Result<Address, String>),
    /// Answers [`ImportEvent::NewestPrimaryNeeded`].
    NewestPrimary {
        /// The primary, if any Sentinel has ever named one.
        primary: Option<Address>,
        /// An error message, unless a majority of the Sentinels has replied.
        missing_majority: Option<String>,
    },
    /// Requests the cut-over of an import that follows its source.
    CutOver,
}

/// The source of an import, and what earlier runs have left behind.
#[non_exhaustive]
pub struct Start {
    /// The source.
    pub input: Input,
    /// The files from which the import resumes.
    pub storage: Rc<dyn Storage>,
    /// A line that names the source and the target. A list of copied keys applies only to its name.
    pub name: String,
    /// The warning about an earlier cut-over to the target, if there was one.
    pub earlier_cut_over: Option<String>,
}

impl Start {
    /// Returns a start without a name or an earlier cut-over.
    pub fn new(input: Input, storage: Rc<dyn Storage>) -> Self {
        Self {
            input,
            storage,
            name: String::new(),
            earlier_cut_over: None,
        }
    }
}

impl fmt::Debug for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Start").finish_non_exhaustive()
    }
}

/// The answers that the task has not taken yet.
#[derive(Default)]
pub(crate) struct Answers {
    pub(super) start: Option<Start>,
    pub(super) database_mode: Option<DatabaseMode>,
    pub(super) primary: Option<Result<Address, String>>,
    pub(super) newest_primary: Option<(Option<Address>, Option<String>)>,
    pub(super) wants_cut_over: bool,
}

impl Answers {
    pub(crate) fn insert(&mut self, answer: Answer) {
        match answer {
            Answer::Source(start) => self.start = Some(start),
            Answer::Mode(mode) => self.database_mode = Some(mode),
            Answer::Primary(primary) => self.primary = Some(primary),
            Answer::NewestPrimary {
                primary,
                missing_majority,
            } => self.newest_primary = Some((primary, missing_majority)),
            Answer::CutOver => self.wants_cut_over = true,
        }
    }
}

/// Reports `question`, and waits until `take` finds its answer.
pub(super) async fn ask<T>(
    io: &Io,
    question: ImportEvent,
    take: impl Fn(&mut Answers) -> Option<T>,
) -> T {
    io.emit(question.into());
    loop {
        let answer = take(&mut io.mailbox().answers);
        match answer {
            Some(answer) => return answer,
            None => suspend().await,
        }
    }
}

/// Returns the primary that a majority of the source's Sentinels confirms.
pub(super) async fn confirmed_primary(io: &Io) -> Result<Address, String> {
    // A canceled session may have left the answer to its own question.
    io.mailbox().answers.primary = None;
    ask(io, ImportEvent::PrimaryNeeded, |answers| {
        answers.primary.take()
    })
    .await
}

/// Returns the fields of [`Answer::NewestPrimary`].
pub(super) async fn newest_primary(io: &Io) -> (Option<Address>, Option<String>) {
    io.mailbox().answers.newest_primary = None;
    let question = ImportEvent::NewestPrimaryNeeded;
    ask(io, question, |answers| answers.newest_primary.take()).await
}
