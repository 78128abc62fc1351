//! Removes the copies of keys that the source has deleted since they were copied.
//!
//! The cluster can also hold keys of other origins, so the import lists every key that it writes in
//! a file next to the state file. Only listed keys are ever removed.
//!
//! A removed key stays listed until a run is complete, because a failover of the target could bring
//! it back. Its checksum then distinguishes it from a client's new key of the same name.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};

use bytes::Bytes;
use shoal_observer::Info;
use shoal_resp::{Frame, write_command};
use shoal_slots::{Address, UnixMillis};

use super::Import;
use super::compare::TTL_SLACK_MS;
use super::copied_keys::Listed;
use super::entry::Entry;
use super::plan::Existing;
use super::report::plural;
use super::servers::Servers;
use super::source::{Source, describe_key};
use crate::checksum::{self, KeyHasher};
use crate::connection::Connection;
use crate::error::Error;
use crate::io::Io;
use crate::link::{Link, LinkError};
use crate::origin::Origin;
use crate::writer::Command;

const ACCEPT_LOSS: &str = "To import the source as it is, and delete the copies of the keys that it \
    lacks, add --replace --accept-loss";

impl Import {
    /// Lists those keys of an unfinished write that the target has.
    pub(super) async fn settle_pending(&mut self) -> Result<(), String> {
        let Some(list) = self.copies.clone() else {
            return Ok(());
        };
        for batch in list.pending().read()? {
            let entries = Vec::from_iter(batch?.into_iter().map(|listed| listed.entry));
            let ttls = self.ttls(&entries).await?;
            let found = (entries.iter().zip(ttls)).filter(|(_, ttl)| *ttl != Some(-2));
            list.append(found.map(|(entry, _)| entry))?;
        }
        list.pending().clear()
    }

    /// Fails if `source` had lost the originals of listed keys when it was opened or rewound.
    pub(super) fn check_origin(&self, source: &Source) -> Result<(), String> {
        let (Some((servers, _)), Some(list)) = (source.servers(), &self.copies) else {
            return Ok(());
        };
        let now = servers.origin();
        if self.config.accept_loss
            || !list.origins()?.iter().any(|origin| origin.is_lost(&now))
            || list.read()?.next().is_none()
        {
            return Ok(());
        }
        Err(format!(
            "A server of the source has lost most of its keys, probably in a restart. The cluster \
             keeps those that were copied. {ACCEPT_LOSS}; to add it to that copy, remove {}",
            list.path()
        ))
    }

    /// Deletes the listed keys that the source no longer has, if existing keys may be overwritten.
    /// They stay listed until [`Self::forget_deleted`].
    pub(super) async fn remove_deleted(&mut self, source: &Source) -> Result<(), String> {
        let (Some((servers, io)), Some(list), Existing::Replace) =
            (source.servers(), self.copies.clone(), self.existing)
        else {
            return Ok(());
        };
        if !self.config.accept_loss && !servers.has_keys() && list.read()?.next().is_some() {
            return Err(format!(
                "The source is empty, so the import would delete every key that it has copied. \
                 {ACCEPT_LOSS}; otherwise remove {}",
                list.path()
            ));
        }
        self.check_origin(source)?;
        let now = servers.origin();
        // Only a process that had the keys can show that clients have deleted them.
        let may_remove = self.config.accept_loss
            || (list.origins()?.iter()).all(|origin| origin.has_survived_in(&now));
        let (successor, due) = (list.successor()?, list.due());
        successor.add_origin(&now)?;
        due.clear()?;
        let mut lookup = Lookup {
            io,
            servers,
            links: BTreeMap::new(),
        };
        for batch in list.read()? {
            let (present, deleted) = lookup.partition(batch?).await?;
            successor.append(present.iter().map(|listed| &listed.entry))?;
            let entries = Vec::from_iter(deleted.iter().map(|listed| listed.entry.clone()));
            let ttls = self.ttls(&entries).await?;
            let checksums = self.checksums(&entries).await?;
            let (mut remaining, mut copies) = (Vec::new(), Vec::new());
            for ((Listed { entry, removed }, ttl), checksum) in
                deleted.iter().zip(ttls).zip(checksums)
            {
                let is_copy = ttl != Some(-2)
                    && (removed.is_none() || checksum.is_none() || *removed == checksum);
                let is_expiring = ttl.is_some_and(|ttl| (0..TTL_SLACK_MS).contains(&ttl));
                if is_copy && removed.is_none() && !is_expiring && !may_remove {
                    return Err(format!(
                        "The source may have lost the key {}, because a server has restarted or \
                         been replaced since it was copied. The cluster keeps all keys. {ACCEPT_LOSS}",
                        describe_key(entry.database, &entry.key)
                    ));
                }
                copies.extend(is_copy.then_some(entry));
                if is_copy || removed.is_some() {
                    remaining.push((entry, removed.or(checksum).or(Some(0))));
                }
            }
            self.has_removed_keys |= !remaining.is_empty();
            successor.append_removed(remaining.into_iter())?;
            due.append(copies.into_iter())?;
        }
        successor.commit()?;

        let mut removed = 0;
        for batch in due.read()? {
            let entries = Vec::from_iter(batch?.into_iter().map(|listed| listed.entry));
            let unlink = |db, key: &Bytes| [Command::new(db, key, &[&b"UNLINK"[..], key])];
            for reply in self.query(&entries, unlink).await? {
                LinkError::check(&reply).map_err(|it| format!("Cannot delete a key: {it}"))?;
                removed += u64::from(reply == Frame::Integer(1));
            }
        }
        if removed > 0 {
            // Under `--databases merge`, a deleted key no longer hides one in a higher database.
            self.names = None;
            let keys = plural(removed, "key", "keys");
            self.io
                .notice(format!("Removed {keys} that the source has deleted"));
        }
        due.clear()
    }

