//! The target cluster while it follows the source.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use shoal_archive::DatabaseMap;
use shoal_client::{Destination, Request};
use shoal_resp::Frame;
use shoal_slots::{Rejection, SlotMap, SlotSet};
use tokio::time::Instant;

use super::Stop;
use super::batch::{Batch, Defect};
use super::cut_over::lagging_replica;
use super::import_mode::{EnabledNodes, IMPORT_SOURCE, ImportMode};
use super::key::Key;
use super::slots::Slots;
use crate::import::functions;
use crate::import::scan::parse_scan_reply;
use crate::import::servers::members;
use crate::import::target::Target;
use crate::remote::{Access, Address, Failure, text_of};

/// The start of the client name of every import that follows a source.
pub(super) const NAME_PREFIX: &str = "shoal-import-";
/// The longest wait for the cluster's replicas in one attempt to cut over.
const REPLICA_TIMEOUT: Duration = Duration::from_millis(500);
/// The TTL above which a deletion is not taken for an expiry. Allows for clocks that differ.
const EXPIRY_TOLERANCE_MS: i64 = 2000;

pub(super) struct Mirror {
    target: Target,
    /// The value of `--map-database`. All methods take and return the source's database numbers.
    pub(super) databases: DatabaseMap,
    import_mode: ImportMode,
    /// The slot map and the primaries' replication IDs at the start. A failover or restart changes
    /// them, and may have lost writes that were already acknowledged.
    map: SlotMap,
    replids: Vec<String>,
}

/// A position in a scan of the target's keys.
#[derive(Clone)]
pub(super) struct TargetScan {
    /// The databases and primaries that remain. The last one is being scanned.
    parts: Vec<(u32, Address)>,
    cursor: Bytes,
}

impl Mirror {
    /// Claims the cluster with the client name `name`, turns `import-mode` on, and deletes all keys
    /// and functions. Adds the nodes that may have `import-mode` on to `enabled`.
    pub(super) async fn open(
        access: &Access,
        seed: Address,
        name: &str,
        enabled: &mut EnabledNodes,
    ) -> Result<Self, Stop> {
        let target = Target::open(access.with_setup(IMPORT_SOURCE), seed).await;
        let mut target = target.map_err(Stop::Restart)?;
        let map = target.map();
        Self::claim(&mut target, name).await?;
        let mut mirror = Self {
            import_mode: ImportMode::start(&mut target, name, enabled).await?,
            target,
            map,
            replids: Vec::new(),
            databases: DatabaseMap::default(),
        };
        mirror.replids = mirror.read_replids().await?;
        mirror.flush(None, None).await?;
        mirror.replace_functions(Vec::new()).await?;
        Ok(mirror)
    }

    /// Fails if another import follows a source into this cluster. Each import sets its name before
    /// it checks for others, so two imports cannot both succeed.
    async fn claim(target: &mut Target, name: &str) -> Result<(), Stop> {
        let replies = target
            .broadcast(&[b"CLIENT", b"SETNAME", name.as_bytes()])
            .await;
        for reply in replies.map_err(lost)? {
            check(&reply, "CLIENT SETNAME")?;
        }
        let lists = target.broadcast(&[b"CLIENT", b"LIST"]).await;
        for list in lists.map_err(lost)? {
            check(&list, "CLIENT LIST")?;
            let list = text_of(&list);
            let mut names = list
                .split(' ')
                .filter_map(|field| field.strip_prefix("name="));
            if let Some(other) = names.find(|it| it.starts_with(NAME_PREFIX) && *it != name) {
                return Err(Stop::Fail(format!(
                    "Another import is writing to the cluster, as the client {}. Stop it first",
                    other.escape_debug()
                )));
            }
        }
        Ok(())
    }

    pub(super) fn members(&self) -> Vec<Address> {
        members(&self.map)
    }

    /// Executes and empties `batch`. Returns the keys that are wrong afterwards.
    pub(super) async fn apply(&mut self, batch: &mut Batch) -> Result<Vec<(Key, Defect)>, Stop> {
        let mut defects = Vec::new();
        for groups in batch.groups().chunk_by(|a, b| a.db() == b.db()) {
            self.select(groups[0].db()).await?;
            let requests = groups.iter().map(|group| group.request());
            for (group, result) in groups.iter().zip(self.target.pipeline(requests).await) {
                // A write with an unknown outcome is never sent again.
                let reply = result.map_err(|error| lost(error.cause()))?;
                group.check(&reply, &mut defects).map_err(|error| {
                    format!(
                        "The cluster refused a write: {error}. Remove the cause, then run the \
                         command again with --flush"
                    )
                })?;
            }
        }
        batch.clear();
        Ok(defects)
    }

