//! A database that is filled and flushed.

use shoal_resp::Frame;
use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress};
use super::{Workload, split};
use crate::harness::cluster::Cluster;
use crate::harness::losses::Period;

const KEYS: usize = 12;

/// Increments the keys of one hash tag, and sends `FLUSHDB` to their shard. No flushed value may
/// return. The comparisons of replicas, files, restores and the standby check further effects.
pub(crate) struct Scratch {
    tag: &'static str,
    client: Client,
    /// The key of the current call, or `None` for a flush.
    key: Option<usize>,
    /// For each key, the increments that have had no reply, and so may run at any time.
    unanswered: [i64; KEYS],
    /// For each key, the acknowledged increments since the last flush.
    acknowledged: [i64; KEYS],
    /// The period of the last acknowledged flush.
    flushed: Period,
}

impl Scratch {
    /// No other kind of workload may use `db`.
    pub(crate) fn new(tag: &'static str, db: u32, cluster: &mut Cluster) -> Self {
        let mut client = Client::new(tag, 1000);
        client.db = db;
        cluster.add_busy([client.place()]);
        Self {
            tag,
            client,
            key: None,
            unanswered: [0; KEYS],
            acknowledged: [0; KEYS],
            flushed: Period::default(),
        }
    }

    fn send(&mut self, cluster: &mut Cluster, draw: &mut Draw) {
        let (key, tag) = (draw.below(KEYS as u32) as usize, self.tag);
        self.key = (!draw.one_in(8)).then_some(key);
        let commands = if self.key.is_some() {
            self.unanswered[key] += 1;
            format!("INCR scratch{key}{{{tag}}}")
        } else {
            // The two reads are refused unless the node owns the slot.
            let mode = draw.pick(&["SYNC", "ASYNC"]);
            format!("EXISTS {tag}; FLUSHDB {mode}; EXISTS {tag}")
        };
        cluster.note(self.client.host, format_args!("scratch: {commands}"));
        let commands = Vec::from_iter(commands.split("; ").map(split));
        self.client.call(&mut cluster.world, &commands);
    }

    fn check(&mut self, cluster: &Cluster, replies: &[Frame]) -> Result<(), SimError> {
        let period = self.client.period(&cluster.world);
        let Some(key) = self.key else {
            (self.acknowledged, self.flushed) = ([0; KEYS], period);
            return Ok(());
        };
        self.unanswered[key] -= 1;
        self.acknowledged[key] += 1;
        let most = self.acknowledged[key] + self.unanswered[key];
        let is_undone = |period| cluster.losses.may_have_undone(self.client.place(), period);
        ensure!(
            replies[0].as_integer().is_some_and(|value| value <= most)
                || is_undone(self.flushed)
                || is_undone(period),
            "scratch{key}{{{}}} is {replies:?}, after at most {most} increments since a flush",
            self.tag
        );
        Ok(())
    }
}

impl Workload for Scratch {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        if draw.one_in(4) {
            self.client.hurry_during_copy(cluster);
        }
        match self.client.poll(cluster, draw)? {
            Progress::Ready => self.send(cluster, draw),
            Progress::Replied(replies) => self.check(cluster, &replies)?,
            Progress::Refused => self.key.iter().for_each(|key| self.unanswered[*key] -= 1),
            Progress::Waiting => {}
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
    }
}
