//! The target cluster while it follows the source.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use shoal_keyspace::Extensions;
use shoal_observer::reply::text_of;
use shoal_resp::Frame;
use shoal_slots::topology::parse_slots;
use shoal_slots::{Address, DatabaseSet, NodeId, SlotSet};

use super::batch::{Batch, Defect, Defects, Operation, Purpose};
use super::import_mode::{EnabledNodes, ImportMode};
use super::key::Key;
use super::slots::Slots;
use super::{Follower, Stop};
use crate::DatabaseMap;
use crate::import::scan::parse_scan_reply;
use crate::import::target::Target;
use crate::io::Io;
use crate::link::LinkError;
use crate::piece::STAGING_PREFIX;
use crate::writer::{Command, Conflict, Entry, Outcome};

/// The start of the client name of every import that follows a source.
pub(super) const NAME_PREFIX: &str = "shoal-import-";
/// The longest wait for the cluster's replicas in one attempt to cut over.
const REPLICA_TIMEOUT: Duration = Duration::from_millis(500);
/// The TTL above which a deletion is not taken for an expiry. Allows for clocks that differ.
const EXPIRY_TOLERANCE_MS: i64 = 2000;

pub(super) struct Mirror {
    io: Io,
    target: Target,
    extensions: Extensions,
    /// The value of `--map-database`. All methods take and return the source's database numbers.
    databases: DatabaseMap,
    import_mode: ImportMode,
    /// The layout at the start. After a change, a scan or a migration may have missed keys.
    layout: Layout,
    /// Whether the target can have the temporary key of an unfinished value.
    has_staged: bool,
}

/// The places of the target's keys.
#[derive(Eq, PartialEq)]
struct Layout {
    unsharded: DatabaseSet,
    slots: BTreeMap<Option<NodeId>, SlotSet>,
}

impl Layout {
    async fn read(target: &mut Target) -> Result<Self, Stop> {
        let mut slots = BTreeMap::<_, SlotSet>::new();
        // The union of all views changes as soon as one primary knows of a move.
        for reply in target
            .broadcast(&[b"CLUSTER", b"SLOTS"])
            .await
            .map_err(lost)?
        {
            for shard in parse_slots(&reply).map_err(lost)?.shards {
                let owned = slots.entry(shard.primary.and_then(|it| it.id)).or_default();
                owned.union_with(&shard.slots.into_iter().collect());
            }
        }
        let infos = target
            .broadcast(&[b"CLUSTER", b"INFO"])
            .await
            .map_err(lost)?;
        let unsharded = DatabaseSet::from_cluster_info(&text_of(&infos[0]));
        Ok(Self { unsharded, slots })
    }
}

/// A position in a scan of the target's keys.
#[derive(Clone)]
pub(super) struct TargetScan {
    /// The databases and primaries that remain. The last one is being scanned.
    parts: Vec<(u32, Address)>,
    cursor: Bytes,
}

impl Mirror {
    /// Claims the cluster with the follower's name, and turns `import-mode` on.
    pub(super) async fn open(mut target: Target, follower: &mut Follower) -> Result<Self, Stop> {
        let Follower {
            io, name, enabled, ..
        } = follower;
        // Each key is verified only once, so no failover may go unnoticed.
        for (node, info) in target.info("replication").await.map_err(lost)? {
            if info
                .get("master_replid")
                .and(info.get("master_repl_offset"))
                .is_none()
            {
                return Err(lost(format!("{node} reports no replication ID or offset")));
            }
        }
        let layout = Layout::read(&mut target).await?;
        Self::claim(&mut target, name).await?;
        let mut mirror = Self {
            import_mode: ImportMode::start(io, &mut target, name, enabled).await?,
            io: io.clone(),
            extensions: follower.extensions.clone(),
            target,
            layout,
            has_staged: true,
            databases: follower.databases.clone(),
        };
        // The writer detects the losses and evictions that follow its first check.
        mirror.check_unchanged().await?;
        Ok(mirror)
    }