    /// Removes the deleted keys from the list. The target must have lost no write since
    /// [`Self::remove_deleted`], because no comparison finds a key that a failover has brought back.
    pub(super) fn forget_deleted(&mut self) -> Result<(), String> {
        match &self.copies {
            Some(list) if self.has_removed_keys => list.forget_removed(),
            _ => Ok(()),
        }
    }

    /// Returns the target's reply to `PTTL` for each entry, or `None` for an error.
    pub(super) async fn ttls(&mut self, entries: &[Entry]) -> Result<Vec<Option<i64>>, String> {
        let ttl = |db, key: &Bytes| [Command::new(db, key, &[&b"PTTL"[..], key])];
        let replies = self.query(entries, ttl).await?;
        Ok(replies.iter().map(Frame::as_integer).collect())
    }

    /// Returns the checksum of each entry's value in the target, unless it is missing or unreadable.
    async fn checksums(&mut self, entries: &[Entry]) -> Result<Vec<Option<u64>>, String> {
        let mut checksums = Vec::new();
        for run in entries.chunk_by(|one, other| one.database == other.database) {
            let db = self.database_for(run[0].database)?;
            let keys = Vec::from_iter(run.iter().map(|entry| self.databases.name(entry)));
            let extensions = self.config.extensions.clone();
            let found = self.write(async |writer| {
                let mut hasher = KeyHasher::new(&extensions)?;
                match checksum::read(writer, &mut hasher, db, &keys, UnixMillis(0)).await {
                    // A user who may compare keys can lack the commands for ranges.
                    Err(Error::Refused(..) | Error::Full(..)) => Ok(vec![None; keys.len()]),
                    result => result,
                }
            });
            checksums.extend(found.await?.into_iter().map(|found| Some(found?.content)));
        }
        Ok(checksums)
    }
}

/// Checks whether keys exist in the source.
struct Lookup<'a> {
    io: &'a Io,
    servers: &'a Servers,
    /// The connection to each primary. The key of a standalone server is `None`.
    links: BTreeMap<Option<&'a Address>, Connection>,
}

impl Lookup<'_> {
    /// Returns the keys that exist, and those that do not.
    async fn partition(&mut self, keys: Vec<Listed>) -> Result<(Vec<Listed>, Vec<Listed>), String> {
        let mut groups = BTreeMap::<_, Vec<Listed>>::new();
        for listed in keys {
            let entry = &listed.entry;
            let slot = (self.servers.unsharded).slot_of_key(entry.database as usize, &entry.key);
            let primary = self.servers.slots().primary(slot);
            let group = groups.entry((entry.database, primary));
            group.or_default().push(listed);
        }
        let (mut present, mut deleted) = (Vec::new(), Vec::new());
        for ((database, primary), entries) in groups {
            let node = primary.unwrap_or(self.servers.first_node());
            let link = match self.links.entry(primary) {
                Occupied(link) => link.into_mut(),
                Vacant(vacant) => vacant.insert(reconnect(self.io, self.servers, node).await?),
            };
            let with_context = |failure: LinkError| format!("{node}: {failure}");
            let mut request = Vec::new();
            write_command(&mut request, &[b"SELECT", database.to_string().as_bytes()]);
            for Listed { entry, .. } in &entries {
                write_command(&mut request, &[b"PTTL", &entry.key]);
            }
            let replies = link.exchange(&request, 1 + entries.len()).await;
            let replies = replies.map_err(with_context)?;
            // A user without permission for `SELECT` can still read database 0.
            let mut checked = replies.iter().skip(usize::from(database == 0));
            checked
                .try_for_each(LinkError::check)
                .map_err(with_context)?;
            for (entry, reply) in entries.into_iter().zip(&replies[1..]) {
                match reply {
                    Frame::Integer(-2) => deleted.push(entry),
                    _ => present.push(entry),
                }
            }
        }
        Ok((present, deleted))
    }
}

/// Connects to `node`. Fails if it has restarted since `servers` was opened.
async fn reconnect(io: &Io, servers: &Servers, node: &Address) -> Result<Connection, String> {
    let mut link = Connection::open(io, node);
    let now = link.request(&["INFO"]).await;
    let now = Info::from(&now.map_err(|failure| format!("{node}: {failure}"))?);
    let nodes = servers.nodes().iter();
    let before = nodes.filter_map(|(address, info)| (address == node).then_some(info));
    match Origin::of(before).has_survived_in(&Origin::of([&now])) {
        true => Ok(link),
        false => Err(format!(
            "The source {node} has restarted. Nothing was removed. Run the same command again"
        )),
    }
}
