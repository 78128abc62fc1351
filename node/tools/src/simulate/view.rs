//! The `--view` output: an HTML page that replays the run.

use std::io;
use std::path::Path;

use shoal_observer::{Finding, Findings, Level, Message};
use shoal_simworld::{Report, Scenario};

use super::output::Output;
use crate::dashboard::page::{self, json};

pub(super) struct View {
    file: Output,
    /// The separator to write before the next message.
    comma: &'static str,
}

impl View {
    pub(super) fn create(path: &Path, scenario: &Scenario) -> io::Result<Self> {
        let mut file = Output::create(path)?;
        let (before, _) = page::around_recording();
        let scenario = json(&scenario.to_string());
        file.write(format_args!(
            "{before}{{\"scenario\":{scenario},\"messages\":["
        ));
        Ok(Self { file, comma: "\n" })
    }

    pub(super) fn add(&mut self, message: &Message) {
        self.file.write(self.comma);
        self.file.write(json(message));
        self.comma = ",\n";
    }

    /// Appends an error finding if the run failed, and completes the page.
    pub(super) fn finish(mut self, report: &Report) -> io::Result<()> {
        if let Err(stuck) = &report.outcome.result {
            let finding = Finding {
                level: Level::Error,
                title: format!("Simulation failed: {stuck}"),
                advice: "Run with the same arguments to reproduce the failure. Add --shrink to \
                     minimize the scenario."
                    .to_owned(),
                nodes: Vec::new(),
            };
            let at = u64::try_from(report.outcome.elapsed.as_millis()).unwrap_or(u64::MAX);
            let findings = vec![finding];
            self.add(&Message::Findings(Findings { at, findings }));
        }
        let (_, after) = page::around_recording();
        self.file.write(format_args!("\n]}}{after}"));
        self.file.finish()
    }
}
