//! Removes the copies of keys that the source has deleted since they were copied.
//!
//! The cluster can also hold keys of other origins, so the import lists every key that it writes in
//! a file next to the state file. Only listed keys are ever removed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use shoal_archive::Origin;
use shoal_archive::writer::Command;
use shoal_resp::{Frame, write_command};

use super::Import;
use super::entry::Entry;
use super::plan::Existing;
use super::servers::Servers;
use super::source::Source;
use super::target::connect;
use crate::remote::{Access, Address, Client, Failure};
use crate::terminal::plural;

/// The number of keys whose existence is checked in one round.
const KEYS: usize = 1000;

/// The file that lists the copied keys. The first line names the source and the target. Each
/// later line has a source database, a key in Base64, and a period that marks the line as complete.
/// Each run also adds a line with its [`Origin`].
pub(super) struct CopiedKeys {
    path: PathBuf,
    header: String,
    file: BufWriter<File>,
}

impl CopiedKeys {
    /// Opens the list that belongs to the state file at `state`. Starts an empty list if `is_first`
    /// is set, or if the list is of another import.
    pub(super) fn open(
        state: &Path,
        source: &str,
        target: &Address,
        is_first: bool,
    ) -> Result<Self, String> {
        let (path, header) = (with_suffix(state, ".keys"), format!("{source} {target}"));
        let first_line = File::open(&path).map(|file| BufReader::new(file).lines().next());
        let list = match first_line {
            Ok(Some(Ok(line))) if line == header && !is_first => Self::append_to(&path, header),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Self::create(&path, header),
        };
        list.map_err(|error| format!("{}: {error}", path.display()))
    }

    fn create(path: &Path, header: String) -> io::Result<Self> {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        std::fs::write(path, &header)?;
        Self::append_to(path, header)
    }

    fn append_to(path: &Path, header: String) -> io::Result<Self> {
        let file = BufWriter::new(File::options().append(true).open(path)?);
        let path = path.to_owned();
        Ok(Self { path, header, file })
    }

