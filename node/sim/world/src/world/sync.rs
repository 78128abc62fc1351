//! Turning synchronous replication on and off, and querying its state.

use core::time::Duration;

use shoal_core::shoal_coordinator::shoal_record::Record;
use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_slots::SyncMode;

use super::{SimError, World};

const ATTEMPTS: u32 = 300;
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(100);

impl World {
    /// Sets `sync-replication` with `CLUSTER CONFIG-SET`, and runs until it is in effect on every
    /// running node. Unless `mode` is `no`, all primaries with slots then show `sync_state:ok`.
    ///
    /// # Errors
    /// Returns [`SimError::Refused`] if the cluster has no voters, or if a shard has too few
    /// replicas.
    pub fn set_sync_replication(&mut self, mode: SyncMode) -> Result<(), SimError> {
        self.set_cluster_option("sync-replication", mode.as_str())?;
        let expected = mode.is_on().then(|| mode.as_str().to_owned());
        let mut problem = String::new();
        for _ in 0..ATTEMPTS {
            let mut hosts = self.hosts();
            hosts.retain(|host| self.is_running(*host));
            let late = hosts.into_iter().find(|host| {
                let state = self.replication_info(*host, "sync_state");
                self.replication_info(*host, "sync_replication") != expected
                    || self.owns_slots(*host) && state.is_some_and(|state| state != "ok")
            });
            let Some(late) = late else { return Ok(()) };
            let state = self.replication_info(late, "sync_state");
            problem = format!("{late} has sync_state:{}", state.unwrap_or_default());
            self.run_for(ATTEMPT_INTERVAL)?;
        }
        Err(SimError::Refused(format!(
            "sync-replication {} did not take effect: {problem}",
            mode.as_str()
        )))
    }

    /// Sends `CLUSTER CONFIG-SET` to the running nodes in turn until one accepts it.
    pub(crate) fn set_cluster_option(&mut self, name: &str, value: &str) -> Result<(), SimError> {
        let mut problem = String::new();
        for host in self.hosts().into_iter().cycle().take(ATTEMPTS as usize) {
            match self.exchange(host, &["CLUSTER", "CONFIG-SET", name, value]) {
                Ok(reply) => match reply.as_error() {
                    Some(error) => problem = String::from_utf8_lossy(error).into_owned(),
                    None => return Ok(()),
                },
                Err(SimError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
            self.run_for(ATTEMPT_INTERVAL)?;
        }
        Err(SimError::Refused(format!(
            "CLUSTER CONFIG-SET {name} {value}: {problem}"
        )))
    }

    /// Returns a field of `INFO replication`, or `None` if the field is absent or the node does not
    /// reply. As with [`Self::command`], the node's pending disk operations complete at once.
    pub fn replication_info(&mut self, host: HostId, name: &str) -> Option<String> {
        field(&self.command(host, &["INFO", "replication"])?, name)
    }

    /// Like [`Self::replication_info`], but leaves the disk alone, and so gets no reply from a node
    /// that waits for an fsync.
    #[doc(hidden)]
    pub fn peek_replication_info<const N: usize>(
        &mut self,
        host: HostId,
        names: [&str; N],
    ) -> [Option<String>; N] {
        let replies = self.send_commands(host, &[&["INFO", "replication"]]);
        let info = replies.first().and_then(Frame::as_bytes);
        names.map(|name| field(info?, name))
    }

    /// Returns a field of `INFO`, if the node replies at once.
    #[doc(hidden)]
    pub fn info_field(&mut self, host: HostId, section: &str, name: &str) -> Option<String> {
        field(self.inspect(host, &["INFO", section])?.as_bytes()?, name)
    }

    /// Returns the primaries with slots whose `sync_state` is not `ok`.
    #[doc(hidden)]
    pub fn refusing_primaries(&mut self) -> Vec<HostId> {
        if !self.newest_record().is_some_and(Record::has_sync_sets) {
            return Vec::new();
        }
        let mut hosts = self.hosts();
        hosts.retain(|host| {
            let [state] = self.peek_replication_info(*host, ["sync_state"]);
            self.owns_slots(*host) && state.is_some_and(|state| state != "ok")
        });
        hosts
    }

    /// Returns the latest cluster record that a running node has.
    #[doc(hidden)]
    pub fn newest_record(&self) -> Option<&Record> {
        let running = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let records = running.filter_map(|it| Some(&**it.control.voters()?.agreement().record()?));
        records.max_by_key(|record| (record.id(), record.stamp()))
    }

    /// Returns the number of full resyncs that the nodes on a machine have started.
    #[doc(hidden)]
    pub fn full_resyncs(&self, host: HostId) -> u64 {
        self.node(host).map_or(0, |node| node.full_resyncs)
    }
}

fn field(info: &[u8], name: &str) -> Option<String> {
    let mut lines = core::str::from_utf8(info).ok()?.lines();
    lines.find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.to_owned()))
}