    /// Deletes the keys of the source's `shard` from the database `db`. `None` stands for all.
    pub(super) async fn flush(
        &mut self,
        db: Option<u32>,
        shard: Option<&Slots>,
    ) -> Result<(), Stop> {
        let Some(shard) = shard.filter(|it| !it.followed().is_full()) else {
            for db in self.databases(db).await? {
                self.select(db).await?;
                self.broadcast(&["FLUSHDB", "ASYNC"]).await?;
            }
            return Ok(());
        };
        let mut scan = self.start_scan(db, shard.followed()).await?;
        while let Some((_, keys)) = self.scan(&mut scan, shard, shard.followed()).await? {
            let unlink = |key: &Bytes| Request::new(Destination::key(key), &[&b"UNLINK"[..], key]);
            self.execute(keys.iter().map(unlink), "UNLINK").await?;
        }
        Ok(())
    }

    /// Starts a scan for the keys of the source's `slots`, in the database `db` or in all.
    pub(super) async fn start_scan(
        &mut self,
        db: Option<u32>,
        slots: &SlotSet,
    ) -> Result<TargetScan, Stop> {
        let mut parts = Vec::new();
        for db in self.databases(db).await? {
            // The database may be unsharded in one of the clusters, so any primary can have its keys.
            let primaries = self.map.primaries().filter(|_| !slots.is_empty());
            parts.extend(primaries.map(|it| (db, it.into())));
        }
        let cursor = "0".into();
        Ok(TargetScan { parts, cursor })
    }

    /// Returns a database and its next keys that are in `slots` on the source's `shard`, or `None`
    /// at the end. Selects that database.
    pub(super) async fn scan(
        &mut self,
        scan: &mut TargetScan,
        shard: &Slots,
        slots: &SlotSet,
    ) -> Result<Option<(u32, Vec<Bytes>)>, Stop> {
        let Some((db, primary)) = scan.parts.last().cloned() else {
            return Ok(None);
        };
        self.select(db).await?;
        self.import_mode.keep_alive(&mut self.target).await?;
        let args: [&[u8]; 4] = [b"SCAN", &scan.cursor, b"COUNT", b"2000"];
        let request = Request::new(Destination::node(primary.into()), &args);
        let reply = self.execute([request], "SCAN").await?.pop();
        let reply = reply.and_then(parse_scan_reply);
        let (next, mut keys) = reply.ok_or_else(|| lost("unexpected reply to SCAN"))?;
        if next == "0" {
            scan.parts.pop();
        }
        scan.cursor = next;
        keys.retain(|key| slots.contains(shard.of(db, key)));
        Ok(Some((db, keys)))
    }

    /// Replaces all function libraries. Returns an error message for each one that is rejected.
    pub(super) async fn replace_functions(
        &mut self,
        libraries: Vec<Bytes>,
    ) -> Result<Vec<String>, Stop> {
        self.broadcast(&["FUNCTION", "FLUSH"]).await?;
        let outcome = functions::copy(&mut self.target, libraries, false).await;
        let outcome = outcome.map_err(lost)?;
        let errors = outcome.refused.iter().chain(&outcome.taken);
        Ok(errors.map(|it| format!("function library: {it}")).collect())
    }

    /// Returns a database index and a key count for each database of each primary.
    pub(super) async fn counts(&mut self) -> Result<Vec<(u32, u64)>, Stop> {
        let mut counts = self.target.counts().await.map_err(lost)?;
        for (db, _) in &mut counts {
            *db = self.databases.source_of(*db).ok_or_else(|| {
                format!(
                    "The cluster has keys in database {db}, which the import does not use. Stop \
                     its other clients, then run the command again with --flush"
                )
            })?;
        }
        Ok(counts)
    }

    /// Fails if the cluster may have lost a write or a key since [`Self::open`].
    pub(super) async fn check_unchanged(&mut self) -> Result<(), Stop> {
        let replids = self.read_replids().await?;
        if replids != self.replids || !self.map.ranges().eq(self.target.map().ranges()) {
            return Err(lost("a primary was replaced, or slots have moved"));
        }
        self.import_mode.renew(&mut self.target).await
    }

