//! The input of an import or of the restore of a backup, and the data that must result from it.

use std::collections::BTreeSet;

use bytes::Bytes;
use shoal_archive::import::{Batch, Files, Position};
use shoal_archive::piece::{FileItem, FileReader, Piece, RangeReader, pieces_of};
use shoal_archive::writer::{Demand, Entry, Source, WriteConfig};
use shoal_archive::{Error, Task};
use shoal_core::shoal_keyspace::shoal_rdb::{Item, RdbError, VERSION_MAX, Value, dump};
use shoal_simnet::HostId;
use shoal_simworld::{Contents, Draw, Keys, Session, SimError, World, first_difference, libraries};
use shoal_slots::UnixMillis;

use super::target::Target;
use crate::archive::ArchiveProcess;
use crate::harness::workloads::{encode, words};

#[derive(Clone, Default)]
pub(super) struct Dataset {
    entries: Vec<Entry>,
    demand: Demand,
    libraries: BTreeSet<String>,
    expected: Keys,
    /// The time by which expired keys and fields may be missing.
    read_at: UnixMillis,
}

impl Dataset {
    /// Reads a running node at one instant. Some values are read in ranges, and some are cut up.
    pub(super) fn import(world: &mut World, host: HostId, draw: &mut Draw) -> Self {
        let contents = Contents::read(world, host);
        let mut dataset = Self {
            libraries: contents.libraries.unwrap_or_default(),
            read_at: ArchiveProcess::time(world),
            ..Self::default()
        };
        for ((db, key), stored) in contents.keys {
            let keyspace = world.data(host).map(|it| it.keyspace());
            // A read can make a full node evict other keys.
            let Some((dump, size)) = keyspace.and_then(|it| {
                it.dump_key(db, &key, UnixMillis(0))
                    .zip(it.key_memory(db, &key))
            }) else {
                continue;
            };
            let is_string = keyspace.and_then(|it| it.string_info(db, &key)?).is_some();
            let (name, piece_len) = (Bytes::from(key.clone()), 1 + size / draw.pick(&[2, 8]));
            let pieces = match draw.below(if is_string { 16 } else { 3 }) {
                0 => read_ranges(
                    world,
                    host,
                    db,
                    RangeReader::new(name.clone(), piece_len, piece_len),
                ),
                1 => pieces_of(&dump.payload, piece_len).map(|it| it.flatten().collect()),
                _ => None,
            };
            for payload in pieces.unwrap_or(vec![dump.payload]) {
                dataset.add(db as u32, name.clone(), payload, dump.expire_at);
            }
            dataset.expected.insert((db, key), stored);
        }
        dataset
    }

    /// Reads a snapshot of each primary of a cluster that has no clients.
    pub(super) fn back_up(cluster: &mut Target, piece_len: usize) -> Result<Self, SimError> {
        let mut dataset = Self {
            expected: cluster.keys(),
            ..Self::default()
        };
        for host in cluster.primaries() {
            let file = cluster.snapshot(host)?;
            let result = dataset.add_file(&file, piece_len);
            ensure!(result.is_ok(), "a backup cannot be read: {result:?}");
        }
        Ok(dataset)
    }

    pub(super) fn task(&self, seed: u64) -> Task {
        let config = WriteConfig::new(ArchiveProcess::address(HostId(0)));
        let mut source = Batches {
            entries: self.entries.clone(),
            len: 1 + seed as usize % 40,
            next: 0,
        };
        let libraries = Vec::from_iter(self.libraries.iter().cloned().map(Bytes::from));
        let (demand, replace) = (self.demand.clone(), seed.is_multiple_of(3));
        Task::write(config, seed, async move |mut writer| {
            writer.sweep().await?;
            writer.check_room(&demand).await?;
            writer
                .copy(&mut source, &libraries, replace)
                .await
                .map(drop)
        })
    }

    /// Returns the data as the files of an import, in batches of `len` keys or pieces.
    pub(super) fn files(&self, len: usize) -> Box<dyn Files> {
        Box::new(Backup {
            dataset: self.clone(),
            len,
            next: 0,
        })
    }