    /// Deletes all keys and functions.
    pub(super) async fn clear(&mut self) -> Result<(), Stop> {
        self.flush(None, None).await?;
        self.has_staged = false;
        self.replace_functions(Vec::new()).await.map(drop)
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

    /// Returns the unsharded databases, by the target's numbers.
    pub(super) const fn unsharded(&self) -> DatabaseSet {
        self.layout.unsharded
    }

    /// Executes and empties `batch`. Returns the keys that are wrong afterwards.
    pub(super) async fn apply(&mut self, batch: &mut Batch) -> Result<Vec<(Key, Defect)>, Stop> {
        let mut defects = Defects::new(self.extensions.clone());
        for run in batch.runs() {
            let db = self.target_of(run[0].db)?;
            let replies = if run[0].is_large() {
                self.has_staged = true;
                let mut replies = Vec::new();
                for operation in run {
                    replies.push(match self.put_large(db, operation).await? {
                        Outcome::Rejected(error) => Frame::error(&error),
                        _ => Frame::Null,
                    });
                }
                replies
            } else {
                let commands = Vec::from_iter(run.iter().map(|it| it.command(db)));
                self.target
                    .run(async |it| it.execute(&commands).await)
                    .await?
            };
            let now = self.io.unix().0;
            for (operation, reply) in run.iter().zip(&replies) {
                defects.check(operation, reply, now).map_err(refused)?;
            }
        }
        batch.clear();
        Ok(defects.list)
    }

    async fn put_large(&mut self, database: u32, operation: &Operation) -> Result<Outcome, Stop> {
        let Purpose::RestoreSpooled(value) = &operation.purpose else {
            return self.put(operation.entry(database).as_slice()).await;
        };
        let unreadable = |error| format!("Cannot read a temporary file: {error}");
        let mut outcome = Outcome::Pending;
        let mut pieces = value.pieces();
        while let Some(piece) = pieces.next().await.map_err(unreadable)? {
            let payload = match piece {
                Ok(payload) => payload,
                Err(why) => return Ok(Outcome::Rejected(why)),
            };
            let (key, expires) = (operation.args[1].clone(), value.expires);
            let entry = Entry {
                database,
                key,
                payload,
                expires,
            };
            outcome = self.put(&[entry]).await?;
            self.import_mode.keep_alive(&mut self.target).await?;
        }
        Ok(outcome)
    }

    /// Returns the outcome of the last entry.
    async fn put(&mut self, entries: &[Entry]) -> Result<Outcome, Stop> {
        let outcomes = self
            .target
            .run(async |it| it.put(entries, true).await)
            .await;
        Ok(outcomes?.pop().unwrap_or(Outcome::Pending))
    }

    /// Deletes the keys of the source's `shard` from the database `db`. `None` stands for all.
    pub(super) async fn flush(
        &mut self,
        db: Option<u32>,
        shard: Option<&Slots>,
    ) -> Result<(), Stop> {
        let Some(shard) = shard.filter(|it| !it.followed().is_full()) else {
            for db in self.databases(db).await? {
                for primary in self.target.writer.primaries() {
                    self.flush_server(&primary, db).await?;
                }
            }
            return Ok(());
        };
        self.delete(db, shard, |_, _| true).await
    }

    /// Empties a database of one server. A proxy may refuse to flush several shards at once, and
    /// then gets a deletion for each key.
    async fn flush_server(&mut self, server: &Address, db: u32) -> Result<(), Stop> {
        let target = self.target_of(db)?;
        let flush: &[&[u8]] = &[b"FLUSHDB", b"ASYNC"];
        let reply = self
            .target
            .run(async |writer| writer.call(server, target, flush).await)
            .await?;
        if !(reply.as_error()).is_some_and(|error| error.starts_with(b"CROSSSLOT")) {
            return check(&reply, "FLUSHDB");
        }
        let mut cursor = Bytes::from_static(b"0");
        loop {
            self.import_mode.keep_alive(&mut self.target).await?;
            let args: [&[u8]; 4] = [b"SCAN", &cursor, b"COUNT", b"2000"];
            let reply = parse_scan_reply(self.call(server, db, &args).await?);
            let (next, keys) = reply.ok_or_else(|| lost("unexpected reply to SCAN"))?;
            let unlink = |key: &Bytes| Command::new(target, key, &[&b"UNLINK"[..], key]);
            self.query(&Vec::from_iter(keys.iter().map(unlink)), "UNLINK")
                .await?;
            if next == "0" {
                return Ok(());
            }
            cursor = next;
        }
    }

    /// Like [`Self::flush`], for the keys that `select` accepts.
    pub(super) async fn delete(
        &mut self,
        db: Option<u32>,
        shard: &Slots,
        select: impl Fn(u32, &[u8]) -> bool,
    ) -> Result<(), Stop> {
        let mut scan = self.start_scan(db, shard.followed()).await?;
        while let Some((db, mut keys)) = self.scan(&mut scan, shard, shard.followed()).await? {
            keys.retain(|key| select(db, key));
            let db = self.target_of(db)?;
            let unlink = |key: &Bytes| Command::new(db, key, &[&b"UNLINK"[..], key]);
            self.query(&Vec::from_iter(keys.iter().map(unlink)), "UNLINK")
                .await?;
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
            let primaries = self
                .target
                .writer
                .primaries()
                .into_iter()
                .filter(|_| !slots.is_empty());
            parts.extend(primaries.map(|it| (db, it)));
        }
        let cursor = "0".into();
        Ok(TargetScan { parts, cursor })
    }

    /// Returns a database and its next keys that are in `slots` on the source's `shard`, or `None`
    /// at the end.
    pub(super) async fn scan(
        &mut self,
        scan: &mut TargetScan,
        shard: &Slots,
        slots: &SlotSet,
    ) -> Result<Option<(u32, Vec<Bytes>)>, Stop> {
        let Some((db, primary)) = scan.parts.last().cloned() else {
            return Ok(None);
        };
        self.import_mode.keep_alive(&mut self.target).await?;
        let args: [&[u8]; 4] = [b"SCAN", &scan.cursor, b"COUNT", b"2000"];
        let reply = parse_scan_reply(self.call(&primary, db, &args).await?);
        let (next, mut keys) = reply.ok_or_else(|| lost("unexpected reply to SCAN"))?;
        if next == "0" {
            scan.parts.pop();
        }
        scan.cursor = next;
        // A temporary key can belong to the snapshot of another shard.
        let is_temporary =
            |key: &Bytes| self.has_staged && key.starts_with(STAGING_PREFIX.as_bytes());
        keys.retain(|key| slots.contains(shard.of(db, key)) && !is_temporary(key));
        Ok(Some((db, keys)))
    }

    /// Replaces all function libraries. Returns an error message for each one that is rejected.
    pub(super) async fn replace_functions(
        &mut self,
        libraries: Vec<Bytes>,
    ) -> Result<Vec<String>, Stop> {
        let outcome = self
            .target
            .run(async |it| it.load_libraries(&libraries, Conflict::Mirror).await)
            .await?;
        let errors = outcome.refused.iter().chain(&outcome.taken);
        Ok(errors.map(|it| format!("function library: {it}")).collect())
    }

    /// Returns a database index and a key count for each database of each primary.
    pub(super) async fn counts(&mut self) -> Result<Vec<(u32, u64)>, Stop> {
        let counts = self.target.counts().await.map_err(lost)?.into_iter();
        Ok(counts
            .filter_map(|(db, keys)| Some((self.databases.source_of(db)?, keys)))
            .collect())
    }

    /// Like [`Self::counts`], but fails if a database that the import does not use has keys.
    pub(super) async fn final_counts(&mut self) -> Result<Vec<(u32, u64)>, Stop> {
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
        self.target.run(async |it| it.check().await).await?;
        if Layout::read(&mut self.target).await? != self.layout {
            return Err(lost(
                "slots have moved, or a database was sharded or unsharded",
            ));
        }
        self.import_mode.renew(&mut self.target).await
    }

    /// Deletes the values of interrupted snapshots, and waits briefly until all connected replicas
    /// have the data. Returns one that does not. No snapshot may be in progress.
    pub(super) async fn await_replicas(&mut self) -> Result<Option<String>, Stop> {
        if core::mem::take(&mut self.has_staged) {
            self.target.run(async |it| it.sweep().await).await?;
        }
        Ok(self
            .target
            .run(async |it| it.lagging_replica(REPLICA_TIMEOUT).await)
            .await?)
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
        let command = Command::new(self.target_of(db)?, &args[1], query);
        let replies = self.query(&[command], "PTTL").await?;
        let ttl = replies[0]
            .as_items()
            .and_then(<[_]>::first)
            .unwrap_or(&replies[0]);
        Ok(is_lasting(ttl))
    }

    /// Returns the first of `names` that the cluster has, and that is not about to expire.
    pub(super) async fn first_lasting(
        &mut self,
        db: u32,
        names: Vec<Bytes>,
    ) -> Result<Option<Bytes>, Stop> {
        let db = self.target_of(db)?;
        let ttl = |name: &Bytes| Command::new(db, name, &[&b"PTTL"[..], name]);
        let commands = Vec::from_iter(names.iter().map(ttl));
        let ttls = self.query(&commands, "PTTL").await?;
        let mut keys = names.into_iter().zip(ttls);
        Ok(keys.find_map(|(name, ttl)| is_lasting(&ttl).then_some(name)))
    }

    /// Turns `import-mode` off, and removes the primaries from `enabled`.
    pub(super) async fn release(&mut self, enabled: &mut EnabledNodes) -> Result<(), Stop> {
        self.import_mode.end(&mut self.target, enabled).await
    }

    fn target_of(&self, db: u32) -> Result<u32, String> {
        self.databases.target_of(db).map_err(|it| it.to_string())
    }

    async fn call(&mut self, primary: &Address, db: u32, args: &[&[u8]]) -> Result<Frame, Stop> {
        let db = self.target_of(db)?;
        let reply = self
            .target
            .run(async |it| it.call(primary, db, args).await)
            .await?;
        check(&reply, &String::from_utf8_lossy(args[0])).map(|()| reply)
    }

    /// Returns the databases that have keys: all of them, or at most `only`.
    async fn databases(&mut self, only: Option<u32>) -> Result<BTreeSet<u32>, Stop> {
        let databases = self.counts().await?.into_iter().map(|(db, _)| db);
        Ok(databases
            .filter(|db| only.is_none_or(|it| it == *db))
            .collect())
    }

    async fn query(&mut self, commands: &[Command], name: &str) -> Result<Vec<Frame>, Stop> {
        let replies = self.target.run(async |it| it.query(commands).await).await?;
        replies.iter().try_for_each(|it| check(it, name))?;
        Ok(replies)
    }
}

/// Returns whether a reply to `PTTL` shows a key that exists, and is not about to expire.
fn is_lasting(ttl: &Frame) -> bool {
    (ttl.as_integer()).is_some_and(|ms| ms == -1 || ms > EXPIRY_TOLERANCE_MS)
}

pub(super) fn refused(error: impl ToString) -> Stop {
    let error = error.to_string();
    Stop::Fail(format!(
        "The cluster refused a write: {error}. Remove the cause, then run the command again with --flush"
    ))
}

pub(super) fn lost(cause: impl ToString) -> Stop {
    let cause = cause.to_string();
    Stop::Restart(format!("The cluster may have lost writes ({cause})"))
}

/// Fails if `reply`, the reply to `command`, is an error.
pub(super) fn check(reply: &Frame, command: &str) -> Result<(), Stop> {
    Ok(LinkError::check(reply)
        .map_err(|failure| format!("The cluster refused {command}: {failure}"))?)
}
