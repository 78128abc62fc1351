//! The target cluster of an import, which drives a [`Writer`].

use shoal_archive::writer::{WriteConfig, Writer};
use shoal_archive::{Error, Task, is_in_cluster, slot_map};
use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_slots::{Address as NodeAddress, SLOT_COUNT};

use crate::archive::Driver;
use crate::remote::sentinels::{master_names, primary_of};
use crate::remote::{Access, Address, Client, bypass_proxy};

pub(super) struct Target {
    access: Access,
    writer: Writer,
    driver: Driver,
    /// Prints the reason for a wait.
    pub(super) notify: fn(&str),
}

impl Target {
    /// Connects to `seed` and loads the slot map. Fails unless every slot has an owner.
    pub(super) async fn open(access: Access, seed: Address) -> Result<Self, String> {
        Self::open_for(access, seed, false).await
    }

    /// Like [`Self::open`], but also accepts a standalone server if the source `is_file`.
    pub(super) async fn open_for(
        access: Access,
        seed: Address,
        is_file: bool,
    ) -> Result<Self, String> {
        let (mut client, is_cluster) = connect_seed(&access, &seed).await?;
        if !is_cluster && let Ok(Some(names)) = master_names(&mut client).await {
            let name = names.first().map_or("", String::as_str);
            let primary = primary_of(&mut client, name).await.ok().flatten();
            let example = primary.map(|it| format!(", such as {it}"));
            return Err(format!(
                "The target {seed} is a Sentinel. Name the data port of a node instead{}",
                example.unwrap_or_default()
            ));
        }
        if !is_cluster && !is_file {
            let node = bypass_proxy(&access, &seed).await?;
            if node != seed {
                return Box::pin(Self::open(access, node)).await;
            }
            return Err(format!(
                "The target {seed} is not in cluster mode. To copy data to a standalone server, \
                 use REPLICAOF instead"
            ));
        }
        check_writable(&mut client, &seed, is_cluster).await?;
        let random = getrandom::u64().map_err(|error| error.to_string())?;
        let (task, writer) = Task::with_writer(WriteConfig::new(seed.into()), random);
        let mut target = Self {
            driver: Driver::new(task, access.clone()),
            access,
            writer,
            notify: |_| {},
        };
        // Learn the other nodes now, because the seed may fail later.
        let infos = target.info("replication").await?;
        // A standby would take the writes of `--follow` for those of its follower.
        if infos.iter().any(|(_, it)| it.get("standby").is_some()) {
            return Err(
                "The target is a standby. Promote it first, or choose another target".into(),
            );
        }
        Ok(target)
    }

    pub(super) const fn access(&self) -> &Access {
        &self.access
    }

    pub(super) const fn writer(&self) -> &Writer {
        &self.writer
    }

    /// Runs `call`, which may wait only for the writer.
    pub(super) async fn run<T>(
        &mut self,
        call: impl AsyncFnOnce(&mut Writer) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let call = self.writer.run_or_give_up(call);
        self.driver.complete(call, self.notify).await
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
    ) -> Result<Vec<(NodeAddress, Frame)>, String> {
        let replies = self.run(async |it| it.broadcast(args).await).await;
        replies.map_err(|error| error.to_string())
    }

    /// Returns one section of `INFO` from each primary, ordered by address.
    pub(super) async fn info(&mut self, section: &str) -> Result<Vec<(NodeAddress, Info)>, String> {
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

/// Fails if `seed` is a standalone replica, or a node of a cluster with unassigned slots.
async fn check_writable(
    client: &mut Client,
    seed: &Address,
    is_cluster: bool,
) -> Result<(), String> {
    let failed = |failure| format!("{seed}: {failure}");
    if !is_cluster {
        let info = client
            .info(&["INFO", "replication"])
            .await
            .map_err(failed)?;
        return match info.get("master_host") {
            Some(_) => Err(format!("{seed} is a replica. Specify its primary")),
            None => Ok(()),
        };
    }
    let slots = slot_map(client, &seed.host).await;
    match slots.map_err(|error| failed(error.into()))?.covered() {
        covered if covered == usize::from(SLOT_COUNT) => Ok(()),
        covered => Err(format!(
            "The target cluster at {seed} serves only {covered} of {SLOT_COUNT} slots. Assign all \
             slots before importing"
        )),
    }
}

pub(super) async fn connect(access: &Access, address: &Address) -> Result<Client, String> {
    let client = Client::connect(access, address).await;
    client.map_err(|failure| format!("Cannot connect to {address}: {failure}"))
}

/// Connects to the node that the user named. Also returns whether it is in cluster mode.
async fn connect_seed(access: &Access, seed: &Address) -> Result<(Client, bool), String> {
    let mut client = connect(access, seed).await?;
    let info = client.info(&["INFO", "cluster"]).await;
    let info = info.map_err(|failure| format!("{seed}: {failure}"))?;
    let is_cluster = is_in_cluster(&mut client, &info).await;
    let is_cluster = is_cluster.map_err(|error| format!("{seed}: {error}"))?;
    Ok((client, is_cluster))
}