    /// Checks that `target` has exactly this data, and returns the number of keys.
    pub(super) fn check(&self, target: &mut Target) -> Result<u64, SimError> {
        let difference = first_difference(&self.expected, &target.keys(), self.read_at);
        ensure!(
            difference.is_none(),
            "a copy differs from its source: {difference:?}"
        );
        for host in target.primaries() {
            let found = libraries(&mut target.world, host);
            ensure!(
                found.as_ref().is_none_or(|it| *it == self.libraries),
                "a copy has the libraries {found:?}"
            );
        }
        Ok(self.expected.len() as u64)
    }

    fn add_file(&mut self, file: &[u8], piece_len: usize) -> Result<(), RdbError> {
        let mut reader = FileReader::new(piece_len);
        for bytes in file.chunks(1000) {
            reader.feed(bytes);
            while let Some(item) = reader.poll()? {
                match item {
                    FileItem::Whole(key, value) => {
                        if let Value::String(text) = &value {
                            self.demand.add(key.db, &key.name, text.len());
                        }
                        let payload = dump::write(VERSION_MAX, false, |it| it.value(&value));
                        self.add(key.db, key.name, payload, key.expire_at);
                    }
                    FileItem::Piece(key, piece) => self.add(key.db, key.name, piece, key.expire_at),
                    FileItem::Other(Item::Function(code)) => {
                        self.libraries.insert(String::from_utf8_lossy(&code).into());
                    }
                    FileItem::Other(_) => {}
                }
            }
        }
        reader.finish()
    }

    fn add(&mut self, database: u32, key: Bytes, payload: Vec<u8>, expires: Option<i64>) {
        self.entries.push(Entry {
            database,
            key,
            payload: payload.into(),
            expires,
        });
    }
}

/// Returns the pieces of a value, unless the node delays or refuses a read, or changes meanwhile.
fn read_ranges(
    world: &mut World,
    host: HostId,
    db: usize,
    mut reader: RangeReader,
) -> Option<Vec<Vec<u8>>> {
    let offset = |world: &World| Some(world.data(host)?.replication_status().offset);
    let (before, mut session) = (offset(world), Session::open_in(world, host, db, &[])?);
    let mut is_read = true;
    while is_read && let Some(request) = reader.request() {
        session.send(world, &encode(&[words(request)]));
        let (reply, now) = (session.poll_reply(world), ArchiveProcess::time(world));
        is_read = reply.is_some_and(|it| reader.handle(&it, now.0).is_ok());
    }
    session.disconnect(world);
    (is_read && offset(world) == before).then(|| core::iter::from_fn(|| reader.pop()).collect())
}

struct Batches {
    entries: Vec<Entry>,
    len: usize,
    next: usize,
}

impl Source for Batches {
    async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        self.next += 1;
        Ok(self
            .entries
            .chunks(self.len)
            .nth(self.next - 1)
            .map(Vec::from))
    }

    fn rewind(&mut self) {
        self.next = 0;
    }
}

struct Backup {
    dataset: Dataset,
    len: usize,
    /// The index of the next entry.
    next: usize,
}

impl Files for Backup {
    fn databases(&self) -> Vec<(u32, u64)> {
        Vec::from_iter(self.dataset.expected.keys().map(|(db, _)| (*db as u32, 1)))
    }

    fn demand(&self) -> &Demand {
        &self.dataset.demand
    }

    fn functions(&self) -> Vec<Bytes> {
        Vec::from_iter(self.dataset.libraries.iter().cloned().map(Bytes::from))
    }

    fn keep_only_db0(&mut self) {
        self.dataset.entries.retain(|entry| entry.database == 0);
    }

    fn seek(&mut self, position: &Position) -> bool {
        let Position::File { keys, .. } = position else {
            return false;
        };
        self.next = *keys as usize;
        true
    }

    fn next(&mut self) -> Result<Option<Batch>, String> {
        let all = &self.dataset.entries;
        let entries = Vec::from_iter(all.iter().skip(self.next).take(self.len).cloned());
        self.next += entries.len();
        // A resumed import starts with the first piece of an unfinished value.
        let is_last = |entry: &Entry| Piece::ends_key(&entry.payload);
        let complete = all[..self.next].iter().rposition(is_last);
        let position = Position::File {
            stamp: "backup".into(),
            keys: complete.map_or(0, |index| index as u64 + 1),
        };
        let read = entries.iter().filter(|entry| is_last(entry)).count() as u64;
        Ok((!entries.is_empty()).then(|| Batch::new(entries, Vec::new(), read, position)))
    }

    fn rewind(&mut self) -> Result<(), String> {
        self.next = 0;
        Ok(())
    }
}
