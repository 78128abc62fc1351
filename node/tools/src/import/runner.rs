//! Drives the import of `shoal-archive`, and answers its questions.

use std::io::{BufRead, IsTerminal, stdin};
use std::rc::Rc;

use clap::ValueEnum;
use shoal_archive::import::{Answer, ImportConfig, ImportEvent, Start};
use shoal_archive::{Event, Task};
use shoal_slots::NodeId;
use tokio::task::yield_now;

use super::Databases;
use super::report::Report;
use super::source::Source;
use super::state_files::StateFiles;
use crate::archive::Driver;
use crate::console::Console;
use crate::remote::Access;
use crate::remote::sentinels::Sentinels;
use crate::terminal::print;

pub(super) struct Runner<'a> {
    driver: Driver,
    report: Report<'a>,
    /// The IDs of the target's nodes.
    pub(super) target_ids: Vec<NodeId>,
    pub(super) sentinels: Option<Sentinels>,
    /// The event that is being handled, which a canceled call of [`Self::next`] leaves behind.
    unhandled: Option<Event>,
    /// The closing message, once the task has succeeded.
    pub(super) conclusion: String,
}

/// The fields of [`ImportEvent::Planned`].
#[derive(Default)]
pub(super) struct Plan {
    pub(super) keeps_existing: bool,
    pub(super) flushed: Option<String>,
}

impl<'a> Runner<'a> {
    /// Starts an import, and runs it until it has opened the target.
    pub(super) async fn open(
        config: ImportConfig,
        access: Access,
        console: &'a Console,
    ) -> Result<Self, String> {
        let random = getrandom::u64().map_err(|error| error.to_string())?;
        let mut runner = Self {
            driver: Driver::new(Task::import(config, random), access),
            report: Report::new(console),
            target_ids: Vec::new(),
            sentinels: None,
            unhandled: None,
            conclusion: String::new(),
        };
        while let Some(event) = runner.next().await? {
            if let Event::Import(ImportEvent::SourceNeeded { target_ids }) = event {
                runner.target_ids = target_ids;
                break;
            }
        }
        Ok(runner)
    }

    /// Checks that `source` can be copied, and reads the `state`. Changes nothing, and completes an
    /// import that only checks. `name` and `earlier_cut_over` are the fields of [`Start`].
    pub(super) async fn plan(
        &mut self,
        source: Source,
        state: StateFiles,
        name: String,
        earlier_cut_over: Option<String>,
    ) -> Result<Plan, String> {
        let mut start = Start::new(source.input, Rc::new(state));
        start.name = name;
        start.earlier_cut_over = earlier_cut_over;
        self.driver.source_access = source.access;
        self.sentinels = source.sentinels;
        self.driver.task.answer(Answer::Source(start));
        while let Some(event) = self.next().await? {
            if let Event::Import(ImportEvent::Planned {
                keeps_existing,
                flushed,
            }) = event
            {
                return Ok(Plan {
                    keeps_existing,
                    flushed,
                });
            }
        }
        Ok(Plan::default())
    }

    /// Runs the task to its end, and calls `show` after each event.
    pub(super) async fn run(&mut self, mut show: impl FnMut(&Report<'_>)) -> Result<(), String> {
        while self.next().await?.is_some() {
            show(&self.report);
        }
        Ok(())
    }

    pub(super) fn request_cut_over(&mut self) {
        self.driver.task.answer(Answer::CutOver);
    }

    /// Makes a following import end, without waiting for the source's Sentinels.
    pub(super) fn stop(&mut self) {
        self.driver.task.stop();
        self.unhandled = None;
    }

    /// Runs the task until its next event, which it answers or shows. Returns `None` at the end.
    /// This method is cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<Event>, String> {
        if self.unhandled.is_none() {
            self.unhandled = self
                .driver
                .next()
                .await
                .map_err(|error| error.to_string())?;
        }
        let answer = match (&self.unhandled, &mut self.sentinels) {
            (Some(Event::Import(ImportEvent::ModeNeeded(question))), _) => {
                Some(Answer::Mode(ask(question)?.into()))
            }
            (Some(Event::Import(ImportEvent::PrimaryNeeded)), Some(sentinels)) => Some(
                Answer::Primary(sentinels.confirmed_primary().await.map(Into::into)),
            ),
            (Some(Event::Import(ImportEvent::NewestPrimaryNeeded)), Some(sentinels)) => {
                Some(Answer::NewestPrimary {
                    primary: sentinels.newest_primary().await.map(Into::into),
                    missing_majority: sentinels.missing_majority(),
                })
            }
            (Some(Event::Import(ImportEvent::Advanced(_))), _) => {
                yield_now().await;
                None
            }
            _ => None,
        };
        let event = self.unhandled.take();
        match (answer, &event) {
            (Some(answer), _) => self.driver.task.answer(answer),
            (_, Some(Event::Import(ImportEvent::Concluded(text)))) => {
                self.conclusion = text.clone()
            }
            (_, Some(event)) => self.report.handle(event),
            (_, None) => {}
        }
        Ok(event)
    }
}

/// Prompts for the handling of databases other than 0.
fn ask(question: &str) -> Result<Databases, String> {
    if !stdin().is_terminal() {
        return Err(format!("{question}\nChoose a mode with --databases"));
    }
    loop {
        print(&format!("{question}\nEnter merge, prefix or skip:"));
        let mut line = String::new();
        let read = stdin().lock().read_line(&mut line);
        if read.map_err(|error| error.to_string())? == 0 {
            return Err("No mode was chosen, so nothing was copied".into());
        }
        if let Ok(chosen) = Databases::from_str(line.trim(), true) {
            return Ok(chosen);
        }
    }
}
