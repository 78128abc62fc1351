//! The databases of the target, and their numbers of keys.

use shoal_observer::reply::{field, text_of};
use shoal_resp::Frame;
use shoal_slots::Address;

use super::Writer;
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::import::{Keyspace, reported_databases};

impl Writer {
    /// Returns a database index and a key count for each database of each primary.
    pub(crate) async fn key_counts(&mut self) -> Result<Vec<(u32, u64)>> {
        let mut counts = Vec::new();
        for (node, info) in self.infos("keyspace").await? {
            if let Some(reported) = reported_databases(&text_of(&info)) {
                counts.extend(reported);
                continue;
            }
            let failed = |why| Error::Unsuitable(format!("Cannot count the keys of {node}: {why}"));
            let found = Keyspace::search(Connection::open(&self.io, &node), None).await;
            let found = found.map_err(|error| failed(error.to_string()))?;
            found.gap.map_or(Ok(()), |gap| Err(failed(gap)))?;
            counts.extend(found.counts);
        }
        Ok(counts)
    }

    /// Returns the lowest `cluster-databases` value among the primaries. A server that lacks this
    /// option, such as Redis, counts as 1. For a standalone server, returns `databases`.
    pub(crate) async fn database_count(&mut self) -> Result<u32> {
        let name = match self.retry(async |target| Ok(target.unsharded)).await? {
            Some(_) => "cluster-databases",
            None => "databases",
        };
        let replies = self
            .broadcast(&[b"CONFIG", b"GET", name.as_bytes()])
            .await?;
        let count = |reply| text_of(field(reply, name)?).parse().ok();
        let counts = replies.iter().map(|(_, reply)| count(reply).unwrap_or(1));
        Ok(counts.min().unwrap_or(1))
    }

    /// Returns one section of `INFO` from each primary, ordered by address.
    pub(crate) async fn infos(&mut self, section: &str) -> Result<Vec<(Address, Frame)>> {
        let replies = self.broadcast(&[b"INFO", section.as_bytes()]).await?;
        for (node, reply) in &replies {
            reply
                .as_error()
                .map_or(Ok(()), |error| Err(Error::of_reply(node, error)))?;
        }
        Ok(replies)
    }
}
