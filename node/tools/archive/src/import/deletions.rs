//! Removes the copies of keys that the source has deleted since they were copied.
//!
//! The cluster can also hold keys of other origins, so the import lists every key that it writes in
//! a file next to the state file. Only listed keys are ever removed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};

use bytes::Bytes;
use shoal_observer::Info;
use shoal_resp::{Frame, write_command};
use shoal_slots::Address;

use super::Import;
use super::copied_keys::CopiedKeys;
use super::entry::Entry;
use super::plan::Existing;
use super::report::plural;
use super::servers::Servers;
use super::source::Source;
use crate::connection::Connection;
use crate::io::Io;
use crate::link::{Link, LinkError};
use crate::origin::Origin;
use crate::writer::Command;

/// The number of keys whose existence is checked in one round.
const KEYS: usize = 1000;

impl Import {
    pub(super) fn record_copies<'a>(
        &self,
        entries: impl Iterator<Item = &'a Entry> + Clone,
    ) -> Result<(), String> {
        let mut lists = self.copies.iter().chain(&self.remaining_copies);
        lists.try_for_each(|list| list.append(entries.clone()))
    }

    /// Fails if `source` had lost the originals of listed keys when it was opened or rewound.
    pub(super) fn check_origin(&self, source: &Source) -> Result<(), String> {
        let (Some((servers, _)), Some(list)) = (source.servers(), &self.copies) else {
            return Ok(());
        };
        let path = list.path();
        match list.has_lost_origin(&servers.origin())? {
            false => Ok(()),
            true => Err(format!(
                "A server of the source has lost most of its keys, probably in a restart. The \
                 cluster keeps those that were copied. To import the source as it is, flush the \
                 cluster; to add it to that copy, remove {path}"
            )),
        }
    }

    /// Deletes the listed keys that the source no longer has, if existing keys may be overwritten.
    /// They stay listed until [`Self::forget_deleted`].
    pub(super) async fn remove_deleted(&mut self, source: &Source) -> Result<(), String> {
        let (Some((servers, io)), Some(list), Existing::Replace) =
            (source.servers(), &self.copies, self.existing)
        else {
            return Ok(());
        };
        let mut listed = list.read()?.peekable();
        if !servers.has_keys() && listed.peek().is_some() {
            return Err(format!(
                "The source is empty, so the import would delete every key that it has copied. If \
                 that is intended, flush the cluster; otherwise remove {}",
                list.path()
            ));
        }
        self.check_origin(source)?;
        let kept = list.successor()?;
        kept.add_origin(&servers.origin())?;
        let mut lookup = Lookup {
            io,
            servers,
            links: BTreeMap::new(),
        };
        let mut removed = 0;
        while listed.peek().is_some() {
            let entries = listed.by_ref().take(KEYS).collect::<Result<_, _>>()?;
            let (present, deleted) = lookup.partition(entries).await?;
            kept.append(present.iter())?;
            let unlink = |db, key: &Bytes| [Command::new(db, key, &[&b"UNLINK"[..], key])];
            for reply in self.query(&deleted, unlink).await? {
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
        self.remaining_copies = Some(kept);
        Ok(())
    }

    /// Removes the deleted keys from the list. The target must have lost no write since
    /// [`Self::remove_deleted`], because no comparison finds a key that a failover has brought back.
    pub(super) fn forget_deleted(&mut self) -> Result<(), String> {
        self.remaining_copies
            .take()
            .map_or(Ok(()), CopiedKeys::commit)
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
    /// Returns the entries that exist, and those that do not.
    async fn partition(&mut self, entries: Vec<Entry>) -> Result<(Vec<Entry>, Vec<Entry>), String> {
        let mut groups = BTreeMap::<_, Vec<Entry>>::new();
        for entry in entries {
            let slot = (self.servers.unsharded).slot_of_key(entry.database as usize, &entry.key);
            let primary = self.servers.slots().primary(slot);
            let group = groups.entry((entry.database, primary));
            group.or_default().push(entry);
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
            for entry in &entries {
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

/// Connects to `node`. Fails if it has lost its data since `servers` was opened.
async fn reconnect(io: &Io, servers: &Servers, node: &Address) -> Result<Connection, String> {
    let mut link = Connection::open(io, node);
    let now = link.request(&["INFO"]).await;
    let now = Info::from(&now.map_err(|failure| format!("{node}: {failure}"))?);
    let nodes = servers.nodes().iter();
    let before = nodes.filter_map(|(address, info)| (address == node).then_some(info));
    match Origin::of(before).is_lost(&Origin::of([&now])) {
        true => Err(format!(
            "The source {node} has lost most of its keys, probably in a restart. The cluster keeps \
             their copies"
        )),
        false => Ok(link),
    }
}
