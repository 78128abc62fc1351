//! The dialog of a command that follows a plan: the plan, its confirmation, the progress and the
//! result, as text or as JSON.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{BufRead, IsTerminal, stdin, stdout};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::{Instant, interval_at};

use crate::terminal::{print, print_error, print_raw, run_with_exit_code};

/// The interval between progress lines if the output is not a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// The exit code of a command that has done its work, but could not verify the result.
const UNVERIFIED: u8 = 5;

/// The options of all commands that follow a plan.
#[derive(Clone, Debug, Args)]
pub(crate) struct ConsoleOptions {
    /// Execute the plan without asking.
    #[arg(short, long)]
    yes: bool,
    /// Show the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Print one JSON object per line instead of text.
    #[arg(long)]
    json: bool,
    #[arg(skip)]
    verification: Verification,
}

/// The option of the commands that verify their result. See [`Console::unverified`].
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct Verification {
    /// Exit with 0 instead of 5 if the work is done, but its result could not be verified.
    #[arg(long)]
    accept_unverified: bool,
}

/// One step of a plan.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct PlanStep {
    kind: &'static str,
    text: String,
    /// The nodes and slots that the step concerns, for `--json`.
    #[serde(flatten)]
    details: BTreeMap<&'static str, String>,
}

impl PlanStep {
    pub(crate) fn new(kind: &'static str, text: impl Display) -> Self {
        Self {
            kind,
            text: text.to_string(),
            details: BTreeMap::new(),
        }
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl Display) -> Self {
        self.details.insert(name, value.to_string());
        self
    }
}

pub(crate) struct Console {
    options: ConsoleOptions,
    /// The line that shows the progress on a terminal.
    status_line: ProgressBar,
    /// The progress that has not been printed yet, if there is no status line: its text, and its
    /// further JSON fields.
    pending: RefCell<Option<(String, Value)>>,
    steps_begun: Cell<usize>,
    is_unverified: Cell<bool>,
}

impl ConsoleOptions {
    /// Returns the options for a command that has no plan to confirm.
    pub(crate) const fn without_plan(json: bool) -> Self {
        Self {
            yes: true,
            dry_run: false,
            json,
            verification: Verification {
                accept_unverified: false,
            },
        }
    }

    /// Returns these options with the user's choice for an unverified result.
    pub(crate) fn verifying(&self, verification: Verification) -> Self {
        Self {
            verification,
            ..self.clone()
        }
    }

    /// Sets whether [`Console::confirm`] asks.
    pub(crate) const fn asking(mut self, asks: bool) -> Self {
        self.yes = !asks;
        self
    }

    /// Runs a command. It returns its closing message, or the reason why it has failed.
    pub(crate) fn run(
        &self,
        work: impl AsyncFnOnce(&Console) -> Result<String, String>,
    ) -> ExitCode {
        let target = match !self.json && stdout().is_terminal() {
            true => ProgressDrawTarget::stdout(),
            false => ProgressDrawTarget::hidden(),
        };
        let style = ProgressStyle::with_template("     {msg}");
        let style = style.unwrap_or_else(|_| ProgressStyle::default_spinner());
        let console = Console {
            options: self.clone(),
            status_line: ProgressBar::with_draw_target(None, target).with_style(style),
            pending: RefCell::default(),
            steps_begun: Cell::default(),
            is_unverified: Cell::default(),
        };
        let finished = async {
            let result = tokio::select! {
                result = work(&console) => result,
                () = console.print_progress() => unreachable!("the loop never ends"),
            };
            console.status_line.finish_and_clear();
            console.conclude(result)
        };
        run_with_exit_code(finished, ExitCode::FAILURE)
    }
}

impl Console {
    /// Shows a plan and asks whether to execute it. Returns `None` to proceed, and the closing message
    /// for a dry run.
    pub(crate) fn confirm(
        &self,
        steps: &[PlanStep],
        warnings: &[String],
    ) -> Result<Option<String>, String> {
        match self.announce(steps, warnings) {
            None => self.ask().map(|()| None),
            ending => Ok(ending),
        }
    }

    /// Shows a plan that needs no confirmation. Returns the closing message for a dry run.
    pub(crate) fn announce(&self, steps: &[PlanStep], warnings: &[String]) -> Option<String> {
        let numbered = steps.iter().zip(1..);
        let lines = numbered.map(|(step, number)| format!("\n{number:>3}. {}", step.text));
        let lines = lines.chain(warnings.iter().map(|it| format!("\nWarning: {it}")));
        let plan = json!({"event": "plan", "steps": steps, "warnings": warnings});
        self.emit(plan, &format!("Plan:{}", lines.collect::<String>()));
        (self.options.dry_run).then(|| "Dry run: nothing was changed".into())
    }

