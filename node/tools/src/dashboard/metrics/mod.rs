//! The time series behind the charts: samples of every node, kept for up to a day.

mod charts;
mod sample;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use shoal_observer::{CLIENT_NAME, Info, is_monitoring_command};
use shoal_platform::clock::unix_micros;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::feed::Feed;
use crate::remote::{Access, Client, Failure};
pub(super) use charts::{Charts, Scope};
use sample::{Counters, Histogram, Sample};
use store::{SAMPLE_INTERVAL_MS, Store};

/// The timeout for sampling a node, which ends before the next round begins.
const SAMPLE_TIMEOUT: Duration = Duration::from_millis(SAMPLE_INTERVAL_MS - 200);
const INFO: &str = "INFO server clients memory stats replication cpu commandstats keyspace";

/// A handle to the task that samples the nodes.
#[derive(Clone, Default)]
pub(super) struct Metrics(Arc<Mutex<Store>>);

impl Metrics {
    /// Starts to sample the nodes that `feed` polls.
    pub(super) fn start(access: Access, feed: Feed) -> Self {
        let metrics = Self::default();
        tokio::spawn(metrics.clone().run(access, feed));
        metrics
    }

    /// Returns the charts of the last `seconds`, or `None` if that is not a supported range.
    pub(super) async fn charts(&self, seconds: u64, scope: &Scope) -> Option<Charts> {
        Some(Charts::new(&self.0.lock().await.window(seconds)?, scope))
    }

    async fn run(self, access: Access, feed: Feed) {
        let mut samplers = BTreeMap::<String, Sampler>::new();
        loop {
            let now = unix_micros() / 1000;
            let at = (now + 1).next_multiple_of(SAMPLE_INTERVAL_MS);
            sleep(Duration::from_millis(at - now)).await;
            let nodes = feed.polled_nodes().await.into_iter();
            // Port 0 means that the node's address is unknown.
            let addresses = nodes.map(|it| it.address).filter(|it| !it.ends_with(":0"));
            samplers = addresses
                .map(|address| {
                    let sampler = samplers.remove(&address).unwrap_or_default();
                    (address, sampler)
                })
                .collect();
            let round = samplers.iter_mut();
            let round = round.map(|(address, sampler)| sampler.sample(&access, address));
            let samples = join_all(round).await;
            let addresses = samplers.keys().map(String::as_str);
            self.0.lock().await.record(at, addresses.zip(samples));
        }
    }
}

/// The connection to one node, and the counters that it reported last.
#[derive(Default)]
struct Sampler {
    client: Option<Client>,
    previous: Option<(Instant, Counters)>,
    /// Whether the node has refused `LATENCY HISTOGRAM`. Repeating the command would inflate the
    /// node's error statistics.
    lacks_histogram: bool,
}

impl Sampler {
    /// Returns the node's activity since the previous call, or `None` if the node does not reply.
    async fn sample(&mut self, access: &Access, address: &str) -> Option<Sample> {
        let Ok(Some(counters)) = timeout(SAMPLE_TIMEOUT, self.query(access, address)).await else {
            *self = Self::default();
            return None;
        };
        let previous = self.previous.as_ref();
        let sample = counters.since(previous.map(|(at, before)| (at.elapsed(), before)));
        self.previous = Some((Instant::now(), counters));
        Some(sample)
    }

    async fn query(&mut self, access: &Access, address: &str) -> Option<Counters> {
        let client = match &mut self.client {
            Some(client) => client,
            None => {
                let mut client = Client::connect(access, &address.parse().ok()?).await.ok()?;
                // An ACL may forbid `CLIENT SETNAME`, and sampling works without a name.
                let _ = client.query(&["CLIENT", "SETNAME", CLIENT_NAME]).await;
                self.client.insert(client)
            }
        };
        let info = client.info(&Vec::from_iter(INFO.split(' '))).await.ok()?;
        // A histogram is expensive for the server, so request only those that are displayed.
        let commands = application_command_names(&info);
        let mut latency = Histogram::default();
        if !self.lacks_histogram && !commands.is_empty() {
            let args = Vec::from_iter(["LATENCY", "HISTOGRAM"].into_iter().chain(commands));
            match client.query_frame(&args).await {
                Ok(reply) => latency = Histogram::parse(&reply),
                Err(Failure::Refused(text)) if !text.starts_with("BUSY") => {
                    self.lacks_histogram = true;
                }
                Err(_) => return None,
            }
        }
        Some(Counters::new(&info, latency))
    }
}

/// Returns the commands that the server has executed, except monitoring commands. A subcommand
/// appears as its parent, for which `LATENCY HISTOGRAM` lists all subcommands.
fn application_command_names(info: &Info) -> BTreeSet<&str> {
    let names = info.fields().map(|(name, _)| name);
    let names = names.filter_map(|name| name.strip_prefix("cmdstat_")?.split('|').next());
    names.filter(|name| !is_monitoring_command(name)).collect()
}
