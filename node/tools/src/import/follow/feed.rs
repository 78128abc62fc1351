//! Runs the reader of `shoal-archive`, which replicates every primary of the source.

use std::future::ready;
use std::time::Duration;

use shoal_archive::import::Servers;
use shoal_archive::{Error, Event, ReadConfig, ReadEvent, Task};
use shoal_capture::Change;
use shoal_platform::clock::unix_micros;
use tokio::sync::{mpsc, watch};

use super::Stop;
use crate::archive::Driver;
use crate::import::check::psync_error;
use crate::remote::{Access, Address, Client, Failure};

/// The interval between the marks of a primary, which is the usual delay of a deletion.
const MARK_INTERVAL: Duration = Duration::from_millis(50);
const GROUP_LEN_MAX: usize = 4096;
/// The number of groups of events that may wait for the session. Beyond that, the reader stops, and
/// the source buffers its streams.
const GROUPS_MAX: usize = 4;

pub(super) struct Feed {
    pub(super) events: mpsc::Receiver<Vec<ReadEvent>>,
    /// The address of a standalone source. After a change, the reader continues there.
    pub(super) server: watch::Sender<Address>,
}

impl Feed {
    /// Returns the feed, and a future that fills it until the reader fails.
    pub(super) async fn new(
        access: Access,
        source: &Servers,
    ) -> (Self, impl Future<Output = Stop> + use<>) {
        let node = Address::from(source.first_node());
        let mut config = ReadConfig::new(node.clone().into());
        config.mark_interval = MARK_INTERVAL;
        config.follows_primary = false;
        config.is_restricted =
            source.slots().covered() > 0 && denies_cluster_nodes(&access, &node).await;
        config.capture.keep_parts = true;
        config.capture.keep_extended_streams = true;
        config.capture.keep_module_values = true;
        let driver = Driver::new(Task::read(config, unix_micros()), access);
        let (sender, events) = mpsc::channel(GROUPS_MAX);
        let (server, changes) = watch::channel(node);
        (Self { events, server }, read(driver, sender, changes))
    }
}

async fn denies_cluster_nodes(access: &Access, node: &Address) -> bool {
    let Ok(mut client) = Client::connect(access, node).await else {
        return false;
    };
    matches!(
        client.query(&["CLUSTER", "NODES"]).await,
        Err(Failure::Refused(_))
    )
}

async fn read(
    mut driver: Driver,
    sender: mpsc::Sender<Vec<ReadEvent>>,
    mut server: watch::Receiver<Address>,
) -> Stop {
    let mut group = Vec::new();
    loop {
        tokio::select! {
            biased;
            event = driver.next(), if !is_full(&group) => match event {
                Ok(Some(Event::Read(event))) => group.push(event),
                Ok(Some(_)) => {}
                Ok(None) => return Stop::Restart("The replication has ended".into()),
                Err(Error::Refused(node, why)) => return refusal(&(&node).into(), &why),
                Err(error) => return Stop::Restart(format!("Cannot read the source {error}")),
            },
            Ok(()) = server.changed() => driver.task.relocate(server.borrow().clone().into()),
            () = ready(()), if !group.is_empty() => {
                // The session drops this future together with the receiver.
                let _ = sender.send(std::mem::take(&mut group)).await;
            }
        }
    }
}

/// Returns whether a group must be sent. Each part of a large value ends one, to bound its size.
fn is_full(group: &[ReadEvent]) -> bool {
    let Some(ReadEvent::Change {
        change: Change::KeyPart { is_last: false, .. },
        ..
    }) = group.last()
    else {
        return group.len() >= GROUP_LEN_MAX;
    };
    true
}

/// Returns the error for a failure of the reader that a retry would not cure.
pub(super) fn refusal(node: &Address, why: &str) -> Stop {
    let text = why.to_ascii_lowercase();
    Stop::Fail(match text.contains("sync") || text.contains("replconf") {
        true => psync_error(node, why),
        false => format!("Cannot follow the source {node}: {why}"),
    })
}
