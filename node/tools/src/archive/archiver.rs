//! `shoal backup --follow`: archives snapshots and every later write.

use std::pin::pin;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use jiff::SignedDuration;
use shoal_archive::{ArchiveConfig, Event, Task};
use shoal_slots::Address;
use tokio::signal::unix::{SignalKind, signal};

use super::lag::{Lag, MetricsOptions};
use super::session::{Session, show};
use super::time::timestamp;
use crate::console::PlanStep;
use crate::extensions::extensions;
use crate::remote::sentinels::{Lookup, Sentinels};
use crate::terminal::stop_signal;

const SENTINEL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between searches for Sentinels, while the source has none that can be used.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) async fn run(
    session: &Session<'_>,
    lookup: &Lookup<'_>,
    sentinels: Option<Sentinels>,
    keep_for: Option<Duration>,
    interval: Option<Duration>,
    metrics: &MetricsOptions,
) -> Result<String, String> {
    let Session {
        store,
        node,
        console,
        ..
    } = session;
    let text =
        format!("Archive the data of {node} and every later write to {store}, until stopped");
    let mut steps = vec![PlanStep::new("archive", text)];
    if let Some(period) = keep_for.and_then(|it| SignedDuration::try_from(it).ok()) {
        let text = format!("Delete the history that is older than {period:#}");
        steps.push(PlanStep::new("prune", text));
    }
    if let Some(ending) = console.confirm(&steps, &[])? {
        return Ok(ending);
    }
    store.sweep();
    let mut config = ArchiveConfig::new(node.clone());
    (config.extensions, config.keep_for) = (extensions().clone(), keep_for);
    config.commit_interval = interval.unwrap_or(config.commit_interval);
    let mut driver = session.start(Task::archive, config);
    let mut stopped = pin!(stop_signal()?.fuse());
    let mut requests = signal(SignalKind::user_defined1()).map_err(|error| error.to_string())?;
    let failovers = stream::unfold(
        (sentinels, node.clone()),
        |(mut sentinels, old)| async move {
            while sentinels.is_none() {
                tokio::time::sleep(LOOKUP_INTERVAL).await;
                sentinels = lookup.monitoring().await.unwrap_or(None);
            }
            let new = next_primary(sentinels.as_mut()?, &old).await;
            Some((new.clone(), (sentinels, new)))
        },
    );
    let mut failovers = pin!(failovers.fuse());
    let mut lag = Lag::start(metrics, "shoal_archive", &driver).await?;
    loop {
        tokio::select! {
            () = &mut stopped => driver.task.stop(),
            Some(()) = requests.recv() => driver.task.request_snapshots(),
            Some(primary) = failovers.next() => {
                show(console, Event::Notice(format!("The Sentinels have promoted {primary}")));
                driver.task.relocate(primary);
            }
            event = driver.next() => match event.map_err(|error| error.to_string())? {
                Some(Event::Status(status)) => {
                    lag.set_oldest_snapshot(status.oldest_snapshot);
                    if let Some(time) = status.archived_until {
                        lag.advance(console, "The archive is restorable", timestamp(time));
                    }
                }
                Some(event) => show(console, event),
                None => return Ok("Stopped. To resume, run the same command again".into()),
            },
        }
    }
}

async fn next_primary(sentinels: &mut Sentinels, old: &Address) -> Address {
    loop {
        tokio::time::sleep(SENTINEL_INTERVAL).await;
        let reported = sentinels.newest_primary().await.map(Address::from);
        if let Some(new) = reported.filter(|it| it != old) {
            return new;
        }
    }
}