    /// Waits briefly until all connected replicas have the data. Returns one that does not.
    pub(super) async fn await_replicas(&mut self) -> Result<Option<String>, Stop> {
        let deadline = Instant::now() + REPLICA_TIMEOUT;
        let mut infos = self.target.info("replication").await.map_err(lost)?;
        let offsets = infos
            .iter()
            .map(|(_, info)| info.number("master_repl_offset"));
        let offsets = offsets.collect::<Option<Vec<u64>>>();
        let offsets = offsets.ok_or_else(|| lost("a primary reports no replication offset"))?;
        loop {
            let mut primaries = infos.iter().zip(&offsets);
            let lagging = primaries.find_map(|((_, info), offset)| lagging_replica(info, *offset));
            if lagging.is_none() || Instant::now() >= deadline {
                return Ok(lagging);
            }
            // A WAIT that cannot succeed makes the replicas acknowledge their offsets at once.
            self.broadcast(&["WAIT", "1000000", "10"]).await?;
            infos = self.target.info("replication").await.map_err(lost)?;
        }
    }

    /// Returns whether a `DEL`, `UNLINK` or `HDEL` of the source concerns a key or field that is not
    /// about to expire in the cluster. Such a command comes from a client.
    pub(super) async fn is_client_deletion(
        &mut self,
        db: u32,
        args: &[Bytes],
    ) -> Result<bool, Stop> {
        let is = |name: &str| args[0].eq_ignore_ascii_case(name.as_bytes());
        let query: &[&[u8]] = match args {
            [_, key] if is("DEL") || is("UNLINK") => &[b"PTTL", key],
            [_, key, field, ..] if is("HDEL") => &[b"HPTTL", key, b"FIELDS", b"1", field],
            _ => return Ok(false),
        };
        self.select(db).await?;
        let request = Request::new(Destination::key(&args[1]), query);
        let replies = self.execute([request], "PTTL").await?;
        let ttl = replies[0]
            .as_items()
            .and_then(<[_]>::first)
            .unwrap_or(&replies[0]);
        Ok(ttl
            .as_integer()
            .is_some_and(|ms| ms == -1 || ms > EXPIRY_TOLERANCE_MS))
    }

    /// Turns `import-mode` off, and removes the primaries from `enabled`.
    pub(super) async fn release(&mut self, enabled: &mut EnabledNodes) -> Result<(), Stop> {
        self.import_mode.end(&mut self.target, enabled).await
    }

    async fn select(&mut self, db: u32) -> Result<(), Stop> {
        let db = self.databases.target_of(db).map_err(|it| it.to_string())?;
        self.target.select(db).await.map_err(lost)
    }

    /// Returns the replication ID of each primary. Fails if one has become a replica.
    async fn read_replids(&mut self) -> Result<Vec<String>, Stop> {
        let infos = self.target.info("replication").await.map_err(lost)?;
        let replids = infos.iter().map(|(node, info)| {
            let is_primary = info.get("role") == Some("master");
            let replid = info.get("master_replid").filter(|_| is_primary);
            let missing = || lost(format!("{node} does not report a primary's replication ID"));
            replid.map(str::to_owned).ok_or_else(missing)
        });
        replids.collect()
    }

    async fn broadcast(&mut self, args: &[&str]) -> Result<(), Stop> {
        let bytes = Vec::from_iter(args.iter().map(|arg| arg.as_bytes()));
        let replies = self.target.broadcast(&bytes).await.map_err(lost)?;
        replies.iter().try_for_each(|it| check(it, &args.join(" ")))
    }

    /// Returns the databases that have keys: all of them, or at most `only`.
    async fn databases(&mut self, only: Option<u32>) -> Result<BTreeSet<u32>, Stop> {
        let databases = self.counts().await?.into_iter().map(|(db, _)| db);
        Ok(databases
            .filter(|db| only.is_none_or(|it| it == *db))
            .collect())
    }

    async fn execute(
        &mut self,
        requests: impl IntoIterator<Item = Request>,
        name: &str,
    ) -> Result<Vec<Frame>, Stop> {
        let results = self.target.pipeline(requests).await.into_iter();
        let replies = results.map(|result| {
            let reply = result.map_err(|error| lost(error.cause()))?;
            check(&reply, name).map(|()| reply)
        });
        replies.collect()
    }
}

pub(super) fn lost(cause: impl ToString) -> Stop {
    let cause = cause.to_string();
    Stop::Restart(format!("The cluster may have lost writes ({cause})"))
}

/// Fails if `reply`, the reply to `command`, is an error.
pub(super) fn check(reply: &Frame, command: &str) -> Result<(), Stop> {
    let rejection = reply.as_error().and_then(Rejection::parse);
    let is_temporary = matches!(rejection, Some(Rejection::Busy | Rejection::Unavailable));
    Failure::check(reply).map_err(|failure| match is_temporary {
        true => lost(failure),
        false => Stop::Fail(format!("The cluster refused {command}: {failure}")),
    })
}
