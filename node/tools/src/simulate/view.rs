//! The view: a page that plays the run in a browser.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use shoal_observer::{Finding, Findings, Level, Message};
use shoal_sim::{Report, Scenario};

use crate::dashboard::page;

/// A page that is being written.
pub(super) struct View {
    file: BufWriter<File>,
    /// What separates the next message from what stands before it.
    comma: &'static str,
    /// The first error. Nothing is written after it.
    error: Option<io::Error>,
}

impl View {
    pub(super) fn create(path: &Path, scenario: &Scenario) -> io::Result<Self> {
        let mut file = BufWriter::new(File::create(path)?);
        let (before, _) = page::around_recording();
        let scenario = json(&scenario.to_string())?;
        write!(file, "{before}{{\"scenario\":{scenario},\"messages\":[")?;
        Ok(Self {
            file,
            comma: "\n",
            error: None,
        })
    }

    pub(super) fn add(&mut self, message: &Message) {
        if self.error.is_none() {
            let line = json(message);
            let written = line.and_then(|line| write!(self.file, "{}{line}", self.comma));
            self.error = written.err();
            self.comma = ",\n";
        }
    }

    /// The last thing to see is whether it went well.
    pub(super) fn finish(mut self, report: &Report) -> io::Result<()> {
        if let Err(stuck) = &report.outcome.result {
            let finding = Finding {
                level: Level::Error,
                title: format!("The run did not end well: {stuck}"),
                advice:
                    "The same arguments show it again; --shrink looks for the least that it takes."
                        .to_owned(),
                nodes: Vec::new(),
            };
            let at = u64::try_from(report.outcome.elapsed.as_millis()).unwrap_or(u64::MAX);
            let findings = vec![finding];
            self.add(&Message::Findings(Findings { at, findings }));
        }
        if let Some(error) = self.error {
            return Err(error);
        }
        let (_, after) = page::around_recording();
        write!(self.file, "\n]}}{after}")?;
        self.file.flush()
    }
}

/// JSON within a document: a `<` stands only in strings, and there it could end the element.
fn json(value: &impl serde::Serialize) -> io::Result<String> {
    Ok(serde_json::to_string(value)?.replace('<', "\\u003c"))
}
