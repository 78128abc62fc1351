//! Drives the import of `shoal-archive`, and answers its questions.

use std::io::{BufRead, IsTerminal, stdin};
use std::path::PathBuf;
use std::rc::Rc;

use clap::ValueEnum;
use shoal_archive::import::{ImportConfig, ImportEvent, Input, SENTINEL_ADVICE};
use shoal_archive::{Event, Task};
use tokio::task::yield_now;

use super::Databases;
use super::report::Report;
use super::source::{Seed, Source};
use super::state_files::StateFiles;
use super::target::Target;
use crate::archive::Driver;
use crate::console::Console;
use crate::remote::sentinels::Sentinels;
use crate::terminal::print;

pub(super) struct Runner {
    driver: Driver,
    sentinels: Option<Box<Sentinels>>,
    report: Report,
    /// Whether the plan keeps existing keys, even if they differ from the source.
    pub(super) keeps_existing: bool,
}

impl Runner {
    /// Checks that `source` can be copied to `target`, and reads the state file. Changes nothing.
    /// A live source needs its `seed`.
    pub(super) async fn prepare(
        mut config: ImportConfig,
        state: PathBuf,
        source: Source,
        seed: Option<Seed>,
        target: Target,
        console: &Console,
    ) -> Result<Self, String> {
        let source_access = source.servers().map(|(_, access)| access.clone());
        let (input, sentinels) = match (source.into_files(), seed) {
            (Some(files), _) => (Input::Files(files), None),
            (None, Some(Seed::Node(address))) => (Input::Node(address.into()), None),
            (None, Some(Seed::Sentinels(sentinels))) => (Input::Sentinels, Some(sentinels)),
            (None, None) => return Err("The source has no address".into()),
        };
        let random = getrandom::u64().map_err(|error| error.to_string())?;
        config.adopt_target(target.writer());
        let task = Task::import(config, input, Rc::new(StateFiles(state)), random);
        let mut runner = Self {
            driver: Driver::new(task, target.access().clone()),
            sentinels,
            report: Report::new(console),
            keeps_existing: false,
        };
        drop(target);
        runner.driver.source_access = source_access.unwrap_or_default();
        runner.run(|_| {}).await.map(|()| runner)
    }

    /// Runs the task until its plan or its end, and calls `show` after each event.
    pub(super) async fn run(&mut self, mut show: impl FnMut(&Report)) -> Result<(), String> {
        while let Some(event) = self
            .driver
            .next()
            .await
            .map_err(|error| error.to_string())?
        {
            match (event, &mut self.sentinels) {
                (Event::Import(ImportEvent::Planned { keeps_existing }), _) => {
                    self.keeps_existing = keeps_existing;
                    break;
                }
                (Event::Import(ImportEvent::ModeNeeded(question)), _) => {
                    self.driver
                        .task
                        .choose_database_mode(ask(&question)?.into());
                }
                (Event::Import(ImportEvent::PrimaryNeeded), Some(sentinels)) => {
                    let primary = sentinels.confirmed_primary().await;
                    let primary = primary.map_err(|why| format!("{why}. {SENTINEL_ADVICE}"))?;
                    self.driver.task.relocate(primary.into());
                }
                (event @ Event::Import(ImportEvent::Advanced(_)), _) => {
                    self.report.handle(event);
                    yield_now().await;
                }
                (event, _) => self.report.handle(event),
            }
            show(&self.report);
        }
        Ok(())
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
