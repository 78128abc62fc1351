//! `shoal restore --follow` and `--promote`: keeps a standby current, and opens it for writes.

use std::cell::Cell;
use std::pin::pin;
use std::process::ExitCode;

use jiff::Timestamp;
use serde_json::json;
use shoal_archive::{Error, Event, StandbyConfig, Task};

use super::lag::{Lag, MetricsOptions};
use super::session::{Session, show};
use super::time::timestamp;
use crate::console::{Console, PlanStep};
use crate::extensions::extensions;
use crate::remote::Address;
use crate::terminal::{interruptible, stop_signal};

/// The exit code of a follower that must not be restarted: its target is not a standby, a promotion
/// is decided, or another follower has taken over.
const RELIEVED: u8 = 3;

pub(crate) async fn follow(
    session: &Session<'_>,
    config: StandbyConfig,
    metrics: &MetricsOptions,
    exit_code: &Cell<Option<ExitCode>>,
) -> Result<String, String> {
    let Session {
        store,
        node,
        console,
        ..
    } = session;
    let text = format!("Apply the archive in {store} to the standby {node}, until it is promoted");
    if let Some(ending) = console.confirm(&[PlanStep::new("follow", text)], &[])? {
        check_archive(session).await?;
        return Ok(ending);
    }
    let compares = !config.compare_interval.is_zero();
    let mut driver = session.start(Task::follow, config);
    let mut stopped = pin!(stop_signal()?);
    let mut lag = Lag::start(metrics, "shoal_standby", &driver).await?;
    if compares {
        lag.set_compared(Timestamp::now());
    }
    loop {
        let event = tokio::select! {
            () = &mut stopped => Ok(None),
            event = driver.next() => event,
        };
        match event {
            Ok(Some(Event::Applied(time))) => {
                lag.note_caught_up();
                lag.advance(console, "The standby is current", timestamp(time));
            }
            Ok(Some(event)) => {
                match &event {
                    Event::Compared(time) => lag.set_compared(timestamp(*time)),
                    Event::Differing { slots, .. } => lag.count_differing(slots.len()),
                    _ => {}
                }
                show_comparison(console, event);
            }
            Ok(None) => return Ok("Stopped. To resume, run the same command again".into()),
            Err(error) => {
                if matches!(error, Error::NotStandby { .. } | Error::Superseded) {
                    exit_code.set(Some(RELIEVED.into()));
                }
                return Err(explain(error));
            }
        }
    }
}

pub(crate) async fn promote(
    session: &Session<'_>,
    config: StandbyConfig,
) -> Result<String, String> {
    let force = config.force;
    let Session {
        store,
        node,
        console,
        ..
    } = session;
    let mut steps = vec![PlanStep::new("fence", "Stop the follower")];
    let mut warnings = vec!["Later writes to the source do not reach a promoted standby".into()];
    match force {
        true => warnings.push("Archived writes that the standby lacks are not applied".into()),
        false => steps.push(PlanStep::new("apply", format!("Apply the rest of {store}"))),
    }
    if config.must_compare {
        let text = "Compare all keys with the archive, and rebuild the slots that differ";
        steps.push(PlanStep::new("compare", text));
    }
    steps.push(PlanStep::new(
        "promote",
        format!("Open the standby {node} for writes"),
    ));
    if let Some(ending) = console.confirm(&steps, &warnings)? {
        if !force {
            check_archive(session).await?;
        }
        return Ok(ending);
    }
    let mut driver = session.start(Task::promote, config);
    let explain = |error| match error {
        Error::Missing(_) | Error::Damaged(_) => {
            format!("{error}. To promote the standby's data as it is, add --force")
        }
        error => explain(error),
    };
    let work = async {
        while let Some(event) = driver.next().await.map_err(explain)? {
            match event {
                Event::Incomplete { slots, databases } => {
                    let mut text = format!("These slots are incomplete: {slots}");
                    if !databases.is_empty() {
                        let list = Vec::from_iter(databases.iter().map(u32::to_string)).join(", ");
                        text += &format!(". They hold these unsharded databases: {list}");
                    }
                    let slots = slots.to_string();
                    console.emit(
                        json!({"event": "incomplete", "slots": slots, "databases": databases}),
                        &text,
                    );
                }
                Event::Promoted(time) => {
                    let time = time.map(|it| timestamp(it).to_string());
                    let text = format!(
                        "The last time applied is {}",
                        time.as_deref().unwrap_or("unknown")
                    );
                    console.emit(json!({"event": "promoted", "time": time}), &text);
                }
                event => show_comparison(console, event),
            }
        }
        Ok("The standby is promoted, and accepts writes".into())
    };
    interruptible("Stopped. To finish, run the same command again", work).await
}

/// Like [`show`], but also shows the events of a comparison with the archive.
fn show_comparison(console: &Console, event: Event) {
    match event {
        Event::Differing { slots, .. } => {
            let text = format!("These slots differ from the archive, and will be rebuilt: {slots}");
            let slots = slots.to_string();
            console.emit(json!({"event": "differing", "slots": slots}), &text);
        }
        Event::DifferingFunctions => {
            let text = "The functions differ from the archive, and will be replaced";
            console.emit(json!({"event": "differing_functions"}), text);
        }
        Event::Compared(time) => {
            let time = format!("{:.0}", timestamp(time));
            let text = format!("All keys have been compared with the archive since {time}");
            console.emit(json!({"event": "compared", "time": time}), &text);
        }
        Event::Uncompared { reason, last, .. } => {
            let last = last.map(|time| format!("{:.0}", timestamp(time)));
            let history = match &last {
                Some(time) => format!("The follower's last comparison began at {time}"),
                None => "No follower has compared them either".into(),
            };
            let text = format!(
                "Not all keys are compared with the archive. {}. {history}",
                reason.replace(char::is_control, "?")
            );
            let event = json!({"event": "uncompared", "reason": reason, "time": last});
            console.emit(event, &text);
        }
        event => show(console, event),
    }
}

fn explain(error: Error) -> String {
    match error {
        Error::SourceLostData(_) => format!(
            "{error}. To use that copy, run `shoal restore` with --promote --force instead of \
             --follow. To delete it, run it with --follow --accept-loss"
        ),
        _ => error.to_string(),
    }
}

/// Fails unless the location has a readable archive.
async fn check_archive(session: &Session<'_>) -> Result<(), String> {
    let mut driver = session.start(|(), _| Task::list(), ());
    while let Some(event) = driver.next().await.map_err(|error| error.to_string())? {
        show(session.console, event);
    }
    Ok(())
}

pub(crate) fn config(session: &Session<'_>, other_nodes: &[Address]) -> StandbyConfig {
    let mut config = StandbyConfig::new(session.node.clone());
    config.extensions = extensions().clone();
    config.other_nodes = other_nodes.iter().cloned().map(Into::into).collect();
    config
}
