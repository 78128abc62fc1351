//! Starting and stopping the clients that append to lists, and reading the lists back.

use core::time::Duration;

use rand_core::Rng;
use shoal_resp::Frame;
use shoal_slots::{SLOT_COUNT, Slot};

use super::{SimError, World};
use crate::clients::Workload;

/// The number of times that a list is read before an error reply fails the run.
const READ_ATTEMPTS: u32 = 50;

impl World {
    /// Adds a client of list number `list`. The lists are spread over the initial shards in turn.
    /// `think` is the maximum pause between the client's operations.
    #[doc(hidden)]
    pub fn add_appender(&mut self, list: usize, workload: Workload, think: Duration) {
        let shards = usize::from(self.shards.max(1));
        let is_in_shard = |key: &String| {
            let slot = usize::from(Slot::of_key(key.as_bytes()).get());
            slot * shards / usize::from(SLOT_COUNT) == list % shards
        };
        let mut keys = (0u32..).map(|number| format!("{{list{list}.{number}}}"));
        let key = keys.find(is_in_shard).unwrap_or_default();
        let seed = self.rng.next_u64();
        self.clients.appenders.add(&key, workload, think, seed);
    }

    #[doc(hidden)]
    pub fn stop_appenders(&mut self) {
        let (clients, mut context) = self.clients_and_context();
        clients.appenders.stop(&mut context);
    }

    /// Reads a list on its primary, and adds the read to its history. Returns the acknowledged
    /// entries that are missing, with their times.
    #[doc(hidden)]
    pub fn find_lost_entries(
        &mut self,
        list: usize,
    ) -> Result<Vec<(u64, [Duration; 2])>, SimError> {
        let (sent, key) = (
            self.elapsed(),
            self.clients.appenders.lists[list].key.clone(),
        );
        let reply = self.read_list(&key)?;
        let answered = self.elapsed();
        let list = &mut self.clients.appenders.lists[list];
        list.read(&reply, sent, answered);
        Ok(list.lost(&reply).collect())
    }

    fn read_list(&mut self, key: &str) -> Result<Frame, SimError> {
        let mut last = None;
        for _ in 0..READ_ATTEMPTS {
            let owner = self.owner_of(key.as_bytes());
            match owner.map(|owner| self.exchange(owner, &["LRANGE", key, "0", "-1"])) {
                Some(Ok(reply)) if reply.as_error().is_none() => return Ok(reply),
                Some(Err(error)) if !matches!(error, SimError::Refused(_)) => return Err(error),
                other => last = other,
            }
            self.run_for(Duration::from_millis(100))?;
        }
        Err(SimError::Refused(format!("LRANGE {key}: {last:?}")))
    }
}
