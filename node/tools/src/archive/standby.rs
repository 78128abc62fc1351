//! `shoal restore --follow` and `--promote`: keeps a standby current, and opens it for writes.

use std::cell::Cell;
use std::pin::pin;
use std::process::ExitCode;

use serde_json::json;
use shoal_archive::{Error, Event, StandbyConfig, Task};

use super::lag::{Lag, MetricsOptions};
use super::session::{Session, show};
use super::time::timestamp;
use crate::console::PlanStep;
use crate::extensions::extensions;
use crate::terminal::{interruptible, stop_signal};

/// The exit code of a follower that must not be restarted: its target is not a standby, or another
/// follower or a promotion has taken over.
const RELIEVED: u8 = 3;

pub(crate) async fn follow(
    session: &Session<'_>,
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
    let mut driver = session.start(Task::follow, config(session, false));
    let mut stopped = pin!(stop_signal()?);
    let mut lag = Lag::start(metrics, "shoal_standby", &driver).await?;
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
            Ok(Some(event)) => show(console, event),
            Ok(None) => return Ok("Stopped. To resume, run the same command again".into()),
            Err(error) => {
                if matches!(error, Error::NotStandby { .. } | Error::Superseded) {
                    exit_code.set(Some(RELIEVED.into()));
                }
                return Err(error.to_string());
            }
        }
    }
}

pub(crate) async fn promote(session: &Session<'_>, force: bool) -> Result<String, String> {
    let Session {
        store,
        node,
        console,
        ..
    } = session;
    let mut steps = vec![PlanStep::new("fence", "Stop the follower")];
    let mut warnings = vec!["Later writes to the source do not reach a promoted standby".into()];
    match force {
        true => warnings.push(
            "A slot that is being loaded or rebuilt stays incomplete, and can be a whole database"
                .into(),
        ),
        false => steps.push(PlanStep::new("apply", format!("Apply the rest of {store}"))),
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
    let mut driver = session.start(Task::promote, config(session, force));
    let work = async {
        while let Some(event) = driver.next().await.map_err(|error| error.to_string())? {
            match event {
                Event::Promoted(time) => {
                    let time = time.map(|it| timestamp(it).to_string());
                    let text = format!(
                        "The last time applied is {}",
                        time.as_deref().unwrap_or("unknown")
                    );
                    console.emit(json!({"event": "promoted", "time": time}), &text);
                }
                event => show(console, event),
            }
        }
        Ok("The standby is promoted, and accepts writes".into())
    };
    interruptible("Stopped. To finish, run the same command again", work).await
}

/// Fails unless the location has a readable archive.
async fn check_archive(session: &Session<'_>) -> Result<(), String> {
    let mut driver = session.start(|(), _| Task::list(), ());
    while let Some(event) = driver.next().await.map_err(|error| error.to_string())? {
        show(session.console, event);
    }
    Ok(())
}

fn config(session: &Session<'_>, force: bool) -> StandbyConfig {
    let mut config = StandbyConfig::new(session.node.clone());
    (config.extensions, config.force) = (extensions().clone(), force);
    config
}
