//! A database that is filled and flushed.

use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress};
use super::{Workload, split};
use crate::harness::cluster::{Cluster, TAGS};

/// Writes keys in several shards, and sends `FLUSHDB` to one shard at a time. The comparisons of
/// replicas, files, restores and the standby check the effects.
pub(crate) struct Scratch([Client; TAGS.len()]);

impl Scratch {
    /// No other workload may use `db`.
    pub(crate) fn new(db: u32) -> Self {
        let mut clients = TAGS.map(|tag| Client::new(tag, 1000));
        clients.iter_mut().for_each(|it| it.db = db);
        Self(clients)
    }
}

impl Workload for Scratch {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        for (client, tag) in self.0.iter_mut().zip(TAGS) {
            if let Progress::Ready = client.poll(cluster, draw)? {
                let command = match draw.below(16) {
                    0 => "FLUSHDB SYNC".into(),
                    1 => "FLUSHDB ASYNC".into(),
                    number => format!("INCR scratch{number}{{{tag}}}"),
                };
                cluster.note(
                    client.host,
                    format_args!("database {}: {command}", client.db),
                );
                client.call(&mut cluster.world, &[split(&command)]);
            }
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.0
            .iter_mut()
            .for_each(|it| it.disconnect(&mut cluster.world));
    }
}
