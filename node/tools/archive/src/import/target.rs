//! The queries of an import to its target.

use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_slots::Address;

use crate::error::Error;
use crate::writer::Writer;

pub(super) struct Target {
    pub(super) writer: Writer,
}

impl Target {
    /// Connects `writer` to all primaries. Fails for a standby, which would take the import's writes
    /// for those of its follower.
    pub(super) async fn open(writer: Writer) -> Result<Self, String> {
        let mut target = Self { writer };
        let infos = target.info("replication").await?;
        if infos.iter().any(|(_, info)| info.get("standby").is_some()) {
            return Err(
                "The target is a standby. Promote it first, or choose another target".into(),
            );
        }
        Ok(target)
    }

    /// Runs a call of the writer.
    pub(super) async fn run<T>(
        &mut self,
        call: impl AsyncFnOnce(&mut Writer) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.writer.run_or_give_up(call).await
    }

    /// Sends a command to every primary, and returns the replies.
    pub(super) async fn broadcast(&mut self, args: &[&[u8]]) -> Result<Vec<Frame>, String> {
        let replies = self.query_primaries(args).await?;
        Ok(replies.into_iter().map(|(_, reply)| reply).collect())
    }

    /// Returns whether every primary has the command `name`. Assumes so for a primary that denies
    /// `COMMAND`.
    pub(super) async fn has_command(&mut self, name: &str) -> Result<bool, String> {
        let replies = self
            .broadcast(&[b"COMMAND", b"INFO", name.as_bytes()])
            .await?;
        Ok(!(replies.iter()).any(|reply| matches!(reply.as_items(), Some([Frame::Null]))))
    }

    /// Returns the reply of each primary to a command, ordered by address.
    pub(super) async fn query_primaries(
        &mut self,
        args: &[&[u8]],
    ) -> Result<Vec<(Address, Frame)>, String> {
        let replies = self.run(async |it| it.broadcast(args).await).await;
        replies.map_err(|error| error.to_string())
    }

    /// Returns one section of `INFO` from each primary, ordered by address.
    pub(super) async fn info(&mut self, section: &str) -> Result<Vec<(Address, Info)>, String> {
        let infos = self.run(async |writer| writer.infos(section).await).await;
        let infos = infos.map_err(|error| error.to_string())?.into_iter();
        Ok(infos
            .map(|(node, info)| (node, Info::from(&info)))
            .collect())
    }

    pub(super) async fn count(&mut self) -> Result<u64, String> {
        Ok(self.counts().await?.iter().map(|(_, keys)| keys).sum())
    }

    /// Returns a database index and a key count for each database of each primary.
    pub(super) async fn counts(&mut self) -> Result<Vec<(u32, u64)>, String> {
        let counts = self.run(async |writer| writer.key_counts().await).await;
        counts.map_err(|error| error.to_string())
    }

    /// Returns the number of databases that every primary has.
    pub(super) async fn databases(&mut self) -> Result<u32, String> {
        let count = self.run(async |writer| writer.database_count().await).await;
        count.map_err(|error| error.to_string())
    }
}