    fn append<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) -> io::Result<()> {
        // The line break comes first, so that it ends a line that a killed run left incomplete.
        for Entry { database, key, .. } in entries {
            write!(self.file, "\n{database} {}.", STANDARD.encode(key))?;
        }
        self.file.flush()
    }

    pub(super) fn add_origin(&mut self, source: &Source) -> Result<(), String> {
        let Source::Servers(servers, ..) = source else {
            return Ok(());
        };
        let origin = Origin::of(servers.nodes().iter().map(|it| &it.1));
        let written = write!(self.file, "\n{}", origin.line()).and_then(|()| self.file.flush());
        written.map_err(|error| format!("{}: {error}", self.path.display()))
    }

    fn has_lost_origin(&self, now: &Origin) -> io::Result<bool> {
        for line in BufReader::new(File::open(&self.path)?).lines().skip(1) {
            if Origin::parse(&line?).is_some_and(|it| it.is_lost(now)) {
                return Ok(self.read()?.next().is_some());
            }
        }
        Ok(false)
    }

    /// Returns the listed keys as entries without values.
    fn read(&self) -> io::Result<impl Iterator<Item = io::Result<Entry>> + use<>> {
        let lines = BufReader::new(File::open(&self.path)?).lines().skip(1);
        Ok(lines.filter_map(|line| line.map(|line| parse(&line)).transpose()))
    }

    /// Replaces this list with `other`.
    fn replace(&mut self, other: Self) -> io::Result<()> {
        other.file.get_ref().sync_all()?;
        std::fs::rename(&other.path, &self.path)?;
        self.file = other.file;
        Ok(())
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

fn parse(line: &str) -> Option<Entry> {
    let (database, key) = line.strip_suffix('.')?.split_once(' ')?;
    Some(Entry {
        database: database.parse().ok()?,
        key: STANDARD.decode(key).ok()?.into(),
        payload: Bytes::new(),
        expires: None,
    })
}

impl Import {
    pub(super) fn record_copies<'a>(
        &mut self,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<(), String> {
        let Some(list) = &mut self.copies else {
            return Ok(());
        };
        let appended = list.append(entries);
        appended.map_err(|error| format!("{}: {error}", list.path.display()))
    }

    /// Fails if `source` had lost the originals of listed keys when it was opened or rewound.
    pub(super) fn check_origin(&self, source: &Source) -> Result<(), String> {
        let (Source::Servers(servers, ..), Some(list)) = (source, &self.copies) else {
            return Ok(());
        };
        let path = list.path.display();
        match list.has_lost_origin(&Origin::of(servers.nodes().iter().map(|it| &it.1))) {
            Ok(false) => Ok(()),
            Ok(true) => Err(format!(
                "A server of the source has lost most of its keys, probably in a restart. The \
                 cluster keeps those that were copied. To import the source as it is, flush the \
                 cluster; to add it to that copy, remove {path}"
            )),
            Err(error) => Err(format!("{path}: {error}")),
        }
    }

    /// Deletes the listed keys that the source no longer has, if existing keys may be overwritten.
    /// Returns `false` if the target may have lost the deletions. The keys then stay listed.
    pub(super) async fn remove_deleted(&mut self, source: &Source) -> Result<bool, String> {
        let (Source::Servers(servers, access, _), Some(list), Existing::Replace) =
            (source, &self.copies, self.existing)
        else {
            return Ok(true);
        };
        let path = list.path.clone();
        let file_error = |error: io::Error| format!("{}: {error}", path.display());
        let mut listed = list.read().map_err(file_error)?.peekable();
        if !servers.has_keys() && listed.peek().is_some() {
            return Err(format!(
                "The source is empty, so the import would delete every key that it has copied. If \
                 that is intended, flush the cluster; otherwise remove {}",
                path.display()
            ));
        }
        self.check_origin(source)?;
        let kept = CopiedKeys::create(&with_suffix(&path, ".new"), list.header.clone());
        let mut kept = kept.map_err(file_error)?;
        kept.add_origin(source)?;
        let mut lookup = Lookup {
            access,
            servers,
            clients: BTreeMap::new(),
        };
        let (mut removed, mut has_deletions) = (0, false);
        while listed.peek().is_some() {
            let entries = listed.by_ref().take(KEYS).collect::<io::Result<_>>();
            let (present, deleted) = lookup.partition(entries.map_err(file_error)?).await?;
            kept.append(present.iter()).map_err(file_error)?;
            let unlink = |db, key: &Bytes| [Command::new(db, key, &[&b"UNLINK"[..], key])];
            has_deletions |= !deleted.is_empty();
            for reply in self.query(&deleted, unlink).await? {
                Failure::check(&reply).map_err(|it| format!("Cannot delete a key: {it}"))?;
                removed += u64::from(reply == Frame::Integer(1));
            }
        }
        if removed > 0 {
            // Under `--databases merge`, a deleted key no longer hides one in a higher database.
            self.names = None;
            let keys = plural(removed, "key", "keys");
            (self.print)(&format!("Removed {keys} that the source has deleted"));
        }
        let is_safe = !has_deletions || self.confirm().await?;
        if is_safe && let Some(list) = &mut self.copies {
            list.replace(kept).map_err(file_error)?;
        }
        Ok(is_safe)
    }
}

/// Checks whether keys exist in the source.
struct Lookup<'a> {
    access: &'a Access,
    servers: &'a Servers,
    /// The connection to each primary. The key of a standalone server is `None`.
    clients: BTreeMap<Option<&'a shoal_slots::Address>, Client>,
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
            let node = primary.map_or(self.servers.first_node().clone(), Address::from);
            let client = match self.clients.entry(primary) {
                Occupied(client) => client.into_mut(),
                Vacant(vacant) => vacant.insert(reconnect(self.access, self.servers, &node).await?),
            };
            let with_context = |failure: Failure| format!("{node}: {failure}");
            let mut request = Vec::new();
            write_command(&mut request, &[b"SELECT", database.to_string().as_bytes()]);
            for entry in &entries {
                write_command(&mut request, &[b"PTTL", &entry.key]);
            }
            let replies = client.exchange(&request, 1 + entries.len()).await;
            let replies = replies.map_err(with_context)?;
            // A user without permission for `SELECT` can still read database 0.
            let mut checked = replies.iter().skip(usize::from(database == 0));
            checked.try_for_each(Failure::check).map_err(with_context)?;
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
async fn reconnect(access: &Access, servers: &Servers, node: &Address) -> Result<Client, String> {
    let mut client = connect(access, node).await?;
    let now = client.info(&["INFO"]).await;
    let now = now.map_err(|failure| format!("{node}: {failure}"))?;
    let before = servers.nodes().iter().filter(|it| it.0 == *node);
    match Origin::of(before.map(|it| &it.1)).is_lost(&Origin::of([&now])) {
        true => Err(format!(
            "The source {node} has lost most of its keys, probably in a restart. The cluster keeps \
             their copies"
        )),
        false => Ok(client),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_survives_an_incomplete_line_and_is_not_used_for_another_source() {
        let dir = tempfile::tempdir().unwrap();
        let (state, target) = (dir.path().join("state"), Address::local(7000));
        let open = |source| CopiedKeys::open(&state, source, &target, false).unwrap();
        let names = |list: &CopiedKeys| {
            let entries = list.read().unwrap().map(Result::unwrap);
            Vec::from_iter(entries.map(|entry| (entry.database, entry.key)))
        };
        let entry = parse("3 YQpi.").unwrap();
        let mut list = open("old");
        list.append([&entry].into_iter()).unwrap();
        list.file.write_all(b"\n0 YQpi").unwrap();
        drop(list);
        let mut list = open("old");
        list.append([&entry].into_iter()).unwrap();
        assert_eq!(names(&list), vec![(3, Bytes::from("a\nb")); 2]);
        assert_eq!(names(&open("other")), []);
    }
}