    fn ask(&self) -> Result<(), String> {
        let ConsoleOptions { yes, json, .. } = self.options;
        if yes {
            return Ok(());
        }
        if json || !stdin().is_terminal() {
            return Err("Nothing was changed. To execute this plan, add --yes".into());
        }
        let mut answer = String::new();
        let read = self.status_line.suspend(|| {
            print_raw("Proceed? [y/N] ");
            stdin().lock().read_line(&mut answer)
        });
        read.map_err(|error| format!("Cannot read the answer: {error}"))?;
        match answer.trim().to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err("Nothing was changed".into()),
        }
    }

    pub(crate) fn begin(&self, step: &PlanStep) {
        let number = self.steps_begun.get() + 1;
        self.steps_begun.set(number);
        self.begin_numbered(step, Some(number));
    }

    /// Announces a step with its number in the plan, or with `+` if the plan does not have it.
    pub(crate) fn begin_numbered(&self, step: &PlanStep, number: Option<usize>) {
        let mut event = json!(step);
        event["event"] = "step".into();
        event["number"] = number.into();
        let number = number.map_or("+".into(), |number| number.to_string());
        self.emit(event, &format!("[{number}] {} ...", step.text));
    }

    /// Replaces the description of the current step's progress.
    pub(crate) fn progress(&self, text: String) {
        self.progress_with(text, json!({}));
    }

    /// Like [`Self::progress`], with an object of further fields for `--json`.
    pub(crate) fn progress_with(&self, text: String, fields: Value) {
        match self.status_line.is_hidden() {
            true => drop(self.pending.replace(Some((text, fields)))),
            false => self.status_line.set_message(text),
        }
    }

    /// Prints the latest progress now, if it is waiting for its interval.
    pub(crate) fn flush_progress(&self) {
        if let Some((text, mut event)) = self.pending.take() {
            event["event"] = "progress".into();
            event["text"] = text.as_str().into();
            self.emit(event, &format!("     {text}"));
        }
    }

    /// Returns whether each progress report overwrites the last one on a terminal.
    pub(crate) fn has_status_line(&self) -> bool {
        !self.status_line.is_hidden()
    }

    pub(crate) const fn is_json(&self) -> bool {
        self.options.json
    }

    pub(crate) const fn is_dry_run(&self) -> bool {
        self.options.dry_run
    }

    pub(crate) fn warn(&self, text: &str) {
        let event = json!({"event": "warning", "text": text});
        self.emit(event, &format!("Warning: {text}"));
    }

    /// Reports that a part of the result could not be verified. If the command then succeeds, it
    /// exits with [`UNVERIFIED`], unless it has `--accept-unverified`.
    pub(crate) fn unverified(&self, reason: &str) {
        self.is_unverified.set(true);
        let event = json!({"event": "unverified", "text": reason});
        self.emit(event, &format!("Not verified: {reason}"));
    }

    /// Returns whether the result is unverified, and the user has not accepted that. The command
    /// must then delete nothing that the result replaces.
    pub(crate) fn lacks_verification(&self) -> bool {
        self.is_unverified.get() && !self.options.verification.accept_unverified
    }

    /// Prints the closing message, and returns the exit code or the reason for a failure.
    fn conclude(&self, result: Result<String, String>) -> Result<ExitCode, String> {
        match result {
            Ok(text) if self.lacks_verification() => {
                let text = format!(
                    "{text}\nThe result is not verified. To exit with 0 in this case, add \
                     --accept-unverified"
                );
                self.emit_error(&text);
                let _ = print_error(&text);
                Ok(UNVERIFIED.into())
            }
            Ok(text) => {
                self.emit(json!({"event": "done", "text": text}), &text);
                Ok(ExitCode::SUCCESS)
            }
            Err(text) => {
                self.emit_error(&text);
                Err(text)
            }
        }
    }

    /// Prints the closing event of an unsuccessful command with `--json`.
    fn emit_error(&self, text: &str) {
        if self.options.json {
            self.emit(json!({"event": "error", "text": text}), text);
        }
    }

    /// Returns a function that prints a line of progress at once.
    pub(crate) fn printer(&self) -> fn(&str) {
        match self.options.json {
            true => |text| print(&json!({"event": "progress", "text": text}).to_string()),
            false => print,
        }
    }

    /// Prints `event` with `--json`, and otherwise `text`. Discards the earlier progress.
    pub(crate) fn emit(&self, event: Value, text: &str) {
        self.pending.take();
        self.status_line.set_message("");
        match self.options.json {
            true => print(&event.to_string()),
            false => self.status_line.suspend(|| print(text)),
        }
    }

    /// Prints the latest progress at intervals, so that a log is neither flooded nor silent.
    async fn print_progress(&self) {
        let mut ticks = interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
        loop {
            ticks.tick().await;
            self.flush_progress();
        }
    }
}
